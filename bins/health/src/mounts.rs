//! Mount points of a group that show another file system than the configured one.

use hotspare_config::Group;
use hotspare_daemon::foreign_mounts::MountTable;
use hotspare_local::health::Finding;
use hotspare_node::node;
use hotspare_units::mounts::with_devices;

pub fn sample(groups: &[&Group]) -> Vec<Finding> {
    let mut groups = groups.to_vec();
    groups.retain(|group| !with_devices(group).is_empty());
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
