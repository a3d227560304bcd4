//! Observes one group on this node, exchanges reports with the other candidates, and carries out what is due.

mod primary;
mod standby;

use crate::agreement::Stance;
use crate::backups::Backups;
use crate::decision::{Peer, Situation};
use crate::packages::{self, PackageWatch};
use crate::report::{Report, config_digest, hash};
use crate::step::Plan;
use crate::trial::{PROOF_TIME, Trial};
use crate::volumes::{self, Replica};
use crate::{Active, directories, import, is_switching};
use hotspare_bus::jobs::Job;
use hotspare_config::Group;
use hotspare_config::parts::{PartKind, Parts};
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::{Priority, journal, message_id, say_error};
use hotspare_ipc::activation::Progress;
use hotspare_ipc::deployment::{self, Deployed};
use hotspare_ipc::gate_files::file;
use hotspare_ipc::{ControlReply, ControlRequest, GroupStatus, Role};
use hotspare_local_node::control;
use hotspare_local_node::units::is_running;
use hotspare_nixos_state::{Manifest, Spec};
use hotspare_os::prelude::*;
use hotspare_os::{files, process};
use hotspare_units::membership;
use std::collections::BTreeMap;
use std::process::Child;
use std::time::{Duration, Instant, SystemTime};

/// A candidate that has been silent for this long is not merely restarting its daemons.
const GONE_AFTER: Duration = Duration::from_secs(10);
/// The wait after a failure, unless something changes.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
/// The wait after a failure that would recur.
const UNTIL_NEXT_CHANGE: Duration = Duration::from_secs(u32::MAX as u64);
/// The interval of the checks while nothing is pending and nothing changes.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// What a round depends on, apart from the other nodes.
#[derive(PartialEq)]
struct Inputs {
    activation: Option<SystemTime>,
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
    /// A step has copied this percentage of its imports.
    Copying(u64),
    /// Nothing happens here until another node has the configuration.
    AwaitsNode(String),
    /// Nothing happens here until the group's primary, or an administrator, goes ahead.
    Deferred(Option<String>),
    /// This standby holds additions back until they have passed their trial.
    Untried(Progress),
    /// A step has failed for good.
    Broken(String),
    /// Additions do not run, and another deployment alone would not change that.
    Blocked(String),
}

#[derive(Default)]
pub struct Monitor {
    pub progress: Progress,
    /// How the active configuration has broken the group.
    pub breakage: Option<String>,
    pub stance: Option<Stance>,
    report: Report,
    reports: BTreeMap<String, Report>,
    /// When each other candidate's lease client last reported on the group.
    heard: BTreeMap<String, Instant>,
    seen_manifest: Option<Manifest>,
    packages: PackageWatch,
    backups: Backups,
    /// This node has the lease, although its services may still be starting.
    is_holder: bool,
    notice: Option<Reason>,
    /// The last failure that was logged.
    failure: Option<String>,
    /// The running step, and the digest of its configuration.
    step: Option<(Child, u64)>,
    trial: Trial,
    /// The last epoch in which every unit of the group is known to have been started.
    complete_term: Option<u64>,
    /// When a new group first had quorum, and when it first had a primary.
    quorate_since: Option<Instant>,
    held_since: Option<Instant>,
    /// Since when the group has had no primary.
    vacant_since: Option<Instant>,
    /// No round is due before this time, unless the inputs change.
    rest: Option<(Inputs, Instant)>,
    /// What the lease client treats as held back.
    lease_client: Option<Parts>,
}

/// Returns one of the services that wait for an import, unless any of them still runs on its local data.
fn stopped_service(inputs: &Inputs) -> Option<&String> {
    let held_back = inputs.generated.as_ref()?.held_back.iter();
    let mut services = held_back.filter(|it| it.ends_with(".service"));
    let is_down = !services.clone().any(|it| is_running(it));
    services.next().filter(|_| is_down)
}

impl Monitor {
    pub fn poll(&mut self, active: Option<&Active>, me: &str, status: &GroupStatus) {
        if status.role == Role::Lock || status.role == Role::Holder {
            self.progress = Progress::InEffect;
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

        let since = self.vacant_since.unwrap_or_else(Instant::now);
        self.vacant_since = status.holder.is_none().then_some(since);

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
            self.backups.poll(&active.config, me, status, &self.reports);
            self.report.volume = self.backups.next_report();
            let inputs = Inputs {
                activation: active.activation,
                text: active.text.clone(),
                spec: spec.clone(),
                generated: Deployed::generated(&status.name),
                role: status.role,
                epoch: status.epoch,
            };
            let rests =
                |(old, until): &(Inputs, Instant)| *old == inputs && Instant::now() < *until;
            if self.rest.as_ref().is_some_and(|(old, _)| {
                (old.activation, &old.text) != (inputs.activation, &inputs.text)
            }) {
                (self.progress, self.breakage) = Default::default();
                self.trial.restart();
            }
            if !self.rest.as_ref().is_some_and(rests) {
                let interval = self.run_round(active, status, &inputs);
                self.rest = Some((inputs, Instant::now() + interval));
            }
        }
        self.exchange(status, spec.as_ref());
    }

