//! Decides what follows a permanent failure: a handover, or a restart in place if no other node can take over (H9).

use super::GroupDriver;
use hotspare_config::{Config, Group, Node, is_own_unit};
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason, restriction};
use hotspare_core::lease::{BACKOFF_MIN, Event, Input, PeerStatus, PhaseName, Status};
use hotspare_core::{Timestamp, majority};
use hotspare_daemon::clock;
use hotspare_ipc::strays::{Recovery, RecoveryAction};
use std::collections::BTreeMap;
use std::time::Duration;

/// The delay before the first restart, in which a standby may still announce itself. It doubles up to [`DELAY_MAX`].
const DELAY_MIN: Duration = Duration::from_secs(2);
const DELAY_MAX: Duration = Duration::from_secs(16);
/// After this time, the scans of the units show the result of a restart.
const SCAN_LAG: Duration = Duration::from_secs(3);

/// Units with the times of their failures.
type FailedUnits = BTreeMap<String, Timestamp>;

/// A failure that has led to neither a handover nor a restart yet.
struct PendingFailure {
    since: Timestamp,
    units: FailedUnits,
    /// `None` while a handover is still considered.
    restart_at: Option<Timestamp>,
}

/// The last failure, and the restarts of the current lease term.
#[derive(Default)]
pub struct FailureTracker {
    /// The service that failed last, if known.
    last_failure: String,
    /// When that was, until the role has recovered.
    failed_at: Option<Timestamp>,
    is_manual_pair: bool,
    started: Timestamp,
    pending: Option<PendingFailure>,
    /// The time of the last restart, and the delay that preceded it.
    last_restart: Option<(Timestamp, Duration)>,
    /// The units of that restart that have not been seen running yet.
    restarting: FailedUnits,
}

impl FailureTracker {
    pub fn new(config: &Config) -> Self {
        Self {
            is_manual_pair: config.is_manual_pair(),
            started: clock::now(),
            ..Self::default()
        }
    }

    pub fn last_failure(&self) -> &str {
        &self.last_failure
    }

    pub fn failed_at(&self) -> Option<Timestamp> {
        self.failed_at
    }

    /// Ends the last failure, unless a unit is still down.
    pub fn note_recovery(&mut self) {
        if self.failed_units().next().is_none() {
            self.failed_at = None;
        }
    }

    pub fn failed_units(&self) -> impl Iterator<Item = &String> {
        self.pending
            .iter()
            .flat_map(|pending| pending.units.keys())
            .chain(self.restarting.keys())
    }

    /// Returns the time until the next attempt, as long as a unit has not recovered.
    pub fn retry_in(&self, now: Timestamp) -> Option<Duration> {
        self.failed_units().next()?;
        let at = self.pending.as_ref().and_then(|pending| pending.restart_at);
        Some(at.map_or(Duration::ZERO, |at| now.longest_until(at)))
    }

    pub fn reason(&self) -> Option<Reason> {
        self.last_restart.and(self.failed_units().next())?;
        let text = "no other node can take over, so it is restarted here".into();
        Some(Reason {
            cause: Cause::Backoff,
            effect: EligibilityImpact::Warning,
            text,
        })
    }
}

impl GroupDriver {
    /// Records that `what` failed permanently. Failures caused by a dead gate do not count.
    pub fn give_up(&mut self, what: String) -> Option<Input> {
        let now = clock::now();
        let units = restartable_units(&self.config, &what);
        if !self.is_handing_over() {
            self.supervisor.note_failure(std::time::Instant::now());
            self.starts.has_failed(&what, now);
            self.recovery.last_failure = what; // keep the first failure, not its consequences
            self.recovery.failed_at = Some(now);
        }
        let Some(units) = units.filter(|_| self.may_restart() && !self.has_successor_since(now))
        else {
            return self.gate_gone().is_none().then_some(Input::GiveUp);
        };

        self.recovery
            .restarting
            .retain(|unit, _| !units.contains(unit));
        let new = PendingFailure {
            since: now,
            units: FailedUnits::new(),
            restart_at: None,
        };
        self.recovery
            .pending
            .get_or_insert(new)
            .units
            .extend(units.into_iter().map(|unit| (unit, now)));
        None
    }

    /// Hands a pending failure to a successor that has appeared, or orders the restart when it is due.
    pub fn recover(&mut self, config: &Config, me: &Node, now: Timestamp) -> Option<Input> {
        self.forget_recovered(now);
        let mut pending = self
            .recovery
            .pending
            .take()
            .filter(|_| self.may_restart())?;
        if pending.restart_at.is_none() {
            if self.has_successor_since(pending.since) {
                return Some(Input::GiveUp);
            }
            if now.any_past(self.decision_time(pending.since)) {
                pending.restart_at = Some(self.schedule_restart(config, me, pending.since));
            }
        }
        // The delay ends if an operator has started the units. The restart then leaves them alone.
        let is_repaired = pending.units.iter().all(|(unit, failed_at)| {
            self.supervisor
                .uptime(unit)
                .is_some_and(|up| (DELAY_MIN..now.longest_since(*failed_at)).contains(&up))
        });
        if pending
            .restart_at
            .is_none_or(|at| !is_repaired && !now.any_past(at))
        {
            self.recovery.pending = Some(pending);
            return None;
        }

        self.recovery.restarting.append(&mut pending.units);
        self.recovery.last_restart = self.recovery.last_restart.map(|(_, delay)| (now, delay));
        None
    }

