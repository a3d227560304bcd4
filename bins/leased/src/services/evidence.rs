//! Derives the faults of a group from the states of its services, probes and sockets.

use super::crashes::Crashes;
use super::policy::Fault;
use super::progress::SCAN_INTERVAL;
use super::state::{Phase, Service, Stall, Symptom};
use hotspare_address::queues::Port;
use hotspare_config::{Probe, ProbeKind};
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
    /// The last progress.
    pub since: Instant,
    /// `None` if it is too early to report.
    pub reason: Option<Reason>,
    /// A process was killed or stopped, which a missing dependency hardly explains.
    pub is_signal: bool,
}

pub struct WatchedProbe {
    pub unit: String,
    pub config: Probe,
    pub state: Service,
    /// When it began to fail, or to start.
    pub failing_since: Option<Instant>,
    /// The last error since then, which a new run has not repeated yet.
    pub last_error: Option<(Errno, String)>,
}

impl WatchedProbe {
    /// Returns the time after which a result comes from a new check.
    pub fn round(&self) -> Duration {
        self.config.interval.max(self.config.timeout) + self.config.timeout
    }

    /// Returns the time by which a probe that is down now was certainly still passing.
    fn last_pass(&self) -> Option<Instant> {
        let Probe {
            interval,
            timeout,
            fall,
            ..
        } = self.config;
        let detection = interval.max(timeout) * fall + timeout;
        let before_fall = self.state.left.and_then(|at| at.checked_sub(detection));
        before_fall.max(self.state.entered)
    }

    /// Returns when it last showed progress. The kernel completes a TCP handshake even for a hung server.
    fn progressed(&self, now: Instant) -> Option<Instant> {
        let at = if self.state.is_active() {
            Some(self.failing_since.unwrap_or(now))
        } else {
            self.last_pass()
        };
        at.filter(|_| !matches!(self.config.kind, ProbeKind::Tcp(_)))
    }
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

    pub fn findings(&self, now: Instant) -> Vec<Finding> {
        let stalls = self
            .stalls()
            .filter_map(|(service, stall)| self.rate_stall(service, stall, now));
        let crashes = self.crashes.iter().filter(|(_, it)| it.are_recent(now));
        let crashes = crashes.map(|(unit, crashes)| Finding {
            unit: unit.clone(),
            // A service that has been repaired while it could not move stays.
            fault: (crashes.is_loop() && now - crashes.last < SCAN_INTERVAL)
                .then_some(Fault::CrashLoop),
            since: crashes.last,
            reason: Some(Reason::new(Cause::ServiceFault, crashes.describe(unit))),
            is_signal: crashes.result == "signal",
        });
        let probes = self.probes.iter().filter_map(|it| self.rate_probe(it, now));
        stalls.chain(crashes).chain(probes).collect()
    }

