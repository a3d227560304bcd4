//! `hotspare reconcile`: compare each group with what systemd has loaded, and close the gaps.
//!
//! hotspare-reconcile.service runs this after every daemon-reload. It gates the members that the generator could not
//! see, reports anything that cannot be gated to the lease client, and write-protects the mount points of a standby.
//! It also does what must follow a new configuration, however that has arrived.

use hotspare_bus::jobs::{self, Job};
use hotspare_checks::properties::LoadedUnits;
use hotspare_checks::{Grade, Report, containers};
use hotspare_config::{Config, Group, Node};
use hotspare_daemon::identity;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::{gate_files, mount_point};
use hotspare_local_node::{active, nftables, node};
use hotspare_os::{files, paths, prelude::*};
use hotspare_rollout::retire;
use hotspare_units::membership::{self, Members, MembersByGroup};
use std::path::Path;

/// With `remove`, prepares this node for the removal of hotspare instead.
pub fn run(remove: bool) -> Result<Exit> {
    hotspare_ipc::strays::reconcile_request().clear();
    let Some(config) = node::config() else {
        return Ok(Exit::Done);
    };
    let me = identity::this_node(&config, None).ok();

    // The generator blocks every group and its replica on a machine that the configuration does not accept.
    let is_gated_here = |group: &&Group| {
        !group.is_lock() && me.is_none_or(|me| group.candidates.contains(&me.name))
    };
    let mut groups = node::as_generated(config.groups.iter().filter(is_gated_here));
    for group in groups.iter_mut().filter(|_| me.is_none()) {
        group
            .units
            .extend(group.replica.take().map(|replica| replica.unit));
    }
    let groups: Vec<&Group> = groups.iter().collect();

    if remove {
        return prepare_removal(&groups);
    }
    if !groups.is_empty() {
        let _ = Job::StartIfIdle.queue(&["hotspare-converge.service"]);
    }
    let Some(me) = me.filter(|_| !node::is_exported()) else {
        return Ok(Exit::Done);
    };
    groups
        .iter()
        .for_each(|group| clear_stale_repair(&group.name, &me.name));
    let followed = crate::side_units::follow(&groups);
    let result = followed.and(reconcile(&config, me, &groups));
    hotspare_checks::start::check_pending(&config, me);
    result
}

/// Removes the flag of a `volume repair` whose group has moved away. It would keep the services from starting here.
fn clear_stale_repair(group: &str, me: &str) {
    let flag = hotspare_ipc::gate_files::file(group, "maintenance");
    let holder = || hotspare_local_node::control::group_status(group)?.holder;
    if flag.exists() && holder().is_some_and(|it| it != me) {
        let _ = std::fs::remove_file(flag);
    }
}

fn prepare_removal(groups: &[&Group]) -> Result<Exit> {
    retire::disable_units(groups)?;
    retire::release_mount_points(groups)?;
    nftables::repair();
    Ok(Exit::Done)
}

fn reconcile(config: &Config, me: &Node, groups: &[&Group]) -> Result<Exit> {
    if is_active(config) {
        if retire::record_units(config, &me.name, groups)? {
            jobs::daemon_reload()?;
        }
        let loaded = gate_members(config, &me.name, groups)?;
        protect_mount_points(&loaded, groups)?;
        check_new_disks(&loaded, groups)?;
        test_changed_fences(config)?;
        retire::stop_former_units(config, &me.name)?;
        forget_former_groups()?;
    }
    nftables::repair();
    Ok(Exit::Done)
}

/// Stops the units that have entered the standby role of removed groups, so that they run again if those return.
fn forget_former_groups() -> Result {
    let entries = hotspare_bus::unit::list("hotspare-enter*.service")?.into_iter();
    let former = entries.filter(|unit| unit.load_state == "not-found");
    for unit in former {
        Job::Stop.queue(&[&unit.name])?;
    }
    Ok(())
}

/// Returns false until the lease client has loaded `config`, because the units need not match it before that.
fn is_active(config: &Config) -> bool {
    active::digest() == Some(format!("{:016x}", config.digest))
}

/// Starts the checks of a standby's shared disks. A primary that was given a disk loads its check only after it has
/// become a standby, so the standby target has not started it.
fn check_new_disks(loaded: &LoadedUnits, groups: &[&Group]) -> Result {
    for group in groups.iter().filter(|group| !group.shared.is_empty()) {
        if loaded
            .get(&group.unit_name("cluster-standby", "target"))
            .state()
            == "active"
        {
            for n in 0..group.shared.len() {
                Job::Start.queue(&[group.disk_free_unit(n)])?;
            }
        }
    }
    Ok(())
}

/// Discards the test results of fence devices whose lines have changed, and tests them again. A device that controls
/// another machine gives false proofs until a test has found that.
fn test_changed_fences(config: &Config) -> Result {
    let digest = |node: &Node| hotspare_config::digest(format!("{:?}", node.fences).as_bytes());
    let line = |node: &Node| format!("{} {:016x}\n", node.name, digest(node));
    let path = Path::new(paths::GATES).join("fences");

    // After a boot, the timer runs the first test.
    let known = std::fs::read_to_string(&path).ok();
    let has_changed = |node: &&Node| {
        known
            .as_ref()
            .is_some_and(|known| !known.contains(&line(node)))
    };
    let changed: Vec<&Node> = config.fenceable().filter(has_changed).collect();
    for node in &changed {
        let _ = std::fs::remove_file(Path::new(paths::FENCE_TESTS).join(&node.name));
    }

    let lines: String = config.fenceable().map(line).collect();
    std::fs::write(&path, lines).writing(&path)?;
    if changed.is_empty() {
        Ok(())
    } else {
        Job::Restart.queue(&["hotspare-fence-test.service"])
    }
}

