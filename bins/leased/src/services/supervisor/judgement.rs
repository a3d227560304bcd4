//! Puts a fault and its circumstances before the policy.

use super::{CURE_TIME, Holding, PROBATION, RESUME_TIME, Supervisor};
use crate::services::attempts::{Standby, unit_hash};
use crate::services::evidence::Finding;
use crate::services::excuses::Onset;
use crate::services::policy::{Action, Case, Fault, Others, Plan, Prospect};
use crate::services::rules::Rule;
use crate::services::state::{Phase, Service};
use hotspare_core::NodeId;
use std::time::{Duration, Instant};

/// While nothing serves, the other candidates share this time, so that a repair on any node has its effect in a minute.
const ROUND_TIME: Duration = Duration::from_secs(30);
/// A failed unit is restarted within this time.
const RESTART_TIME: Duration = Duration::from_secs(20);

impl Supervisor {
    /// Returns whether `unit` has brought its fault along. After a cure, that is assumed only of a unit whose move would
    /// interrupt a healthy one, and of a hang, which a restart ends.
    fn has_followed(&self, unit: &str, fault: Fault, holding: &Holding) -> bool {
        let evidence = &self.evidence;
        if self.has_returned(unit) && !holding.suspects.is_empty() {
            return true;
        }
        let is_hang = matches!(fault, Fault::Hung | Fault::Died | Fault::Busy);
        let is_minor = evidence.probe(unit).is_none()
            && evidence
                .services
                .iter()
                .any(|it| it.unit != unit && it.is_active());
        evidence.is_among(unit, &holding.suspects) && (is_hang || is_minor || !self.term.was_cured)
    }

    /// Returns whether this node has already given up the group for this fault.
    fn has_returned(&self, unit: &str) -> bool {
        Rule::RemembersOwnFailure.applies()
            && self
                .evidence
                .is_among(unit, &self.history.attempt.faulty_units)
    }

    fn restarted_at(&self, unit: &str) -> Option<Instant> {
        self.term.troubles.get(unit)?.restarted_at
    }

    fn has_failed_start(&self, unit: &str, fault: Fault, holding: &Holding, now: Instant) -> bool {
        if fault == Fault::Failed
            && let Some(service) = self.service(unit)
        {
            let is_repeated = self
                .term
                .troubles
                .get(unit)
                .is_some_and(|it| it.failures > 1);
            if service.was_killed() && !is_repeated {
                return false;
            }
            let is_suspect =
                is_repeated || self.has_returned(unit) || self.has_followed(unit, fault, holding);
            return service.lifetime(now) < if is_suspect { CURE_TIME } else { PROBATION };
        }
        if let Some(at) = self.restarted_at(unit) {
            return self.term.stopping.is_empty() || now - at >= CURE_TIME;
        }
        match fault {
            _ if self.has_returned(unit) => true,
            Fault::Starting { .. } => true,
            Fault::CrashLoop => {
                self.has_followed(unit, fault, holding)
                    || self
                        .service(unit)
                        .is_some_and(|it| it.lifetime(now) < PROBATION)
            }
            Fault::Failed => {
                holding.suspects(unit) || self.evidence.began.is_some_and(|at| now - at < CURE_TIME)
            }
            _ => false,
        }
    }

    /// Returns whether the fault has appeared only after the unit had served.
    fn has_served(&self, unit: &str, fault: Fault) -> bool {
        match fault {
            Fault::Hung | Fault::Busy | Fault::Unanswered | Fault::Rejected => true,
            Fault::Failed => self.service(unit).is_some_and(Service::was_killed),
            Fault::CrashLoop | Fault::Died | Fault::Starting { .. } => false,
        }
    }

