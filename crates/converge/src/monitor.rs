//! Observes one group on this node, exchanges reports with the other candidates, and carries out what is due.

mod primary;
mod standby;

use crate::decision::{Peer, Situation};
use crate::packages::{self, PackageWatch};
use crate::report::{Report, config_digest, hash};
use crate::step::Plan;
use crate::trial::Trial;
use crate::volumes::{self, Replica};
use crate::{Active, directories, is_switching, reload_lease_client};
use hotspare_config::Group;
use hotspare_config::parts::Parts;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::say_error;
use hotspare_ipc::deployment::{self, Deployed};
use hotspare_ipc::gate_files::file;
use hotspare_ipc::{ControlReply, ControlRequest, GroupStatus, Role};
use hotspare_node::control;
use hotspare_node::units::is_running;
use hotspare_os::prelude::*;
use hotspare_os::{files, process};
use hotspare_state::{Manifest, Spec};
use hotspare_units::membership;
use std::collections::BTreeMap;
use std::process::Child;
use std::time::{Duration, Instant};

/// A candidate that has been silent for this long is not merely restarting its daemons.
const GONE_AFTER: Duration = Duration::from_secs(10);
/// The wait after a failure, unless something changes.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// The interval of the checks while nothing is pending and nothing changes.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// What a round depends on, apart from the other nodes.
#[derive(PartialEq)]
struct Inputs {
    text: String,
    spec: Option<Spec>,
    generated: Option<Deployed>,
    role: Role,
    epoch: u64,
}

/// What one round works with.
struct Round<'a> {
    active: &'a Active,
    group: &'a Group,
    status: &'a GroupStatus,
    generated: &'a Deployed,
    spec: Option<&'a Spec>,
}

enum Outcome {
    /// Something else must finish first.
    Unchanged,
    /// Everything is in effect, except for what a notice says.
    Settled(Option<String>),
    Pending(Option<String>),
    /// Additions do not run, and another deployment alone would not change that.
    Blocked(String),
}

#[derive(Default)]
pub struct Monitor {
    report: Report,
    reports: BTreeMap<String, Report>,
    /// When each other candidate's lease client last reported on the group.
    heard: BTreeMap<String, Instant>,
    seen_manifest: Option<Manifest>,
    packages: PackageWatch,
    /// This node has the lease, although its services may still be starting.
    is_holder: bool,
    notice: Option<Reason>,
    /// The last failure that was logged.
    failure: Option<String>,
    step: Option<Child>,
    trial: Trial,
    /// No round is due before this time, unless the inputs change.
    rest: Option<(Inputs, Instant)>,
    /// What the lease client treats as held back.
    lease_client: Option<Parts>,
}

impl Monitor {
    pub fn poll(&mut self, active: Option<&Active>, me: &str, status: &GroupStatus) {
        if status.role == Role::Lock || status.role == Role::Holder {
            return;
        }
        for candidate in &status.candidates {
            let heard = self
                .heard
                .entry(candidate.name.clone())
                .or_insert_with(Instant::now);
            if candidate.reasons.is_some() {
                *heard = Instant::now();
            }
        }

        let spec = Spec::installed(&status.name);
        self.is_holder = matches!(status.role, Role::Primary | Role::Starting)
            && status.holder.as_deref() == Some(me);
        let inputs = packages::Inputs {
            config: active.map(|it| it.config.digest),
            is_holder: self.is_holder,
            is_running: status.role == Role::Primary,
        };
        self.packages.refresh(&status.name, inputs);
        // A node that has just booted must know of an older service before it can get the lease.
        if self.rest.is_none() {
            self.exchange(status, spec.as_ref());
        }
        if let Some(active) = active {
            let inputs = Inputs {
                text: active.text.clone(),
                spec: spec.clone(),
                generated: Deployed::generated(&status.name),
                role: status.role,
                epoch: status.epoch,
            };
            let rests =
                |(old, until): &(Inputs, Instant)| *old == inputs && Instant::now() < *until;
            if !self.rest.as_ref().is_some_and(rests) {
                let interval = self.run_round(active, status, &inputs);
                self.rest = Some((inputs, Instant::now() + interval));
            }
        }
        self.exchange(status, spec.as_ref());
    }