fn is_ungated(loaded: &LoadedUnits, unit: &str) -> bool {
    let properties = loaded.get(unit);
    properties.is_loaded()
        && !properties
            .list(&["PartOf"])
            .join(" ")
            .contains("cluster-primary")
}

/// Gates newly discovered members, publishes the remaining problems, and returns the units as they are then loaded.
fn gate_members(config: &Config, me: &str, groups: &[&Group]) -> Result<LoadedUnits> {
    let mut loaded = LoadedUnits::prefetch(groups);
    let mut members = membership::resolve(&loaded, groups);
    membership::drop_moved(&loaded, groups, &mut members, hotspare_os::unit_block::read);
    let saved = membership::read_discovered();
    let mut discovered = members.clone();
    discovered.retain(|group, units| {
        units.retain(|unit, _| {
            is_ungated(&loaded, unit)
                || saved
                    .get(group)
                    .is_some_and(|saved| saved.contains_key(unit))
        });
        !units.is_empty()
    });

    // An unchanged list needs a reload if /var was not mounted when the generator ran. Each reload triggers another
    // run, so none is tried for a group whose problem has already been reported.
    let pending = discovered.iter().any(|(group, units)| {
        !gate_files::file(group, "ungated").exists()
            && units.keys().any(|unit| is_ungated(&loaded, unit))
    });
    let mut result = Ok(());
    if discovered != saved || pending {
        result = save_and_reload(&discovered);
        loaded = LoadedUnits::prefetch(groups);
    }

    for group in groups {
        let members = &members[&group.name];
        let replica = group.replica.iter().map(|replica| &replica.unit);
        let units: Vec<_> = group
            .units
            .iter()
            .chain(members.keys())
            .chain(&group.standby_units)
            .chain(replica)
            .collect();
        let mut found = escapes(&loaded, group, members);
        result = result.and(block_escapes(&group.name, &found));
        for unit in group
            .units
            .iter()
            .chain(members.keys())
            .filter(|unit| is_ungated(&loaded, unit))
        {
            found.push(format!(
                "{unit} is not gated: its drop-in 50-hotspare.conf is missing or overridden"
            ));
        }
        found.extend(hotspare_checks::shared_members(
            config,
            me,
            &group.name,
            members,
        ));
        found.extend(retire::blocked_dependencies(config, me, &units));
        found.extend(hotspare_checks::secrets::problems(group));
        publish(group, &found)?;
    }
    result.map(|()| loaded)
}

fn save_and_reload(discovered: &MembersByGroup) -> Result {
    for (group, units) in discovered {
        for unit in units.keys() {
            say!("{group}: gating {unit}, which systemd has loaded as part of the group");
        }
    }
    files::write_json(paths::MEMBERS, discovered, 0o644)?;
    jobs::daemon_reload()
}

/// Describes the containers and virtual machines that would certainly run outside the gate.
fn escapes(loaded: &LoadedUnits, group: &Group, members: &Members) -> Vec<String> {
    let mut report = Report::default();
    for unit in group.units.iter().chain(members.keys()) {
        containers::check_unit(unit, &loaded.get(unit), group, &mut report);
    }
    report.texts(Grade::Bad)
}

/// Makes this node ineligible while work would escape the gate.
fn block_escapes(group: &str, found: &[String]) -> Result {
    let marker = gate_files::file(group, "escapes");
    match found.first() {
        Some(problem) => files::write(marker, problem, 0o644),
        None => files::remove(&marker).writing(&marker),
    }
}

/// Writes the problems to the file from which the lease client reports them.
fn publish(group: &Group, problems: &[String]) -> Result {
    let path = gate_files::file(&group.name, "ungated");
    if problems.is_empty() {
        let _ = std::fs::remove_file(path);
        return Ok(());
    }
    for problem in problems {
        say_error!("{}: {problem}", group.name);
    }
    files::write(path, problems.join("\n"), 0o644)
}

fn protect_mount_points(loaded: &LoadedUnits, groups: &[&Group]) -> Result {
    let configured: Vec<&Path> = groups
        .iter()
        .flat_map(|group| outer_mount_points(group))
        .collect();
    mount_point::release_except(&configured)?;
    for group in groups {
        // Until the group has had a primary and its services have stopped here, they still use the local directory.
        let stopped = group.units.iter().all(|unit| loaded.get(unit).is_stopped());
        if stopped
            && !mount_point::is_suspended()
            && hotspare_ipc::strays::has_had_primary(&group.name)
        {
            outer_mount_points(group).for_each(mount_point::protect);
        }
    }
    Ok(())
}

fn outer_mount_points(group: &Group) -> impl Iterator<Item = &Path> {
    hotspare_units::mounts::outer(group).map(|mount| Path::new(&mount.mount_point))
}
