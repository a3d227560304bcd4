//! Advances a running group to a new configuration.
//!
//! A step runs in the group's slice, so it ends with the lease term. Each of its stages leaves a state from which
//! this node, or the next primary, can start the group.

use crate::import::Imports;
use crate::transition::Transition;
use crate::volumes::{self, Replica};
use crate::{directories, gate};
use hotspare_bus::Unit;
use hotspare_bus::jobs::{self, Job};
use hotspare_config::parts::Parts;
use hotspare_config::{BindMount, Group, Volume, is_own_unit};
use hotspare_daemon::reload::RELOAD;
use hotspare_daemon::{Priority, journal, message_id};
use hotspare_ipc::deployment::{self, Deployed, establish, established};
use hotspare_ipc::gate_files::{file, open_file};
use hotspare_local_node::control;
use hotspare_local_node::units::{needs_stop, running_with_dependents};
use hotspare_os::prelude::*;
use hotspare_os::{files, process, unit_block, wait};
use hotspare_units::membership::{self, MemberKind};
use hotspare_units::names::UnitNames;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::process::Child;
use std::time::Duration;

/// How long another daemon-reload may hide the generator's files.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub me: String,
    pub epoch: u64,
    /// The configuration, and the parts of its group that must still wait.
    pub text: String,
    pub held_back: Parts,
    /// The additions with which no lease term may start yet.
    #[serde(default)]
    pub untried: Parts,
    /// The change can be undone, so the services that it restarts cause no failover until they have worked again.
    pub is_reversible: bool,
}

/// Why a step has failed.
#[derive(Serialize, Deserialize)]
pub(crate) struct StepFailure {
    pub text: String,
    /// Another attempt would be in vain, or would interrupt the services again.
    pub is_final: bool,
}

impl StepFailure {
    fn for_good(failure: Failure) -> Self {
        StepFailure {
            is_final: true,
            ..failure.into()
        }
    }
}

impl From<Failure> for StepFailure {
    fn from(failure: Failure) -> Self {
        StepFailure {
            text: failure.to_string(),
            is_final: false,
        }
    }
}

impl Plan {
    /// Starts the step. The child exits with it, and [`Plan::result`] then has its result.
    pub fn start(&self, group: &Group) -> Result<Child> {
        let names = UnitNames(group);
        files::write_json(file(&group.name, "plan"), self, 0o600)?;
        files::remove(file(&group.name, "result")).writing(file(&group.name, "result"))?;
        let properties = [
            format!("Slice={}", names.slice()),
            format!("PartOf={}", names.gate()),
            format!("After={}", names.gate()),
            format!("ConditionPathExists={}", open_file(&group.name).display()),
            "IgnoreOnIsolate=yes".into(),
            "SuccessExitStatus=TERM KILL".into(),
        ];
        cmd!(
            "systemd-run",
            "--quiet",
            "--collect",
            "--service-type=oneshot",
            "--setenv=PATH"
        )
        .arg(format!("--unit={}", unit(&group.name)))
        .arg(format!(
            "--description=Apply the configuration to group {}",
            group.name
        ))
        .args(properties.map(|it| format!("--property={it}")))
        .arg(process::find_own("hotspare").context(Exit::Unavailable, "cannot find hotspare")?)
        .args(["converge", &group.name])
        .spawn()
        .context(Exit::Unavailable, "cannot run systemd-run")
    }

    pub fn result(group: &str) -> Result<(), StepFailure> {
        let _ = files::remove(file(group, "plan"));
        files::read_json(file(group, "result"))
            .unwrap_or_else(|_| Err(failure!(No, "the change was interrupted").into()))
    }
}

pub(crate) fn unit(group: &str) -> String {
    format!("hotspare-converge@{group}.service")
}

/// Runs the step. Its unit never fails, because that would fail a NixOS switch.
pub fn run(group: &str) -> Result<Exit> {
    let plan = files::read_json(file(group, "plan")).reading(file(group, "plan"))?;
    let result = Step::new(group, plan).map_err(StepFailure::from);
    files::write_json(
        file(group, "result"),
        &result.and_then(|step| step.run()),
        0o600,
    )?;
    Ok(Exit::Done)
}

fn generated(group: &str) -> Result<Deployed> {
    wait::poll(
        RELOAD_TIMEOUT,
        50,
        || Deployed::generated(group),
        Option::is_some,
    )
    .context(
        Exit::TempFail,
        "systemd has not generated the group's units",
    )
}

