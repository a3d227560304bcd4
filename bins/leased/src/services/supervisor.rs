//! Decides what a primary reports and does about the crashes and stalls of its services.

use super::crashes::Crashes;
use super::progress::SCAN_INTERVAL;
use super::state::{Phase, Service, Stall, Symptom};
use hotspare_address::queues::Port;
use hotspare_core::Epoch;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_ipc::strays::{Recovery, RecoveryAction};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How long clients wait before that is reported, and before it is a failure.
const REPORT_AFTER: Duration = Duration::from_secs(10);
const FAIL_AFTER: Duration = Duration::from_secs(20);
/// Each restart that does not help lengthens the time until the next one, up to this.
const FAIL_AFTER_MAX: Duration = Duration::from_secs(60);
/// A hung service gets this long to stop cleanly, whatever its `TimeoutStopSec=` is.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait for `RestartSec=` after a crash. Only a restart shows whether the crash repeats.
const RESTART_DELAY_MAX: Duration = Duration::from_secs(5);
/// A group that has moved for a hang stays until it has not hung for `CALM_TIME`, but at most for `STAY_MAX`.
const CALM_TIME: Duration = Duration::from_secs(600);
const STAY_MAX: Duration = Duration::from_secs(3600);
/// A service may crash until another one has recovered its data. A second move waits this long for that.
const RECOVERY_TIME: Duration = Duration::from_secs(300);
/// The standbys need this long to announce themselves after a pause.
const RESUME_TIME: Duration = Duration::from_secs(3);

/// The state of the lease, while this node holds it.
#[derive(Clone, Copy)]
pub struct Holding {
    pub epoch: Epoch,
    pub is_stopping: bool,
    pub is_paused: bool,
    pub has_successor: bool,
    /// When another node last reported a hang.
    pub peer_hung_at: Option<Instant>,
}

/// A failed service that is being restarted, or stopped with the group.
struct Stopping {
    stall: Stall,
    since: Instant,
}

/// What is forgotten at the end of a lease term.
#[derive(Default)]
struct Term {
    epoch: Option<Epoch>,
    began: Option<Instant>,
    paused_at: Option<Instant>,
    /// A crash loop found no successor, as when it has followed the group.
    loop_has_stayed: bool,
    crashes: BTreeMap<String, Crashes>,
    stopping: Vec<Stopping>,
    /// When the group came here because it had hung elsewhere.
    moved_at: Option<Instant>,
    last_hang: Option<Instant>,
    restarts: u32,
    reasons: Vec<Reason>,
    recoveries: Vec<Recovery>,
}

pub struct Supervisor {
    group: String,
    fails_over_on_hang: bool,
    services: Vec<Service>,
    scanned: watch::Sender<Vec<Service>>,
    stalls: Result<Vec<Stall>, String>,
    term: Term,
}

impl Supervisor {
    pub fn new(group: &str, fails_over_on_hang: bool) -> Self {
        Self {
            group: group.into(),
            fails_over_on_hang,
            services: Vec::new(),
            scanned: watch::Sender::default(),
            stalls: Ok(Vec::new()),
            term: Term::default(),
        }
    }

    /// Returns the services for the scanner.
    pub fn subscribe(&self) -> watch::Receiver<Vec<Service>> {
        self.scanned.subscribe()
    }

    pub fn set_services(&mut self, services: Vec<Service>, now: Instant) {
        for service in services.iter().filter(|_| self.term.epoch.is_some()) {
            let is_known = self
                .services
                .iter()
                .any(|old| old.invocation == service.invocation && old.crash.is_some());
            if let Some(result) = service.crash.as_ref().filter(|_| !is_known) {
                self.term
                    .crashes
                    .entry(service.unit.clone())
                    .or_insert(Crashes::new(now))
                    .record(result, now);
            }
        }
        self.services = services;
        self.update_scanner();
    }

    pub fn set_stalls(&mut self, stalls: Result<Vec<Stall>, String>) {
        self.stalls = stalls;
    }

    fn update_scanner(&self) {
        self.scanned.send_replace(if self.term.epoch.is_some() {
            self.services.clone()
        } else {
            Vec::new()
        });
    }

    /// Returns the stalls of the current invocations that have lasted for `span`.
    fn stalls_of(&self, span: Duration, now: Instant) -> impl Iterator<Item = &Stall> {
        let stalls = self
            .stalls
            .iter()
            .flatten()
            .filter(move |stall| now - stall.since >= span);
        stalls.filter(|stall| {
            self.services
                .iter()
                .any(|service| service.invocation == stall.invocation)
        })
    }

