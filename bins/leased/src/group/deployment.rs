//! Follows the parts of each group that are in effect, and relays the reports of hotspare-converge.service.

use super::RunningGroup;
use hotspare_config::{Config, Group};
use hotspare_core::GroupId;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_ipc::ControlReply;
use hotspare_ipc::deployment::{self, Deployed};
use hotspare_wire::footprint::MESSAGE_MAX;
use hotspare_wire::{Frame, FrameBody};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A node repeats its report every second.
const REPORT_LIFETIME: Duration = Duration::from_secs(5);
/// Its rounds can take a while, as when they allocate a backing file.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Returns `config` without the additions that wait, and with the removed groups that still run here.
pub fn as_deployed(mut config: Config, running: &[RunningGroup]) -> Config {
    let removed = running.iter().filter(|it| config.group(&it.name).is_none());
    let removed = Vec::from_iter(removed.filter_map(|it| deployment::running(&it.name)));
    config.groups = config
        .groups
        .iter()
        .map(deployment::in_effect)
        .chain(removed)
        .collect();
    config
}

/// Returns whether all that the group serves still waits or is on trial, as in its first deployment.
fn is_idle(group: &Group) -> bool {
    let name = &group.name;
    let deployed = Deployed::saved(name).or_else(|| Deployed::generated(name));
    let deployed = deployed.unwrap_or_default();
    let on_trial = &deployment::on_trial(name) - &deployed.restarted;
    let proven = &deployed.in_effect - &on_trial;
    let is_waiting = !group.held_back.is_empty() && group.addresses.is_empty();
    (is_waiting || !on_trial.is_empty())
        && group.replica.is_none()
        && !proven.iter().any(|part| part.ends_with(".service"))
}

pub struct DeploymentRelay {
    is_idle: bool,
    /// When the service last reported, or this daemon loaded a configuration.
    heard: Instant,
    reports: BTreeMap<String, (Instant, String)>,
    reasons: Vec<Reason>,
}

impl DeploymentRelay {
    pub fn new(group: &Group) -> Self {
        Self {
            is_idle: is_idle(group),
            heard: Instant::now(),
            reports: BTreeMap::new(),
            reasons: Vec::new(),
        }
    }

    pub fn reconfigure(&mut self, group: &Group) {
        self.is_idle = is_idle(group);
        self.heard = Instant::now();
    }

    pub fn receive(&mut self, from: &str, report: Vec<u8>) {
        if let Ok(report) = String::from_utf8(report) {
            self.reports.insert(from.into(), (Instant::now(), report));
        }
    }

    /// Records the reasons of this node, and returns the reports of the others.
    pub fn exchange(&mut self, group: &Group, reasons: Vec<Reason>) -> ControlReply {
        self.reasons = reasons;
        self.heard = Instant::now();
        self.reports
            .retain(|_, (at, _)| at.elapsed() < REPORT_LIFETIME);
        let reports = self.reports.iter();
        ControlReply::Deployment {
            reports: reports
                .map(|(node, (_, text))| (node.clone(), text.clone()))
                .collect(),
            held_back: group.held_back.clone(),
        }
    }

    pub fn reasons(&self, group: &Group, is_primary: bool) -> Vec<Reason> {
        let mut reasons = self.reasons.clone();
        if self.is_idle && is_primary {
            let text = "its services have not started yet";
            reasons.push(Reason::new(Cause::NotServing, text));
        }
        if !group.held_back.is_empty() && self.heard.elapsed() > SILENCE_MAX {
            let text = "its additions wait for hotspare-converge.service, which does not respond";
            reasons.push(Reason::new(Cause::ServiceFault, text));
        }
        reasons
    }
}

pub fn frame(group: GroupId, report: String) -> Option<Frame> {
    (1..=MESSAGE_MAX).contains(&report.len()).then(|| Frame {
        group,
        body: FrameBody::Deployment(report.into_bytes()),
    })
}
