//! The definition of eligibility: every reason why this node is not a healthy primary or standby of a group.

use super::GroupDriver;
use super::data_change::DataChange;
use super::peers::Peer;
use super::report::REPEAT_INTERVAL;
use crate::control::Caller;
use crate::events::{Accounts, StopState};
use crate::evidence::EvidenceCollector;
use crate::messages;
use crate::near_miss::LeaseMargins;
use crate::voter_budgets::VoterBudgets;
use hotspare_config::{Config, Node};
use hotspare_core::eligibility::EligibilityImpact::{Ineligible, LastResort, Warning};
use hotspare_core::eligibility::{Cause, Reason, describe, is_eligible, lease_causes, restriction};
use hotspare_core::lease::{Input, LeaseTerm, PhaseName, RequestOutcome, Status, VoterStatus};
use hotspare_core::takeover::{Evidence, FenceEvidence, VoteEvidence};
use hotspare_core::{NodeId, Timestamp, Timetable};
use hotspare_daemon::clock;
use hotspare_daemon::machine::MachineCheck;
use hotspare_wire::CandidateReport;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a restart of this daemon may take on a busy node.
const RESTART_TIME: Duration = Duration::from_secs(1);
/// How long configurations may differ unreported, because nodes are updated one at a time.
const ROLLOUT_GRACE: Duration = Duration::from_secs(10);
/// How long the primary must keep serving after a standby unit failed, to rule out a common cause. Its own probes
/// and restarts take several seconds to give up.
const STANDBY_FAILURE_GRACE: Duration = Duration::from_secs(10);
/// A peer's report is valid for this time plus one lease, so that it still applies during a failover.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);

/// The observations behind the reasons that the lease state machine cannot derive itself.
#[derive(Default)]
pub struct Eligibility {
    accounts: Accounts,
    machine: MachineCheck,
    bad_links: Vec<Reason>,
    /// The latest candidate whose handshake was refused as outdated, and when.
    outdated_peer: Option<(NodeId, Timestamp)>,
    /// The loaded units come from a configuration other than the active one.
    has_outdated_units: bool,
    margins: LeaseMargins,
    evidence: EvidenceCollector,
    voter_budgets: VoterBudgets,
    /// Reasons that other local programs report.
    reported: BTreeMap<Caller, Vec<Reason>>,
    /// The services whose stop commands have not finished.
    pub incomplete_stops: StopState,
    /// The reporting client and current failure of each `check`, by its number.
    checks: BTreeMap<usize, (Caller, Option<String>)>,
    config_differs_since: Option<Timestamp>,
    data_change: Option<DataChange>,
    standby_failed_since: Option<Timestamp>,
    /// The primary kept serving after a standby unit failed.
    standby_fell_behind: bool,
    /// The result of the last evaluation, which the state machine has received as its restriction.
    observed: Vec<Reason>,
    sent: Option<(Timestamp, CandidateReport)>,
}

impl Eligibility {
    pub fn set_machine(&mut self, machine: MachineCheck) {
        self.machine = machine;
    }

    /// Returns whether this machine may be a copy of the configured node.
    pub fn may_be_copy(&self) -> bool {
        self.machine.difference().is_some()
    }

    pub fn set_accounts(&mut self, accounts: Accounts) -> Input {
        self.accounts = accounts;
        Input::Tick
    }

    pub fn set_incomplete_stops(&mut self, state: StopState) -> Input {
        self.incomplete_stops = state;
        Input::Tick
    }

    pub fn set_outdated_units(&mut self, are_outdated: bool) -> Input {
        self.has_outdated_units = are_outdated;
        Input::Tick
    }

    pub fn set_bad_links(&mut self, reasons: Vec<Reason>) -> Input {
        self.bad_links = reasons;
        Input::Tick
    }

    pub fn record_outdated_peer(&mut self, node: NodeId) {
        self.outdated_peer = Some((node, clock::now()));
    }

    pub fn record_vote(&mut self, now: Duration, voter: NodeId, vote: VoteEvidence) {
        self.evidence.record_reply(now, voter, vote);
    }

    /// Compares the lease that a voter has granted with this node's own.
    pub fn record_renewal(&mut self, voter: NodeId, granted: Duration, own: Duration) {
        self.voter_budgets.record(clock::now(), voter, granted, own);
    }

    pub fn record_reasons(&mut self, caller: Caller, reasons: Vec<Reason>) {
        self.reported.insert(caller, reasons);
    }