    /// Returns the time until the next round.
    fn run_round(&mut self, active: &Active, status: &GroupStatus, inputs: &Inputs) -> Duration {
        let notice = |text: Option<String>| text.map(|it| Reason::new(Cause::Notice, it));
        let fault = |text: String| Some(Reason::new(Cause::ServiceFault, text));
        let (reason, interval) = match self.round(active, status, inputs) {
            Ok(Outcome::Unchanged) => return Duration::ZERO,
            Ok(Outcome::Settled(text)) => {
                self.failure = None;
                (notice(text), IDLE_INTERVAL)
            }
            Ok(Outcome::Pending(text)) => (notice(text), Duration::ZERO),
            Ok(Outcome::Blocked(text)) => (fault(text), Duration::ZERO),
            Err(failure) => {
                let text = format!(
                    "cannot apply the configuration: {}",
                    process::one_line(&failure.to_string())
                );
                if self.failure.replace(text.clone()).as_ref() != Some(&text) {
                    say_error!("{}: {text}", status.name);
                }
                (fault(text), RETRY_INTERVAL)
            }
        };
        self.notice = reason;
        interval
    }

    fn round(&mut self, active: &Active, status: &GroupStatus, inputs: &Inputs) -> Result<Outcome> {
        let name = &status.name;
        if let Some(step) = &mut self.step {
            // A re-execution of systemd ends the child, but not the step.
            if matches!(step.try_wait(), Ok(None)) || is_running(&crate::step::unit(name)) {
                return Ok(Outcome::Unchanged);
            }
            self.step = None;
            return match Plan::result(name) {
                // A step ends with the role. The next primary starts with the new configuration.
                Err(_) if !primary::keeps_role(status) => Ok(Outcome::Pending(None)),
                result => result.map(|()| Outcome::Pending(None)),
            };
        }
        // An earlier instance of this service may have started a step.
        let has_step = file(name, "plan").exists() && is_running(&crate::step::unit(name));
        if has_step || is_switching() || is_running("hotspare-reconcile.service") {
            return Ok(Outcome::Unchanged);
        }

        let is_held = file(name, "kdl").exists();
        let Some(group) = active
            .config
            .groups_of(&active.me)
            .find(|it| it.name == *name)
        else {
            if is_held {
                return self.retire(active, status);
            }
            self.report = Report::default();
            return reload_lease_client().map(|()| Outcome::Settled(None));
        };
        let Some(generated) = &inputs.generated else {
            return Ok(Outcome::Unchanged);
        };
        let round = Round {
            active,
            group,
            status,
            generated,
            spec: inputs.spec.as_ref(),
        };
        let outcome = if is_held {
            self.on_primary(&round)?
        } else {
            self.on_standby(&round)?
        };

        if self.step.is_some()
            || self.lease_client.take() == Some(deployment::in_effect(group).held_back)
        {
            return Ok(outcome);
        }
        self.exchange(status, round.spec);
        if self
            .lease_client
            .take()
            .is_some_and(|it| it != deployment::in_effect(group).held_back)
        {
            reload_lease_client()?;
        }
        Ok(outcome)
    }

    fn peers(&self, me: &str, status: &GroupStatus) -> Vec<Peer> {
        let others = status.candidates.iter().filter(|it| it.name != me);
        let peer = |name: &String| Peer {
            name: name.clone(),
            report: self.reports.get(name).cloned(),
            is_gone: self.heard[name].elapsed() >= GONE_AFTER,
        };
        others.map(|it| peer(&it.name)).collect()
    }

    /// Describes the parts that are not in effect, apart from the units in `known`, and updates this node's report.
    fn observe(&mut self, round: &Round, known: &Parts) -> Situation {
        let Round {
            active,
            group,
            generated,
            ..
        } = round;
        let me = &active.me;
        let mut additions = &group.parts() - &generated.in_effect;
        if !generated.held_back.is_empty() {
            let members = membership::gated(&[group]).into_values().flatten();
            additions.extend(
                members
                    .map(|(unit, _)| unit)
                    .filter(|it| generated.held_back.contains(it)),
            );
        }
        additions.retain(|part| part.contains(' ') || !known.contains(part));

        let mut situation = Situation {
            me: me.clone(),
            peers: self.peers(me, round.status),
            import_from: group.import_from.clone(),
            ..Situation::default()
        };
        self.report.config = config_digest(&active.config, group);
        self.report.data.clear();
        for volume in &group.volumes {
            let part = volume.part();
            // A volume without `create` is in effect on a standby at once, even if its replica is still empty.
            let replica = if additions.contains(&part) || !volume.is_declared {
                volumes::replica(volume, me)
            } else {
                Replica::Used
            };
            if additions.contains(&part) {
                situation
                    .existing
                    .extend((replica == Replica::Used).then(|| part.clone()));
                situation.volumes.insert(part.clone());
            }
            self.report
                .data
                .extend((replica >= Replica::First).then(|| hash(&part)));
        }
        for bind in group.binds().filter(|it| additions.contains(&it.part())) {
            let part = bind.part();
            if directories::local_data(bind, round.spec).is_some() {
                self.report.data.insert(hash(&part));
            }
            if directories::exists(bind) {
                situation.existing.insert(part.clone());
            }
            if !directories::users(group, bind, &generated.in_effect, &additions).is_empty() {
                situation.in_use.insert(part.clone());
            }
            situation.directories.insert(part);
        }

        situation.additions = additions;
        situation.own = self.report.clone();
        situation
    }

