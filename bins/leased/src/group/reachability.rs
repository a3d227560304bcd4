//! Drives the group's reachability monitor and logs the outages that it observes.

use super::GroupDriver;
use crate::messages::span;
use hotspare_config::{Config, Group, Node};
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason};
use hotspare_core::lease::PhaseName;
use hotspare_core::{NodeId, Timestamp};
use hotspare_daemon::{Priority, clock, message_id, record};
use hotspare_reachability::{HostNetwork, Monitor, PortLoss, Role};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The monitor of one group and the outages that have not been logged as over yet.
pub struct OutageTracker {
    pub monitor: Monitor,
    is_primary: bool,
    /// The previous primary, and the outage that this node's takeover ends.
    takeover: Option<(NodeId, Range<Duration>)>,
    /// Since when this node has been primary but unreachable.
    unreachable_since: Option<Duration>,
    /// When each unit stopped being active on the primary. A crashed unit fails only after its stop commands have run.
    inactive_since: BTreeMap<String, Timestamp>,
}

impl OutageTracker {
    pub fn new(config: &Config, group: &Group, me: &Node) -> Self {
        let monitor = Monitor::new(config, group, me.id, HostNetwork::default());
        Self {
            monitor,
            is_primary: false,
            takeover: None,
            unreachable_since: None,
            inactive_since: BTreeMap::new(),
        }
    }

    /// Returns the observed outage of the takeover from `previous`.
    pub fn takeover_outage(&self, previous: NodeId) -> Option<Duration> {
        let (node, outage) = self.takeover.as_ref()?;
        (*node == previous).then(|| outage.end.saturating_sub(outage.start))
    }

    /// Returns the time since clients were last served, if a node other than `me` served them.
    pub fn since_served_elsewhere(&self, me: NodeId) -> Option<Duration> {
        let (node, at) = self.monitor.last_served()?;
        (node != me).then(|| Duration::from_nanos(clock::now().boot).saturating_sub(at))
    }

    /// Records a change of a unit's state.
    pub fn note_unit(&mut self, unit: &str, active: bool) {
        if active || !self.is_primary {
            self.inactive_since.remove(unit);
        } else {
            self.inactive_since
                .entry(unit.into())
                .or_insert_with(clock::now);
        }
    }

    /// Returns the problem of a node that has lost the service network, or many packets on it.
    pub fn reason(&self) -> Option<Reason> {
        if self.monitor.is_isolated() {
            let text = "it has lost the service network (check its cable, switch port and VLAN)";
            return Some(Reason::new(Cause::Unreachable, text));
        }
        let PortLoss { address, only_here } = self.monitor.port_loss()?;
        let text = format!("it has heavy packet loss on the network of {address}");
        let effect = if only_here {
            EligibilityImpact::LastResort
        } else {
            EligibilityImpact::Warning
        };
        Some(Reason::new(Cause::LinkQuality, text).with_effect(effect))
    }
}

impl GroupDriver {
    /// Passes this node's role to the monitor and runs the checks that are due.
    pub fn check_reachability(&mut self, me: &Node, now: Timestamp) {
        let now = Duration::from_nanos(now.boot);
        let held = (!self.config.is_lock() && self.lease.phase() == PhaseName::Held)
            .then(|| self.lease.status());
        let is_primary = held.is_some_and(|status| status.role_up) && !self.lease.is_suspended();
        let is_down = self.is_down();
        let is_complete = is_primary && !is_down && self.stopped().is_empty();
        let role = match is_primary {
            true if is_complete => Role::Serving,
            true => Role::Incomplete,
            false => Role::Observer,
        };
        let detection_time = self.failed_check_detection_time();

        let tracker = &mut self.outages;
        tracker.monitor.set_unhealthy(now, detection_time);
        if !std::mem::replace(&mut tracker.is_primary, is_primary) && is_primary {
            tracker.inactive_since.clear();
            tracker.takeover = tracker
                .monitor
                .last_served()
                .map(|(node, at)| (node, at..now));
        }
        if !is_primary {
            tracker.takeover = None;
        }
        if is_down && let Some((_, outage)) = &mut tracker.takeover {
            outage.end = now;
        }
        tracker.monitor.set_role(now, role);
        tracker.monitor.tick(now);

        match (
            tracker.unreachable_since,
            tracker.monitor.unreachable_since(),
        ) {
            _ if !is_primary => tracker.unreachable_since = None,
            (None, Some(since)) => {
                tracker.unreachable_since = Some(since);
                let group = &self.config.name;
                let message = format!("{group}: clients cannot reach the service on {}", me.name);
                let fields = [("GROUP", group.clone()), ("NODE", me.name.clone())];
                record(
                    message_id::SERVICE_UNREACHABLE,
                    Priority::Warning,
                    message,
                    &fields,
                );
            }
            (Some(since), None) if tracker.monitor.is_reached() && is_complete => {
                tracker.unreachable_since = None;
                self.log_restored(me, None, since..now, now);
            }
            _ => {}
        }
    }

