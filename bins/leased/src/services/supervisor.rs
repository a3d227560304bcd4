//! Applies the policy to the faults of a primary's services, and keeps the resulting reports and requests.

mod judgement;

use super::attempts::{History, Standby, unit_hash};
use super::crashes::Crashes;
use super::evidence::{Evidence, Finding};
use super::excuses::Onset;
use super::failure::FailureReport;
use super::policy::{Action, Fault};
use super::probes::WatchedProbe;
use super::progress::SCAN_INTERVAL;
use super::state::{Phase, Scan, ScanRequest, Service, Symptom};
use hotspare_config::Group;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::{Epoch, NodeId};
use hotspare_ipc::strays::{Recovery, RecoveryAction};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A hung service gets this long to stop cleanly, whatever its `TimeoutStopSec=` is.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait for `RestartSec=` after a crash. Only a restart shows whether the crash repeats.
const RESTART_DELAY_MAX: Duration = Duration::from_millis(5500);
/// The same, once a loop is certain and cannot move.
const LOOP_DELAY_MAX: Duration = Duration::from_secs(55);
/// The standbys need this long to announce themselves after a pause.
const RESUME_TIME: Duration = Duration::from_secs(3);
/// systemd drops a unit's `OnFailure=` while the previous one runs. A failure is passed on if it is this late.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// A service is up once it has run for this long, if it has crashed before, or may listen before it is ready.
pub const PROBATION: Duration = Duration::from_secs(5);
/// A move has helped if the whole group then works for this long.
pub const CURE_TIME: Duration = Duration::from_secs(60);

/// The state of the lease, while this node holds it.
#[derive(Clone)]
pub struct Holding {
    pub epoch: Epoch,
    pub is_stopping: bool,
    pub is_paused: bool,
    pub standbys: Vec<Standby>,
    /// The units that were faulty on previous primaries.
    pub suspects: Vec<u32>,
}

impl Holding {
    pub fn suspects(&self, unit: &str) -> bool {
        self.suspects.contains(&unit_hash(unit))
    }
}

/// What the group must do about a unit.
pub enum Decision {
    Move(FailureReport),
    /// The supervisor restarts it, because no other node can take over.
    NoSuccessor(FailureReport),
    /// It has failed permanently, which nothing has reported.
    Failed(FailureReport),
}

/// A series of faults of one unit, which ends once it has worked for [`CURE_TIME`].
struct Trouble {
    since: Instant,
    last_seen: Instant,
    restarted_at: Option<Instant>,
    /// How often it has been killed, or has failed after its start.
    failures: u32,
}

/// What is forgotten at the end of a lease term.
#[derive(Default)]
struct Term {
    epoch: Option<Epoch>,
    /// Nothing that happened before this time counts.
    fresh_since: Option<Instant>,
    /// When each unit's fault last had an explanation.
    excused_at: BTreeMap<String, Instant>,
    unreported: BTreeMap<String, Instant>,
    /// The invocations that are being restarted or stopped with the group, and when to kill those that hang.
    stopping: BTreeMap<String, Option<Instant>>,
    /// The faults that have led to that.
    causes: Vec<Finding>,
    findings: Vec<Finding>,
    is_on_probation: bool,
    healthy_since: Option<Instant>,
    was_cured: bool,
    troubles: BTreeMap<String, Trouble>,
    /// The standby that should take over, and when that was last decided.
    successor: Option<(NodeId, Instant)>,
    /// A mount point of the group that is full, and would be so on any node.
    full_mount: Option<String>,
    freed_at: Option<Instant>,
    reasons: Vec<Reason>,
    recoveries: Vec<Recovery>,
}

pub struct Supervisor {
    group: String,
    candidates: Vec<String>,
    replica: Option<String>,
    busy_timeout: Duration,
    /// The epoch that this node held before the daemon restarted.
    resumed: Option<Epoch>,
    evidence: Evidence,
    scanned: watch::Sender<ScanRequest>,
    scan_error: Option<String>,
    /// The invocations that have listened on a port.
    servers: Vec<String>,
    /// The units that have done so on the last other primary.
    known_servers: Vec<u32>,
    term: Term,
    pub history: History,
}

