//! Decides whether this node is a standby of a group.

use crate::events::{MissingPrerequisites, StartEvidence};
use hotspare_config::Group;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::lease::Input;

#[derive(Default)]
pub struct Readiness {
    missing: MissingPrerequisites,
    /// systemd has been queried for the prerequisites.
    is_known: bool,
    /// `None` until systemd has answered.
    start: Option<StartEvidence>,
    /// systemd has not yet generated the units for the active configuration.
    stale: bool,
    /// The node is out for maintenance.
    out: bool,
    /// Groups with higher priority use up this node's `room`.
    full: bool,
    /// The group holds the lease without room, and has been told to stop.
    is_making_room: bool,
}

impl Readiness {
    pub fn input(&self) -> Input {
        Input::Standby(self.admit().is_ok() && self.has_prerequisites())
    }

    /// Fails with the reason why a gate may not ask for the lease.
    pub fn admit(&self) -> Result<(), &'static str> {
        if self.stale {
            Err(
                "systemd has not yet generated the units for the active configuration \
                 (hotspare-refresh.service): try again",
            )
        } else if self.out {
            Err(hotspare_ipc::OUT)
        } else if self.full {
            Err("this node is at its `room` limit")
        } else {
            Ok(())
        }
    }

    pub fn has_prerequisites(&self) -> bool {
        self.is_known
            && self.missing.is_empty()
            && self.start().is_some_and(|start| !start.is_booting)
    }

    pub fn set_missing(&mut self, group: &str, missing: MissingPrerequisites) -> Input {
        for interface in &missing.interfaces {
            if !self.missing.interfaces.contains(interface) {
                tracing::warn!("{group}: {}", no_interface(interface));
            }
        }
        self.missing = missing;
        self.is_known = true;
        self.input()
    }

    pub fn set_start(&mut self, evidence: StartEvidence) -> Input {
        self.start = Some(evidence);
        self.input()
    }

    pub fn set_out(&mut self, out: bool) -> Input {
        self.out = out;
        self.input()
    }

    pub fn set_full(&mut self, full: bool) -> Input {
        self.full = full;
        self.input()
    }

    /// Returns true once when the group holds the lease without room. A bid can succeed after the room has run out.
    pub fn must_make_room(&mut self, holds_lease: bool) -> bool {
        let was_making_room = self.is_making_room;
        self.is_making_room = self.full && holds_lease;
        self.is_making_room && !was_making_room
    }

    /// Returns whether this is a change.
    pub fn set_stale(&mut self, stale: bool) -> bool {
        std::mem::replace(&mut self.stale, stale) != stale
    }

    pub fn is_stale(&self) -> bool {
        self.stale
    }

    pub fn is_out(&self) -> bool {
        self.out
    }

    pub fn is_full(&self) -> bool {
        self.full
    }

    pub fn can_fence(&self) -> bool {
        self.is_known && !self.missing.cannot_fence
    }

    pub fn failed_standby_units(&self) -> &[String] {
        &self.missing.failed_standby_units
    }

    pub fn start(&self) -> Option<&StartEvidence> {
        self.start.as_ref()
    }

    /// Describes the job that delays the start of the primary role.
    pub fn awaited_job(&self) -> Option<Reason> {
        let unit = self.start()?.delays_primary.as_ref()?;
        Some(waits_for_job(Cause::StartBlocked, unit))
    }

    /// Describes a replica unit that systemd does not report as active.
    pub fn inactive_replica(&self, group: &Group) -> Option<Reason> {
        let unit = &group.replica.as_ref()?.unit;
        self.missing.inactive.contains(unit).then(|| {
            not_standby(format!("{unit} is not running"))
                .with_unit(unit)
                .with_command(format!("systemctl status {unit}"))
        })
    }

    /// Describes why this node is not a standby.
    pub fn problem(&self, group: &Group) -> Reason {
        let inactive = |what: &str| {
            self.missing
                .inactive
                .iter()
                .find(|unit| unit.contains(what))
        };
        if let Some(interface) = self.missing.interfaces.first() {
            return not_standby(no_interface(interface));
        }
        if self.missing.is_empty() && (!self.is_known || self.start.is_none()) {
            return not_standby("its lease client has just started, and is waiting for systemd");
        }
        let start = self
            .start()
            .filter(|start| start.is_booting || inactive(".target").is_some());
        if let Some(unit) = start.and_then(|start| start.delays_standby.as_ref()) {
            return waits_for_job(Cause::NotStandby, unit);
        }
        if let Some(problem) = self.inactive_replica(group)
            && inactive(".target").is_none()
        {
            return problem;
        }

        match (
            inactive(".path"),
            inactive(".target"),
            self.missing.unloadable.first(),
            inactive("cluster-disk-free-"),
        ) {
            (Some(unit), ..) => {
                let text = format!("{unit} is not active, so no role could be started here");
                not_standby(text).with_command(format!("systemctl start {unit}"))
            }
            (None, None, Some(unit), _) => not_standby(format!(
                "{unit} could not be started here: it is not installed, masked, empty or invalid"
            ))
            .with_command(format!("systemctl status {unit}")),
            (None, None, None, Some(unit)) => not_standby(format!(
                "a shared disk is missing or still in use here: journalctl -b -u {unit}"
            )),
            _ => {
                let standby = group.unit_name("cluster-standby", "target");
                not_standby(format!(
                    "neither role is active here; unless `systemctl list-jobs` shows it, run `systemctl start {standby}`"
                ))
            }
        }
    }
}

fn not_standby(text: impl Into<String>) -> Reason {
    Reason::new(Cause::NotStandby, text)
}

fn waits_for_job(cause: Cause, unit: &str) -> Reason {
    Reason::new(cause, format!("it is waiting for the job of {unit}"))
        .with_command(format!("systemctl status {unit}"))
}

fn no_interface(interface: &str) -> String {
    format!("there is no interface {interface} for the group's address (`ip link` lists them)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_prerequisites_are_not_met() {
        let mut node = Readiness::default();
        assert!(matches!(
            node.set_start(StartEvidence::default()),
            Input::Standby(false)
        ));
        assert!(!node.can_fence());

        assert!(matches!(
            node.set_missing("web", MissingPrerequisites::default()),
            Input::Standby(true)
        ));
        assert!(node.can_fence());
        assert!(matches!(node.set_full(true), Input::Standby(false)));
    }

    #[test]
    fn a_group_without_room_stops_once_whether_the_lease_came_first_or_last() {
        let mut node = Readiness::default();
        assert!(!node.must_make_room(true));
        node.set_full(true);
        let stops = [true, true, false, true, true].map(|held| node.must_make_room(held));
        assert_eq!(stops, [true, false, false, true, false]);
    }

    #[test]
    fn maintenance_and_stale_units_refuse_a_gate() {
        let mut node = Readiness::default();
        assert_eq!(node.admit(), Ok(()));
        node.set_out(true);
        assert_eq!(node.admit(), Err(hotspare_ipc::OUT));

        assert!(node.set_stale(true));
        assert!(!node.set_stale(true));
        assert!(node.admit().unwrap_err().contains("hotspare-refresh"));
    }
}