fn units_of(parts: &Parts) -> Vec<String> {
    hotspare_config::parts::units(parts).cloned().collect()
}

fn is_gated(unit: &str) -> bool {
    std::path::Path::new(&unit_block::gate(unit)).exists()
}

fn has_failed(unit: &str) -> bool {
    Unit::read(unit).is_ok_and(|it| it.state() == "failed")
}

struct Step {
    plan: Plan,
    before: Group,
    after: Group,
    loaded: Deployed,
    /// The units and addresses that go to another group.
    moved: Parts,
    transition: Transition,
}

impl Step {
    fn new(name: &str, plan: Plan) -> Result<Step> {
        let config = hotspare_local_node::edit::parse(&plan.text)?;
        let (before, after) = deployment::running(name)
            .zip(config.group(name))
            .context(Exit::No, "the group no longer runs here")?;
        let before = before.on(&plan.me);
        let after = after.without(&plan.held_back).on(&plan.me);
        Ok(Step {
            transition: Transition::between(&before, &after),
            loaded: generated(name)?,
            moved: config.owned_elsewhere(name, &before.parts()),
            plan,
            before,
            after,
        })
    }

    fn new_volumes(&self) -> impl Iterator<Item = &Volume> {
        let known = self.before.storage_parts();
        self.after
            .volumes
            .iter()
            .filter(move |it| !known.contains(&it.part()))
    }

    fn new_binds(&self) -> impl Iterator<Item = &BindMount> {
        let is_new = |new: &&BindMount| self.before.binds().all(|old| old.mount != new.mount);
        self.after.binds().filter(is_new)
    }

    fn run(&self) -> Result<(), StepFailure> {
        let name = &self.after.name;
        let is_on_new_volume =
            |bind: &BindMount| self.new_volumes().any(|it| it.stack.binds.contains(bind));
        let known = self.before.storage_parts();
        let is_missing = |it: &&BindMount| {
            !known.contains(&it.part()) && !is_on_new_volume(it) && !directories::exists(it)
        };
        let imports = Imports::new(name, self.new_binds().filter(is_missing).collect())?;
        imports.prepare()?;

        for volume in &self.after.volumes {
            let mut old = self
                .before
                .volumes
                .iter()
                .filter(|it| it.name == volume.name);
            if old.any(|it| it.mount.is_none()) {
                volumes::provide_file_system(volume)?;
                let device = format!("/dev/hotspare/{}", volume.name);
                volumes::try_options(volume, &device).map_err(StepFailure::for_good)?;
            }
        }
        gate::widen(&self.before, &self.after)?;
        let mut unused = Vec::new();
        for volume in self.new_volumes() {
            if volumes::replica(volume, &self.plan.me) != Replica::Used {
                volumes::create(volume, &self.plan.me, true)?;
                let backing = volumes::backing(volume, &self.plan.me);
                volumes::try_options(volume, &backing).map_err(StepFailure::for_good)?;
                unused.push(volume);
            }
        }

        let stopped = self.stop_users()?;
        let result = imports.finish().and_then(|()| self.advance(&unused));
        let restarted = Job::Start.queue(&stopped);
        result.and(restarted).map_err(|failure| StepFailure {
            is_final: !stopped.is_empty(),
            ..failure.into()
        })?;
        let message = format!("{name}: applied the configuration to the running group");
        journal::record_now(
            message_id::CONFIG_APPLIED,
            Priority::Info,
            message,
            &[("GROUP", name.clone())],
        );
        Ok(())
    }

    /// Stops the services whose files are about to change, and returns the units that must start again.
    fn stop_users(&self) -> Result<Vec<String>> {
        let name = &self.after.name;
        let in_effect = &self.loaded.in_effect;
        let additions = &(&self.after.parts() - in_effect) | &self.loaded.held_back;
        let mut users = Parts::new();
        for bind in self.new_binds() {
            users.extend(directories::users(&self.after, bind, in_effect, &additions));
            users.extend(units_of(&additions));
        }
        let mut affected = Vec::from_iter(users.iter().cloned());
        if self.transition.restarts_services {
            affected.extend(units_of(in_effect));
        }

        // systemd fails a service whose start is interrupted. Unless it is on trial, that would move the group.
        let on_trial = deployment::on_trial(name);
        for unit in running_with_dependents(&affected) {
            if !on_trial.contains(&unit) && Unit::read(&unit)?.has_job() {
                let _ = Job::StartIfIdle.run(&[unit]);
            }
        }
        // After a power failure, they must not write to a local directory that has already been copied.
        establish(name, &(&established(name) - &users))?;

        let mut running = running_with_dependents(&affected);
        Job::Stop.run(&running)?;
        if self.transition.restarts_services {
            let broken = self.put_on_trial(&running)?;
            broken.iter().try_for_each(|it| jobs::reset_failed(it))?;
            running.extend(broken);
        }
        Ok(running)
    }

