//! Derives the faults of a group from the states of its services, probes and sockets.

use super::attempts::unit_hash;
use super::crashes::Crashes;
use super::excuses::Onset;
use super::policy::{Activity, Fault, Others};
use super::probes::WatchedProbe;
use super::progress::SCAN_INTERVAL;
use super::rules::Rule;
use super::state::{Phase, Service, Stall, Symptom};
use hotspare_address::queues::Port;
use hotspare_core::eligibility::{Cause, Reason};
use nix::errno::Errno;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long clients wait before that is reported.
const REPORT_AFTER: Duration = Duration::from_secs(10);
/// How long a probe may take to give a result, or to pass in a group without a running service.
const PROBE_START_TIME: Duration = Duration::from_secs(90);

/// Something that is wrong with a unit.
#[derive(Clone)]
pub struct Finding {
    pub unit: String,
    /// `None` if it is only reported.
    pub fault: Option<Fault>,
    pub began: Instant,
    /// The last progress.
    pub since: Instant,
    /// `None` if it is too early to report.
    pub reason: Option<Reason>,
    /// A process was killed or stopped, which a missing dependency hardly explains.
    pub is_signal: bool,
}

impl Finding {
    pub fn onset(&self) -> Onset<'_> {
        Onset {
            unit: &self.unit,
            at: self.began,
            is_signal: self.is_signal,
        }
    }
}

/// Returns whether an event has happened, and if the `other` has too, later than that.
pub fn is_after(event: Option<Instant>, other: Option<Instant>) -> bool {
    event.is_some_and(|at| other.is_none_or(|other| at > other))
}

#[derive(Default)]
pub struct Evidence {
    pub fails_over_on_hang: bool,
    /// In the reverse of their start order.
    pub services: Vec<Service>,
    pub probes: Vec<WatchedProbe>,
    pub stalls: Vec<Stall>,
    pub crashes: BTreeMap<String, Crashes>,
    /// The start of the lease term, unless that was before this daemon started.
    pub began: Option<Instant>,
    /// Since when this daemon has seen the lease term.
    pub watched_since: Option<Instant>,
    /// The ports on which each unit has last listened.
    pub ports: BTreeMap<String, Vec<Port>>,
}

impl Evidence {
    pub fn service(&self, unit: &str) -> Option<&Service> {
        self.services.iter().find(|it| it.unit == unit)
    }

    pub fn probe(&self, unit: &str) -> Option<&WatchedProbe> {
        self.probes.iter().find(|it| it.unit == unit)
    }

    /// Returns the stalls of the current invocations.
    pub fn stalls(&self) -> impl Iterator<Item = (&Service, &Stall)> {
        self.stalls.iter().filter_map(|stall| {
            let service = self.service(&stall.unit)?;
            (service.invocation == stall.invocation).then_some((service, stall))
        })
    }

    pub fn stalls_of(&self, service: &Service) -> impl Iterator<Item = &Stall> {
        self.stalls
            .iter()
            .filter(|stall| stall.unit == service.unit && stall.invocation == service.invocation)
    }

    fn shows(&self, service: &Service, symptom: Symptom) -> bool {
        self.stalls_of(service).any(|it| it.symptom == symptom)
    }

    /// Returns the service that listens on the probe's port, or else the group's only server.
    pub fn target(&self, probe: &WatchedProbe) -> Option<&Service> {
        let listens = |ports: &[Port]| probe.port.is_some_and(|it| ports.contains(&Port::Tcp(it)));
        if let Some((unit, _)) = self.ports.iter().find(|(_, ports)| listens(ports)) {
            self.service(unit)
        } else if self.ports.len() == 1 {
            self.service(self.ports.keys().next()?)
        } else if self.services.len() == 1 {
            self.services.first()
        } else {
            None
        }
    }

    fn answers(&self, service: &Service, probe: &WatchedProbe) -> bool {
        self.target(probe).is_some_and(|it| it.unit == service.unit)
    }

    pub fn findings(&self, now: Instant) -> Vec<Finding> {
        let stalls = self
            .stalls()
            .filter_map(|(service, stall)| self.rate_stall(service, stall, now));
        let crashes = self
            .services
            .iter()
            .filter_map(|it| self.rate_crashes(it, now));
        let probes = self.probes.iter().filter_map(|it| self.rate_probe(it, now));
        stalls.chain(crashes).chain(probes).collect()
    }

    fn rate_crashes(&self, service: &Service, now: Instant) -> Option<Finding> {
        let crashes = self.crashes.get(&service.unit)?;
        if !crashes.are_recent(now) {
            return None;
        }
        // A service that has been repaired while it could not move stays.
        let is_down = service.crash.is_some() || now - crashes.last < SCAN_INTERVAL;
        Some(Finding {
            unit: service.unit.clone(),
            fault: (crashes.is_loop() && is_down).then_some(Fault::CrashLoop),
            began: crashes.began,
            since: crashes.last,
            reason: Some(Reason::new(
                Cause::ServiceFault,
                crashes.describe(&service.unit),
            )),
            is_signal: crashes.result == "signal",
        })
    }

