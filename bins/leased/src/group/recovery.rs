//! Carries out the handover or the restart in place that follows a permanent failure (H9).

use super::GroupDriver;
use crate::services::policy::Action;
use crate::services::supervisor::unit_hash;
use hotspare_config::{Config, Group, Node, is_own_unit};
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason, restriction};
use hotspare_core::lease::{BACKOFF_MIN, Event, Input, PeerStatus, PhaseName, Status};
use hotspare_core::{Timestamp, majority};
use hotspare_daemon::clock;
use hotspare_ipc::strays::{Recovery, RecoveryAction};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The delay before the first restart, in which a standby may still announce itself. It doubles up to [`DELAY_MAX`].
const DELAY_MIN: Duration = Duration::from_secs(2);
const DELAY_MAX: Duration = Duration::from_secs(16);
/// After this time, the scans of the units show the result of a restart.
const SCAN_LAG: Duration = Duration::from_secs(3);
/// A fault is unrelated to the one that has moved the group once the group has been healthy for this long.
const CALM_TIME: Duration = Duration::from_secs(600);

/// Units with the times of their failures.
type FailedUnits = BTreeMap<String, Timestamp>;

/// A failure that has led to neither a handover nor a restart yet.
struct PendingFailure {
    since: Timestamp,
    units: FailedUnits,
    /// `None` while a handover is still considered.
    restart_at: Option<Timestamp>,
    /// Maintenance may have caused it, so only another failure can move the group.
    was_excused: bool,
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
    /// The units that were faulty when this node gave up the group, and when the group was last seen unhealthy.
    left_behind: Option<(Vec<u32>, Timestamp)>,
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

    pub fn faulty_units(&self) -> Vec<u32> {
        self.left_behind.clone().unwrap_or_default().0
    }

    pub fn is_pending(&self, what: &str) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|it| units_in(what).all(|unit| it.units.contains_key(unit)))
    }
}

impl GroupDriver {
    /// Explains why a failed unit does not move the group.
    pub(super) fn failure_reason(&self) -> Option<Reason> {
        let unit = self.recovery.failed_units().next()?;
        let text = if self
            .recovery
            .pending
            .as_ref()
            .is_some_and(|it| it.was_excused)
        {
            format!("{unit} is restarted once the other units run")
        } else if self.holding()?.suspects(unit) {
            format!("{unit} was also faulty on the previous primary, so it is restarted here")
        } else {
            self.recovery.last_restart?;
            "no other node can take over, so it is restarted here".into()
        };
        Some(Reason {
            cause: Cause::Backoff,
            effect: EligibilityImpact::Warning,
            text,
        })
    }

    /// Keeps the first failure, and not its consequences.
    pub(super) fn record_failure(&mut self, what: String) {
        if !self.is_handing_over() {
            let now = clock::now();
            self.starts.has_failed(&what, now);
            self.recovery.last_failure = what;
            self.recovery.failed_at = Some(now);
        } else if let Some((units, _)) = &mut self.recovery.left_behind {
            units.extend(units_in(&what).map(unit_hash)); // a dependent's report can precede that of the cause
        }
    }

    /// Gives up the role, and tells the successor which units were faulty. Failures caused by a dead gate do not count.
    pub(super) fn hand_over(&mut self) -> Option<Input> {
        if self.may_restart() && !self.is_handing_over() {
            let others = self
                .supervisor
                .faulty_units()
                .chain(self.recovery.failed_units());
            let units = units_in(&self.recovery.last_failure).chain(others.map(String::as_str));
            self.recovery.left_behind = Some((units.map(unit_hash).collect(), clock::now()));
            self.supervisor.limit_stops(Instant::now());
        }
        self.gate_gone().is_none().then_some(Input::GiveUp)
    }

