//! Finds the groups whose loaded units were not generated from the active configuration.
//!
//! That happens if the generator ran at boot before the node's state was mounted, or a daemon-reload has failed.

use super::{Outcome, Watched};
use crate::directory_watch::DirectoryWatch;
use crate::events::GroupEvent;
use hotspare_core::GroupId;
use hotspare_ipc::strays::refresh_request;
use hotspare_os::paths;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// Polling interval. The digests are on tmpfs.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Returns whether the units of `group` come from a configuration other than the one with the digest `active`. The
/// digest is missing during a daemon-reload.
fn has_other_source(sources: &Path, group: &str, active: &str) -> bool {
    std::fs::read_to_string(sources.join(format!("{group}.digest")))
        .is_ok_and(|digest| digest != active)
}

/// Returns whether the group keeps its units because it is primary, or its gate has already requested new ones.
fn is_left_to_gate(group: &str) -> bool {
    Path::new(paths::GATES)
        .join(format!("{group}.kdl"))
        .exists()
        || Path::new(paths::STALE).join(group).exists()
}

/// Decides when to report outdated units and when to regenerate them.
#[derive(Default)]
struct OutdatedUnits {
    seen: BTreeSet<GroupId>,
    /// The groups that two consecutive polls have found. `hotspare apply` reloads systemd before this daemon.
    confirmed: BTreeSet<GroupId>,
}

impl OutdatedUnits {
    /// Records the result of a poll, and returns the groups whose state has changed.
    fn update(&mut self, found: BTreeSet<GroupId>) -> BTreeSet<GroupId> {
        let confirmed = &found & &self.seen;
        let changed = &confirmed ^ &self.confirmed;
        self.seen = found;
        self.confirmed = confirmed;
        changed
    }
}

/// Reports whether each group's units are outdated whenever that changes. `active` is the digest of the configuration
/// that this daemon has loaded.
pub async fn observe(groups: Vec<Watched>, active: u64) -> Outcome {
    let _ = refresh_request().prepare(); // errors are logged on first use
    let mut outdated = OutdatedUnits::default();
    let active = format!("{active:016x}");
    let mut files = DirectoryWatch::default();
    loop {
        while outdated.seen.is_empty()
            && !files.has_changed(&[paths::UNIT_SOURCES, paths::GATES, paths::STALE])
        {
            super::next_poll(POLL_INTERVAL).await;
        }

        let is_outdated = |name: &str| {
            has_other_source(Path::new(paths::UNIT_SOURCES), name, &active)
                && !is_left_to_gate(name)
        };
        let found = groups
            .iter()
            .filter(|group| is_outdated(&group.config.name));
        let changed = outdated.update(found.map(|group| group.config.id).collect());
        for group in &groups {
            let id = &group.config.id;
            if changed.contains(id) {
                group
                    .report(GroupEvent::OutdatedUnits(outdated.confirmed.contains(id)))
                    .await?;
            }
        }

        // A reload that has not helped is not repeated.
        if !changed.is_disjoint(&outdated.confirmed)
            && let Err(error) = refresh_request().set()
        {
            tracing::error!("cannot trigger hotspare-refresh.service: {error}");
        }
        super::next_poll(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_compared_by_the_generators_digest() {
        let sources = tempfile::tempdir().unwrap();
        std::fs::write(sources.path().join("web.digest"), "old").unwrap();
        assert!(has_other_source(sources.path(), "web", "new"));
        assert!(!has_other_source(sources.path(), "web", "old"));
        assert!(!has_other_source(sources.path(), "db", "new"));
    }

    #[test]
    fn outdated_units_are_reported_once_two_polls_have_found_them() {
        let web = || BTreeSet::from([GroupId::from_name("web")]);
        let mut outdated = OutdatedUnits::default();
        assert!(
            outdated.update(web()).is_empty(),
            "an apply may be in progress"
        );
        assert_eq!(outdated.update(web()), web());
        assert!(outdated.update(web()).is_empty());
        assert_eq!(outdated.update(BTreeSet::new()), web());
        assert!(outdated.confirmed.is_empty());
    }
}