impl Supervisor {
    pub fn new(group: &Group, resumed: Option<Epoch>) -> Self {
        let probes = group
            .probes
            .iter()
            .enumerate()
            .map(|(n, it)| WatchedProbe::new(group.probe_unit(n), it));
        Self {
            group: group.name.clone(),
            candidates: group.candidates.clone(),
            replica: group.replica.as_ref().map(|it| it.unit.clone()),
            busy_timeout: group.busy_timeout,
            resumed,
            evidence: Evidence {
                fails_over_on_hang: group.fails_over_on_hang,
                probes: probes.collect(),
                ..Evidence::default()
            },
            scanned: watch::Sender::default(),
            scan_error: None,
            servers: Vec::new(),
            known_servers: Vec::new(),
            term: Term::default(),
            history: History::default(),
        }
    }

    pub fn subscribe(&self) -> watch::Receiver<ScanRequest> {
        self.scanned.subscribe()
    }

    /// Restarts all timers, so that only what happens from `now` on can restart or move anything. Faults that persist
    /// are still reported.
    pub fn discard_evidence(&mut self, now: Instant) {
        self.term.fresh_since = Some(now);
        self.term.stopping.clear();
        self.term.recoveries.clear();
        self.term.unreported.clear();
        self.evidence.crashes.values_mut().for_each(Crashes::excuse);
    }

    pub fn forget_crashes(&mut self) {
        self.evidence.crashes.clear();
    }

    pub fn set_services(&mut self, mut services: Vec<Service>, now: Instant) {
        for probe in &mut self.evidence.probes {
            let state = services.extract_if(.., |it| it.unit == probe.unit).next();
            probe.update(state.unwrap_or_default(), now);
        }

        for service in &services {
            if self.term.epoch.is_none() {
                break;
            }
            let old = self.evidence.service(&service.unit);
            let has_failed =
                service.failure.is_some() && old.is_some_and(|it| it.failure.is_none());
            let is_known =
                old.is_some_and(|it| it.invocation == service.invocation && it.crash.is_some());
            if has_failed {
                self.term.unreported.insert(service.unit.clone(), now);
                if service.was_killed() || service.lifetime(now) >= PROBATION {
                    self.trouble(&service.unit, now).failures += 1;
                }
            }
            if let Some(result) = &service.crash
                && !is_known
            {
                let crashes = self.evidence.crashes.entry(service.unit.clone());
                crashes.or_insert(Crashes::new(now)).record(result, now);
            }
        }
        for service in &mut services {
            service.is_known_server =
                !service.is_forking && self.known_servers.contains(&unit_hash(&service.unit));
        }
        self.evidence.services = services;
        self.update_scanner();
    }

    pub fn set_scan(&mut self, scan: Result<Scan, String>) {
        self.scan_error = scan.as_ref().err().cloned();
        let scan = scan.unwrap_or_default();
        self.evidence.stalls = scan.stalls;
        self.servers = scan.servers;
        self.evidence.ports.extend(scan.ports);
    }

    pub fn set_full_mount(&mut self, place: Option<String>, now: Instant) {
        if place.is_none() && self.term.full_mount.is_some() {
            self.term.freed_at = Some(now);
            self.term.troubles.clear();
            self.discard_evidence(now);
        }
        self.term.full_mount = place;
    }

    pub fn service(&self, unit: &str) -> Option<&Service> {
        self.evidence.service(unit)
    }

    /// Returns whether this node has left for a fault, and a service was asked to start after `time`.
    pub fn was_repaired_since(&self, time: Instant) -> bool {
        let mut requests = self.evidence.services.iter().filter_map(|it| it.requested);
        !self.history.attempt.faulty_units.is_empty() && requests.any(|at| at > time)
    }

    pub fn server_units(&self) -> Vec<u32> {
        let services = self.evidence.services.iter();
        let servers = services.filter(|it| self.servers.contains(&it.invocation));
        servers.map(|it| unit_hash(&it.unit)).collect()
    }

    /// Names the units that are not up until they listen, unless a probe shows that.
    pub fn expect_servers(&mut self, units: &[u32]) {
        if self.evidence.probes.is_empty() && !units.is_empty() {
            units.clone_into(&mut self.known_servers);
        }
    }

    fn update_scanner(&self) {
        let Evidence {
            services, probes, ..
        } = &self.evidence;
        let request = self.term.epoch.map(|_| ScanRequest {
            services: services.clone(),
            has_failing_probe: probes.iter().any(|it| it.failing_since.is_some()),
        });
        self.scanned.send_replace(request.unwrap_or_default());
    }

