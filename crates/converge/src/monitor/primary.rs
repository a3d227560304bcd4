//! The round of a primary: it decides what takes effect, and starts the step.

use super::{Monitor, Outcome, Round};
use crate::decision::{Situation, Wait};
use crate::step::Plan;
use crate::trial::Trial;
use crate::{Active, directories, gate, volumes};
use hotspare_bus::Unit;
use hotspare_bus::jobs::Job;
use hotspare_config::parts::{PartKind, Parts, can_wait};
use hotspare_config::{Address, BindMount, Group};
use hotspare_ipc::deployment::{self, Deployed, establish, established};
use hotspare_ipc::gate_files::{file, open_file};
use hotspare_ipc::{ControlRequest, GroupStatus, Role};
use hotspare_local_node::{active, control};
use hotspare_os::prelude::*;
use hotspare_units::names::UnitNames;

const APPLYING: &str = "applying the configuration to the running group";

/// Returns whether the gate is open, and the role is not being handed over.
pub(super) fn keeps_role(status: &GroupStatus) -> bool {
    matches!(status.role, Role::Primary | Role::Starting)
        && status.stopping.is_none()
        && open_file(&status.name).exists()
}

/// Returns whether the group runs, and nothing is about to stop it.
fn is_steady(status: &GroupStatus, running: &Group) -> bool {
    keeps_role(status)
        && status.quorum
        && running
            .mounts()
            .all(|it| directories::is_mounted(&it.mount_point))
}

impl Monitor {
    pub(super) fn on_primary(&mut self, round: &Round) -> Result<Outcome> {
        let Round {
            group,
            status,
            generated,
            ..
        } = round;
        let name = &group.name;
        let Some(running) = deployment::running(name).filter(|it| is_steady(status, it)) else {
            return Ok(Outcome::Pending(None));
        };

        let saved = Deployed::saved(name).unwrap_or_default();
        self.report.has_former_volumes = running.volumes_missing_in(group).next().is_some();
        let mut situation = self.observe(round, &(&established(name) | &saved.in_effect));
        // A volume that gains its mount shows only afterwards which directories it has.
        let is_unmounted = |bind: &BindMount| running.mounts().all(|it| *it != bind.parent);
        let mut old_volumes = group
            .volumes
            .iter()
            .filter(|it| !situation.volumes.contains(&it.part()));
        if old_volumes.any(|volume| volume.stack.binds.iter().any(is_unmounted)) && !status.paused {
            self.report.primary = None;
            return self.begin_step(round, &running, &group.without(&situation.additions));
        }
        let decision = situation.on_primary();
        self.report.is_ready = true;
        self.report.primary = Some(situation.progress(&decision));

        let obstacle = check_volumes(round, &situation).err();
        let admitted = match &decision {
            Ok(parts) if obstacle.is_none() => Some(parts),
            _ => None,
        };
        let mut held_back = &situation.additions - admitted.unwrap_or(&Parts::new());
        // A removal does not wait, so neither does an address that replaces another.
        let addresses = Parts::from_iter(group.addresses.iter().map(Address::part));
        if running
            .addresses
            .iter()
            .any(|it| !addresses.contains(&it.part()))
        {
            held_back = &held_back - &addresses;
        }
        // A probe cannot be judged before the services are up.
        if status.role != Role::Primary {
            let untried = situation.untried.intersection(&situation.additions);
            held_back.extend(
                untried
                    .filter(|it| PartKind::of(it) == PartKind::Probe)
                    .cloned(),
            );
        }
        let config = &round.active.config;
        let hands_over = !config.owned_elsewhere(name, &running.parts()).is_empty();
        // The other group could not start it yet, and a standby that still lists it could not take over afterwards.
        if hands_over && let Some(node) = straggler(&situation) {
            let text =
                format!("a unit or address moves to another group once {node} has that edit");
            return Ok(Outcome::AwaitsNode(text));
        }
        // Two groups that exchange something must each give before they take.
        let arrivals = round
            .active
            .arrivals(name, &(&situation.additions - &held_back));
        let awaited = arrivals.first().filter(|_| {
            !status.paused && (hands_over || gate::cover(&group.without(&held_back)).is_err())
        });
        if awaited.is_some() {
            held_back.clone_from(&situation.additions);
        }
        let after = group.without(&held_back);
        let is_due = active::needs_restart(&running, &after) || generated.held_back != held_back;
        if status.paused && (is_due || decision.is_err()) {
            return Ok(Outcome::Deferred(Some(
                "the change waits for `hotspare resume`".into(),
            )));
        }
        if is_due {
            return self.begin_step(round, &running, &after);
        }

        let known = round.active.previous_parts(name);
        let fallback = known.as_ref().filter(|_| round.active.can_undo_alone());
        let is_up = status.role == Role::Primary;
        let on_trial = self.trial.advance(&running, generated, is_up, fallback)?;
        let is_on_trial = !on_trial.is_empty();
        situation.untried = &situation.untried - &(&generated.in_effect - &on_trial);
        let proven = &generated.in_effect - &situation.untried;
        if established(name) != proven {
            establish(name, &proven)?;
        }
        self.report.primary = Some(situation.progress(&decision));
        self.breakage = known.and_then(|it| find_breakage(&it, &saved, &self.trial));
        obstacle.map_or(Ok(()), Err)?;
        if let Some(part) = awaited {
            let text = format!("{part} starts once its former group has released it");
            return Ok(Outcome::Pending(Some(text)));
        }
        match decision {
            Ok(_) if is_on_trial => self.settle(round, &running).map(|_| Outcome::Pending(None)),
            Ok(_) => self.settle(round, &running),
            Err(wait) => wait_for(round, &wait),
        }
    }

