//! Where the directories of `--data` are on a volume.

use hotspare_config::Volume;

/// Returns the mount point of a volume for several directories. Each is bind-mounted from its own path below it.
pub fn common_mount_point(name: &str) -> String {
    format!("/srv/hotspare-{name}")
}

/// Returns the directories that `--data` has put on a volume.
pub fn data_directories(volume: &Volume) -> Vec<&str> {
    let Some(mount) = &volume.mount else {
        return Vec::new();
    };
    let root = common_mount_point(&volume.name);
    let binds = &volume.stack.binds;
    let is_mirrored = binds
        .iter()
        .all(|bind| bind.source == format!("{root}{}", bind.mount.mount_point));
    if mount.mount_point == root && binds.len() > 1 && is_mirrored {
        binds
            .iter()
            .map(|bind| bind.mount.mount_point.as_str())
            .collect()
    } else {
        vec![&mount.mount_point]
    }
}