    /// Forgets the fault for which this node has left, once the group is back or has been healthy elsewhere.
    fn expire_left_behind(&mut self, now: Timestamp) {
        let is_back = self.lease.phase() == PhaseName::Held && !self.is_handing_over();
        let is_healthy = self.peers.primary().is_some_and(|peer| {
            peer.is_serving()
                && !peer.reports(Cause::NotServing)
                && !peer.reports(Cause::ServiceFault)
        });
        self.recovery.left_behind.take_if(|(_, unhealthy_at)| {
            if !is_healthy {
                *unhealthy_at = now;
            }
            is_back || now.any_past(unhealthy_at.plus(CALM_TIME))
        });
    }

    /// Returns the strongest action that the policy has for one of the failed `units`.
    fn judge<'a>(
        &self,
        units: impl Iterator<Item = &'a String>,
        failure: Timestamp,
    ) -> Option<Action> {
        let mut holding = self.holding().filter(|_| self.may_restart())?;
        holding.has_successor = self.has_successor_since(Some(failure));
        units
            .map(|unit| {
                self.supervisor
                    .judge_failure(unit, &holding, Instant::now())
            })
            .max()
    }

    /// Records that `what` failed permanently.
    pub fn give_up(&mut self, what: String) -> Option<Input> {
        if self.lease.is_suspended() {
            return None; // failed units are checked when the group resumes
        }
        let now = clock::now();
        let units = restartable_units(&self.config, &what).unwrap_or_default();
        self.record_failure(what);
        if matches!(self.judge(units.iter(), now), None | Some(Action::Move)) {
            return self.hand_over();
        }

        self.recovery
            .restarting
            .retain(|unit, _| !units.contains(unit));
        let new = PendingFailure {
            since: now,
            units: FailedUnits::new(),
            restart_at: None,
            was_excused: false,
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
        self.expire_left_behind(now);
        self.forget_recovered(now);
        let mut pending = self
            .recovery
            .pending
            .take()
            .filter(|_| self.may_restart())?;
        let action = self.judge(pending.units.keys(), pending.since)?;
        if action == Action::Wait {
            pending.was_excused = true;
            pending.restart_at = None;
        } else if pending.was_excused {
            pending.restart_at = Some(now);
            self.recovery.last_restart = Some((now, DELAY_MIN));
        } else if pending.restart_at.is_none() {
            if action == Action::Move {
                return self.hand_over();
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
    pub(super) fn has_successor_since(&self, failure: Option<Timestamp>) -> bool {
        let status = self.lease.status();
        let has_majority =
            status.voters.iter().filter(|it| it.answering).count() >= majority(status.voters.len());
        // A manual pair cannot regain the lease, so its standby must have outlived the failure.
        let is_alive = |peer: &&PeerStatus| {
            !self.recovery.is_manual_pair
                || failure.is_none_or(|at| self.peers.has_reported_since(peer.node, at))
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

    pub(super) fn log_no_successor(&mut self, config: &Config, me: &Node, what: String) {
        self.recovery.last_failure = what;
        let epoch = self.lease.status().epoch;
        self.log(config, me, Event::NoSuccessor { epoch });
    }

    /// Returns the time of the restart, and logs the first failure of a series.
    fn schedule_restart(&mut self, config: &Config, me: &Node, failure: Timestamp) -> Timestamp {
        let recent = self
            .recovery
            .last_restart
            .filter(|(at, _)| !failure.any_past(at.plus(BACKOFF_MIN)));
        if recent.is_none() && !self.has_successor_since(Some(failure)) {
            self.log_no_successor(config, me, self.recovery.last_failure.clone());
        }

        let delay = recent.map_or(DELAY_MIN, |(_, delay)| DELAY_MAX.min(delay * 2));
        self.recovery.last_restart = Some((failure.plus(delay), delay));
        failure.plus(delay)
    }
}

/// Returns the units in a report such as "a.service, b.service (signal)".
fn units_in(what: &str) -> impl Iterator<Item = &str> {
    what.split_once(" (").map_or(what, |it| it.0).split(", ")
}

/// Returns the units in a report, unless one of them provides the group's data. Storage and replicas are promoted once
/// in each lease term, so they need a new one.
fn restartable_units(group: &Group, what: &str) -> Option<Vec<String>> {
    let units = Vec::from_iter(units_in(what).map(str::to_owned));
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
