//! Turns the supervisor's decisions and permanent failures into a handover or a restart in place (H9).

use super::attempts::{Attempt, History, Standby};
use super::failure::FailureReport;
use super::policy::Action;
use super::rules::Rule;
use super::supervisor::{CURE_TIME, Decision, Holding, Supervisor};
use crate::group::peers::PeerReports;
use hotspare_config::{Config, Group, is_own_unit};
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason, restriction};
use hotspare_core::lease::{BACKOFF_MIN, Lease, PhaseName};
use hotspare_core::{Timestamp, majority};
use hotspare_ipc::strays::{Recovery, RecoveryAction};
use hotspare_wire::RecoveryReport;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The delay before the first restart, in which a standby may still announce itself. It doubles up to [`DELAY_MAX`].
const DELAY_MIN: Duration = Duration::from_secs(2);
const DELAY_MAX: Duration = Duration::from_secs(16);
/// After this time, the scans of the units show the result of a restart.
const SCAN_LAG: Duration = Duration::from_secs(3);
/// On a busy node, systemd's signals can arrive this long after the report of a failure.
const SIGNAL_LAG: Duration = Duration::from_secs(5);
/// A fault is unrelated to the one that has moved the group once the group has been healthy for this long.
const CALM_TIME: Duration = Duration::from_secs(600);
/// The failed state of units is reset when the group has been healthy on another node for this long.
const RESET_TIME: Range<Duration> = Duration::from_secs(4)..Duration::from_secs(8);
/// A start that is requested this soon after a handover is left over from the lease term.
const STOP_LAG: Duration = Duration::from_secs(1);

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

/// What the caller must do, and then reset.
#[derive(Default)]
pub struct Effects {
    /// Fail the current start with [`FailureTracker::last_failure`].
    pub has_failed: bool,
    /// Log that this node tries again.
    pub has_no_successor: bool,
    pub gives_up: bool,
}

/// What this node knows about a group at one time.
pub struct View<'a> {
    pub group: &'a Group,
    pub lease: &'a Lease,
    pub peers: &'a PeerReports,
    pub is_gate_gone: bool,
    pub now: Timestamp,
    /// The same time, on the clock of systemd's timestamps.
    pub instant: Instant,
}

impl View<'_> {
    fn is_handing_over(&self) -> bool {
        matches!(
            self.lease.phase(),
            PhaseName::Yielding | PhaseName::HandingOver
        ) || self.lease.yielding().is_some()
    }

    /// An ordinary pause leaves a failed service to the operator, whereas a pin is meant to keep it running.
    fn leaves_failures_to_operator(&self) -> bool {
        self.lease.status().paused && !self.lease.pin_status().wanted
    }

    fn may_restart(&self) -> bool {
        self.lease.phase() == PhaseName::Held
            && self.lease.is_claimed()
            && !self.is_gate_gone
            && !self.leaves_failures_to_operator()
    }

    fn holding(&self) -> Option<Holding> {
        if self.group.is_lock()
            || !matches!(self.lease.phase(), PhaseName::Held | PhaseName::Yielding)
        {
            return None;
        }
        Some(Holding {
            epoch: self.lease.status().lease_term?.epoch,
            is_stopping: self.is_handing_over(),
            is_paused: self.leaves_failures_to_operator() || self.lease.is_suspended(),
            standbys: self.standbys(),
            suspects: self.peers.faulty_units(),
        })
    }

    /// Returns whether another node would acquire the lease at once.
    pub fn has_successor(&self) -> bool {
        self.standbys().iter().any(|it| it.is_ready)
    }

    /// Returns the nodes that could acquire the lease if this one gave it up.
    fn standbys(&self) -> Vec<Standby> {
        let status = self.lease.status();
        let answering = status.voters.iter().filter(|it| it.answering).count();
        if status.paused || answering < majority(status.voters.len()) {
            return Vec::new();
        }

        let mut eligible = Vec::new();
        let mut last_resorts = Vec::new();
        for peer in &status.peers {
            if peer
                .silent_for
                .is_none_or(|age| age > self.group.timetable.lease / 2)
            {
                continue;
            }
            let node = peer.node;
            let standby = |is_ready| Standby {
                node,
                is_ready,
                attempt: self.peers.attempt(node),
            };
            if crate::group::is_peer_ready(&status, peer) {
                eligible.push(standby(true));
            } else if let Some(report) = self.peers.get(node)
                && self.lease.has_current_data(node)
            {
                let mut restrictions = report.reasons.iter().filter(|it| it.restricts());
                match restriction(&report.reasons) {
                    Some(EligibilityImpact::LastResort) => last_resorts.push(standby(true)),
                    Some(EligibilityImpact::Ineligible)
                        if restrictions.all(|it| it.cause == Cause::Backoff) =>
                    {
                        eligible.push(standby(false))
                    }
                    _ => {}
                }
            }
        }
        // A handover goes to a last resort only if no other node is ready.
        if !eligible.iter().any(|it| it.is_ready) {
            eligible.append(&mut last_resorts);
        }
        eligible
    }
}