    pub fn record_check(&mut self, caller: Caller, number: usize, failure: Option<String>) {
        self.checks.insert(number, (caller, failure));
    }

    pub fn check_has_failed(&self, number: usize) -> bool {
        self.checks
            .get(&number)
            .is_some_and(|(_, failure)| failure.is_some())
    }

    pub fn observed(&self) -> &[Reason] {
        &self.observed
    }

    pub fn least_margin(&self) -> Option<Duration> {
        self.margins.least()
    }

    pub fn hung_up(&mut self, caller: Caller) {
        self.checks.retain(|_, (reporter, _)| *reporter != caller);
        self.reported.remove(&caller);
    }
}

fn is_standby(phase: PhaseName) -> bool {
    matches!(phase, PhaseName::Watching | PhaseName::Bidding)
}

/// Returns whether a short lease should be renewed before the daemon restarts, which leaves it up to twice the time.
fn should_renew_first(term: &LeaseTerm, now: Timestamp) -> bool {
    let timetable = Timetable::new(term.lease);
    let spare = timetable.begin_stop().saturating_sub(RESTART_TIME);
    term.held && now.longest_since(term.sent) > spare.max(timetable.step())
}

/// Returns whether the voters have granted the lease to a node other than the one that reports to be primary.
fn is_unconfirmed(granted_to: Option<NodeId>, primary: Option<NodeId>) -> bool {
    granted_to.is_some() && granted_to != primary
}

impl GroupDriver {
    /// Returns whether the daemon should delay its exit. The successor in a manual pair needs this node's voter to
    /// confirm its lease (P1), and a shutdown stops that voter right after this daemon.
    pub fn delays_exit(&self, config: &Config) -> bool {
        let granted_to = self.lease.status().live.map(|live| live.holder);
        let primary = self.peers.primary().map(|peer| peer.node);
        let needs_vote = config.is_manual_pair()
            && !self.config.is_lock()
            && is_unconfirmed(granted_to, primary);
        needs_vote
            || self.is_handing_over()
            || self
                .lease_term
                .is_some_and(|term| should_renew_first(&term, clock::now()))
    }

    /// Returns all problems of this node, most severe first. A healthy primary or standby has none.
    pub(super) fn reasons(&self, status: &Status, me: &Node) -> Vec<Reason> {
        let mut reasons = self.role_reasons(status, me);
        reasons.extend_from_slice(&self.eligibility.observed);

        let health = self.fitness.health();
        if !health.problem.is_empty() {
            let effect = if self.fitness.moves_for_health() {
                LastResort
            } else {
                Warning
            };
            reasons.push(Reason::new(Cause::Unhealthy, &health.problem).with_effect(effect));
        } else if let Some(text) = &health.start_problem {
            // Only the primary sees the files on the group's storage, which its successor needs too.
            reasons.push(Reason::new(Cause::StartBlocked, text));
        }

        if health.is_unchecked
            && status.standby
            && is_standby(status.phase)
            && restriction(&reasons).is_none()
        {
            reasons.push(
                Reason::new(
                    Cause::StartBlocked,
                    "the first start check has not finished",
                )
                .with_command("systemctl status hotspare-reconcile.service"),
            );
        }
        if self.eligibility.has_outdated_units && is_standby(status.phase) {
            // This can last as long as an edit is not applied, which must not prevent a failover.
            let text = "its loaded units do not match the active configuration; undo any edit of its cluster.kdl, or \
                        run `hotspare apply` there";
            reasons.push(Reason::new(Cause::StaleUnits, text).with_effect(Warning));
        }

        reasons.extend(health.monitor.clone());
        reasons.extend(self.recovery.outlook(&self.supervisor, &self.view()));
        reasons.extend(self.pin_reason(me));
        reasons.extend(self.eligibility.margins.warning());
        reasons.extend(self.footprint.reasons());
        reasons.sort_by_key(|reason| std::cmp::Reverse(reason.effect));
        reasons
    }

