//! Derives the faults of a group from the states of its services, probes and sockets.

mod probe_faults;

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
            reason: Some(
                Reason::new(Cause::ServiceFault, crashes.describe(&service.unit))
                    .with_unit(&service.unit),
            ),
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
        let has_died = matches!(stall.symptom, Symptom::Died { .. });
        let is_stopped = matches!(stall.symptom, Symptom::Suspended(_));
        let delay = if has_died {
            SCAN_INTERVAL
        } else {
            REPORT_AFTER
        };
        // A probe cannot vouch for processes that are gone or stopped.
        let probed = if has_died || is_stopped {
            None
        } else {
            self.last_probed(service, now)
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
        let reason = stall.reason(cause)?;
        Some(Finding {
            unit: stall.unit.clone(),
            fault,
            began: stall.since,
            since: probed.map_or(stall.progressed, |at| at.max(stall.progressed)),
            reason: (now - stall.since >= delay).then_some(reason),
            is_signal: is_stopped,
        })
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