    /// Limits the stop of the services that hang while the group fails. A probe can notice a hang first.
    pub fn limit_stops(&mut self, now: Instant) {
        for finding in self.evidence.findings(now) {
            if matches!(finding.fault, Some(Fault::Hung | Fault::Died))
                && now - finding.since >= SCAN_INTERVAL
            {
                self.begin_stop(&finding, now);
            }
        }
    }

    fn begin_stop(&mut self, finding: &Finding, now: Instant) {
        // A probe does not say which service is at fault.
        let is_probe = self.evidence.probe(&finding.unit).is_some();
        for service in &self.evidence.services {
            let is_faulty = service.unit == finding.unit;
            if is_faulty || is_probe && Some(&service.unit) != self.replica.as_ref() {
                let kill_at = self
                    .term
                    .stopping
                    .entry(service.invocation.clone())
                    .or_default();
                *kill_at = kill_at.or(is_faulty.then_some(now + STOP_TIMEOUT));
            }
        }
        // The first cause dates the outage.
        if self.term.causes.iter().all(|it| it.unit != finding.unit) {
            self.term.causes.push(finding.clone());
        }
    }

    /// Updates the reasons and recoveries.
    pub fn poll(&mut self, holding: Option<Holding>, now: Instant) -> Option<Decision> {
        let epoch = holding.as_ref().map(|holding| holding.epoch);
        if epoch != self.term.epoch {
            // A term that has not ended in a fault outdates the failures before it.
            if self
                .term
                .epoch
                .is_some_and(|it| it.0 != self.history.attempt.epoch)
            {
                self.history = History::default();
            }
            self.term = Term {
                epoch,
                fresh_since: (epoch == self.resumed).then_some(now),
                ..Term::default()
            };
            self.evidence.began = (epoch != self.resumed).then_some(now);
            self.evidence.watched_since = Some(now);
            self.evidence.crashes.clear();
            self.update_scanner();
        }
        let mut holding = holding?;
        if holding.is_paused && !holding.is_stopping {
            self.discard_evidence(now);
        }
        self.forget_old_faults(&holding, now);

        let mut findings = self.evidence.findings(now);
        let mut decision = None;
        if holding.is_stopping {
            findings.retain(|finding| {
                let probe = self.evidence.probe(&finding.unit);
                probe.is_none_or(|probe| probe.last_error.is_some())
            });
        } else {
            decision = findings
                .iter()
                .find_map(|it| self.handle(it, &holding, now))
                .or_else(|| self.unreported_failure(now));
            holding.is_stopping = matches!(decision, Some(Decision::Move(_)));
        }

        self.term.findings = findings;
        self.note_health(&holding, now);
        self.term.is_on_probation = self.evidence.services.iter().any(|service| {
            let is_suspect = holding.suspects(&service.unit) && !service.is_forking;
            let has_crashed = self.evidence.crashes.contains_key(&service.unit);
            service.age(now) < PROBATION && (is_suspect || service.is_known_server || has_crashed)
        });
        self.term.reasons = self.find_reasons();
        self.term.recoveries = self.find_recoveries(&holding, now);
        decision
    }

    fn note_health(&mut self, holding: &Holding, now: Instant) {
        self.note_troubles(now);
        let is_down = |it: &Service| self.evidence.is_down(it);
        let term = &mut self.term;
        let is_healthy = !holding.suspects.is_empty()
            && term.findings.iter().all(|it| it.reason.is_none())
            && !self.evidence.services.iter().any(is_down);
        term.healthy_since = is_healthy.then(|| term.healthy_since.unwrap_or(now));
        term.was_cured |= term.healthy_since.is_some_and(|at| now - at >= CURE_TIME);
    }

    fn trouble(&mut self, unit: &str, now: Instant) -> &mut Trouble {
        let new = Trouble {
            since: now,
            last_seen: now,
            restarted_at: None,
            failures: 0,
        };
        self.term.troubles.entry(unit.into()).or_insert(new)
    }