    /// Returns whether a service is known to be down, although the role may be up.
    pub(super) fn is_down(&self) -> bool {
        self.supervisor.is_down(Instant::now()) || self.recovery.failed_units().next().is_some()
    }

    /// If a unit, probe, uplink or check has failed, returns the longest time that can have passed since its last success.
    fn failed_check_detection_time(&self) -> Option<Duration> {
        let group = &self.config;
        let failed = &self.recovery.last_failure().units;
        let has_failed =
            |unit: &str| self.recovery.failed_at().is_some() && failed.iter().any(|it| it == unit);
        let units = self
            .outages
            .inactive_since
            .iter()
            .filter(|(unit, _)| has_failed(unit));
        let units = units.map(|(_, since)| clock::now().longest_since(*since));
        let unanswered = self.supervisor.unanswered_for(Instant::now());

        let probes = group
            .probes
            .iter()
            .enumerate()
            .filter(|(index, _)| unanswered.is_none() && has_failed(&group.probe_unit(*index)));
        let checks = group
            .checks
            .iter()
            .enumerate()
            .filter(|(index, _)| self.eligibility.check_has_failed(index + 1));
        let mut failed = Vec::from_iter(probes.chain(checks).map(|(_, check)| check));
        if self.fitness.all_probes_fail() {
            failed.extend(&group.uplinks);
        }
        failed
            .into_iter()
            .map(|check| check.interval.max(check.timeout) * check.fall + check.timeout)
            .chain(units)
            .chain(unanswered)
            .max()
    }

    /// Logs the observed outage of the takeover from `previous`.
    pub(super) fn finish_takeover(
        &mut self,
        config: &Config,
        me: &Node,
        previous: NodeId,
        now: Timestamp,
    ) {
        if let Some((node, outage)) = self.outages.takeover.take()
            && node == previous
        {
            let now = Duration::from_nanos(now.boot);
            self.log_restored(me, Some(config.node_name(node)), outage, now);
        }
    }

    /// Returns whether a takeover is waiting for [`Self::finish_takeover`].
    pub(super) fn has_taken_over(&self) -> bool {
        self.outages.takeover.is_some()
    }

    fn log_restored(
        &self,
        me: &Node,
        previous: Option<&str>,
        outage: Range<Duration>,
        now: Duration,
    ) {
        let age = now.saturating_sub(outage.end);
        let outage = outage.end.saturating_sub(outage.start);
        let group = &self.config.name;
        let mut fields = vec![
            ("GROUP", group.clone()),
            ("NODE", me.name.clone()),
            ("EPOCH", self.lease.status().epoch.0.to_string()),
            ("OUTAGE_USEC", outage.as_micros().to_string()),
            ("AGE_USEC", age.as_micros().to_string()),
        ];
        fields.extend(previous.map(|node| ("PEER", node.to_owned())));
        let message = format!(
            "{group}: service restored after an outage of about {}",
            span(outage)
        );
        record(
            message_id::SERVICE_RESTORED,
            Priority::Notice,
            message,
            &fields,
        );
    }
}