    /// Records the `units` for which this node gives up the group.
    pub fn note_departure(&mut self, units: &[&str], holding: &Holding, now: Instant) {
        let mut attempt = self.history.attempt.clone();
        attempt.epoch = holding.epoch.0;
        // Another node's fault is a reason to move on, but no proof that a start fails here.
        let holding = &Holding {
            suspects: Vec::new(),
            ..holding.clone()
        };
        for unit in units
            .iter()
            .copied()
            .chain(self.faulty_units().map(String::as_str))
        {
            let has_failed = self.service(unit).is_some_and(|it| it.failure.is_some());
            let findings = Vec::from_iter(self.term.findings.iter().filter(|it| it.unit == unit));
            // A fault that comes soon after a successful start may be a new one.
            let is_proven = |fault| {
                self.has_failed_start(unit, fault, holding, now)
                    && !(self.has_served(unit, fault) && Rule::ServingIsNoFailedStart.applies())
            };
            let has_failed_start = if has_failed || findings.is_empty() {
                is_proven(Fault::Failed)
            } else {
                findings.iter().filter_map(|it| it.fault).any(is_proven)
            };
            attempt.add(unit, has_failed_start);
        }
        self.history.attempt = attempt;
    }

    fn prospect(&self, unit: &str, standby: &Standby) -> Prospect {
        let attempt = &standby.attempt;
        // Each node may have a different fault, which must not send the group round for ever.
        let is_among = |units: &[u32]| {
            self.evidence.is_among(unit, units) || self.has_returned(unit) && !units.is_empty()
        };
        if is_among(&attempt.failed_starts) {
            Prospect::Failed
        } else if is_among(&attempt.faulty_units) {
            Prospect::Untried
        } else {
            Prospect::Clean
        }
    }