    /// Limits the stop of the services that hang while the group fails. A probe can notice a hang first.
    pub fn note_failure(&mut self, now: Instant) {
        self.begin_stop(SCAN_INTERVAL, now);
    }

    /// Marks the services that have been failing for `span`, and returns the first new one.
    fn begin_stop(&mut self, span: Duration, now: Instant) -> Option<Stall> {
        let is_new = |stall: &Stall| {
            self.term
                .stopping
                .iter()
                .all(|it| it.stall.unit != stall.unit)
        };
        let failed = self
            .stalls_of(span, now)
            .filter(|it| self.fails_over_on_hang && it.is_failure() && is_new(it));
        let failed: Vec<Stall> = failed.cloned().collect();
        self.term.stopping.extend(
            failed
                .iter()
                .cloned()
                .map(|stall| Stopping { stall, since: now }),
        );
        failed.into_iter().next()
    }

    /// Updates the reasons and recoveries. Returns the failure for which the group must move, if any.
    pub fn poll(&mut self, holding: Option<Holding>, now: Instant) -> Option<String> {
        let epoch = holding.map(|holding| holding.epoch);
        if epoch != self.term.epoch {
            let moved_at = holding
                .and_then(|holding| holding.peer_hung_at)
                .filter(|at| now - *at < FAIL_AFTER_MAX);
            self.term = Term {
                epoch,
                moved_at,
                last_hang: moved_at,
                ..Term::default()
            };
            self.update_scanner();
        }
        let mut holding = holding?;
        self.forget_old_faults(holding, now);

        let mut failure = None;
        self.term.paused_at = holding.is_paused.then_some(now).or(self.term.paused_at);
        if self.term.paused_at.is_none_or(|at| now - at >= RESUME_TIME) && !holding.is_stopping {
            failure = self
                .handle_hang(holding, now)
                .or_else(|| self.crash_loop(holding, now));
            holding.is_stopping = failure.is_some();
        }

        self.term.reasons = self.find_reasons(now);
        self.term.recoveries = self.find_recoveries(holding, now);
        failure
    }

    fn forget_old_faults(&mut self, holding: Holding, now: Instant) {
        let Self { term, services, .. } = self;
        let began = *term.began.get_or_insert(now);
        term.crashes.retain(|unit, crashes| {
            services
                .iter()
                .any(|it| it.unit == *unit && !crashes.settle(it, began, now))
        });
        if !holding.is_stopping {
            let is_pending = |stall: &Stall| {
                services
                    .iter()
                    .any(|it| it.invocation == stall.invocation && it.phase != Phase::Stopped)
            };
            term.stopping
                .retain(|it| !holding.is_paused && is_pending(&it.stall));
        }
        if term.last_hang.is_none_or(|at| now - at >= CALM_TIME) {
            term.restarts = 0;
            term.moved_at = None;
        }
    }

    /// Fails over for a hang, or restarts the service in place if no node can take over or the hang follows the group.
    fn handle_hang(&mut self, holding: Holding, now: Instant) -> Option<String> {
        let stall = self.begin_stop(
            FAIL_AFTER_MAX.min(FAIL_AFTER * self.term.restarts.max(1)),
            now,
        )?;
        self.term.last_hang = Some(now);

        let what = if matches!(stall.symptom, Symptom::Hung(_)) {
            "hung"
        } else {
            "no processes"
        };
        let failure = format!("{} ({what})", stall.unit);
        let has_moved = self.term.moved_at.is_some_and(|at| now - at < STAY_MAX);
        if holding.has_successor && !has_moved {
            return Some(failure);
        }

        let why = if has_moved {
            "it has also failed on the previous primary"
        } else {
            "no other node can take over"
        };
        tracing::warn!(
            "{}: restarting {failure} in place, because {why}",
            self.group
        );
        self.term.restarts += 1;
        None
    }

    /// Finds a loop that is still going on. A service that has been repaired while it could not move stays.
    fn crash_loop(&mut self, holding: Holding, now: Instant) -> Option<String> {
        let mut crashes = self.term.crashes.iter();
        let (unit, _) =
            crashes.find(|(_, crashes)| crashes.is_loop() && now - crashes.last < SCAN_INTERVAL)?;
        self.term.loop_has_stayed |= !holding.has_successor;

        let is_early = self.term.began.is_some_and(|at| now - at < RECOVERY_TIME);
        let awaits_recovery = self.term.loop_has_stayed && is_early && self.services.len() > 1;
        (holding.has_successor && !awaits_recovery).then(|| format!("{unit} (crash loop)"))
    }