/// The last failure, and the restarts of the current lease term.
#[derive(Default)]
pub struct FailureTracker {
    /// The service that failed last, if known.
    last_failure: FailureReport,
    /// When that was, until the role has recovered.
    failed_at: Option<Timestamp>,
    is_manual_pair: bool,
    started: Timestamp,
    pending: Option<PendingFailure>,
    /// The time of the last restart, and the delay that preceded it.
    last_restart: Option<(Timestamp, Duration)>,
    /// The units of that restart that have not been seen running yet.
    restarting: FailedUnits,
    /// When this node last held the lease, and when the group was last not healthy on another one.
    held_at: Option<Instant>,
    unhealthy_at: Timestamp,
    /// Units may still be in the failed state.
    has_leftovers: bool,
    pub effects: Effects,
}

impl FailureTracker {
    pub fn new(config: &Config, now: Timestamp) -> Self {
        Self {
            is_manual_pair: config.is_manual_pair(),
            started: now,
            ..Self::default()
        }
    }

    pub fn last_failure(&self) -> &FailureReport {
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

    /// Says what is tried next, and when.
    pub fn outlook(&self, supervisor: &Supervisor, view: &View) -> Option<Reason> {
        self.failed_units()
            .chain(supervisor.faulty_units())
            .next()?;
        let holding = view.holding()?;
        if holding.is_stopping || holding.is_paused {
            return None;
        }
        let Some(unit) = self.failed_units().next() else {
            let text = supervisor.outlook(&holding, view.instant)?;
            return Some(Reason::new(Cause::ServiceFault, text));
        };
        let text = if self.pending.as_ref().is_some_and(|it| it.was_excused) {
            format!("{unit} is restarted once the other units run")
        } else {
            self.last_restart?;
            supervisor.failure_outlook(unit, self.retry_in(view.now)?, &holding, view.instant)
        };
        Some(Reason::new(Cause::Backoff, text).with_effect(EligibilityImpact::Warning))
    }

    /// Tells the lease which peers are faulty, and ends this node's backoff if it should try again.
    pub fn advise(
        &mut self,
        supervisor: &mut Supervisor,
        lease: &mut Lease,
        peers: &PeerReports,
        now: Timestamp,
        instant: Instant,
    ) {
        let successor = supervisor.successor(instant);
        let mut faulty = peers.faulty_nodes();
        faulty.sort_by_key(|node| (Some(*node) != successor, peers.attempt(*node).epoch));
        let attempt = &supervisor.history.attempt;
        // A primary whose storage or address fails cannot wait for a successor.
        let is_next = peers.primary().is_none()
            && !attempt.faulty_units.is_empty()
            && attempt.failed_starts.is_empty()
            && faulty
                .iter()
                .any(|node| peers.attempt(*node).epoch > attempt.epoch);
        lease.note_faulty(faulty);

        if !matches!(lease.phase(), PhaseName::Watching | PhaseName::Bidding) {
            self.held_at = Some(instant);
            self.unhealthy_at = now;
            return;
        }
        let primary = peers.primary();
        if !primary.is_some_and(|peer| peer.is_healthy()) {
            self.unhealthy_at = now;
        }
        let is_repaired = Rule::NoticesRepair.applies()
            && self
                .held_at
                .is_some_and(|at| supervisor.was_repaired_since(at + STOP_LAG));
        if is_repaired || now.any_past(self.unhealthy_at.plus(CALM_TIME)) {
            supervisor.history = History::default();
        }
        if now.any_past(self.unhealthy_at.plus(CURE_TIME)) {
            supervisor.history.attempt.failed_starts.clear(); // the cause may have been a shared one
        }
        if now.any_past(self.unhealthy_at.plus(RESET_TIME.end)) {
            self.has_leftovers = false;
        }
        let is_sought = primary.is_some_and(|peer| peer.seeks_successor());
        if Rule::EndsBackoff.applies() && (is_repaired || is_sought || is_next) {
            lease.end_backoff();
        }
    }

    /// Polls the supervisor, and carries out its decision.
    pub fn supervise(&mut self, supervisor: &mut Supervisor, view: &View) {
        if let Some(primary) = view.peers.primary() {
            supervisor.expect_servers(&primary.report.server_units);
        }
        if view.lease.is_suspended() {
            supervisor.forget_crashes(); // the gate fails every start in a frozen slice
        }
        match supervisor.poll(view.holding(), view.instant) {
            // A manual pair must first hear from its standby again.
            Some(Decision::Move(what)) if self.is_manual_pair => self.fail(what, supervisor, view),
            Some(Decision::Move(what)) => {
                self.record_failure(what, view);
                self.hand_over(supervisor, view);
            }
            Some(Decision::NoSuccessor(what)) => {
                self.last_failure = what;
                self.effects.has_no_successor = true;
            }
            Some(Decision::Failed(what)) if !self.is_pending(&what) => {
                self.fail(what, supervisor, view)
            }
            _ => {}
        }
    }

    fn is_pending(&self, what: &FailureReport) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|it| what.units.iter().all(|unit| it.units.contains_key(unit)))
    }

    fn record_failure(&mut self, what: FailureReport, view: &View) {
        self.last_failure = what;
        self.failed_at = Some(view.now);
        self.effects.has_failed = true;
    }

    /// Gives up the role, and tells the successor which units were faulty. Failures caused by a dead gate do not count.
    fn hand_over(&mut self, supervisor: &mut Supervisor, view: &View) {
        if view.may_restart()
            && let Some(holding) = view.holding()
        {
            let units = self.last_failure.units.iter().chain(self.failed_units());
            let units = units.map(String::as_str);
            supervisor.note_departure(&Vec::from_iter(units), &holding, view.instant);
            supervisor.limit_stops(view.instant);
            self.has_leftovers = true;
        }
        self.effects.gives_up = !view.is_gate_gone;
    }

    /// Records that `what` failed permanently.
    pub fn fail(&mut self, what: FailureReport, supervisor: &mut Supervisor, view: &View) {
        self.has_leftovers = true;
        if view.lease.is_suspended() {
            return; // failed units are checked when the group resumes
        }
        if view.is_handing_over() {
            // A dependent's report can precede that of the cause.
            let attempt = &mut supervisor.history.attempt;
            if !attempt.faulty_units.is_empty() {
                what.units.iter().for_each(|unit| attempt.add(unit, false));
            }
            self.effects.gives_up = !view.is_gate_gone;
            return;
        }

        let units = restartable_units(view.group, what.units.clone()).unwrap_or_default();
        self.record_failure(what, view);
        let mut failure = PendingFailure {
            since: view.now,
            units: units.into_iter().map(|unit| (unit, view.now)).collect(),
            restart_at: None,
            was_excused: false,
        };
        if !self.awaits_states(&failure, supervisor, view)
            && matches!(
                self.judge(&failure, supervisor, view),
                None | Some(Action::Move)
            )
        {
            return self.hand_over(supervisor, view);
        }
        self.restarting
            .retain(|unit, _| !failure.units.contains_key(unit));
        match &mut self.pending {
            Some(pending) => pending.units.append(&mut failure.units),
            None => self.pending = Some(failure),
        }
    }

    /// Returns whether the report of a failure has overtaken the states of the units, which may explain it.
    fn awaits_states(
        &self,
        failure: &PendingFailure,
        supervisor: &Supervisor,
        view: &View,
    ) -> bool {
        let age = view.now.longest_since(failure.since);
        let mut services = failure
            .units
            .keys()
            .filter_map(|unit| supervisor.service(unit));
        age < SIGNAL_LAG
            && view.may_restart()
            && services.any(|service| {
                service.is_active()
                    && service.age(view.instant) > age
                    && supervisor.faulty_units().all(|unit| *unit != service.unit)
            })
    }

    /// Returns the strongest action that the policy has for one of the failed units.
    fn judge(
        &self,
        failure: &PendingFailure,
        supervisor: &mut Supervisor,
        view: &View,
    ) -> Option<Action> {
        if !view.may_restart() {
            return None;
        }
        let mut holding = view.holding()?;
        // An operator may have started a unit during the delay.
        let is_down = |unit: &String| {
            supervisor
                .service(unit)
                .is_some_and(|it| it.failure.is_some())
        };
        let is_current = failure.restart_at.is_none()
            || !self.is_manual_pair && failure.units.keys().all(is_down);
        let is_back = |unit: &String| {
            supervisor.service(unit).is_some_and(|it| it.is_active())
                && supervisor.faulty_units().all(|faulty| faulty != unit)
        };
        if failure.was_excused || !is_current || failure.units.keys().all(is_back) {
            holding.standbys.clear();
        }
        if self.is_manual_pair {
            // It cannot regain the lease, so its standby must have outlived the failure.
            holding
                .standbys
                .retain(|it| view.peers.has_reported_since(it.node, failure.since));
        }
        let actions = failure
            .units
            .keys()
            .map(|unit| supervisor.judge_failure(unit, &holding, view.instant));
        actions.max()
    }

    /// Hands a pending failure to a successor, or orders the restart when it is due.
    pub fn recover(
        &mut self,
        supervisor: &mut Supervisor,
        view: &View,
        is_inactive: impl Fn(&str) -> bool,
    ) {
        let now = view.now;
        self.forget_recovered(view, is_inactive);
        let Some(mut pending) = self.pending.take() else {
            return;
        };
        if self.awaits_states(&pending, supervisor, view) {
            self.pending = Some(pending);
            return;
        }
        match self.judge(&pending, supervisor, view) {
            None => return,
            Some(Action::Move) => {
                self.restarting.append(&mut pending.units);
                self.hand_over(supervisor, view);
                return self.restarting.clear();
            }
            Some(Action::Wait) => {
                pending.was_excused = true;
                pending.restart_at = None;
            }
            Some(Action::Restart) if pending.was_excused => {
                pending.restart_at = Some(now);
                self.last_restart = Some((now, DELAY_MIN));
            }
            Some(Action::Restart) => {
                // Every running standby must have announced itself, also to a daemon that has just started.
                let is_informed = now.any_past(pending.since.plus(DELAY_MIN))
                    && now.any_past(self.started.plus(view.group.timetable.lease));
                if pending.restart_at.is_none() && is_informed {
                    pending.restart_at = Some(self.schedule_restart(pending.since, view));
                }
            }
        }

        // The delay ends if an operator has started the units. The restart then leaves them alone.
        let is_repaired = pending.units.iter().all(|(unit, failed_at)| {
            let uptimes = DELAY_MIN..now.longest_since(*failed_at);
            supervisor
                .service(unit)
                .is_some_and(|it| it.is_active() && uptimes.contains(&it.age(view.instant)))
        });
        if pending
            .restart_at
            .is_some_and(|at| is_repaired || now.any_past(at))
        {
            self.restarting.append(&mut pending.units);
            self.last_restart = self.last_restart.map(|(_, delay)| (now, delay));
        } else {
            self.pending = Some(pending);
        }
    }

    /// Returns the requests for hotspare-strays.service.
    pub fn revivals(&self, group: &Group) -> impl Iterator<Item = Recovery> {
        self.restarting.iter().map(|(unit, failure)| Recovery {
            group: group.name.clone(),
            unit: unit.clone(),
            invocation: String::new(),
            action: RecoveryAction::Revive {
                failed_at: failure.boot,
            },
        })
    }

    /// Returns the request that keeps systemd from reporting a former primary as degraded.
    pub fn reset_request(&self, group: &Group, now: Timestamp) -> Option<Recovery> {
        let is_due =
            self.has_leftovers && RESET_TIME.contains(&now.longest_since(self.unhealthy_at));
        is_due.then(|| Recovery {
            group: group.name.clone(),
            unit: group.unit_name("cluster-primary", "target"),
            invocation: String::new(),
            action: RecoveryAction::ResetFailed,
        })
    }

    /// Ends the restart of the units that run again, or that an operator has kept stopped for a minute.
    fn forget_recovered(&mut self, view: &View, is_inactive: impl Fn(&str) -> bool) {
        let Some((at, _)) = self.last_restart else {
            return;
        };
        if self.restarting.is_empty() {
            return;
        }
        let is_current = view.may_restart() && !view.now.any_past(at.plus(BACKOFF_MIN));
        let is_scanned = view.now.any_past(at.plus(SCAN_LAG));
        self.restarting
            .retain(|unit, _| is_current && (!is_scanned || is_inactive(unit)));
        if view.may_restart() {
            self.note_recovery();
        }
    }

    /// Returns the time of the restart, and logs the first failure of a series.
    fn schedule_restart(&mut self, failure: Timestamp, view: &View) -> Timestamp {
        let recent = self
            .last_restart
            .filter(|(at, _)| !failure.any_past(at.plus(BACKOFF_MIN)));
        let is_alive = |standby: &Standby| {
            standby.is_ready && view.peers.has_reported_since(standby.node, failure)
        };
        self.effects.has_no_successor |= recent.is_none() && !view.standbys().iter().any(is_alive);

        let delay = recent.map_or(DELAY_MIN, |(_, delay)| DELAY_MAX.min(delay * 2));
        self.last_restart = Some((failure.plus(delay), delay));
        failure.plus(delay)
    }
}