    /// Begins the trial of the `restarted` units. Returns those that an earlier change has broken, and ends theirs.
    fn put_on_trial(&self, restarted: &[String]) -> Result<Vec<String>> {
        let name = &self.after.name;
        let mut saved = Deployed::saved(name).unwrap_or_else(|| self.loaded.clone());
        let earlier = std::mem::take(&mut saved.restarted);
        saved.on_trial = &saved.on_trial - &earlier;
        if self.plan.is_reversible {
            let all = &Parts::from_iter(restarted.iter().cloned()) | &earlier;
            saved.restarted = &(&all & &saved.in_effect) - &saved.on_trial;
            saved.on_trial.extend(saved.restarted.clone());
        }
        files::write_json(file(name, "parts"), &saved, 0o644)?;
        Ok(earlier.into_iter().filter(|it| has_failed(it)).collect())
    }

    fn advance(&self, unused_volumes: &[&Volume]) -> Result {
        let name = &self.after.name;
        let primary = UnitNames(&self.after).primary();
        let related = |property| -> Result<Parts> {
            Ok(Unit::read(&primary)?
                .list(&[property])
                .into_iter()
                .collect())
        };
        let (had_parts, had_wants) = (related("ConsistsOf")?, related("Wants")?);
        let had_members = Deployed::saved(name).unwrap_or_default().in_effect;

        let previous = (
            std::fs::read(file(name, "kdl")),
            std::fs::read(file(name, "parts")),
        );
        self.save()?;
        if let Err(failure) = self.announce_volumes(unused_volumes) {
            for (extension, text) in [("kdl", previous.0), ("parts", previous.1)] {
                text.map_or(Ok(()), |text| self.replace(extension, &text))?;
            }
            return Err(failure);
        }
        jobs::daemon_reload()?;
        let deployed = generated(name)?;
        gate::update_suspension(&self.after);

        // NixOS has already dropped the members that its switch has removed.
        let mut leaving = &had_parts - &related("ConsistsOf")?;
        let former = Parts::from_iter(units_of(&(&had_members - &deployed.in_effect)));
        leaving.extend(former.iter().cloned());
        self.stop(&leaving)?;
        self.start_storage()?;
        establish(name, &(&deployed.in_effect - &self.plan.untried))?;
        self.save_parts(deployed.in_effect.clone(), deployed.held_back.clone())?;
        self.start(&deployed, &had_wants, &related("Wants")?)?;

        gate::narrow(&self.before, &self.after, &former, &deployed.in_effect)?;
        control::reconfigure()?;
        Job::Start.queue(&["hotspare-leased.service"]) // it wants the new checks
    }

    /// Replaces a file of the lease term, and keeps the permissions that the gate has chosen.
    fn replace(&self, extension: &str, text: &[u8]) -> Result {
        let path = file(&self.after.name, extension);
        let mode = path.metadata().map_or(0o644, |it| it.mode() & 0o777);
        files::write(path, text, mode)
    }

    /// Saves the new configuration as that of the lease term.
    fn save(&self) -> Result {
        let held_back = self.plan.held_back.clone();
        let mut in_effect = &(&self.loaded.in_effect | &self.loaded.held_back) - &held_back;
        in_effect.extend(self.after.parts());
        self.save_parts(in_effect, held_back)?;
        self.replace("kdl", self.plan.text.as_bytes())
    }

    fn save_parts(&self, in_effect: Parts, held_back: Parts) -> Result {
        // The gate saves no record if the loaded units had none when the term began.
        let saved = Deployed::saved(&self.after.name).unwrap_or_else(|| self.loaded.clone());
        let deployed = Deployed {
            held_back,
            ..saved.with_parts(in_effect)
        };
        files::write_json(file(&self.after.name, "parts"), &deployed, 0o644)
    }