    fn note_troubles(&mut self, now: Instant) {
        let evidence = &self.evidence;
        for (unit, trouble) in &mut self.term.troubles {
            let state = evidence
                .service(unit)
                .or(evidence.probe(unit).map(|it| &it.state));
            if state.is_some_and(|it| !it.is_active()) {
                trouble.last_seen = now;
            }
        }
        for unit in Vec::from_iter(self.faulty_units().cloned()) {
            self.trouble(&unit, now).last_seen = now;
        }
        self.term
            .troubles
            .retain(|_, trouble| now - trouble.last_seen < CURE_TIME);
        if self
            .evidence
            .watched_since
            .is_some_and(|at| now - at >= CURE_TIME)
        {
            // A start can take long to fail.
            let unproven = self
                .evidence
                .services
                .iter()
                .filter(|it| it.lifetime(now) < CURE_TIME);
            let units = unproven.map(|it| &it.unit).chain(self.term.troubles.keys());
            self.history
                .retain(&Vec::from_iter(units.map(|unit| unit_hash(unit))));
        }
    }

    fn forget_old_faults(&mut self, holding: &Holding, now: Instant) {
        let Evidence {
            services,
            crashes,
            began,
            ..
        } = &mut self.evidence;
        let began = began.or(self.term.fresh_since).unwrap_or(now);
        crashes.retain(|unit, crashes| {
            services
                .iter()
                .any(|it| it.unit == *unit && !crashes.settle(it, began, now))
        });
        if !holding.is_stopping {
            self.term.stopping.retain(|invocation, _| {
                services
                    .iter()
                    .any(|it| it.invocation == *invocation && it.phase != Phase::Stopped)
            });
            if self.term.stopping.is_empty() {
                self.term.causes.clear();
            }
        }
    }

    fn handle(&mut self, finding: &Finding, holding: &Holding, now: Instant) -> Option<Decision> {
        let unit = &finding.unit;
        let is_probe = self.evidence.probe(unit).is_some();
        let action = self.judge(finding, holding, now)?;
        if action == Action::Wait {
            return None;
        }

        let what = match finding.fault? {
            Fault::CrashLoop => return Some(Decision::Move(FailureReport::of(unit, "crash loop"))),
            Fault::Hung | Fault::Busy => "hung",
            Fault::Died => "no processes",
            Fault::Starting { .. } => "timeout",
            Fault::Failed | Fault::Unanswered | Fault::Rejected => "exit-code",
        };
        let report = FailureReport::of(unit, what);
        let failure = &report.text;
        if is_probe {
            self.limit_stops(now);
        }
        if action == Action::Move || self.term.stopping.is_empty() {
            self.begin_stop(finding, now);
        }

        if action == Action::Move {
            return Some(Decision::Move(report));
        }
        self.trouble(unit, now).restarted_at = Some(now);
        if let Some(place) = &self.term.full_mount {
            tracing::warn!(
                "{}: restarting {failure} in place, because {place} is full",
                self.group
            );
            return None;
        }
        if !holding.standbys.is_empty() || holding.suspects(unit) {
            tracing::warn!(
                "{}: restarting {failure} in place, because it has also failed on the previous primary",
                self.group
            );
            return None;
        }
        Some(Decision::NoSuccessor(report))
    }

    fn unreported_failure(&mut self, now: Instant) -> Option<Decision> {
        let mut units = self.term.unreported.iter();
        let unit = units
            .find(|(_, at)| now - **at >= REPORT_TIMEOUT)?
            .0
            .clone();
        self.term.unreported.remove(&unit);
        let result = self.evidence.service(&unit)?.failure.as_ref()?;
        Some(Decision::Failed(FailureReport::of(&unit, result)))
    }

    /// Returns the reported findings, with the most severe one of each unit.
    fn reported(&self) -> impl Iterator<Item = (&String, &Reason)> {
        let all = self.term.causes.iter().chain(&self.term.findings);
        let mut all = Vec::from_iter(all.filter_map(|it| Some((&it.unit, it.reason.as_ref()?))));
        all.sort_by_key(|(unit, it)| (*unit, it.is_advisory(), it.cause != Cause::NotServing));
        all.dedup_by_key(|(unit, _)| *unit);
        all.into_iter()
    }

    pub fn faulty_units(&self) -> impl Iterator<Item = &String> {
        self.reported()
            .filter_map(|(unit, reason)| (!reason.is_advisory()).then_some(unit))
    }

    fn find_reasons(&self) -> Vec<Reason> {
        let mut reasons = Vec::from_iter(self.reported().map(|(_, reason)| reason.clone()));
        if let Some(error) = &self.scan_error {
            let cause = if self.evidence.fails_over_on_hang {
                Cause::ServiceFault
            } else {
                Cause::Notice
            };
            let text = format!("cannot list sockets to detect a hang: {error} (modprobe tcp_diag)");
            reasons.push(Reason::new(cause, text));
        }
        reasons
    }

