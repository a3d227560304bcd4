//! Forwards the findings of hotspare-health.service and of the start check to each group.

use super::{Outcome, Watched};
use crate::directory_watch::DirectoryWatch;
use crate::events::{GroupEvent, NodeHealth};
use hotspare_config::Group;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::cgroup;
use hotspare_ipc::health::{
    Code, Finding, STALE_AFTER, bad_for, read, start_check_files, start_findings,
};
use hotspare_os::{files, paths};
use std::path::Path;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// Polling interval. The file is on tmpfs.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval until the first start check has finished.
const BOOT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Describes the first finding of the last start check, even if `group` runs here.
pub fn start_problem(group: &str) -> Option<String> {
    start_check_files(group)
        .iter()
        .find_map(|file| first_finding(file))
}

/// The file exists only after a failed check, so an unreadable one is a finding.
fn first_finding(file: &Path) -> Option<String> {
    match read(file) {
        Ok(findings) => findings.first().map(Finding::describe),
        Err(error) => file
            .exists()
            .then(|| format!("start check: cannot read {}: {error}", file.display())),
    }
}

/// Returns whether the start check of `group` has finished since the boot.
pub fn is_checked(group: &str) -> bool {
    Path::new(paths::GATES)
        .join(format!("{group}.checked"))
        .exists()
}

/// Follows the monitor's file. Its age is measured on the monotonic clock, because the wall clock can be stepped.
struct MonitorFile<'a> {
    path: &'a Path,
    modified: Option<SystemTime>,
    changed_at: Instant,
    /// `None` if the file is missing or unreadable.
    findings: Option<Vec<Finding>>,
}

impl MonitorFile<'_> {
    fn new(path: &Path, now: Instant) -> MonitorFile<'_> {
        MonitorFile {
            path,
            modified: None,
            changed_at: now,
            findings: None,
        }
    }

    fn poll(&mut self, now: Instant) {
        let modified = std::fs::metadata(self.path)
            .and_then(|file| file.modified())
            .ok();
        let has_changed = std::mem::replace(&mut self.modified, modified) != modified;
        if has_changed {
            self.changed_at = now;
        }
        if has_changed || modified.is_some() && self.findings.is_none() {
            self.findings = read(self.path).ok();
        }
    }

    /// Returns whether all critical findings are about the space on storage that moves with the group.
    fn is_shared(&self, group: &Group) -> bool {
        let (shared, local): (Vec<_>, Vec<_>) =
            self.findings
                .iter()
                .flatten()
                .cloned()
                .partition(|finding| {
                    finding.code == Code::LacksSpace
                        && group.mounts().any(|it| it.mount_point == finding.what)
                });
        !bad_for(&group.name, &shared).is_empty() && bad_for(&group.name, &local).is_empty()
    }

    /// Returns the health for `group`. The start check is read directly, because the monitor passes it on late.
    fn health(
        &self,
        group: &str,
        now: Instant,
        start_check: impl Fn(&str) -> Vec<Finding>,
    ) -> NodeHealth {
        let is_stale = now - self.changed_at > STALE_AFTER;
        let mut problem = bad_for(group, self.findings.as_deref().unwrap_or_default());
        if problem.is_empty() {
            problem = bad_for(group, &start_check(group));
        }
        let monitor = is_stale.then(|| match self.findings {
            Some(_) => Reason::new(Cause::Unhealthy, Finding::hung_monitor().describe()),
            None => Reason::new(Cause::Notice, "node health is not monitored")
                .with_command("systemctl status hotspare-health"),
        });
        NodeHealth {
            problem,
            monitor,
            ..NodeHealth::default()
        }
    }
}

/// Reports each group's health whenever it changes.
pub async fn observe(groups: Vec<Watched>) -> Outcome {
    let unknown = NodeHealth {
        is_unchecked: true,
        problem: "unknown".into(),
        ..NodeHealth::default()
    };
    let mut reported = vec![unknown; groups.len()];
    let mut file = MonitorFile::new(Path::new(paths::FINDINGS_FILE), Instant::now());
    let mut results = DirectoryWatch::default();
    loop {
        let now = Instant::now();
        file.poll(now);
        let has_changed = results.has_changed(&[paths::GATES, paths::GATE_STATE]);
        let mut units = files::names(cgroup::slice_directory("hotspare.slice"));
        let lacks_notifier = !units.any(|it| it.starts_with("hotspare-notify"));
        for (group, last) in groups.iter().zip(&mut reported) {
            let name = &group.config.name;
            let mut health = if has_changed || last.is_unchecked || last.start_problem.is_some() {
                // The check writes its marker after its findings, so they are read in the opposite order.
                NodeHealth {
                    is_unchecked: !is_checked(name),
                    start_problem: start_problem(name),
                    ..file.health(name, now, start_findings)
                }
            } else {
                file.health(name, now, |_| Vec::new())
            };

            health.lacks_notifier = lacks_notifier;
            health.is_shared = file.is_shared(&group.config);
            if *last != health {
                last.clone_from(&health);
                group.report(GroupEvent::Health(health)).await?;
            }
        }

        if reported.iter().any(|health| health.is_unchecked) {
            tokio::time::sleep(BOOT_POLL_INTERVAL).await;
        } else {
            super::next_poll(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::health::Grade;

    #[test]
    fn an_unreadable_result_of_the_start_check_is_a_problem() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("shop.unfit");
        assert_eq!(first_finding(&file), None);
        std::fs::write(&file, "[{").unwrap();
        assert!(first_finding(&file).unwrap().contains("cannot read"));
    }

    #[test]
    fn a_stopped_or_hung_monitor_hides_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("found");
        let start = Instant::now();
        let mut file = MonitorFile::new(&path, start);
        let unfit = Finding {
            grade: Grade::Bad,
            what: "a".into(),
            text: "cannot start".into(),
            ..Finding::default()
        };
        let mut poll = |seconds| {
            let now = start + Duration::from_secs(seconds);
            file.poll(now);
            let health = file.health("shop", now, |_| vec![unfit.clone()]);
            (
                health.problem,
                health
                    .monitor
                    .map(|reason| (reason.cause, reason.restricts())),
            )
        };
        assert_eq!(poll(0), (unfit.describe(), None));
        assert_eq!(poll(61), (unfit.describe(), Some((Cause::Notice, false))));
        std::fs::write(&path, "[]").unwrap();
        assert_eq!(poll(62), (unfit.describe(), None));
        assert_eq!(
            poll(123),
            (unfit.describe(), Some((Cause::Unhealthy, false)))
        );
        std::fs::remove_file(&path).unwrap();
        assert_eq!(poll(124), (unfit.describe(), None));
    }
}
