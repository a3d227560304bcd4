//! Tells from the state of the services why a probe fails.

use super::{Evidence, Finding, REPORT_AFTER, is_after};
use crate::services::policy::{Activity, Fault};
use crate::services::probes::WatchedProbe;
use crate::services::progress::SCAN_INTERVAL;
use crate::services::rules::Rule;
use crate::services::state::{Phase, Service, Symptom};
use hotspare_core::eligibility::{Cause, Reason};
use nix::errno::Errno;
use std::time::{Duration, Instant};

/// How long a probe may take to give a result, or to pass in a group without a running service.
const PROBE_START_TIME: Duration = Duration::from_secs(90);

/// Returns for how long a probe must fail before that is a fault.
fn confirmation_time(probe: &WatchedProbe) -> Duration {
    let WatchedProbe { config, state, .. } = probe;
    let fall_time = config.interval * (config.fall - 1);
    if state.error.is_none() || state.came_up {
        probe.round() * config.fall + PROBE_START_TIME // the new run has no result yet
    } else if probe.fails_with(Errno::ETIMEDOUT) {
        fall_time.max(SCAN_INTERVAL * 2) // only a scan shows whether the server is busy
    } else {
        fall_time
    }
}

impl Evidence {
    /// Rates a probe that has fallen or has never passed. systemd runs it again, and only that run's result counts.
    pub(super) fn rate_probe(&self, probe: &WatchedProbe, now: Instant) -> Option<Finding> {
        let unit = &probe.unit;
        let began = probe.failing_since?;
        if probe.state.is_active() {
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
            fault: (now - began >= confirmation_time(probe)).then_some(fault),
            began,
            since,
            reason: is_reported.then(|| Reason::new(cause, text)),
            is_signal: false,
        })
    }

    /// Returns whether the probe has passed in this lease term.
    pub(super) fn has_passed(&self, probe: &WatchedProbe) -> bool {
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
}