    /// Returns when the service last passed a probe.
    fn last_probed(&self, service: &Service, now: Instant) -> Option<Instant> {
        let is_own = |probe: &&WatchedProbe| {
            self.answers(service, probe) || !Rule::ProbeVouchesForItsUnit.applies()
        };
        let probes = self.probes.iter().filter(is_own);
        probes.filter_map(|it| it.progressed(now)).max()
    }

    fn rate_stall(&self, service: &Service, stall: &Stall, now: Instant) -> Option<Finding> {
        let text = stall.describe()?;
        let (probed, delay) = match stall.symptom {
            Symptom::Died { .. } => (None, SCAN_INTERVAL),
            Symptom::Suspended(_) => (None, REPORT_AFTER),
            _ => (self.last_probed(service, now), REPORT_AFTER),
        };
        let activity = if self.shows(service, Symptom::Computing) {
            Activity::Working
        } else {
            Activity::Idle
        };
        let starting = Fault::Starting {
            timeout: service.start_timeout,
            activity,
        };

        let (fault, cause) = match stall.symptom {
            Symptom::Died { was_server: true } if self.fails_over_on_hang => {
                (Some(Fault::Died), Cause::NotServing)
            }
            Symptom::Died { was_server: true } => (None, Cause::NotServing),
            _ if !self.fails_over_on_hang => (None, Cause::Notice),
            Symptom::Suspended(_) => (Some(Fault::Hung), Cause::NotServing),
            Symptom::Busy(Port::Udp(_)) => (None, Cause::Notice),
            _ if probed == Some(now) => (None, Cause::ServiceFault),
            Symptom::Hung(_) => (Some(Fault::Hung), Cause::NotServing),
            Symptom::Busy(_) => (Some(Fault::Busy), Cause::ServiceFault),
            Symptom::Starting(Some(_)) => (Some(starting), Cause::ServiceFault),
            _ => (None, Cause::ServiceFault),
        };
        Some(Finding {
            unit: stall.unit.clone(),
            fault,
            began: stall.since,
            since: probed.map_or(stall.progressed, |at| at.max(stall.progressed)),
            reason: (now - stall.since >= delay).then(|| Reason::new(cause, text)),
            is_signal: matches!(stall.symptom, Symptom::Suspended(_)),
        })
    }

    /// Rates a probe that has fallen or has never passed. systemd runs it again, and only that run's result counts.
    fn rate_probe(&self, probe: &WatchedProbe, now: Instant) -> Option<Finding> {
        let WatchedProbe {
            unit,
            config,
            state,
            ..
        } = probe;
        let began = probe.failing_since?;
        if state.is_active() {
            return None;
        }

        let (fault, since) = if let Some((since, timeout)) = self.slowest_start(probe, began, now) {
            let activity = self.activity(probe);
            (Fault::Starting { timeout, activity }, since)
        } else if let Some(since) = self.busy_since(probe) {
            (Fault::Busy, since)
        } else if probe.last_error.is_none() || probe.fails_with(Errno::EPROTO) {
            (Fault::Rejected, began)
        } else {
            (Fault::Unanswered, began)
        };

        let fall_time = config.interval * (config.fall - 1);
        let needed = if state.error.is_none() || state.came_up {
            probe.round() * config.fall + PROBE_START_TIME
        } else if probe.fails_with(Errno::ETIMEDOUT) {
            fall_time.max(SCAN_INTERVAL * 2) // only a scan shows whether the server is busy
        } else {
            fall_time
        };
        let (cause, context) = match fault {
            Fault::Busy => (Cause::ServiceFault, " while the service is busy"),
            Fault::Starting { .. } => (Cause::NotServing, " since the service's start"),
            _ => (Cause::NotServing, ""),
        };
        let is_reported = self.has_passed(probe) || now - began >= REPORT_AFTER;
        let why = probe
            .last_error
            .as_ref()
            .map_or("no result yet", |(_, why)| why);
        let text = format!("{unit} fails{context}: {why} (journalctl -u {unit})");
        Some(Finding {
            unit: unit.clone(),
            fault: (now - began >= needed).then_some(fault),
            began,
            since,
            reason: is_reported.then(|| Reason::new(cause, text)),
            is_signal: false,
        })
    }

    /// Returns whether the probe has passed in this lease term.
    fn has_passed(&self, probe: &WatchedProbe) -> bool {
        is_after(probe.state.entered, self.began)
    }

    /// If clients can explain the probe's timeouts, returns the last progress. Only the service that answers the probe
    /// can show any, although the probe may be waiting for another one.
    fn busy_since(&self, probe: &WatchedProbe) -> Option<Instant> {
        if !probe.fails_with(Errno::ETIMEDOUT) {
            return None;
        }
        let times = self.stalls().filter_map(|(service, stall)| {
            let is_target =
                self.answers(service, probe) || !Rule::TrafficVouchesForItsUnit.applies();
            match stall.symptom {
                Symptom::Occupied if is_target => Some(stall.progressed),
                Symptom::Occupied if self.target(probe).is_none() => probe.failing_since,
                Symptom::Busy(_) if !is_target => probe.failing_since,
                _ => None,
            }
        });
        times.max()
    }