    /// Returns the case and the best standby for it.
    fn case<'a>(
        &self,
        unit: &str,
        fault: Fault,
        holding: &'a Holding,
        now: Instant,
    ) -> (Case, Option<&'a Standby>) {
        let has_followed = self.has_followed(unit, fault, holding);
        let prospect = |standby: &Standby| {
            if has_followed {
                self.prospect(unit, standby)
            } else {
                Prospect::Clean
            }
        };
        let standbys = holding.standbys.iter();
        let was_full = self.term.freed_at.is_some_and(|at| now - at < RESTART_TIME);
        let best =
            if (self.term.full_mount.is_some() || was_full) && Rule::FullVolumeStays.applies() {
                None
            } else if Rule::TriesOldestFirst.applies() {
                standbys.min_by_key(|standby| {
                    // A node that cannot start another unit would only pass the group on.
                    let is_broken = !standby.attempt.failed_starts.is_empty();
                    let epoch = standby.attempt.epoch;
                    (is_broken, prospect(standby), epoch, !standby.is_ready)
                })
            } else {
                standbys.min_by_key(|it| prospect(it))
            };
        let trouble = self.term.troubles.get(unit);
        let case = Case {
            fault,
            lasted: Duration::ZERO,
            faulty_for: trouble.map_or(Duration::ZERO, |it| now - it.since),
            busy_timeout: self.busy_timeout,
            turn: ROUND_TIME / holding.standbys.len().max(1) as u32,
            retries: self
                .history
                .retries
                .get(&unit_hash(unit))
                .copied()
                .unwrap_or(0),
            has_followed,
            has_returned: self.has_returned(unit),
            was_restarted: self.restarted_at(unit).is_some(),
            has_failed_start: self.has_failed_start(unit, fault, holding, now),
            has_served: self.has_served(unit, fault),
            successor: best.map(prospect),
            others: self.evidence.others(unit),
        };
        (case, best)
    }

    /// Returns the action that is due. A move waits until the standby has ended its backoff.
    fn commit(
        &mut self,
        unit: &str,
        case: Case,
        plan: Plan,
        standby: Option<&Standby>,
        now: Instant,
    ) -> Action {
        let action = plan.action();
        if action == Action::Move
            && let Some(standby) = standby
        {
            self.term.successor = Some((standby.node, now));
            if !standby.is_ready {
                return Action::Wait;
            }
        }
        let waited = match action {
            Action::Wait => Duration::ZERO,
            Action::Restart => case.lasted,
            Action::Move => case.lasted.max(case.faulty_for),
        };
        if waited >= case.patience() {
            self.history
                .retries
                .insert(unit_hash(unit), case.retries + 1);
        }
        action
    }

    /// Returns the standby to which the group is about to move.
    pub fn successor(&self, now: Instant) -> Option<NodeId> {
        let (node, at) = self.term.successor?;
        (now - at < RESUME_TIME).then_some(node)
    }

    /// Returns whether maintenance keeps a unit that has failed permanently from being moved or restarted.
    fn excuses_failure(&self, unit: &str, now: Instant) -> bool {
        self.service(unit).is_some_and(|service| {
            let at = self.term.troubles.get(unit).map_or(now, |it| it.since);
            let is_signal = service.was_killed();
            self.evidence.is_excused(
                Onset {
                    unit,
                    at,
                    is_signal,
                },
                now,
            )
        })
    }

    /// Decides about a unit that has failed permanently.
    pub fn judge_failure(&mut self, unit: &str, holding: &Holding, now: Instant) -> Action {
        self.trouble(unit, now).last_seen = now;
        if self.excuses_failure(unit, now) {
            return Action::Wait;
        }
        let (case, standby) = self.case(unit, Fault::Failed, holding, now);
        let mut plan = case.plan();
        if self.evidence.has_recent_stop(now) {
            plan.restart_in = None; // this restart also starts every other member
        }
        match self.commit(unit, case, plan, standby, now) {
            // The restart's delay gives the standby the time to end its backoff.
            Action::Wait if plan.action() == Action::Move => Action::Restart,
            action => action,
        }
    }

    /// Returns when the finding last had an explanation.
    fn fresh_since(&self, finding: &Finding) -> Option<Instant> {
        let is_probe = self.evidence.probe(&finding.unit).is_some();
        let excused_at = match finding.fault {
            // These have times of their own.
            Some(Fault::Busy | Fault::Starting { .. }) if is_probe => None,
            _ => self.term.excused_at.get(&finding.unit).copied(),
        };
        excused_at.into_iter().chain(self.term.fresh_since).max()
    }

    /// Counts only the time since the finding last had an explanation or led to a restart.
    fn plan<'a>(
        &self,
        finding: &Finding,
        fault: Fault,
        holding: &'a Holding,
        now: Instant,
    ) -> (Case, Plan, Option<&'a Standby>) {
        let evidence = &self.evidence;
        let unit = &finding.unit;
        let (mut case, standby) = self.case(unit, fault, holding, now);
        let resets = self
            .fresh_since(finding)
            .into_iter()
            .chain(self.restarted_at(unit));
        case.lasted = now - resets.fold(finding.since, Instant::max);
        let mut plan = case.plan();

        let is_restartable = |service: &Service| {
            service.phase != Phase::Stopped
                && (service.unit == *unit || Some(&service.unit) != self.replica.as_ref())
        };
        if !self.term.stopping.is_empty() || !evidence.services.iter().any(is_restartable) {
            plan.restart_in = None;
        }
        // A member that is down probably explains a probe's failure, so the healthy ones keep running.
        if let Some(probe) = evidence.probe(unit)
            && evidence.services.iter().any(|it| evidence.is_down(it))
        {
            let wait = case.patience().saturating_sub(case.lasted);
            plan.restart_in = match evidence.target(probe) {
                Some(target) if evidence.is_down(target) => None,
                _ => plan.restart_in.map(|it| it.max(wait)),
            };
        }
        (case, plan, standby)
    }

    pub(super) fn judge(
        &mut self,
        finding: &Finding,
        holding: &Holding,
        now: Instant,
    ) -> Option<Action> {
        let unit = &finding.unit;
        if self.evidence.is_excused(finding.onset(), now) {
            self.term.excused_at.insert(unit.clone(), now);
            if let Some(crashes) = self.evidence.crashes.get_mut(unit) {
                crashes.excuse();
            }
            return None;
        }

        let fault = finding.fault?;
        let mut delay = RESUME_TIME;
        if let Some(probe) = self.evidence.probe(unit) {
            delay = delay.max(probe.round() * probe.config.fall);
            if fault == Fault::Busy {
                self.term.excused_at.insert(unit.clone(), now); // it must run again once the server is free
            }
        }
        if self.fresh_since(finding).is_some_and(|at| now - at < delay) {
            return None;
        }
        let (case, plan, standby) = self.plan(finding, fault, holding, now);
        // A standby that has just ended its backoff is briefly neither backing off nor ready.
        if plan.action() == Action::Restart && self.successor(now).is_some() {
            return Some(Action::Wait);
        }
        Some(self.commit(unit, case, plan, standby, now))
    }

    /// Says what is tried next for a failed unit, which is restarted after `restart_in`.
    pub fn failure_outlook(
        &self,
        unit: &str,
        restart_in: Duration,
        holding: &Holding,
        now: Instant,
    ) -> String {
        let (case, standby) = self.case(unit, Fault::Failed, holding, now);
        let plan = Plan {
            restart_in: Some(restart_in),
            ..case.plan()
        };
        self.describe(unit, case, plan, standby)
    }

    /// Says what is tried next for the first reported fault.
    pub fn outlook(&self, holding: &Holding, now: Instant) -> Option<String> {
        let mut reported = self.term.findings.iter().filter(|it| it.reason.is_some());
        reported.find_map(|finding| {
            let unit = &finding.unit;
            let is_loop = self
                .evidence
                .crashes
                .get(unit)
                .is_some_and(|it| it.is_loop());
            let fault = finding.fault.or(is_loop.then_some(Fault::CrashLoop))?;
            if !self.term.stopping.is_empty() || self.evidence.is_excused(finding.onset(), now) {
                return None;
            }
            let (case, plan, standby) = self.plan(finding, fault, holding, now);
            Some(self.describe(unit, case, plan, standby))
        })
    }

    fn describe(&self, unit: &str, case: Case, plan: Plan, standby: Option<&Standby>) -> String {
        let cause = match &self.term.full_mount {
            Some(place) => {
                format!("{unit} cannot be helped by a failover while {place} is full, so")
            }
            None if case.has_followed => {
                format!("{unit} was also faulty on the previous primary, so")
            }
            None if standby.is_none() => {
                format!("{unit} is faulty and no other node can take over, so")
            }
            None => format!("unless {unit} recovers,"),
        };
        let subject = if self.evidence.probe(unit).is_some() {
            "the service"
        } else {
            "it"
        };
        let name = standby.and_then(|standby| {
            self.candidates
                .iter()
                .find(|name| NodeId::from_name(name) == standby.node)
        });

        let mut steps = Vec::new();
        if let Some(wait) = plan.restart_in
            && plan.move_in.is_none_or(|later| wait < later)
        {
            steps.push(format!("{subject} is restarted here {}", when(wait)));
        }
        if let (Some(wait), Some(name)) = (plan.move_in, name) {
            steps.push(format!("the group moves to {name} {}", when(wait)));
        }
        if steps.is_empty() {
            steps.push(format!("{subject} keeps restarting here"));
        }
        let mut text = format!("{cause} {}", steps.join(", and "));
        if case.successor == Some(Prospect::Failed) && case.others != Others::None {
            text += "; after a repair on a standby, restart the unit there";
        }
        text
    }
}

fn when(wait: Duration) -> String {
    match wait.as_secs() {
        0 => "now".into(),
        seconds @ ..120 => format!("in {seconds} s"),
        seconds @ ..86_400 => format!("in {} min", seconds.div_ceil(60)),
        _ => "only if its start stalls".into(),
    }
}
