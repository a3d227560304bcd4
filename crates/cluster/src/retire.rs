//! Keeps a group's units from starting at boot on a node on which hotspare no longer gates them.

use hotspare_bus::Unit;
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::{Config, Group, Mount};
use hotspare_daemon::shell_quote;
use hotspare_host::paths::{self, GATED_UNITS};
use hotspare_host::prelude::*;
use hotspare_host::{atomic_file, files, systemctl};
use hotspare_local::{gate_files, mount_point};
use hotspare_node::units::is_running;
use hotspare_units::{former, membership, mounts};
use std::path::{Path, PathBuf};

/// Disables all units of `groups`, and returns a line for the operator about each change.
///
/// `systemctl disable` has no effect on a unit that another unit or a generator pulls in, such as a quadlet or Debian's
/// `postgresql@.service`. Such a unit gets a drop-in instead, which does no harm if the node rejoins the cluster. So does
/// an implicit member, because its group would no longer start it once it is disabled.
pub fn disable_units(groups: &[&Group]) -> Result<Vec<String>> {
    let before = LoadedUnits::prefetch(groups);
    let members = membership::resolve(&before, groups);
    let mut enabled = Vec::new();
    for group in groups {
        let units = group.units.iter().chain(members[&group.name].keys());
        enabled.extend(
            units
                .filter(|unit| membership::is_enabled(&before, unit))
                .map(|unit| (&group.name, unit)),
        );
    }

    // The outcome is checked below.
    for (_, unit) in enabled
        .iter()
        .filter(|(_, unit)| groups.iter().any(|group| group.units.contains(unit)))
    {
        let _ = systemctl::run("disable --no-reload", unit);
    }
    let _ = systemctl::daemon_reload();

    let after = LoadedUnits::prefetch(groups);
    let mut changes = Vec::new();
    for (group, unit) in enabled {
        if membership::is_enabled(&after, unit) || members[group].contains_key(unit) {
            changes.push(block(group, unit)?);
        } else {
            changes.push(format!(
                "disabled {unit}, because it may be running on another node"
            ));
        }
    }
    Ok(changes)
}

/// Records the units of `groups`, so that the generator blocks them if they move to other nodes. Also removes the
/// drop-ins of [`disable_units`] that name another group's gate, and returns whether there were any.
pub fn record_units(groups: &[&Group], loaded: &LoadedUnits) -> Result<bool> {
    let failed = || Exit::CantCreate.context(format!("cannot write to {}", GATED_UNITS));
    let members = membership::resolve(loaded, groups);
    let mut has_unblocked = false;
    atomic_file::create_directory(Path::new(GATED_UNITS)).map_err(failed())?;

    for group in groups {
        let gate = gate_files::open_file(&group.name).display().to_string();
        for unit in group.units.iter().chain(members[&group.name].keys()) {
            if !record(unit).exists() {
                std::fs::write(record(unit), "").map_err(failed())?;
            }
            if std::fs::read_to_string(drop_in(unit)).is_ok_and(|text| !text.contains(&gate)) {
                std::fs::remove_file(drop_in(unit))
                    .context(Exit::IoErr, format!("cannot unblock {unit}"))?;
                has_unblocked = true;
            }
        }
    }
    Ok(has_unblocked)
}

fn record(unit: &str) -> PathBuf {
    Path::new(GATED_UNITS).join(unit)
}

fn is_gated(unit: &str) -> bool {
    // Only systemd knows all aliases.
    has_generated(unit, "50-hotspare.conf")
        || Unit::read(unit)
            .unwrap_or_default()
            .list(&["DropInPaths"])
            .iter()
            .any(|path| path.contains("/50-hotspare.conf"))
}