    fn rate_stall(&self, service: &Service, stall: &Stall, now: Instant) -> Option<Finding> {
        let timeout = service.start_timeout;
        let has_died = matches!(stall.symptom, Symptom::Died { .. });
        let is_signal = matches!(stall.symptom, Symptom::Suspended(_));
        let probes = self.probes.iter().filter(|_| !has_died && !is_signal);
        let probed = probes.filter_map(|it| it.progressed(now)).max();

        let (fault, cause) = match stall.symptom {
            Symptom::Died { was_server: true } => (Some(Fault::Died), Cause::NotServing),
            _ if !self.fails_over_on_hang => (None, Cause::Notice),
            Symptom::Suspended(_) => (Some(Fault::Hung), Cause::NotServing),
            Symptom::Busy(Port::Udp(_)) => (None, Cause::Notice),
            _ if probed == Some(now) => (None, Cause::ServiceFault),
            Symptom::Hung(_) => (Some(Fault::Hung), Cause::NotServing),
            Symptom::Busy(_) => (Some(Fault::Busy), Cause::ServiceFault),
            Symptom::Starting(Some(_)) => (Some(Fault::Starting { timeout }), Cause::ServiceFault),
            _ => (None, Cause::ServiceFault),
        };

        let delay = if has_died {
            SCAN_INTERVAL
        } else {
            REPORT_AFTER
        };
        Some(Finding {
            unit: stall.unit.clone(),
            fault: fault.filter(|_| self.fails_over_on_hang),
            since: probed.map_or(stall.progressed, |at| at.max(stall.progressed)),
            reason: (now - stall.since >= delay).then_some(Reason::new(cause, stall.describe()?)),
            is_signal,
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
        let failing_since = probe.failing_since.filter(|_| !state.is_active())?;
        let (errno, why) = probe
            .last_error
            .clone()
            .unwrap_or((Errno::EPROTO, "no result yet".into()));

        let is_late = errno == Errno::ETIMEDOUT;
        let occupied = self
            .stalls()
            .filter(|(_, it)| is_late && it.symptom == Symptom::Occupied);
        let occupied = occupied.map(|(_, stall)| stall.progressed).max();
        let (fault, since) = match (self.slowest_start(probe, failing_since, now), occupied) {
            (Some((since, timeout)), _) => (Fault::Starting { timeout }, since),
            (None, Some(since)) => (Fault::Busy, since),
            _ if errno == Errno::EPROTO => (Fault::Rejected, failing_since),
            _ => (Fault::Unanswered, failing_since),
        };

        let needed = match state.error {
            // Only a scan shows whether the server is busy.
            Some(_) if !state.came_up => {
                (config.interval * (config.fall - 1)).max(SCAN_INTERVAL * 2 * is_late.into())
            }
            _ => probe.round() * config.fall + PROBE_START_TIME,
        };
        let (cause, context) = match fault {
            Fault::Busy => (Cause::ServiceFault, " while the service is busy"),
            Fault::Starting { .. } => (Cause::NotServing, " since the service's start"),
            _ => (Cause::NotServing, ""),
        };
        let is_reported = state.entered > self.began || now - failing_since >= REPORT_AFTER;
        let text = format!("{unit} fails{context}: {why} (journalctl -u {unit})");
        Some(Finding {
            unit: unit.clone(),
            fault: (now - failing_since >= needed).then_some(fault),
            since,
            reason: is_reported.then(|| Reason::new(cause, text)),
            is_signal: false,
        })
    }

    /// Among the services that have started since the probe last passed, returns the start and the timeout of the one
    /// with the most time left.
    fn slowest_start(
        &self,
        probe: &WatchedProbe,
        failing_since: Instant,
        now: Instant,
    ) -> Option<(Instant, Duration)> {
        // A reload explains a late answer, but not a wrong one.
        let is_late = matches!(probe.last_error, Some((Errno::ETIMEDOUT, _)));
        let starts = self.services.iter().filter_map(|service| {
            let started = service.entered.max(service.reloaded.filter(|_| is_late));
            let since = match service.phase {
                Phase::Stopped => return None,
                Phase::AwaitingRestart | Phase::InTransition => now,
                _ => started.filter(|at| Some(*at) > probe.last_pass())?,
            };
            // A worker that runs again and again must not hide the fault for ever.
            let limit = if self.is_periodic(service) {
                failing_since
            } else {
                now
            };
            Some((since.min(limit), service.start_timeout))
        });
        let first =
            (probe.state.entered <= self.began).then_some((failing_since, PROBE_START_TIME));
        starts
            .max_by_key(|(since, timeout)| timeout.saturating_sub(now - *since))
            .or(first)
    }

    /// Returns whether `unit` has the fault of a previous primary. One node may see that in a service, and the next
    /// one in a probe.
    pub fn has_followed(&self, unit: &str, suspects: impl Fn(&str) -> bool) -> bool {
        let is_faulty = |it: &Service| {
            !it.is_active()
                || it.left > self.began
                || self.stalls().any(|(other, _)| other.unit == it.unit)
        };
        suspects(unit)
            || match self.probe(unit) {
                Some(probe) => {
                    probe.state.entered <= self.began
                        && self
                            .services
                            .iter()
                            .any(|it| suspects(&it.unit) && is_faulty(it))
                }
                None => self
                    .probes
                    .iter()
                    .any(|it| suspects(&it.unit) && it.failing_since.is_some()),
            }
    }

    /// Returns whether the service keeps restarting, as opposed to recovering from one crash.
    fn is_periodic(&self, service: &Service) -> bool {
        service.is_recurring
            || self
                .crashes
                .get(&service.unit)
                .is_some_and(|it| it.count > 1)
    }

    /// Returns whether an administrator or a package has stopped the service, and not a failed dependency.
    pub fn is_in_maintenance(&self, service: &Service) -> bool {
        service.was_stopped && service.left > self.began && self.has_its_needs(service)
    }

    fn has_its_needs(&self, service: &Service) -> bool {
        let mut needs = service.needs.iter().filter_map(|unit| self.service(unit));
        needs.all(|it| it.is_active() && !self.crashes.contains_key(&it.unit))
    }

    fn is_starting(&self, service: &Service, now: Instant) -> bool {
        let has_not_served = self.stalls().any(|(it, stall)| {
            it.unit == service.unit && matches!(stall.symptom, Symptom::Starting(_))
        });
        (service.phase == Phase::InTransition
            || has_not_served && service.age(now) < service.start_timeout)
            && !self.is_periodic(service)
            && self.has_its_needs(service)
    }

    /// Returns whether another member, which is stopped or starting, can explain a fault of `unit`. Few units declare
    /// all of their dependencies, so any member can.
    pub fn is_excused(&self, unit: &str, is_signal: bool, now: Instant) -> bool {
        let own = self.services.iter().position(|it| it.unit == unit);
        let mut others = self
            .services
            .iter()
            .enumerate()
            .filter(|(_, it)| it.unit != unit);
        others.any(|(index, other)| {
            let is_earlier = Some(index) > own;
            if self.is_in_maintenance(other) {
                return is_earlier || !is_signal && !other.has_exited;
            }
            // A later member may be waiting for `unit` in its first start, or restart with each of its crashes.
            let is_unrelated = other.left > self.began
                && self
                    .crashes
                    .get(unit)
                    .is_none_or(|it| other.left < Some(it.began));
            !is_signal && (is_earlier || is_unrelated) && self.is_starting(other, now)
        })
    }
}