    fn find_recoveries(&self, holding: &Holding, now: Instant) -> Vec<Recovery> {
        let evidence = &self.evidence;
        let may_restart = !holding.is_paused && !holding.is_stopping;
        let mut recoveries = Vec::new();
        let mut request = |service: &Service, action| {
            recoveries.push(Recovery {
                group: self.group.clone(),
                unit: service.unit.clone(),
                invocation: service.invocation.clone(),
                action,
            })
        };

        for service in evidence
            .services
            .iter()
            .filter(|it| it.phase != Phase::Stopped)
        {
            let unit = &service.unit;
            let stopping = self.term.stopping.get(&service.invocation);
            let is_overdue = evidence.crashes.get(unit).is_some_and(|crashes| {
                let onset = Onset {
                    unit,
                    at: crashes.began,
                    is_signal: false,
                };
                let delay = if crashes.is_loop() {
                    LOOP_DELAY_MAX
                } else {
                    RESTART_DELAY_MAX
                };
                service.phase == Phase::AwaitingRestart
                    && now - crashes.last >= delay
                    && !evidence.is_excused(onset, now)
                    && service.crash.is_some()
            });

            if may_restart
                && service.phase != Phase::InTransition
                && (stopping.is_some() || is_overdue)
            {
                request(service, RecoveryAction::Restart);
            }
            if matches!(stopping, Some(Some(kill_at)) if now >= *kill_at) {
                request(service, RecoveryAction::Kill);
            }
        }
        for (service, stall) in evidence.stalls() {
            if let Symptom::UnknownSocket(wanted) = stall.symptom {
                request(service, RecoveryAction::ListSockets { wanted });
            }
        }
        recoveries
    }

    pub fn reasons(&self) -> &[Reason] {
        &self.term.reasons
    }

    pub fn recoveries(&self) -> &[Recovery] {
        &self.term.recoveries
    }

    /// Returns whether a service has crashed and is not back, or keeps its first clients waiting.
    pub fn is_down(&self, now: Instant) -> bool {
        let evidence = &self.evidence;
        let has_crashed = |it: &Service| {
            evidence
                .crashes
                .get(&it.unit)
                .is_some_and(|crashes| it.entered < Some(crashes.last) && !it.is_active())
        };
        evidence
            .services
            .iter()
            .any(|it| it.failure.is_some() || has_crashed(it))
            || evidence.probes.is_empty()
                && evidence.stalls().any(|(_, it)| {
                    matches!(it.symptom, Symptom::Starting(_)) && now - it.since > SCAN_INTERVAL * 2
                })
    }

    /// Returns whether it is too early to tell that the services are up. A failed dependency is reported only after
    /// the role has come up.
    pub fn is_on_probation(&self, is_role_new: bool) -> bool {
        let mut services = self.evidence.services.iter();
        let mut stalls = self.evidence.stalls().filter(|(it, _)| it.is_known_server);
        self.term.is_on_probation
            || stalls.any(|(_, it)| matches!(it.symptom, Symptom::Starting(_)))
            || is_role_new && services.any(|it| it.is_listed && it.phase == Phase::Stopped)
    }

    /// Returns for how long clients may have waited for the services that are being stopped.
    /// The first sign of the fault counts, so a probe's long interval does not blur what a scan has seen before it.
    pub fn unanswered_for(&self, now: Instant) -> Option<Duration> {
        let first = self.term.causes.iter().min_by_key(|it| it.since)?;
        let probe = self.evidence.probe(&first.unit);
        Some(now - first.since + probe.map_or(SCAN_INTERVAL, WatchedProbe::round))
    }

    /// Returns whether `unit` is a probe that is trying again, or a worker that has exited cleanly and will run again.
    /// In a group with clients, another service must be serving them.
    pub fn is_between_runs(&self, unit: &str, has_clients: bool) -> bool {
        let evidence = &self.evidence;
        let is_running = |it: &Service| it.phase == Phase::Running;
        let is_served = !has_clients || evidence.services.iter().any(is_running);
        let is_resting = |it: &Service| it.phase == Phase::AwaitingRestart && it.crash.is_none();
        evidence
            .service(unit)
            .is_some_and(|it| is_running(it) || is_resting(it) && is_served)
            || evidence
                .probe(unit)
                .is_some_and(|it| it.state.phase != Phase::Stopped)
    }
}