    /// A worker that starts after the probe's service computes for its own purposes.
    fn activity(&self, probe: &WatchedProbe) -> Activity {
        let is_working = |service: &Service| {
            let is_relevant = probe.fails_with(Errno::ECONNREFUSED)
                || self.ports.contains_key(&service.unit)
                || self
                    .target(probe)
                    .is_none_or(|target| self.starts_before(service, &target.unit));
            is_relevant
                && self.shows(service, Symptom::Computing)
                && is_after(service.reloaded.or(service.entered), probe.last_pass())
        };
        if self.services.iter().any(is_working) {
            Activity::Working
        } else if probe.fails_with(Errno::EPROTO) || self.busy_since(probe).is_some() {
            Activity::Answering
        } else {
            Activity::Idle
        }
    }

    /// Among the services that have started since the probe last passed, returns the start and the timeout of the one
    /// with the most time left.
    fn slowest_start(
        &self,
        probe: &WatchedProbe,
        failing_since: Instant,
        now: Instant,
    ) -> Option<(Instant, Duration)> {
        let starts = self.services.iter().filter_map(|service| {
            let mut since = match service.phase {
                Phase::Stopped => return None,
                Phase::AwaitingRestart | Phase::InTransition => now,
                // A reload explains a late answer, but not a wrong one.
                _ if probe.fails_with(Errno::ETIMEDOUT) => service.reloaded.or(service.entered)?,
                _ => service.entered?,
            };
            if !is_after(Some(since), probe.last_pass()) {
                return None;
            }
            if service.is_recurring || self.keeps_crashing(service) && !self.answers(service, probe)
            {
                since = since.min(failing_since); // or else it would hide the fault for ever
            }
            Some((since, service.start_timeout))
        });
        match starts.max_by_key(|(since, timeout)| timeout.saturating_sub(now - *since)) {
            None if !self.has_passed(probe) => Some((failing_since, PROBE_START_TIME)),
            slowest => slowest,
        }
    }

    /// Returns whether `unit` has the fault that a node has seen in the `suspects`. One node may see it in a service,
    /// and the next one in a probe.
    pub fn is_among(&self, unit: &str, suspects: &[u32]) -> bool {
        let is_suspect = |unit: &str| suspects.contains(&unit_hash(unit));
        if is_suspect(unit) {
            return true;
        }
        let Some(probe) = self.probe(unit) else {
            let mut failing = self.probes.iter().filter(|it| it.failing_since.is_some());
            return failing.any(|it| is_suspect(&it.unit));
        };
        // A server that runs and answers its clients, if only with errors, has a different fault.
        let is_answering = |stall: &Stall| {
            stall.symptom == Symptom::Occupied
                && probe.fails_with(Errno::EPROTO)
                && Rule::ErrorsAreNoCrash.applies()
        };
        let mut services = self.services.iter().filter(|it| is_suspect(&it.unit));
        !self.has_passed(probe)
            && services.any(|service| {
                !service.is_active()
                    || is_after(service.left, self.began)
                    || !self.stalls_of(service).all(is_answering)
            })
    }

    /// Returns whether the service keeps restarting, as opposed to recovering from one crash.
    pub fn is_periodic(&self, service: &Service) -> bool {
        service.is_recurring || self.keeps_crashing(service)
    }

    fn keeps_crashing(&self, service: &Service) -> bool {
        self.crashes
            .get(&service.unit)
            .is_some_and(|it| it.count > 1)
    }

    /// Returns whether a service that should run does not.
    pub fn is_down(&self, service: &Service) -> bool {
        service.failure.is_some()
            || service.is_listed && !service.is_active() && !self.is_in_maintenance(service)
    }

    /// Rates the members that would move with the faulty `unit`.
    pub fn others(&self, unit: &str) -> Others {
        let faulty = match self.probe(unit) {
            Some(probe) => self.target(probe),
            None => self.service(unit),
        };
        let is_healthy = |member: &Service| match member.phase {
            _ if faulty.is_some_and(|it| it.unit == member.unit) => false,
            Phase::Stopped => false,
            // A unit such as postgresql.service only stands for its instances.
            Phase::Exited => faulty.is_none_or(|it| !it.needs.contains(&member.unit)),
            _ => !self.keeps_crashing(member),
        };
        let has_passing_probe = self.probes.iter().any(|it| it.state.is_active());
        if !has_passing_probe && !self.services.iter().any(is_healthy) {
            Others::None
        } else if has_passing_probe || self.probes.is_empty() {
            Others::Serving
        } else {
            Others::Doubtful
        }
    }
}
