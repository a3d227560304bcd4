//! Reports the last action of hotspare-strays.service.

use super::Report;
use hotspare_config::Group;
use hotspare_os::files;
use std::time::Duration;

/// Older actions are no longer reported.
const REPORT_FOR: Duration = Duration::from_secs(24 * 3600);

pub fn check_group(group: &Group, report: &mut Report) {
    let path = hotspare_ipc::gate_files::file(&group.name, "strays");
    if let Some(age) = crate::health::age(&path)
        && let Some(text) = files::value::<String>(path)
        && age < REPORT_FOR
    {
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