    /// Returns how far the first start of a new group has come. No running primary could put its units on trial.
    pub fn first_start(&mut self, status: &GroupStatus) -> Progress {
        let name = &status.name;
        let mut reasons = status
            .candidates
            .iter()
            .flat_map(|it| it.reasons.iter().flatten());
        if reasons.any(|it| matches!(it.cause, Cause::Backoff | Cause::ServiceFault)) {
            return Progress::Failed(format!("the new group {name} has failed (hotspare status)"));
        }

        let is_on_trial = match status.holder {
            Some(_) => self.held_since.get_or_insert_with(Instant::now).elapsed() < PROOF_TIME,
            None if status.paused => false,
            None if !status.quorum => {
                let text = format!("the new group {name} starts once every voter has it");
                return Progress::AwaitsNode(text);
            }
            None => {
                self.quorate_since
                    .get_or_insert_with(Instant::now)
                    .elapsed()
                    < GONE_AFTER
            }
        };
        if is_on_trial {
            Progress::Applying
        } else {
            Progress::InEffect
        }
    }

    /// Returns the time until the next round.
    fn run_round(&mut self, active: &Active, status: &GroupStatus, inputs: &Inputs) -> Duration {
        let notice = |text: &Option<String>| text.as_ref().map(|it| Reason::new(Cause::Notice, it));
        let fault = |text: &String| Some(Reason::new(Cause::ServiceFault, text));
        let outcome = self.round(active, status, inputs);
        let interval = match &outcome {
            Ok(Outcome::Settled(_)) if !self.trial.is_watching() => IDLE_INTERVAL,
            Ok(Outcome::Broken(_)) => UNTIL_NEXT_CHANGE,
            Ok(_) => Duration::ZERO,
            Err(_) => RETRY_INTERVAL,
        };

        (self.notice, self.progress) = match outcome {
            Ok(Outcome::Unchanged) => return interval,
            Ok(Outcome::Settled(text) | Outcome::Deferred(text)) => {
                self.failure = None;
                (
                    notice(&text),
                    text.map_or(Progress::InEffect, Progress::Deferred),
                )
            }
            Ok(Outcome::Pending(text)) => {
                // A unit that systemd keeps restarting will either work, or have the change undone.
                let is_open = !self.trial.failed.is_empty() && active.can_undo_alone();
                let failed = self.trial.fault.clone();
                let failed = failed.filter(|_| self.step.is_none() && !is_open);
                (
                    notice(&text),
                    failed.map_or(Progress::Applying, Progress::Failed),
                )
            }
            Ok(Outcome::Copying(percent)) => {
                let text = format!("copying data to the volume ({} %)", percent / 5 * 5);
                let reason = match stopped_service(inputs) {
                    Some(unit) => fault(&format!("{unit} waits until it has finished {text}")),
                    None => notice(&Some(text)),
                };
                (reason, Progress::Copying(percent))
            }
            Ok(Outcome::AwaitsNode(text)) => {
                (notice(&Some(text.clone())), Progress::AwaitsNode(text))
            }
            Ok(Outcome::Untried(progress)) => (None, progress),
            Ok(Outcome::Blocked(text)) => (fault(&text), Progress::Failed(text)),
            Ok(Outcome::Broken(cause)) => {
                let text =
                    self.log_failure(status, &cause) + "; to try again, run `hotspare apply`";
                self.breakage = Some(cause);
                (fault(&text), Progress::Failed(text))
            }
            Err(failure) => {
                let text = self.log_failure(status, &failure.to_string());
                (fault(&text), Progress::Failed(text))
            }
        };
        interval
    }

    /// Describes a failure, and logs it unless it is the last one again.
    fn log_failure(&mut self, status: &GroupStatus, cause: &str) -> String {
        let text = format!(
            "cannot apply the configuration: {}",
            process::one_line(cause)
        );
        if self.failure.replace(text.clone()).as_ref() != Some(&text) {
            let fields = [("GROUP", status.name.clone()), ("REASON", text.clone())];
            let message = format!("{}: {text}", status.name);
            journal::record_now(
                message_id::CONFIG_REFUSED,
                Priority::Error,
                message,
                &fields,
            );
        }
        text
    }

