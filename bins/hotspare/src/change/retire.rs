//! Keeps a group's units from starting at boot on a node on which hotspare no longer gates them.

use crate::checks::properties::LoadedUnits;
use crate::local::process::output;
use hotspare_config::{Config, Group, Mount};
use hotspare_daemon::{Exit, Failure, shell_quote};
use hotspare_gate::{mount_point, paths};
use hotspare_generator::{membership, mounts};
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
            let path = block(group, unit)?;
            changes.push(format!(
                "blocked {unit}, because it may be running on another node. To undo: rm {}",
                shell_quote(path.display())
            ));
        } else {
            changes.push(format!("disabled {unit}, because it may be running on another node"));
        }
    }
    Ok(changes)
}

/// Disables the units that `me` stops gating with this change of configuration, while other nodes still run them.
pub fn disable_former_units(before: &Config, after: &Config, me: &str) -> Result<Vec<String>, Failure> {
    let runs_elsewhere = |unit: &String| {
        after.groups.iter().any(|group| group.units.contains(unit))
            && !after.groups_of(me).any(|group| group.units.contains(unit))
    };
    let mut groups: Vec<Group> = before.groups_of(me).cloned().collect();
    groups.iter_mut().for_each(|group| group.units.retain(runs_elsewhere));
    let groups: Vec<&Group> = groups.iter().filter(|group| !group.units.is_empty()).collect();
    if groups.is_empty() { Ok(Vec::new()) } else { disable_units(&groups) }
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

fn block(group: &str, unit: &str) -> Result<PathBuf, Failure> {
    let path = drop_in(unit);
    let text = format!(
        "# This unit belonged to a hotspare group and may be running on another node.\n\
         # Delete this file to let it start here.\n[Unit]\nConditionPathExists={}\n",
        paths::open_file(group).display()
    );
    let written = std::fs::create_dir_all(path.with_file_name("")).and_then(|()| std::fs::write(&path, text));
    written.map_err(Exit::CantCreate.context(format!("cannot write {}", path.display())))?;
    Ok(path)
}