/// Returns the faulty units and the rest of what the other candidates must know.
pub fn report(supervisor: &Supervisor, view: &View) -> (Vec<u32>, RecoveryReport) {
    let is_trying = view.lease.phase() == PhaseName::Held && !view.is_handing_over();
    let attempt = if is_trying {
        Attempt::default()
    } else {
        supervisor.history.attempt.clone()
    };
    let report = RecoveryReport {
        seeks_successor: is_trying && supervisor.successor(view.instant).is_some(),
        left_in: attempt.epoch,
        failed_starts: attempt.failed_starts,
    };
    (attempt.faulty_units, report)
}

/// Returns `units`, unless one of them provides the group's data. Storage and replicas are promoted once
/// in each lease term, so they need a new one.
fn restartable_units(group: &Group, units: Vec<String>) -> Option<Vec<String>> {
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
        let units = |names: &str| {
            restartable_units(
                &config.groups[0],
                names.split(", ").map(Into::into).collect(),
            )
        };
        assert_eq!(
            units("a.service, b.socket").unwrap(),
            ["a.service", "b.socket"]
        );
        for what in [
            "",
            "a.service, srv-shop.mount",
            "hotspare-volume@data.service",
            "hotspare-mounts@default.service",
        ] {
            assert_eq!(units(what), None, "{what}");
        }
    }
}