    /// Returns the problems of the lease and of the current role.
    fn role_reasons(&self, status: &Status, me: &Node) -> Vec<Reason> {
        let mut reasons = Vec::new();
        let has = |cause| lease_causes(status).any(|found| found == cause);

        if self.lease.is_suspended() {
            let text =
                "the group is suspended here until the quorum returns, for at most five minutes";
            reasons.push(Reason::new(Cause::NotServing, text));
        }
        if has(Cause::NoQuorum) {
            reasons.push(Reason::new(Cause::NoQuorum, quorum_problem(status)));
        }
        if self.readiness.is_out() {
            reasons.push(Reason::new(Cause::Out, hotspare_ipc::OUT));
        }
        if is_standby(status.phase) {
            reasons.extend(self.standby_reasons(status, me));
        }

        if has(Cause::TooManyFailovers) {
            let text = "reached the hourly failover limit, so it keeps the group while it works (hotspare timeline)";
            reasons.push(Reason::new(Cause::TooManyFailovers, text));
        }
        if has(Cause::Uplink) && self.fitness.sole_health_problem().is_none() {
            let problem = self.fitness.uplink_problem();
            let text = format!("it cannot reach its clients: {problem}");
            reasons.push(Reason::new(Cause::Uplink, text));
        }

        let markers = &self.markers;
        if let Some(text) = &markers.maintenance {
            reasons.push(
                Reason::new(Cause::UnitStopped, text)
                    .with_subcause(hotspare_core::eligibility::Subcause::Repair),
            );
        } else if status.phase == PhaseName::Held {
            reasons.extend(self.stopped_units());
        }
        if self.is_starting() {
            reasons.extend(self.readiness.awaited_job());
        }
        if markers.escape.is_none()
            && let Some(text) = &markers.ungated
        {
            reasons.push(Reason::new(Cause::Ungated, text));
        }
        if let Some(text) = self.strays.problem(markers.is_open) {
            reasons.push(Reason::new(Cause::Strays, text));
        }
        reasons.extend(self.addresses.problems());
        reasons
    }

    /// Returns the problems that only a standby has.
    fn standby_reasons(&self, status: &Status, me: &Node) -> Vec<Reason> {
        let mut reasons = Vec::new();
        let has = |cause| lease_causes(status).any(|found| found == cause);

        if has(Cause::Stopped) {
            let command = format!("hotspare start {}", self.config.name);
            reasons
                .push(Reason::new(Cause::Stopped, "the group is stopped").with_command(&command));
        }
        if has(Cause::Paused) {
            reasons.push(Reason::new(Cause::Paused, "automatic failover is paused"));
        }
        if self.readiness.is_stale() {
            let text = "systemd has not yet generated the units for the active configuration";
            let command = "systemctl start hotspare-refresh.service";
            reasons.push(Reason::new(Cause::StaleUnits, text).with_command(command));
        }
        if self.is_full() {
            let text = "no room: already primary for as many groups as `room` allows";
            reasons.push(Reason::new(Cause::Full, text));
        }
        if !(self.config.is_lock() || status.expects || self.readiness.has_prerequisites()) {
            reasons.push(self.readiness.problem(&self.config));
        }
        if let Some(left) = status.backoff_left
            && has(Cause::Backoff)
        {
            let text = format!("backing off for another {} s", left.as_secs() + 1);
            reasons.push(Reason::new(Cause::Backoff, text));
        }
        reasons.extend(self.replica_problem(status, me));
        reasons
    }

    /// Returns whether this node is a standby without restrictions.
    pub(super) fn is_eligible(&self, status: &Status, me: &Node) -> bool {
        is_eligible(status, &self.reasons(status, me))
    }

