//! Keeps a group's units from starting at boot on a node on which hotspare no longer gates them.

use crate::checks::properties::LoadedUnits;
use crate::local::process::output;
use hotspare_config::{Config, Group, Mount};
use hotspare_daemon::{Exit, Failure, shell_quote};
use hotspare_gate::{mount_point, paths};
use hotspare_generator::{membership, mounts};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Disables all units of `groups`, and returns a line for the operator about each change.
///
/// `systemctl disable` has no effect on a unit that another unit or a generator pulls in, such as a quadlet or Debian's
/// `postgresql@.service`. Such a unit gets a drop-in instead, which does no harm if the node rejoins the cluster.
pub fn disable_units(groups: &[&Group]) -> Result<Vec<String>, Failure> {
    let before = LoadedUnits::prefetch(groups);
    let members = membership::resolve(&before, groups);
    let mut enabled = Vec::new();
    for group in groups {
        let units = group.units.iter().chain(members[&group.name].keys());
        enabled.extend(units.filter(|unit| membership::is_enabled(&before, unit)).map(|unit| (&group.name, unit)));
    }
    // The outcome is checked below.
    for (_, unit) in &enabled {
        output("systemctl", &["disable", "--no-reload", "--", unit]);
    }
    output("systemctl", &["daemon-reload"]);
    let after = LoadedUnits::prefetch(groups);
    let mut changes = Vec::new();
    for (group, unit) in enabled {
        if membership::is_enabled(&after, unit) {
            changes.push(block(group, unit)?);
        } else {
            changes.push(format!("disabled {unit}, because it may be running on another node"));
        }
    }
    Ok(changes)
}

/// Blocks the units that `me` stops gating with this change while other nodes still run them, and unblocks those that
/// it gates again. Disabling them would not stop a timer or a dependency from starting them, and is hard to undo.
pub fn block_former_units(before: &Config, after: &Config, me: &str) -> Result<Vec<String>, Failure> {
    let old: Vec<&Group> = before.groups_of(me).collect();
    let new: Vec<&Group> = after.groups_of(me).collect();
    if old.iter().map(|group| &group.units).eq(new.iter().map(|group| &group.units)) {
        return Ok(Vec::new());
    }
    let gated = groups_by_unit(&new);
    gated.keys().for_each(|unit| drop(std::fs::remove_file(drop_in(unit))));
    let clustered = groups_by_unit(&after.groups.iter().collect::<Vec<_>>());
    let mut former = groups_by_unit(&old);
    former.retain(|unit, _| clustered.contains_key(unit) && !gated.contains_key(unit));
    former.iter().map(|(unit, group)| block(group, unit)).collect()
}

/// Maps the listed units and the implicit members of `groups` to the names of their groups.
fn groups_by_unit(groups: &[&Group]) -> BTreeMap<String, String> {
    let members = membership::resolve(&LoadedUnits::prefetch(groups), groups);
    let mut found = BTreeMap::new();
    for group in groups {
        let units = group.units.iter().chain(members[&group.name].keys());
        found.extend(units.map(|unit| (unit.clone(), group.name.clone())));
    }
    found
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