    fn begin_step(&mut self, round: &Round, running: &Group, after: &Group) -> Result<Outcome> {
        if let Some(what) = active::needs_new_term(running, after) {
            let text = format!(
                "its {what} change at the next switchover (hotspare switchover {})",
                after.name
            );
            return Ok(Outcome::Settled(Some(text)));
        }

        let plan = Plan {
            me: round.active.me.clone(),
            epoch: round.status.epoch,
            text: round.active.text.clone(),
            held_back: after.held_back.clone(),
            untried: round.active.untried(round.group),
            is_reversible: round.active.can_undo_alone(),
        };
        self.step = Some((plan.start(after)?, round.active.config.digest));
        Ok(Outcome::Pending(Some(APPLYING.into())))
    }

    /// Does what remains once every part is in effect.
    fn settle(&mut self, round: &Round, running: &Group) -> Result<Outcome> {
        let Round {
            active,
            group,
            status,
            ..
        } = round;
        self.maintain_replicas(round)?;
        // A step that has ended with its lease term may have left some.
        for mount in running.volumes.iter().flat_map(|it| it.file_systems()) {
            hotspare_nixos_state::discard_imports(mount.mount_point.as_ref())?;
        }
        active
            .former_volumes(group)
            .try_for_each(volumes::release_leftover)?;
        if status.role != Role::Primary || !self.report.has_grown {
            return Ok(Outcome::Pending(None));
        }
        if self.complete_term != Some(status.epoch) {
            start_missed_units(running)?;
            self.complete_term = Some(status.epoch);
        }
        // A switch that restarts no service has not recorded their versions.
        if round.spec.is_some() && running.mounts().next().is_some() {
            Job::StartIfIdle.queue(&[&UnitNames(running).mount_check()])?;
        }

        for volume in group.volumes.iter().filter(|it| volumes::must_resize(it)) {
            let has_grown = |name: &str| {
                let report = self.reports.get(name);
                report.is_some_and(|it| it.config == self.report.config && it.has_grown)
            };
            let mut peers = group.candidates.iter().filter(|it| **it != active.me);
            if let Some(peer) = peers.find(|it| !has_grown(it) || !status.copies.contains(it)) {
                let text = format!(
                    "volume {} grows once {peer} has a replica of that size in sync",
                    volume.name
                );
                return Ok(Outcome::Pending(Some(text)));
            }
            volumes::resize(&active.text, volume)?;
        }

        let text = "it is suspended on quorum loss only after its next switchover";
        Ok(Outcome::Settled(
            (!gate::update_suspension(running)).then(|| text.into()),
        ))
    }

    /// Stops a group that has left the configuration. Its lease is kept while another node would take over.
    pub(super) fn retire(&mut self, active: &Active, status: &GroupStatus) -> Result<Outcome> {
        let name = &status.name;
        let (Some(running), Some(generated)) =
            (deployment::running(name), Deployed::generated(name))
        else {
            return Ok(Outcome::Pending(None));
        };
        self.report.config = 0;
        let peers = self.peers(&active.me, status);
        let Some(awaited) = peers.iter().find(|it| !it.is_gone) else {
            Job::Stop.queue(&[&UnitNames(&running).primary()])?;
            return Ok(Outcome::Pending(None));
        };

        let mut parts = &generated.in_effect - &running.storage_parts();
        parts.retain(|part| can_wait(part));
        if !parts.is_empty() && open_file(name).exists() {
            let plan = Plan {
                me: active.me.clone(),
                epoch: status.epoch,
                text: hotspare_config::decode(
                    &std::fs::read(file(name, "kdl")).reading(file(name, "kdl"))?,
                ),
                held_back: &parts | &generated.held_back,
                untried: Parts::new(),
                is_reversible: false,
            };
            self.step = Some((plan.start(&running)?, active.config.digest));
        }
        let text = format!(
            "the group has been removed here; deploy that to {} too",
            awaited.name
        );
        Ok(Outcome::AwaitsNode(text))
    }
}

