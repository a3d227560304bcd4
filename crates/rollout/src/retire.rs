//! Keeps a unit that has been gated from starting without a gate, until it is released.

use hotspare_bus::Unit;
use hotspare_bus::jobs::Job;
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::parts::Parts;
use hotspare_config::{Config, Group, Mount};
use hotspare_daemon::shell_quote;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::mount_point;
use hotspare_local_node::units::is_running;
use hotspare_os::prelude::*;
use hotspare_os::systemctl;
use hotspare_os::unit_block::{self, DIRECTORY};
use hotspare_units::membership::{self, MemberKind};
use hotspare_units::{former, held_back, mounts};
use std::collections::BTreeMap;
use std::path::Path;

/// Marks the drop-in of an implicit member that is not essential.
fn member_note(group: &str) -> String {
    format!("X-MemberOf={group}\n")
}

/// Returns the listed units, implicit members and replicas of `groups`, each with the note for its drop-in.
fn units_of(groups: &[&Group]) -> BTreeMap<String, String> {
    let mut units = BTreeMap::new();
    for (group, members) in membership::gated(groups) {
        for (unit, kind) in members {
            let note = (kind != MemberKind::Essential).then(|| member_note(&group));
            units.insert(
                unit,
                membership::group_note(groups, &group) + &note.unwrap_or_default(),
            );
        }
    }
    for group in groups {
        let replica = group.replica.iter().map(|replica| &replica.unit);
        for unit in group.units.iter().chain(replica) {
            units.insert(unit.clone(), String::new());
        }
    }
    units
}

/// Gives their drop-ins to the units that the next reload will gate, which saves [`record_units`] a second one.
pub fn record_new_units(config: &Config, me: &str) -> Result {
    let groups = hotspare_local_node::node::as_generated(config.groups_of(me));
    for (unit, note) in units_of(&Vec::from_iter(&groups)) {
        unit_block::write(&unit, &note)?;
    }
    Ok(())
}

/// Gives their drop-ins to the `additions` that this node holds back, once another node may run them.
pub fn record_additions(config: &Config, me: &str, additions: &Parts) -> Result {
    let units = units_of(&Vec::from_iter(config.groups_of(me)));
    for (unit, note) in units.iter().filter(|(unit, _)| additions.contains(*unit)) {
        unit_block::write(unit, note)?;
    }
    Ok(())
}

/// Gives each gated unit of `groups` its drop-in. Returns whether systemd must reload.
pub fn record_units(config: &Config, me: &str, groups: &[&Group]) -> Result<bool> {
    let units = units_of(groups);
    let mut has_changed = false;
    for (unit, note) in units.iter().filter(|(unit, _)| has_gate(unit)) {
        has_changed |= unit_block::write(unit, note)?;
        if !unit_block::path(DIRECTORY, unit).exists() {
            say_error!(
                "{DIRECTORY} is read-only, so disable {unit} yourself before it leaves its group"
            );
        }
    }

    // A member also leaves its group when it gains another user, or when the data moves to the only candidate's disk.
    for (unit, is_alias) in without_gate().filter(|(unit, _)| !units.contains_key(unit)) {
        let text = unit_block::read(&unit);
        let is_needed = |group: &Group| {
            let own = units_of(&[group]);
            users_of(&unit, &[]).iter().any(|it| own.contains_key(it))
        };
        let keeps = |group: &&Group| {
            text.ends_with(&member_note(&group.name))
                && (group.candidates == [me] || is_needed(group))
        };
        if is_alias || (former::foreign_groups(config, me).is_empty() && groups.iter().any(keeps)) {
            has_changed |= unit_block::release(&unit)?;
        }
    }
    Ok(has_changed)
}

/// Blocks the units of `groups` and disables the listed ones, before this node loses its gates.
pub fn disable_units(groups: &[&Group]) -> Result {
    for unit in groups.iter().flat_map(|group| &group.units) {
        let _ = systemctl::run("disable --no-reload", unit);
    }
    for unit in units_of(groups).keys() {
        unit_block::write(unit, "")?;
        say_error!("{}", describe_block(unit));
    }
    Ok(())
}

/// Lets the units of `groups` start without a gate after the next daemon-reload.
pub fn release_units(groups: &[&Group]) -> Result {
    let units = units_of(groups);
    units
        .keys()
        .try_for_each(|unit| unit_block::release(unit).map(drop))
}

fn has_gate(unit: &str) -> bool {
    Path::new(&unit_block::gate(unit)).exists()
}