    /// Re-evaluates the observations, and returns an input for the state machine if they changed.
    pub(super) fn evaluate_eligibility(
        &mut self,
        config: &Config,
        now: Timestamp,
    ) -> Option<Input> {
        self.peers
            .expire(now, REPORT_LIFETIME + self.config.timetable.lease);
        self.eligibility.margins.expire(now);
        self.lease.note_served(self.peers.is_served());

        // An edit of the checks reaches one node after another, and a removed uplink reports until its unit has stopped.
        // The full hold-down time applies meanwhile.
        let mut checks = self.eligibility.checks.values();
        let fails_checks = checks.any(|(_, failure)| failure.is_some())
            || (self.fitness.all_probes_fail() && !self.config.uplinks.is_empty());
        self.lease
            .note_failing_checks(fails_checks && self.peers.all_have(config));

        let mut observed = self.failed_checks();
        for reason in self.eligibility.reported.values().flatten() {
            // Two programs can find the same problem.
            if !observed.contains(reason) {
                observed.push(reason.clone());
            }
        }
        observed.extend(
            self.deployment
                .reasons(&self.config, self.lease.is_claimed()),
        );
        observed.extend(self.outages.reason());
        observed.extend(
            self.markers
                .escape
                .iter()
                .map(|text| Reason::new(Cause::Escapes, text)),
        );
        observed.extend_from_slice(self.supervisor.reasons());
        observed.extend(self.unfinished_data_change(now));
        observed.extend(self.failed_standby_units(now));
        observed.extend(self.resource_in_use(config, now));

        // A job that starts before the network waits for its lock, and is not refused.
        if !self.config.is_lock()
            && let Some(text) = self.eligibility.machine.difference()
        {
            observed.push(Reason::new(Cause::OtherMachine, text));
        }
        if is_standby(self.lease.phase()) {
            observed.extend(
                self.eligibility
                    .incomplete_stops
                    .reasons(self.lease_term.is_some()),
            );
            let start = self.readiness.start().filter(|start| !start.is_booting);
            observed.extend(start.and_then(|start| start.reason(now)));
        }
        // It looks unreachable, but may be the primary.
        if let Some((node, at)) = self.eligibility.outdated_peer
            && is_standby(self.lease.phase())
            && now.longest_since(at) < REPORT_LIFETIME + self.config.timetable.lease
        {
            let text = format!(
                "{} runs a release before {}; upgrade it",
                config.node_name(node),
                hotspare_wire::Release::OLDEST
            );
            observed.push(Reason::new(Cause::NotStandby, text));
        }
        observed.extend(self.differences_from_primary(config, now));
        observed.extend(self.other_budgets(config, now));
        observed.extend_from_slice(&self.eligibility.bad_links);

        if observed == self.eligibility.observed {
            return None;
        }
        match observed.is_empty() {
            true => tracing::info!("{}: all eligibility checks pass", self.config.name),
            false => tracing::warn!("{}: {}", self.config.name, describe(&observed)),
        }
        self.eligibility.observed = observed;
        Some(Input::Restriction(restriction(&self.eligibility.observed)))
    }

    /// Records how late a newly published lease term was renewed, and logs a near miss.
    pub(super) fn record_margin(&mut self, term: LeaseTerm) {
        if let Some(warning) = self
            .eligibility
            .margins
            .record(clock::now(), self.lease_term, term)
        {
            tracing::warn!("{}: {}", self.config.name, warning.text);
        }
    }

    fn failed_checks(&self) -> Vec<Reason> {
        let effect_of = |index: usize| self.config.checks[index].effect;
        let evaluate = |index: usize| match self.eligibility.checks.get(&(index + 1)) {
            Some((_, failure)) => failure
                .as_ref()
                .map(|text| Reason::new(Cause::CheckFailed, text).with_effect(effect_of(index))),
            None => {
                // Checks restart with this daemon, which must not cause a handover.
                let effect = if is_standby(self.lease.phase()) {
                    effect_of(index)
                } else {
                    Warning
                };
                let text = format!("{} has not passed yet", self.config.check_unit(index));
                Some(Reason::new(Cause::CheckFailed, text).with_effect(effect))
            }
        };
        (0..self.config.checks.len()).filter_map(evaluate).collect()
    }

    fn unfinished_data_change(&mut self, now: Timestamp) -> Option<Reason> {
        let serving = self
            .peers
            .primary()
            .filter(|peer| peer.report.serving)
            .map(|peer| peer.node);
        let read = || DataChange::read(hotspare_ipc::data_change::marker(&self.config.name));
        self.eligibility
            .data_change
            .get_or_insert_with(read)
            .reason(now, || {
                self.lease
                    .status()
                    .live
                    .filter(|live| Some(live.holder) == serving)
                    .map(|live| live.epoch.0)
            })
    }

    /// A standby unit often replicates data, so a node whose unit has failed may be outdated. But the unit may also
    /// fail because the primary died or stopped, and that must not prevent the failover.
    fn failed_standby_units(&mut self, now: Timestamp) -> Option<Reason> {
        let state = &mut self.eligibility;
        let failed = self.readiness.failed_standby_units();
        if failed.is_empty() || !is_standby(self.lease.phase()) {
            state.standby_failed_since = None;
            state.standby_fell_behind = false;
            return None;
        }

        let confirmed_at = state
            .standby_failed_since
            .get_or_insert(now)
            .plus(STANDBY_FAILURE_GRACE);
        state.standby_fell_behind |= self
            .peers
            .primary()
            .is_some_and(|peer| peer.is_serving() && peer.received.any_past(confirmed_at));
        let effect = match self.peers.primary() {
            _ if state.standby_fell_behind => Ineligible,
            Some(peer) if peer.report.stopping.is_some() => Warning,
            _ => LastResort,
        };

        let text = format!("standby unit {} has failed", failed.join(", "));
        let reason = Reason::new(Cause::StandbyUnitFailed, text).with_effect(effect);
        Some(reason.with_command(format!("systemctl status {}", failed.join(" "))))
    }