    fn find_reasons(&self, now: Instant) -> Vec<Reason> {
        let mut reasons = Vec::new();
        let mut stalls: Vec<&Stall> = self.term.stopping.iter().map(|it| &it.stall).collect();
        stalls.extend(self.stalls_of(REPORT_AFTER, now));
        stalls.extend(
            self.stalls_of(SCAN_INTERVAL, now)
                .filter(|it| matches!(it.symptom, Symptom::Died { .. })),
        );
        stalls.sort_by_key(|stall| (&stall.unit, !stall.is_failure()));
        stalls.dedup_by_key(|stall| &stall.unit);

        for stall in stalls {
            let cause = match stall.symptom {
                Symptom::Died { was_server: true } => Cause::NotServing,
                _ if !self.fails_over_on_hang => Cause::Notice,
                Symptom::Hung(_) => Cause::NotServing,
                Symptom::Busy(Port::Udp(_)) => Cause::Notice,
                Symptom::Busy(_) | Symptom::Starting(_) | Symptom::Died { .. } => {
                    Cause::ServiceFault
                }
            };
            reasons.push(Reason::new(cause, stall.describe()));
        }

        let crashes = self
            .term
            .crashes
            .iter()
            .filter(|(_, crashes)| crashes.are_recent(now));
        reasons.extend(
            crashes.map(|(unit, crashes)| Reason::new(Cause::ServiceFault, crashes.describe(unit))),
        );
        if let Err(error) = &self.stalls {
            let cause = if self.fails_over_on_hang {
                Cause::ServiceFault
            } else {
                Cause::Notice
            };
            reasons.push(Reason::new(
                cause,
                format!("cannot list sockets to detect a hang: {error} (modprobe tcp_diag)"),
            ));
        }
        reasons
    }

    fn find_recoveries(&self, holding: Holding, now: Instant) -> Vec<Recovery> {
        let may_restart = !holding.is_paused && !holding.is_stopping;
        let mut recoveries = Vec::new();

        for service in self
            .services
            .iter()
            .filter(|service| service.phase != Phase::Stopped)
        {
            let stopping = self
                .term
                .stopping
                .iter()
                .find(|it| it.stall.invocation == service.invocation);
            let crashes = self
                .term
                .crashes
                .get(&service.unit)
                .filter(|_| service.crash.is_some());
            // Once a loop is certain and cannot move, the unit's own delay applies again, up to a minute.
            let delay = |crashes: &Crashes| match crashes.is_loop() && !holding.has_successor {
                true => FAIL_AFTER_MAX - RESTART_DELAY_MAX,
                false => RESTART_DELAY_MAX + SCAN_INTERVAL / 2,
            };
            let is_overdue = crashes.is_some_and(|crashes| now - crashes.last >= delay(crashes));

            let needs_restart = may_restart
                && service.phase != Phase::InTransition
                && (stopping.is_some() || is_overdue);
            let needs_kill = stopping.is_some_and(|it| now - it.since >= STOP_TIMEOUT);
            let actions = [
                needs_restart.then_some(RecoveryAction::Restart),
                needs_kill.then_some(RecoveryAction::Kill),
            ];
            recoveries.extend(actions.into_iter().flatten().map(|action| Recovery {
                group: self.group.clone(),
                unit: service.unit.clone(),
                invocation: service.invocation.clone(),
                action,
            }));
        }
        recoveries
    }

    pub fn uptime(&self, unit: &str) -> Option<Duration> {
        let service = self.services.iter().find(|service| service.unit == unit)?;
        matches!(service.phase, Phase::Running | Phase::Exited).then(|| service.age())
    }

    pub fn reasons(&self) -> &[Reason] {
        &self.term.reasons
    }

    pub fn recoveries(&self) -> &[Recovery] {
        &self.term.recoveries
    }

    /// Returns for how long clients may have waited for the services that are being stopped.
    pub fn unanswered_for(&self) -> Option<Duration> {
        self.term
            .stopping
            .iter()
            .map(|it| it.stall.since.elapsed() + SCAN_INTERVAL)
            .max()
    }

    /// Returns whether `unit` is a worker that has exited cleanly and will run again. In a group with clients, another
    /// service must be serving them.
    pub fn is_between_runs(&self, unit: &str, has_clients: bool) -> bool {
        let is_resting = |it: &Service| {
            it.unit == unit && it.phase == Phase::AwaitingRestart && it.crash.is_none()
        };
        let is_running = |it: &Service| it.phase == Phase::Running;
        let runs_again = self
            .services
            .iter()
            .any(|it| it.unit == unit && is_running(it));
        runs_again
            || self.services.iter().any(is_resting)
                && (!has_clients || self.services.iter().any(is_running))
    }
}
