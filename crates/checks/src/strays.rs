//! Reports the last action of hotspare-strays.service.

use super::Report;
use hotspare_config::Group;
use std::path::Path;
use std::time::Duration;

/// Older actions are no longer reported.
const REPORT_FOR: Duration = Duration::from_secs(24 * 3600);

pub fn check_group(group: &Group, report: &mut Report) {
    let path = Path::new(hotspare_local::GATES).join(format!("{}.strays", group.name));
    let age = path
        .metadata()
        .and_then(|file| file.modified())
        .ok()
        .and_then(|at| at.elapsed().ok());
    if let (Some(age), Ok(text)) = (age, std::fs::read_to_string(&path))
        && age < REPORT_FOR
    {
        let text = text.trim();
        let minutes = age.as_secs() / 60;
        report.warn(
            "strays",
            format!(
                "{}: {text} ({minutes} min ago); see `hotspare events -x`",
                group.name
            ),
        );
    }
}