    /// Only the primary learns the voters' budgets, although they endanger its successor. It therefore stays eligible.
    fn other_budgets(&self, config: &Config, now: Timestamp) -> Vec<Reason> {
        if self.config.is_lock() || is_standby(self.lease.phase()) {
            return Vec::new();
        }
        let report = |(voter, is_longer): (NodeId, bool)| {
            let (length, effect) = if is_longer {
                ("longer", "delay")
            } else {
                ("shorter", "prevent")
            };
            let voter = config.node_name(voter);
            let text = format!(
                "the voter {voter} runs with a {length} outage-budget, which can {effect} a takeover"
            );
            Reason::new(Cause::ConfigDiffers, text).with_effect(Warning)
        };
        self.eligibility
            .voter_budgets
            .differing(now, ROLLOUT_GRACE)
            .map(report)
            .collect()
    }

    /// The primary is the reference, so a difference never restricts the primary itself.
    fn differences_from_primary(&mut self, config: &Config, now: Timestamp) -> Vec<Reason> {
        let state = &mut self.eligibility;
        let since = state.config_differs_since.take().unwrap_or(now);
        let Peer { node, report, .. } = match self.peers.primary() {
            Some(primary) if is_standby(self.lease.phase()) => primary,
            _ => return Vec::new(),
        };

        let primary = config.node_name(*node);
        let volume = self
            .config
            .volumes
            .first()
            .map(|volume| volume.name.as_str());
        let mut reasons =
            state
                .accounts
                .mismatches(primary, &report.uids, &self.config.name, volume);

        if !report.has_config(config.digest, config.settings) {
            if now.longest_since(since) >= ROLLOUT_GRACE {
                // A primary that has to leave, for example for its own update, may hand over to an updated node.
                let leaving = report.stopping.is_some() || restriction(&report.reasons).is_some();
                let effect = if leaving { Warning } else { LastResort };
                let text = format!("its configuration differs from that of {primary}");
                reasons.push(Reason::new(Cause::ConfigDiffers, text).with_effect(effect));
            }
            state.config_differs_since = Some(since);
        }
        reasons
    }

    /// Returns this node's evidence for a takeover, given that for the fence `devices`.
    pub(super) fn evidence(&self, status: &Status, devices: Option<FenceEvidence>) -> Evidence {
        let vote = |voter: &VoterStatus| {
            let refuses_bids = voter.refuses_bids || self.coverage.is_reserved_by(voter.node);
            (
                voter.node,
                self.eligibility.evidence.vote(&VoterStatus {
                    refuses_bids,
                    ..*voter
                }),
            )
        };

        // Units are not monitored for a lock.
        let can_start = self.config.is_lock() || self.readiness.can_fence();
        let fence = devices.map(|devices| {
            if can_start {
                devices
            } else {
                FenceEvidence::Inactive
            }
        });
        Evidence {
            votes: status.voters.iter().map(vote).collect(),
            fence,
        }
    }

    /// Returns the report for the other nodes, if it has changed or must be repeated.
    pub fn candidate_report(
        &mut self,
        config: &Config,
        me: &Node,
        now: Timestamp,
    ) -> Option<CandidateReport> {
        if self.config.is_lock() {
            return None;
        }

        let status = self.lease.status();
        let devices = self
            .eligibility
            .evidence
            .poll_fence(config, &self.config, me, now);
        let (faulty_units, recovery) =
            crate::services::recovery::report(&self.supervisor, &self.view());
        let report = CandidateReport {
            voter_change: Vec::new(),
            config: config.digest,
            settings: config.settings,
            evidence: self.evidence(&status, devices),
            primary: matches!(status.phase, PhaseName::Held | PhaseName::Yielding),
            serving: status.phase == PhaseName::Held && status.role_up && !self.is_handing_over(),
            stopping: self.is_handing_over().then(|| self.strays.stopping()),
            timers: self.timers.report(now),
            has_managed_data: self.replica_unit.has_managed_data()
                || !self.config.volumes.is_empty(),
            uids: self.eligibility.accounts.in_use.clone(),
            lacks_notifier: self.fitness.health().lacks_notifier,
            faulty_units,
            recovery,
            server_units: self.supervisor.server_units(),
            reasons: self.reasons(&status, me),
        };

        let is_current = |(at, sent): &(Timestamp, CandidateReport)| {
            *sent == report && now.boot < at.next_turn(REPEAT_INTERVAL).boot
        };
        if self.eligibility.sent.as_ref().is_some_and(is_current) {
            return None;
        }
        self.eligibility.sent = Some((now, report.clone()));
        Some(report)
    }

