//! Mount points of a group that show another file system than the configured one.

use hotspare_config::Group;
use hotspare_daemon::foreign_mounts::MountTable;
use hotspare_ipc::health::Finding;
use hotspare_local_node::node;
use hotspare_units::mounts::with_devices;
use std::collections::BTreeSet;
use std::path::Path;

/// Names the groups that have mounts, as configured or as they run.
pub fn owners(groups: &[Group]) -> Vec<String> {
    let running = node::as_generated(groups.iter());
    let all = groups.iter().chain(&running);
    all.filter(|group| !with_devices(group).is_empty())
        .map(|group| group.name.clone())
        .collect()
}

pub fn sample(groups: &[&Group], owners: &BTreeSet<String>) -> Vec<Finding> {
    let mut groups = groups.to_vec();
    groups.retain(|group| owners.contains(&group.name));
    if groups.is_empty() {
        return Vec::new();
    }

    let table = match MountTable::read() {
        Ok(table) => table,
        Err(failure) => {
            return vec![Finding::bad(
                "mounts",
                failure,
                "systemctl cat hotspare-health",
            )];
        }
    };

    let mut found = Vec::new();
    for group in node::as_generated(groups.iter().copied()) {
        for (mount, device) in with_devices(&group) {
            let unmerged = format!("{}.unmerged", mount.mount_point);
            if !group
                .mounts()
                .any(|it| Path::new(&unmerged).starts_with(&it.mount_point))
                && Path::new(&unmerged).exists()
            {
                let next = "copy what you need from it to the volume, then delete it";
                found.push(Finding::warn(
                    &unmerged,
                    "it has writes that the volume lacks",
                    next,
                ));
            }
            if let Some(text) = table.find_foreign(&mount.mount_point, &device) {
                let next = "save any data on the other file system, unmount it, and remove its \
                    fstab entry or unit";
                found.push(Finding {
                    group: Some(group.name.clone()),
                    ..Finding::bad(&mount.mount_point, text, next)
                });
            }
        }
    }
    found
}
