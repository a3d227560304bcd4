//! Keeps a group's units from starting at boot on a node on which hotspare no longer gates them.

use crate::checks::properties::LoadedUnits;
use crate::local::process::{output, systemctl};
use crate::local::units::is_running;
use hotspare_config::{Config, Group, Mount};
use hotspare_daemon::{Exit, Failure, atomic_file, shell_quote};
use hotspare_gate::{mount_point, paths};
use hotspare_generator::{former, membership, mounts};
use std::path::{Path, PathBuf};

/// Disables all units of `groups`, and returns a line for the operator about each change.
///
/// `systemctl disable` has no effect on a unit that another unit or a generator pulls in, such as a quadlet or Debian's
/// `postgresql@.service`. Such a unit gets a drop-in instead, which does no harm if the node rejoins the cluster. So does
/// an implicit member, because its group would no longer start it once it is disabled.
pub fn disable_units(groups: &[&Group]) -> Result<Vec<String>, Failure> {
    let before = LoadedUnits::prefetch(groups);
    let members = membership::resolve(&before, groups);
    let mut enabled = Vec::new();
    for group in groups {
        let units = group.units.iter().chain(members[&group.name].keys());
        enabled.extend(units.filter(|unit| membership::is_enabled(&before, unit)).map(|unit| (&group.name, unit)));
    }
    // The outcome is checked below.
    for (_, unit) in enabled.iter().filter(|(_, unit)| groups.iter().any(|group| group.units.contains(unit))) {
        output("systemctl", &["disable", "--no-reload", "--", unit]);
    }
    output("systemctl", &["daemon-reload"]);
    let after = LoadedUnits::prefetch(groups);
    let mut changes = Vec::new();
    for (group, unit) in enabled {
        if membership::is_enabled(&after, unit) || members[group].contains_key(unit) {
            changes.push(block(group, unit)?);
        } else {
            changes.push(format!("disabled {unit}, because it may be running on another node"));
        }
    }
    Ok(changes)
}

/// Records the units of `groups`, so that the generator blocks them if they move to other nodes. Also removes the
/// drop-ins of [`disable_units`] that name another group's gate, and returns whether there were any.
pub fn record_units(config: &Config, me: &str, groups: &[&Group], loaded: &LoadedUnits) -> Result<bool, Failure> {
    let directory = Path::new(former::DIRECTORY);
    let failed = || Exit::CantCreate.context(format!("cannot write to {}", former::DIRECTORY));
    let members = membership::resolve(loaded, groups);
    let mut obsolete = &former::recorded(directory) - &former::moved_away(directory, config, me);
    let mut has_unblocked = false;
    atomic_file::create_directory(directory).map_err(failed())?;
    for group in groups {
        let gate = paths::open_file(&group.name).display().to_string();
        for (unit, listed) in &former::records(loaded, group, &members[&group.name]) {
            obsolete.remove(unit);
            if !std::fs::read_to_string(directory.join(unit)).is_ok_and(|text| text == *listed) {
                std::fs::write(directory.join(unit), listed).map_err(failed())?;
            }
            if std::fs::read_to_string(drop_in(unit)).is_ok_and(|text| !text.contains(&gate)) {
                std::fs::remove_file(drop_in(unit)).map_err(Exit::IoErr.context(format!("cannot unblock {unit}")))?;
                has_unblocked = true;
            }
        }
    }
    // A member that has left a unit which stays here no longer moves with it. It can still join another group later.
    let is_listed_here = |unit: &str| groups.iter().flat_map(|group| &group.units).any(|listed| listed == unit);
    obsolete
        .retain(|unit| std::fs::read_to_string(directory.join(unit)).is_ok_and(|it| it.lines().all(is_listed_here)));
    obsolete.iter().try_for_each(|unit| std::fs::write(directory.join(unit), "")).map_err(failed())?;
    Ok(has_unblocked)
}

/// Stops the units that have moved to other nodes and run without a gate, as after a time in no group.
pub fn stop_former_units(config: &Config, me: &str) -> Result<(), Failure> {
    let is_gated = |unit: &str| Path::new(&format!("/run/systemd/generator/{unit}.d/50-hotspare.conf")).exists();
    for unit in former::moved_away(Path::new(former::DIRECTORY), config, me) {
        if !is_gated(&unit) && is_running(&unit) {
            say!("stopping {unit}, because it has moved to a group of other nodes");
            systemctl(&["stop", "--", &unit])?;
        }
    }
    Ok(())
}

/// Blocks the units that have moved to other nodes with drop-ins that outlast the configuration.
pub fn block_former_units(config: &Config, me: &str) -> Result<Vec<String>, Failure> {
    let units = former::moved_away(Path::new(former::DIRECTORY), config, me);
    // No group has an empty name, so this gate never opens.
    let lines = units.iter().map(|unit| block("", unit)).collect::<Result<_, _>>()?;
    let _ = std::fs::remove_dir_all(former::DIRECTORY);
    Ok(lines)
}

/// Makes the mount points of `groups` writable again. The groups must already be stopping.
pub fn release_mount_points(groups: &[&Group]) -> Result<(), Failure> {
    // Stopping a group's target does not wait for its mounts, which hide the protected directories. A reconciliation
    // that is still running would protect them again.
    let mounts = groups.iter().flat_map(|group| mounts::all(group)).map(Mount::unit);
    for unit in mounts.chain(["hotspare-reconcile.service".into()]) {
        output("systemctl", &["stop", "--", &unit]);
    }
    mount_point::release_except(&[])
}

/// Removes the drop-ins that [`disable_units`] may have left for `groups` earlier.
pub fn unblock_units(groups: &[&Group]) {
    let members = membership::gated(groups);
    for unit in groups.iter().flat_map(|group| group.units.iter().chain(members[&group.name].keys())) {
        let _ = std::fs::remove_file(drop_in(unit));
    }
}

fn drop_in(unit: &str) -> PathBuf {
    format!("/etc/systemd/system/{unit}.d/50-hotspare-removed.conf").into()
}

/// Returns a line for the operator.
fn block(group: &str, unit: &str) -> Result<String, Failure> {
    let path = drop_in(unit);
    let text = format!(
        "# This unit belonged to a hotspare group and may be running on another node.\n\
         # Delete this file to let it start here.\n[Unit]\nConditionPathExists={}\n",
        paths::open_file(group).display()
    );
    let written = std::fs::create_dir_all(path.with_file_name("")).and_then(|()| std::fs::write(&path, text));
    written.map_err(Exit::CantCreate.context(format!("cannot write {}", path.display())))?;
    Ok(format!(
        "blocked {unit}, because it may be running on another node. To undo: rm {}",
        shell_quote(path.display())
    ))
}