    /// Returns the units that a handover in progress on any node is waiting for.
    pub(super) fn handover_progress(&self) -> Option<String> {
        self.is_handing_over()
            .then(|| self.strays.stopping())
            .or_else(|| self.peers.primary()?.report.stopping.clone())
    }

    /// Returns the reasons of any candidate, or `None` if it is unreachable.
    pub(super) fn reasons_of(
        &self,
        node: NodeId,
        status: &Status,
        me: &Node,
    ) -> Option<Vec<Reason>> {
        if node == me.id {
            return Some(self.reasons(status, me));
        }
        self.peers.get(node).map(|report| report.reasons.clone())
    }

    fn explain_ineligibility(
        &self,
        config: &Config,
        me: &Node,
        status: &Status,
        node: NodeId,
    ) -> Option<String> {
        let mut reasons = self.reasons_of(node, status, me).unwrap_or_default();
        reasons.retain(|reason| reason.restricts() && reason.cause != Cause::Paused);
        let peer = status.peers.iter().find(|peer| peer.node == node);
        let text = match peer.map(|peer| peer.silent_for) {
            Some(None) => "it is unreachable".into(),
            Some(Some(age)) if age > self.config.timetable.lease => {
                format!("it is unreachable (last seen {} ago)", messages::span(age))
            }
            _ if !reasons.is_empty() => describe(&reasons),
            _ if !self.lease.has_current_data(node) => "its replica is not in sync".into(),
            _ => return None,
        };
        Some(format!(
            "{} is not eligible: {text}",
            config.node_name(node)
        ))
    }

    /// Explains a refused switchover with the reasons of the nodes concerned.
    pub(super) fn explain_refusal(
        &self,
        config: &Config,
        me: &Node,
        verdict: RequestOutcome,
    ) -> Option<String> {
        let status = self.lease.status();
        let explain = |node| self.explain_ineligibility(config, me, &status, node);
        match verdict {
            RequestOutcome::NotReady(node) => explain(node),
            RequestOutcome::NotStandby => explain(me.id),
            RequestOutcome::HolderSilent(node) if status.live.is_none() => Some(format!(
                "the lease needs the vote of {0}, which is unreachable\nIf it is off, run: hotspare force --takeover-from {0}",
                config.node_name(node)
            )),
            RequestOutcome::NoSuccessor => {
                let lines = status.peers.iter().filter_map(|peer| explain(peer.node));
                Some(lines.fold(
                    "no other candidate is eligible".into(),
                    |text: String, line| text + "\n" + &line,
                ))
            }
            _ => None,
        }
    }
}

fn quorum_problem(status: &Status) -> String {
    if status.voters.iter().any(|voter| voter.refuses) {
        return hotspare_ipc::OTHER_VOTERS.into();
    }
    let answering = status.voters.iter().filter(|voter| voter.answering).count();
    format!(
        "no quorum: {answering} of {} voters answer",
        status.voters.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_lease_is_renewed_before_a_restart() {
        use hotspare_core::{Epoch, Incarnation, LeaseRecord};
        for (held, lease_ms, age_ms, waits) in [
            (true, 500, 10, false),
            (true, 1818, 100, false),
            (true, 1818, 500, true),
            (false, 1818, 500, false),
            (true, 6000, 2000, false),
        ] {
            let term = LeaseTerm {
                may_suspend: false,
                held,
                value: LeaseRecord::lease_term(
                    Epoch(1),
                    NodeId(1),
                    Incarnation { boot: 1, nonce: 1 },
                ),
                sent: Timestamp::default(),
                lease: Duration::from_millis(lease_ms),
            };
            let now = term.sent.plus(Duration::from_millis(age_ms));
            assert_eq!(
                should_renew_first(&term, now),
                waits,
                "{age_ms} of {lease_ms} ms"
            );
        }
    }

    #[test]
    fn a_successor_needs_the_vote_until_it_reports_to_be_primary() {
        let beta = Some(NodeId::from_name("beta"));
        assert!(is_unconfirmed(beta, None));
        assert!(!is_unconfirmed(beta, beta), "a standby exits at once");
        assert!(
            !is_unconfirmed(None, None) && !is_unconfirmed(None, beta),
            "nobody has the lease"
        );
    }
}