fn has_generated(unit: &str, drop_in: &str) -> bool {
    Path::new(&format!("/run/systemd/generator/{unit}.d/{drop_in}")).exists()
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
            if !is_boot && (!is_foreign || is_gated(&user)) && !users.contains(&user) {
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
    let mut blocked = former::restricted(Path::new(GATED_UNITS), config, me);
    blocked.retain(|unit| has_generated(unit, "50-hotspare-former.conf"));

    // A node that has left and returned still has its drop-ins.
    let names = files::names("/etc/systemd/system")
        .filter_map(|name| name.strip_suffix(".d").map(str::to_owned));
    blocked.extend(names.filter(|unit| drop_in(unit).exists() && !is_gated(unit)));
    blocked.retain(|unit| !foreign.iter().any(|it| it.units.contains(unit)));

    let describe = |unit: &String| {
        let user = users_of(unit, &foreign)
            .into_iter()
            .find(|user| units.contains(&user))?;
        let file = if drop_in(unit).exists() {
            drop_in(unit)
        } else {
            record(unit)
        };
        let release = format!(
            "rm {}; systemctl daemon-reload",
            shell_quote(file.display())
        );
        Some(format!(
            "{user} needs {unit}, which is blocked because it may run on another node (list it in the group that \
             includes it; only if there is none: {release})"
        ))
    };
    blocked.iter().filter_map(describe).collect()
}

/// Stops and names the units that the generator blocks.
pub fn stop_former_units(config: &Config, me: &str) -> Result {
    for unit in former::restricted(Path::new(GATED_UNITS), config, me)
        .iter()
        .filter(|unit| !is_gated(unit))
    {
        let path = shell_quote(record(unit).display());
        say!(
            "{unit} is blocked here, because it may be running on another node. To undo: rm {path}; systemctl \
             daemon-reload"
        );
        if is_running(unit) {
            systemctl::run("stop", unit).with_exit(Exit::Unavailable)?;
        }
    }
    Ok(())
}

/// Blocks the units that have moved to other nodes with drop-ins that outlast the configuration. Also disables those
/// of a group that only an unapplied edit has taken from this node or changed.
pub fn block_former_units(config: &Config, me: &str) -> Result<Vec<String>> {
    let mut units = former::restricted(Path::new(GATED_UNITS), config, me);
    units.retain(|unit| !is_gated(unit));
    // No group has an empty name, so this gate never opens.
    let mut lines: Vec<_> = units
        .iter()
        .map(|unit| block("", unit))
        .collect::<Result<_, _>>()?;
    let mut edited = generated_groups();
    edited.retain(|loaded| {
        config
            .groups_of(me)
            .all(|group| group.name != loaded.name || group.units != loaded.units)
    });
    if !edited.is_empty() {
        lines.extend(disable_units(&Vec::from_iter(&edited))?);
    }
    let _ = std::fs::remove_dir_all(GATED_UNITS);
    Ok(lines)
}

/// Returns the groups as the generator last rendered them.
fn generated_groups() -> Vec<Group> {
    let load = |path: PathBuf| {
        let name = path.file_name()?.to_str()?.strip_suffix(".kdl")?;
        hotspare_config::load(&path).ok()?.group(name).cloned()
    };
    files::list(paths::UNIT_SOURCES).filter_map(load).collect()
}

/// Makes the mount points of `groups` writable again. The groups must already be stopping.
pub fn release_mount_points(groups: &[&Group]) -> Result {
    // Stopping a group's target does not wait for its mounts, which hide the protected directories. A reconciliation
    // that is still running would protect them again.
    let mounts = groups
        .iter()
        .flat_map(|group| mounts::all(group))
        .map(Mount::unit);
    for unit in mounts.chain(["hotspare-reconcile.service".into()]) {
        let _ = systemctl::run("stop", &unit);
    }
    mount_point::release_except(&[])
}

/// Removes the drop-ins that [`disable_units`] may have left for `groups` earlier.
pub fn unblock_units(groups: &[&Group]) {
    let members = membership::gated(groups);
    for unit in groups
        .iter()
        .flat_map(|group| group.units.iter().chain(members[&group.name].keys()))
    {
        let _ = std::fs::remove_file(drop_in(unit));
    }
}

fn drop_in(unit: &str) -> PathBuf {
    format!("/etc/systemd/system/{unit}.d/50-hotspare-removed.conf").into()
}

/// Returns a line for the operator.
fn block(group: &str, unit: &str) -> Result<String> {
    let path = drop_in(unit);
    let text = format!(
        "# This unit belonged to a hotspare group and may be running on another node.\n\
         # Delete this file to let it start here.\n[Unit]\nConditionPathExists={}\n",
        gate_files::open_file(group).display()
    );
    atomic_file::create_directory(&path.with_file_name("")).writing(&path)?;
    files::write(&path, text, 0o644)?;
    Ok(format!(
        "blocked {unit}, because it may be running on another node. To undo: rm {}",
        shell_quote(path.display())
    ))
}
