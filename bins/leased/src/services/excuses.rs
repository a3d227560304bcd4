//! Decides whether another member, which is stopped or starting, can explain a fault.

use super::evidence::{Evidence, is_after};
use super::rules::Rule;
use super::state::{Phase, Service, Symptom};
use std::time::{Duration, Instant};

/// A unit that has worked for this long without a member does not depend on it.
const INDEPENDENCE_TIME: Duration = Duration::from_secs(15);
/// The same for a member that is a server or starts first.
const MAINTENANCE_TIME: Duration = Duration::from_secs(300);

/// A fault that needs an explanation.
#[derive(Clone, Copy)]
pub struct Onset<'a> {
    pub unit: &'a str,
    pub at: Instant,
    /// A process was killed or stopped, which a missing dependency hardly explains.
    pub is_signal: bool,
}

impl Evidence {
    pub fn is_excused(&self, fault: Onset, now: Instant) -> bool {
        let mut members = self.services.iter().filter(|it| it.unit != fault.unit);
        members.any(|member| {
            if self.is_in_maintenance(member) {
                Rule::StopExcusesDependents.applies() && self.stop_explains(member, fault)
            } else {
                self.is_starting(member, now) && self.start_explains(member, fault)
            }
        })
    }

    /// Returns whether an administrator or a package has stopped the service, and not a failed dependency.
    pub fn is_in_maintenance(&self, service: &Service) -> bool {
        service.was_stopped && is_after(service.left, self.began) && self.has_its_needs(service)
    }

    /// Returns whether a member has been stopped so recently that work on it is probably under way.
    pub fn has_recent_stop(&self, now: Instant) -> bool {
        self.services.iter().any(|member| {
            self.is_in_maintenance(member)
                && !member.has_exited
                && member.left.is_some_and(|at| now - at < MAINTENANCE_TIME)
        })
    }

    /// Few units declare all of their dependencies, so the order of the members and the time of the fault count too.
    fn stop_explains(&self, member: &Service, fault: Onset) -> bool {
        let is_earlier = self.starts_before(member, fault.unit);
        if !is_earlier && (fault.is_signal || member.has_exited) {
            return false;
        }
        if !Rule::StopExcusesOnlyDependents.applies() {
            return true;
        }

        // Nothing is known about the time before this daemon started.
        let stopped = member.left.into_iter().chain(self.watched_since).max();
        let worked_for = stopped.map_or(Duration::ZERO, |at| fault.at - at);
        if let Some(probe) = self.probe(fault.unit) {
            return worked_for < INDEPENDENCE_TIME + probe.round() * probe.config.fall;
        }

        let is_server = self.ports.contains_key(&member.unit);
        let is_declared = self
            .service(fault.unit)
            .is_some_and(|service| service.wants.contains(&member.unit));
        if fault.is_signal {
            is_server && worked_for < MAINTENANCE_TIME || worked_for < INDEPENDENCE_TIME
        } else if is_declared || is_earlier && is_server {
            true
        } else if is_earlier || is_server {
            worked_for < MAINTENANCE_TIME
        } else {
            worked_for < INDEPENDENCE_TIME
        }
    }

    fn start_explains(&self, member: &Service, fault: Onset) -> bool {
        if fault.is_signal {
            return false;
        }
        if self.starts_before(member, fault.unit) {
            return true;
        }
        // A later member may be waiting for the unit in its first start, or restart with each of its crashes.
        let crashes = self.crashes.get(fault.unit);
        is_after(member.left, self.began)
            && crashes.is_none_or(|crashes| is_after(Some(crashes.began), member.left))
    }

    /// Probes start after all services.
    pub fn starts_before(&self, member: &Service, unit: &str) -> bool {
        let mut earlier = self.services.iter().rev().take_while(|it| it.unit != unit);
        earlier.any(|it| it.unit == member.unit)
    }

    fn has_its_needs(&self, service: &Service) -> bool {
        let mut needs = service.needs.iter().filter_map(|unit| self.service(unit));
        needs.all(|it| it.is_active() && !self.crashes.contains_key(&it.unit))
    }

    fn is_starting(&self, service: &Service, now: Instant) -> bool {
        if self.is_periodic(service) || !self.has_its_needs(service) {
            return false;
        }
        let has_not_served = self
            .stalls_of(service)
            .any(|it| matches!(it.symptom, Symptom::Starting(_)));
        service.phase == Phase::InTransition
            || has_not_served && service.age(now) < service.start_timeout
    }
}
