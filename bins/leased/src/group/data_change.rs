//! Keeps a standby from taking over if it restarts while a volume command is moving the group's data.
//!
//! The command stops the standby, but a boot starts it again, possibly with data that no in-sync set covers yet.

use hotspare_core::Timestamp;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_ipc::data_change::STANDBY_DELAY;
use hotspare_os::files;
use std::path::PathBuf;

/// The marker of a command that was in progress when this daemon started.
pub struct DataChange {
    marker: PathBuf,
    /// The epoch in which the standby was stopped, until the change is over.
    epoch: Option<u64>,
    served_since: Option<Timestamp>,
}

impl DataChange {
    pub fn read(marker: PathBuf) -> Self {
        let epoch = files::value(&marker);
        Self {
            epoch: marker.exists().then_some(epoch.unwrap_or(u64::MAX)),
            marker,
            served_since: None,
        }
    }

    /// `serving_epoch` returns the epoch in which another node runs the group, if one does.
    pub fn reason(
        &mut self,
        now: Timestamp,
        serving_epoch: impl FnOnce() -> Option<u64>,
    ) -> Option<Reason> {
        let stopped_in = self.epoch?;
        let serving = serving_epoch();
        self.served_since = serving.map(|_| self.served_since.unwrap_or(now));
        let never_stopped = self
            .served_since
            .is_some_and(|since| now.longest_since(since) >= STANDBY_DELAY);
        if serving > Some(stopped_in) || never_stopped || !self.marker.exists() {
            let marker = self.marker.clone();
            let _ = crate::background::spawn("data-change", || std::fs::remove_file(marker));
            self.epoch = None;
            return None;
        }
        let text = format!(
            "a volume command was moving the data, so it waits for the primary (if that node is gone for good, use \
             this node's older data: rm {})",
            self.marker.display()
        );
        Some(Reason::new(Cause::NotStandby, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_daemon::clock;

    #[test]
    fn a_restarted_standby_waits_for_the_primary() {
        let directory = tempfile::tempdir().unwrap();
        let marker = directory.path().join("marker");
        let now = clock::now();
        assert!(
            DataChange::read(marker.clone())
                .reason(now, || None)
                .is_none()
        );
        for (content, serving, waits) in [
            ("7", None, [true, true]),
            ("7", Some(7), [true, false]),
            ("7", Some(8), [false, false]),
            ("damaged", Some(8), [true, false]),
        ] {
            std::fs::write(&marker, content).unwrap();
            let mut change = DataChange::read(marker.clone());
            let reasons = [now, now.plus(STANDBY_DELAY)].map(|at| change.reason(at, || serving));
            assert_eq!(
                reasons.map(|reason| reason.is_some_and(|it| it.restricts())),
                waits
            );
            let is_settled = || marker.exists() == waits[1];
            assert!(hotspare_os::wait::until(
                std::time::Duration::from_secs(10),
                1,
                is_settled
            ));
        }
    }
}