    /// Returns the requests for hotspare-strays.service.
    pub fn restart_requests(&self) -> impl Iterator<Item = Recovery> {
        let waiting = self
            .recovery
            .restarting
            .iter()
            .filter(|(unit, _)| self.strays.transition(unit).is_none());
        let revivals = waiting.map(|(unit, failure)| Recovery {
            group: self.config.name.clone(),
            unit: unit.clone(),
            invocation: String::new(),
            action: RecoveryAction::Revive {
                failed_at: failure.boot,
            },
        });
        revivals.chain(self.eligibility.incomplete_stops.retries.clone())
    }

    /// Ends the restart of the units that run again, or that an operator has kept stopped for a minute.
    fn forget_recovered(&mut self, now: Timestamp) {
        let Some((at, _)) = self
            .recovery
            .last_restart
            .filter(|_| !self.recovery.restarting.is_empty())
        else {
            return;
        };
        let is_current = self.may_restart() && !now.any_past(at.plus(BACKOFF_MIN));
        let mut units = std::mem::take(&mut self.recovery.restarting);
        units.retain(|unit, _| {
            is_current && (!now.any_past(at.plus(SCAN_LAG)) || self.strays.is_inactive(unit))
        });
        self.recovery.restarting = units;
        if self.may_restart() {
            self.recovery.note_recovery();
        }
    }

    /// An ordinary pause leaves a failed service to the operator, whereas a pin is meant to keep it running.
    pub(super) fn leaves_failures_to_operator(&self) -> bool {
        self.paused() && !self.lease.pin_status().wanted
    }

    fn may_restart(&self) -> bool {
        let is_open = self.lease.phase() == PhaseName::Held
            && self.lease.is_claimed()
            && self.gate_gone().is_none();
        is_open && !self.leaves_failures_to_operator()
    }

    /// Returns when every running standby must have announced itself, also to a daemon that has just started.
    fn decision_time(&self, failure: Timestamp) -> Timestamp {
        failure
            .plus(DELAY_MIN)
            .later(self.recovery.started.plus(self.config.timetable.lease))
    }

    /// Returns whether another node would acquire the lease if this one gave it up after the `failure`.
    fn has_successor_since(&self, failure: Timestamp) -> bool {
        let status = self.lease.status();
        let has_majority =
            status.voters.iter().filter(|it| it.answering).count() >= majority(status.voters.len());
        // A manual pair cannot regain the lease, so its standby must have outlived the failure.
        let is_alive = |peer: &&PeerStatus| {
            !self.recovery.is_manual_pair || self.peers.has_reported_since(peer.node, failure)
        };
        has_majority
            && !status.paused
            && status
                .peers
                .iter()
                .filter(is_alive)
                .any(|peer| self.would_bid(&status, peer))
    }

    pub(super) fn would_bid(&self, status: &Status, peer: &PeerStatus) -> bool {
        let effect = self
            .peers
            .get(peer.node)
            .and_then(|report| restriction(&report.reasons));
        let is_last_resort =
            effect == Some(EligibilityImpact::LastResort) && self.lease.has_current_data(peer.node);
        let is_heard = peer
            .silent_for
            .is_some_and(|age| age <= self.config.timetable.lease / 2);
        is_heard && (is_last_resort || super::status::is_peer_ready(status, peer))
    }

    /// Returns the time of the restart, and logs the first failure of a series.
    fn schedule_restart(&mut self, config: &Config, me: &Node, failure: Timestamp) -> Timestamp {
        let recent = self
            .recovery
            .last_restart
            .filter(|(at, _)| !failure.any_past(at.plus(BACKOFF_MIN)));
        if recent.is_none() {
            let event = Event::NoSuccessor {
                epoch: self.lease.status().epoch,
            };
            self.log(config, me, event);
        }

        let delay = recent.map_or(DELAY_MIN, |(_, delay)| DELAY_MAX.min(delay * 2));
        self.recovery.last_restart = Some((failure.plus(delay), delay));
        failure.plus(delay)
    }
}

/// Returns the units in a report such as "a.service, b.service (signal)", unless one of them provides the group's
/// data. Storage and replicas are promoted once in each lease term, so they need a new one.
fn restartable_units(group: &Group, what: &str) -> Option<Vec<String>> {
    let units: Vec<String> = what
        .split(" (")
        .next()?
        .split(", ")
        .map(str::to_owned)
        .collect();
    let is_restartable = |unit: &String| {
        let is_data = group.data_units().contains(unit)
            || group.replica.as_ref().is_some_and(|it| it.unit == *unit);
        let is_service = unit.contains('.') && !is_own_unit(unit);
        !is_data && (is_service || crate::observers::required_units(group).contains(unit))
    };
    units.iter().all(is_restartable).then_some(units)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_are_restarted_in_place() {
        let config = Config::parse(
            "",
            include_str!("../../../../tests/golden/08-two-volumes/cluster.kdl"),
        )
        .unwrap();
        let units = |what| restartable_units(&config.groups[0], what);
        assert_eq!(
            units("a.service, b.socket (signal, twice)").unwrap(),
            ["a.service", "b.socket"]
        );
        for what in [
            "",
            "an address (192.0.2.9)",
            "a.service, srv-shop.mount",
            "hotspare-volume@data.service",
            "hotspare-mounts@default.service",
        ] {
            assert_eq!(units(what), None, "{what}");
        }
    }
}