/// Lists the installed units that their drop-in blocks, and whether each is gated under another name.
fn without_gate() -> impl Iterator<Item = (String, bool)> {
    let units = unit_block::units(DIRECTORY).into_iter();
    units.filter(|unit| !has_gate(unit)).filter_map(|unit| {
        // The generated files are also missing during a reload, so systemd has the last word.
        let paths = Unit::read(&unit)
            .ok()
            .filter(Unit::is_loaded)?
            .list(&["DropInPaths"]);
        let is_alias = paths.iter().any(|path| path.ends_with("/50-hotspare.conf"));
        (!paths.contains(&unit_block::gate(&unit))).then_some((unit, is_alias))
    })
}

/// Leaves out the additions that only wait until they are safe.
fn blocked_units() -> impl Iterator<Item = String> {
    without_gate()
        .filter(|(unit, is_alias)| !is_alias && !held_back::is_waiting(unit))
        .map(|(unit, _)| unit)
}

fn describe_block(unit: &str) -> String {
    format!(
        "{unit} is blocked here, because it may run on another node. If it does not: rm {}; systemctl daemon-reload",
        shell_quote(unit_block::path(DIRECTORY, unit).display())
    )
}

/// Returns the names of `unit` and of all units that start it, except through the targets of a boot or the units
/// that `foreign` lists.
fn users_of(unit: &str, foreign: &[&Group]) -> Vec<String> {
    let properties = [&["Names", "TriggeredBy"][..], &membership::PULLED_IN_BY].concat();
    let mut users = vec![unit.to_owned()];
    let mut next = 0;
    while let Some(unit) = users.get(next) {
        for user in Unit::read(unit).unwrap_or_default().list(&properties) {
            let is_boot =
                ["sysinit.target", "basic.target", "multi-user.target"].contains(&user.as_str());
            let is_foreign = foreign.iter().any(|group| group.units.contains(&user));
            if !is_boot && (!is_foreign || has_gate(&user)) && !users.contains(&user) {
                users.push(user);
            }
        }
        next += 1;
    }
    users
}

/// Describes the blocked units that one of `units` would start. Those that another group lists are meant to run there.
pub fn blocked_dependencies(config: &Config, me: &str, units: &[&String]) -> Vec<String> {
    let foreign = former::foreign_groups(config, me);
    let describe = |unit: String| {
        let user = users_of(&unit, &foreign)
            .into_iter()
            .find(|user| units.contains(&user))?;
        Some(format!(
            "{user} needs {unit}, but {}",
            describe_block(&unit)
        ))
    };
    blocked_units()
        .filter(|unit| !foreign.iter().any(|it| it.units.contains(unit)))
        .filter_map(describe)
        .collect()
}

/// Describes the enabled units that a boot would skip, unless a group of other nodes may have them.
pub fn blocked_at_boot(config: &Config, me: &str) -> Vec<String> {
    if !former::foreign_groups(config, me).is_empty() {
        return Vec::new();
    }

    let loaded = LoadedUnits::default();
    blocked_units()
        .filter(|unit| membership::is_enabled(&loaded, unit))
        .map(|unit| format!("the enabled unit {}", describe_block(&unit)))
        .collect()
}

/// Names the units that the last change has blocked, and stops all blocked ones if a group of other nodes may have them.
pub fn stop_former_units(config: &Config, me: &str) -> Result {
    let is_back = |unit: &String| config.groups_of(me).any(|it| it.units.contains(unit));
    let previous = hotspare_local_node::generations::Generation::previous();
    let groups = Vec::from_iter(previous.iter().flat_map(|it| &it.config.groups));
    let members = membership::resolve(&LoadedUnits::default(), &groups).into_values();
    let mut former = Vec::from_iter(members.flat_map(|it| it.into_keys()));
    former.extend(groups.iter().flat_map(|it| it.units.clone()));
    for unit in blocked_units().filter(|unit| !is_back(unit)) {
        if former.contains(&unit) {
            say!("{}", describe_block(&unit));
        }
        if !former::foreign_groups(config, me).is_empty() && is_running(&unit) {
            Job::Stop.run(&[unit])?;
        }
    }
    Ok(())
}

/// Makes the mount points of `groups` writable again. The groups must already be stopping.
pub fn release_mount_points(groups: &[&Group]) -> Result {
    // Stopping a group's target does not wait for its mounts, which hide the protected directories. A reconciliation
    // that is still running would protect them again.
    let mounts = groups
        .iter()
        .flat_map(|group| mounts::all(group))
        .map(Mount::unit);
    for unit in mounts.chain(["hotspare-reconcile.*".into()]) {
        let _ = Job::Stop.run(&[unit]);
    }
    mount_point::release_except(&[])
}