    /// Tells the lease client of the new volumes, which it must know before they are promoted.
    fn announce_volumes(&self, unused: &[&Volume]) -> Result {
        let has_set = self.before.has_data() || volumes::has_recorded_set(&self.after.name);
        if self.new_volumes().next().is_some() {
            control::reconfigure()?;
        }
        match unused.first() {
            Some(volume) if has_set => {
                volumes::record_alone(&self.after, volume, &self.plan.me, self.plan.epoch)
            }
            _ => Ok(()),
        }
    }

    fn stop(&self, leaving: &Parts) -> Result {
        let transition = &self.transition;
        let former_volumes = Vec::from_iter(self.before.volumes_missing_in(&self.after));
        // A unit may also have left because it is now shared, or is an implicit member of another group.
        let is_blocked = |unit: &String| {
            !is_gated(unit)
                && (self.after.held_back.contains(unit) || !unit_block::read(unit).is_empty())
        };
        // The group to which a unit moves already gates it and its helpers, unless that group runs here.
        let is_moved =
            |unit: &String| self.moved.contains(unit) || !self.moved.is_empty() && is_gated(unit);
        let stops = leaving
            .iter()
            .filter(|unit| is_own_unit(unit) || is_blocked(unit) || is_moved(unit))
            .filter(|unit| former_volumes.iter().all(|it| it.unit() != **unit))
            .filter(|unit| !unit.ends_with(".mount") && !transition.renumbered.contains(unit))
            .chain(&transition.stops)
            .filter(|unit| needs_stop(unit));
        let stops = BTreeSet::from_iter(stops.map(String::as_str));
        Job::Stop.run(&Vec::from_iter(stops))?;

        let mut failed = leaving
            .iter()
            .chain(&transition.stops)
            .filter(|it| has_failed(it));
        failed.try_for_each(|it| jobs::reset_failed(it))?;

        // `vip-claim` does not handle this signal, so it leaves the addresses to the process that replaces it.
        for unit in &transition.renumbered {
            jobs::signal(unit, RELOAD as i32)?;
        }
        let addresses = (0..self.after.addresses.len()).map(|n| UnitNames(&self.after).address(n));
        if !transition.renumbered.is_empty() {
            Job::Start.queue(&Vec::from_iter(addresses))?;
        }

        for mount in &transition.unmounts {
            // A mount that is still configured stops through systemd, which would otherwise see it fail.
            if self
                .after
                .mounts()
                .any(|it| it.mount_point == mount.mount_point)
            {
                Job::Stop.run(&[&mount.unit()])?;
            } else if directories::is_mounted(&mount.mount_point) {
                volumes::stop_if_running(&UnitNames(&self.before).of_mount("writeback", mount))?;
                process::run("umount", &["--lazy", &mount.mount_point])?;
            }
        }
        former_volumes.into_iter().try_for_each(volumes::release)
    }

    fn start_storage(&self) -> Result {
        let names = UnitNames(&self.after);
        let is_same = self.before.storage_units() == self.after.storage_units();
        if is_same && self.transition.unmounts.is_empty() {
            return Ok(());
        }
        Job::Start.run(&Vec::from_iter(self.new_volumes().map(volumes::engine)))?;
        Job::Start.run(&self.after.storage_units())?;
        if self.after.mounts().next().is_some() {
            Job::Restart.run(&[&names.tmpfiles()])?;
        }
        Ok(())
    }

    /// Starts what is new or has been stopped for the change, but nothing that an administrator has stopped.
    fn start(&self, deployed: &Deployed, had_wants: &Parts, wants: &Parts) -> Result {
        let mut units = wants - had_wants;
        units.extend(
            self.transition
                .stops
                .iter()
                .filter(|it| wants.contains(*it))
                .cloned(),
        );

        let new = &deployed.in_effect - &self.loaded.in_effect;
        let members = membership::gated(&[&self.after]).into_values().flatten();
        for (unit, kind) in members.filter(|(unit, _)| new.contains(unit)) {
            if kind == MemberKind::Auxiliary {
                units.extend(
                    self.after
                        .units
                        .iter()
                        .filter(|it| it.ends_with(".target"))
                        .cloned(),
                );
            } else {
                units.insert(unit);
            }
        }
        Job::Start.queue(&Vec::from_iter(units))
    }
}
