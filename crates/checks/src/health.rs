//! Reads and formats the findings that `hotspare-health` publishes.

use hotspare_address::Link;
use hotspare_ipc::health::{Code, Finding, Grade, STALE_AFTER, read};
use hotspare_os::fail;
use hotspare_os::paths::FINDINGS_FILE;
use hotspare_os::{files, prelude::*};
use hotspare_ui::color::Paint;
use std::path::Path;
use std::time::Duration;

/// Returns whether `finding` is about an interface whose carrier is back. The monitor keeps it for another minute.
pub fn has_recovered(finding: &Finding) -> bool {
    finding.code == Code::NoCarrier && Link::query(&finding.what).is_ok_and(|link| link.carrier)
}

/// Returns the time since a file was written.
pub(crate) fn age(file: &Path) -> Option<Duration> {
    file.metadata().ok()?.modified().ok()?.elapsed().ok()
}

/// Returns the monitor's latest findings, most severe first.
pub fn read_findings() -> Result<Vec<Finding>> {
    let file = Path::new(FINDINGS_FILE);
    let Some(mut found) = files::if_exists(read(file)).cannot(Exit::Unavailable, "read", file)?
    else {
        fail!(
            Unavailable,
            "the health monitor has no results yet",
            help = "Run `systemctl start hotspare-health` and retry in 30 seconds."
        );
    };

    if age(file) > Some(STALE_AFTER) {
        found.insert(0, Finding::hung_monitor());
    }
    Ok(found)
}

/// Formats each finding with its suggested action.
pub fn render(found: &[Finding], colour: bool) -> String {
    let paint = Paint(colour);
    if found.is_empty() {
        return "no health problems found\n".into();
    }
    let line = |finding: &Finding| {
        let grade = match finding.grade {
            Grade::Bad => paint.bad("critical"),
            _ => paint.warn("warning "),
        };
        let of = finding
            .group
            .as_ref()
            .map_or_default(|group| format!(" ({group})"));
        format!(
            "{grade}  {}{of}: {}\n  action  {}\n",
            finding.what, finding.text, finding.next
        )
    };
    found.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renders_findings_with_actions() {
        let full = Finding {
            group: Some("shop".into()),
            ..Finding::bad("/srv", "99 % full", "du -xh /srv")
        };
        let expected = "\
critical  /srv (shop): 99 % full
  action  du -xh /srv
warning   clock: not synchronised
  action  timedatectl
";
        assert_eq!(
            render(
                &[
                    full,
                    Finding::warn("clock", "not synchronised", "timedatectl")
                ],
                false
            ),
            expected
        );
        assert_eq!(render(&[], false), "no health problems found\n");
    }
}
