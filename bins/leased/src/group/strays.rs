//! Decides when to stop and report units that run without the primary role.

use super::{GroupDriver, file};
use crate::events::Strays;
use crate::messages::list;
use crate::observers::required_units;
use crate::observers::strays::request_reconcile;
use crate::state_files::state_file;
use hotspare_config::Group;
use hotspare_core::lease::Lease;
use hotspare_core::{Epoch, Timestamp};
use hotspare_daemon::clock;
use std::collections::BTreeSet;
use std::thread::JoinHandle;
use std::time::Duration;

/// Delay before the cleanup is requested again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Observations from before the role came up have been replaced after this time.
const LATE: Duration = Duration::from_secs(3);
/// Observations from before the role stopped have been replaced after this time.
const ENDED: Duration = Duration::from_secs(1);

/// A request to the privileged service.
struct Cleanup {
    gate_open: bool,
    units: BTreeSet<String>,
    at: Timestamp,
}

/// The stray units of a group and the state of their cleanup.
#[derive(Default)]
pub struct StrayTracker {
    found: Strays,
    asked: Option<Cleanup>,
    /// When the gate closed.
    closed: Option<Timestamp>,
    /// The group has had a primary at least once. This survives reboots.
    had_primary: bool,
    /// The thread that stores `had_primary`. The cleanup reads that file, so it must wait.
    writer: Option<JoinHandle<()>>,
    /// Units that were added during this epoch and start only at the next switchover, such as that of a shared disk.
    deferred: Option<(Epoch, BTreeSet<String>)>,
}

impl StrayTracker {
    /// Creates the tracker. `resumed` is the epoch that this node held before the daemon restarted.
    pub fn new(group: &Group, resumed: Option<Epoch>, running: &[super::RunningGroup]) -> Self {
        let mut tracker = Self {
            had_primary: state_file(&group.name, "led").exists(),
            ..Self::default()
        };
        tracker.defer_additions(group, resumed, running);
        tracker
    }

    /// Notes the units that the running term of `epoch` lacks.
    pub fn defer_additions(
        &mut self,
        group: &Group,
        epoch: Option<Epoch>,
        running: &[super::RunningGroup],
    ) {
        let own = running.iter().find(|it| it.name == group.name);
        self.deferred = epoch.zip(own).map(|(epoch, own)| {
            let units = required_units(group).into_iter();
            (epoch, units.filter(|it| !own.units.contains(it)).collect())
        });
    }

    pub fn record(&mut self, found: Strays) {
        if found.is_empty() {
            self.asked = None; // whatever comes next is something new
        }
        self.found = found;
    }

    /// Returns whether the group ever had a primary. Until then, existing services keep running.
    fn ever_had_primary(&mut self, group: &Group, lease: &Lease) -> bool {
        if !self.had_primary && lease.status().epoch.0 > 0 {
            self.had_primary = true;
            let path = state_file(&group.name, "led");
            let has_storage = !group.storage_units().is_empty();
            let write = move || {
                if let Err(error) = std::fs::write(&path, "") {
                    tracing::error!("cannot write {}: {error}", path.display());
                }
                if has_storage {
                    request_reconcile(); // the mount points can now be write-protected
                }
            };
            self.writer = crate::background::spawn("led", write.clone()).ok();
            if self.writer.is_none() {
                write();
            }
        }
        self.writer.take_if(|writer| writer.is_finished());
        self.had_primary && self.writer.is_none()
    }

    /// Returns whether the last scans have found `unit` not to be active.
    pub fn is_inactive(&self, unit: &str) -> bool {
        self.found.stopped.contains(unit)
    }

    /// Lists the units that are starting.
    pub fn starting(&self) -> String {
        list(&self.found.starting)
    }

    /// Lists the units that are stopping.
    pub fn stopping(&self) -> String {
        list(&self.found.stopping)
    }

    /// Returns what systemd is doing to a unit that is starting or stopping.
    pub fn transition(&self, unit: &str) -> Option<&'static str> {
        let found = &self.found;
        found
            .starting
            .contains(unit)
            .then_some("starting")
            .or(found.stopping.contains(unit).then_some("stopping"))
    }

    /// Describes stray units for `status`.
    pub fn problem(&self, is_open: bool) -> Option<String> {
        let running = &self.found.running;
        if running.is_empty() || is_open || self.has_just_ended(clock::now()) {
            return None;
        }
        let so = if self.had_primary {
            "although this node is not primary, and is being stopped"
        } else {
            "until the group has its first primary"
        };
        Some(format!("{} runs here {so}", list(running)))
    }

    fn note_gate(&mut self, open: bool, now: Timestamp) {
        self.closed = if open {
            None
        } else {
            self.closed.or(Some(now))
        };
    }

    /// Returns whether the role stopped so recently that the observed units may belong to it. Cleanup still runs, but
    /// is not reported.
    fn has_just_ended(&self, now: Timestamp) -> bool {
        self.closed
            .is_none_or(|since| now.longest_since(since) < ENDED)
    }
}

impl GroupDriver {
    /// Returns whether the privileged cleanup must run now.
    pub fn has_strays(&mut self, now: Timestamp) -> bool {
        let had_primary = self.strays.ever_had_primary(&self.config, &self.lease);
        let open = self.markers.is_open;
        self.strays.note_gate(open, now);
        if self.strays.found.is_empty() || self.coverage.has_predecessor() {
            return false;
        }

        let found = &self.strays.found;
        let units = if open {
            found.outside.clone()
        } else {
            found.running.clone()
        };
        if units.is_empty() || !(open || had_primary) {
            return false;
        }

        let known = open && file(&self.config.name, "outside").exists(); // the gate knows: there is nothing more to do
        let waits = |at: Timestamp| known || now.longest_since(at) < RETRY_INTERVAL;
        if self
            .strays
            .asked
            .as_ref()
            .is_some_and(|last| last.gate_open == open && last.units == units && waits(last.at))
        {
            return false;
        }

        if !open && !self.strays.has_just_ended(now) {
            self.why = format!(
                "stopped {}, which was running without the primary role",
                list(&units)
            );
        }
        self.strays.asked = Some(Cleanup {
            gate_open: open,
            units,
            at: now,
        });
        true
    }

    /// Lists the units that are not active although the role has been up for a while.
    pub(super) fn stopped(&self) -> Vec<String> {
        let epoch = self.lease_term.map(|term| term.value.epoch);
        let deferred = self
            .strays
            .deferred
            .as_ref()
            .filter(|(during, _)| Some(*during) == epoch);
        let has_addresses = !self.config.addresses.is_empty();
        let mut found = BTreeSet::from_iter(self.recovery.failed_units());
        if self.is_up_for(LATE) {
            found.extend(self.strays.found.stopped.iter().filter(|unit| {
                deferred.is_none_or(|(_, units)| !units.contains(*unit))
                    && !self.supervisor.is_between_runs(unit, has_addresses)
            }));
        }
        found
            .into_iter()
            .cloned()
            .chain(self.stopped_replica())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_of_a_just_stopped_role_are_not_strays() {
        let (mut watch, start) = (StrayTracker::default(), Timestamp { boot: 0, raw: 0 });
        let after = |ms| start.plus(Duration::from_millis(ms));
        watch.note_gate(true, start);
        watch.note_gate(false, after(100));
        watch.note_gate(false, after(900));
        assert!(watch.has_just_ended(after(1099)));
        assert!(!watch.has_just_ended(after(1100)));
        watch.note_gate(true, after(5000));
        watch.note_gate(false, after(6000));
        assert!(watch.has_just_ended(after(6500)));
    }
}