/// Starts what a daemon-reload has added after systemd queued the start of the group, and before the gate opened. The
/// lease term counts that as running, although it has never had a job.
fn start_missed_units(running: &Group) -> Result {
    let names = UnitNames(running);
    let time = |unit: &Unit, event| unit.value::<u64>(&format!("{event}TimestampMonotonic"));
    let began = time(&Unit::read(&names.gate())?, "InactiveExit");
    let mut wanted = Unit::read(&names.primary())?.list(&["Wants"]);
    let mut editable = Parts::from_iter(running.units.iter().cloned());
    editable.extend((0..running.addresses.len()).map(|n| names.address(n)));
    editable.extend((0..running.probes.len()).map(|n| running.probe_unit(n)));
    editable.extend(running.attachments().map(|(unit, ..)| unit));
    wanted.retain(|it| editable.contains(it));
    let is_missed = |unit: &&Unit| {
        let last_event = time(unit, "Condition").max(time(unit, "InactiveEnter"));
        unit.is_loaded() && unit.state() == "inactive" && !unit.has_job() && last_event < began
    };
    let units = Unit::read_all(&wanted)?;
    let missed = units.iter().filter(is_missed).map(|it| it.get("Id"));
    Job::StartIfIdle.queue(&Vec::from_iter(missed))
}

/// Returns a reachable candidate or voter that has another configuration.
fn straggler(situation: &Situation) -> Option<String> {
    let mut peers = situation.peers.iter();
    let peer = peers.find(|it| situation.differs(it));
    peer.map(|it| it.name.clone())
        .or_else(|| active::voter_status()?.config_differs.pop())
}

/// Describes a unit that has worked before the last change and has failed since, or an addition of that change that
/// will not work. The next primary would fail on that.
fn find_breakage(known: &Parts, saved: &Deployed, trial: &Trial) -> Option<String> {
    let added = trial
        .hopeless
        .iter()
        .filter(|(part, _)| !known.contains(*part));
    let restarted = trial
        .failed
        .iter()
        .filter(|(part, _)| saved.restarted.contains(*part));
    let (_, fault) = restarted.chain(added).next()?;
    Some(fault.clone())
}

/// Fails if a new volume cannot be created here, or would hide data that no import covers.
fn check_volumes(round: &Round, situation: &Situation) -> Result {
    let volumes = round.group.volumes.iter();
    for volume in volumes.filter(|it| situation.volumes.contains(&it.part())) {
        volumes::check(volume, &situation.me)?;
        let has_others = round.group.volumes.len() > situation.volumes.len();
        if has_others && situation.existing.contains(&volume.part()) {
            volumes::ensure_never_removed(volume)?;
        }
        for place in volume.file_systems().map(|it| &it.mount_point) {
            ensure!(
                situation.existing.contains(&volume.part())
                    || !hotspare_nixos_state::has_data(place.as_ref(), round.spec),
                No,
                "{place} contains data that volume {} would hide; mount it elsewhere, and bind a directory of it there",
                volume.name
            );
        }
    }
    Ok(())
}

fn wait_for(round: &Round, wait: &Wait) -> Result<Outcome> {
    let group = round.group;
    if let Wait::Handover(node) = wait {
        ensure!(
            !group.failback,
            No,
            "{node} has the data for the new storage, and can import it only without automatic failback"
        );
        if round
            .status
            .candidates
            .iter()
            .any(|it| it.name == *node && it.ready)
        {
            let request = ControlRequest::Switchover {
                group: group.name.clone(),
                to: Some(node.clone()),
            };
            control::into_result(control::call(&request)?)?;
        }
    }
    let setting = if round.spec.is_some() {
        "importFrom"
    } else {
        "`import-from`"
    };
    let text = wait.describe(setting);
    Ok(match wait {
        Wait::Choice(..) | Wait::Return(_) => Outcome::Blocked(text),
        Wait::Switch(_) => Outcome::AwaitsNode(text),
        _ => Outcome::Pending(Some(text)),
    })
}