    fn round(&mut self, active: &Active, status: &GroupStatus, inputs: &Inputs) -> Result<Outcome> {
        let name = &status.name;
        if let Some((step, digest)) = &mut self.step {
            // A re-execution of systemd ends the child, but not the step.
            if matches!(step.try_wait(), Ok(None)) || is_running(&crate::step::unit(name)) {
                return Ok(import::progress(name).map_or(Outcome::Unchanged, Outcome::Copying));
            }
            let is_current = *digest == active.config.digest;
            self.step = None;
            return match Plan::result(name) {
                // A step ends with the role. The next primary starts with the new configuration.
                Err(failure) if !is_current || !primary::keeps_role(status) => {
                    say_error!(
                        "{name}: a change has ended early: {}",
                        process::one_line(&failure.text)
                    );
                    Ok(Outcome::Pending(None))
                }
                Err(failure) if failure.is_final => Ok(Outcome::Broken(failure.text)),
                Err(failure) => Err(Failure::new(Exit::No, failure.text)),
                Ok(()) => Ok(Outcome::Pending(None)),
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
            return control::reconfigure().map(|()| Outcome::Settled(None));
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
            control::reconfigure()?;
        }
        Ok(outcome)
    }

    pub fn peers(&self, me: &str, status: &GroupStatus) -> Vec<Peer> {
        let others = status.candidates.iter().filter(|it| it.name != me);
        let peer = |name: &String| Peer {
            name: name.clone(),
            report: self.reports.get(name).cloned(),
            // The candidates of a lock exchange no reports.
            is_gone: self
                .heard
                .get(name)
                .is_none_or(|at| at.elapsed() >= GONE_AFTER),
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
        additions.retain(|part| PartKind::of(part) != PartKind::Unit || !known.contains(part));

        let mut situation = Situation {
            me: me.clone(),
            peers: self.peers(me, round.status),
            import_from: group.import_from.clone(),
            untried: active.untried(group),
            ..Situation::default()
        };
        self.report.config = config_digest(&active.config, group);
        self.report.data.clear();
        self.report.offers = None;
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

    /// Enlarges the backing files that are in effect, and creates the replicas of a new candidate or of a lost disk.
    fn maintain_replicas(&mut self, round: &Round) -> Result {
        let Active {
            config, text, me, ..
        } = round.active;
        let is_served = round.status.holder.as_ref().is_some_and(|it| it != me);
        let mut reports = self.reports.values();
        let offers = reports.find_map(|it| {
            let is_current = it.config == self.report.config;
            it.offers.as_ref().filter(|_| is_current)
        });

        self.report.has_grown = false;
        let mut has_grown = true;
        let mut missing = Vec::new();
        let volumes = round.group.volumes.iter();
        for volume in volumes.filter(|it| round.generated.in_effect.contains(&it.part())) {
            let holder = round.status.holder.as_ref();
            if let Some(primary) = holder.filter(|_| is_served && !round.status.copies.contains(me))
            {
                volumes::recreate_if_abandoned(volume, me, primary)?;
            }
            if volume.is_declared {
                if is_served && volumes::replica(volume, me) == Replica::Missing {
                    volumes::create(volume, me, false)?;
                    Job::Restart.run(&[&volumes::engine(volume)])?;
                }
                volumes::extend(text, volume, me)?;
                has_grown &= volumes::has_grown(volume);
            } else if self.is_holder {
                let lacks_data = |node: &&String| {
                    let report = self.reports.get(*node);
                    *node != me && report.is_none_or(|it| !it.has_data(&volume.part()))
                };
                let nodes = round.group.candidates.iter().filter(lacks_data);
                missing.extend(nodes.map(|node| (volume, node)));
            } else if is_served && volumes::awaits_creation(volume, me) {
                match offers.map(|it| it.get(&volumes::offer_key(volume, me))) {
                    Some(None) => {}
                    // While the engine is stopped, a command may be at work on the disk.
                    Some(Some(bytes)) if is_running(&volumes::engine(volume)) => {
                        volumes::accept_offer(text, volume, me, *bytes)?
                    }
                    _ => has_grown = false,
                }
            }
        }
        if self.is_holder {
            self.report.offers = volumes::offers(config, &missing);
            has_grown &= self.report.offers.is_some();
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
        report.stance.clone_from(&self.stance);
        report.primary = report.primary.map(|it| it.with_state(&self.progress));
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
            .fault
            .as_ref()
            .map(|text| Reason::new(Cause::ServiceFault, text));
        let request = ControlRequest::Deployment {
            group: name.clone(),
            reasons: behind
                .into_iter()
                .chain(fault)
                .chain(self.notice.clone())
                .chain(self.backups.reasons.clone())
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