    /// Enlarges the backing files that are in effect, and replaces a replica that has been lost with its disk.
    fn maintain_replicas(&mut self, round: &Round) -> Result {
        let Active { text, me, .. } = round.active;
        let volumes = round.group.volumes.iter();
        let declared =
            volumes.filter(|it| it.is_declared && round.generated.in_effect.contains(&it.part()));
        self.report.has_grown = false;
        let mut has_grown = true;
        for volume in declared {
            let is_served = round.status.holder.as_ref().is_some_and(|it| it != me);
            if is_served && volumes::replica(volume, me) == Replica::Missing {
                volumes::create(volume, me, false)?;
                crate::systemctl::run("restart", &volumes::engine(volume))?;
            }
            volumes::extend(text, volume, me)?;
            has_grown &= volumes::has_grown(volume);
        }
        self.report.has_grown = has_grown;
        Ok(())
    }

    /// Returns the versions that have used the data, as the last primary or the last start here has shown them. They are
    /// stored, because a node that learned them only from the mounted volume would already have displaced the others.
    fn update_manifest(&mut self, group: &str, own: Option<Manifest>) -> Option<Manifest> {
        let path = Manifest::record_path(group);
        let stored = files::read_json(&path).ok();
        let seen = Manifest::seen(group);
        let previous = std::mem::replace(&mut self.seen_manifest, seen.clone());
        let latest = if own.is_some() {
            // Storage without a manifest has only this report.
            seen.or(own)
        } else {
            let reported = self.reports.values().find_map(|it| it.manifest.clone());
            reported.or(seen.filter(|it| Some(it) != previous.as_ref()))
        };
        if let Some(latest) = latest.as_ref().filter(|it| Some(*it) != stored.as_ref()) {
            let _ = files::write_json(&path, latest, 0o644);
        }
        latest.or(stored)
    }

    /// Sends this node's report and reasons, and receives the reports of the others.
    fn exchange(&mut self, status: &GroupStatus, spec: Option<&Spec>) {
        let name = &status.name;
        let mut report = self.report.clone();
        let mut behind = None;
        // Nothing on the volume records packages, so they are reported before they can migrate the data.
        let uses_data = match spec {
            Some(_) => status.role == Role::Primary,
            None => self.is_holder,
        };
        let packages = self.packages.spec.take();
        if let Some(spec) = spec.or(packages.as_ref()) {
            let manifest = self.update_manifest(name, uses_data.then(|| spec.manifest()));
            if uses_data {
                report.manifest = manifest;
            } else {
                behind = manifest.and_then(|it| spec.behind(&it));
            }
        }
        self.packages.spec = packages;
        if !matches!(status.role, Role::Primary | Role::Starting) {
            report.primary = None;
            self.trial = Trial::default();
        }

        let behind = behind.map(|text| Reason::new(Cause::OlderService, text));
        let fault = self
            .trial
            .describe()
            .map(|text| Reason::new(Cause::ServiceFault, text));
        let request = ControlRequest::Deployment {
            group: name.clone(),
            reasons: behind
                .into_iter()
                .chain(fault)
                .chain(self.notice.clone())
                .collect(),
            report: report.encode(),
        };
        if let Ok(ControlReply::Deployment { reports, held_back }) = control::call(&request) {
            let parse =
                |(node, text): (String, String)| Some((node, serde_json::from_str(&text).ok()?));
            self.reports = reports.into_iter().filter_map(parse).collect();
            self.lease_client = Some(held_back);
        }
    }
}
