//! Tells a node's own files from those on volumes, shared disks and file servers, without accessing any of them.

use hotspare_local_node::node;
use hotspare_os::mounts::{self, MountEntry};
use hotspare_os::prelude::*;
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

const LOCAL_TYPES: [&str; 10] = [
    "ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "bcachefs", "tmpfs", "devtmpfs",
];
const VOLUME_DEVICES: [&str; 3] = ["/dev/hotspare/", "/dev/nbd", "/dev/ublk"];
/// The kernel's limit on symbolic links in one path.
const LINKS_MAX: usize = 40;

/// The part of the file tree that belongs to this node alone.
#[derive(Default)]
pub struct LocalScope {
    pub excluded: Vec<PathBuf>,
}

/// Lists all mount points of this node.
pub fn mount_points() -> Result<Vec<PathBuf>> {
    Ok(mounts::read()?
        .into_iter()
        .map(|mount| mount.target)
        .collect())
}

impl LocalScope {
    pub fn read() -> Result<LocalScope> {
        let groups = node::config().map_or_default(|config| config.groups);
        let points = groups
            .iter()
            .flat_map(|group| group.mounts())
            .map(|mount| PathBuf::from(&mount.mount_point));
        let mut excluded: Vec<PathBuf> = points.collect();

        // A later mount hides an earlier one in the same place, such as an automount point.
        let mounts = mounts::read()?
            .into_iter()
            .map(|mount| (mount.target.clone(), mount));
        let mounts: Vec<MountEntry> = mounts.collect::<BTreeMap<_, _>>().into_values().collect();
        let volumes: Vec<u64> = mounts
            .iter()
            .filter(|it| excluded.contains(&it.target))
            .map(|it| it.device)
            .collect();

        for mount in mounts {
            let is_local = LOCAL_TYPES.contains(&mount.kind.as_str())
                && !volumes.contains(&mount.device)
                && !VOLUME_DEVICES
                    .iter()
                    .any(|prefix| mount.source.starts_with(prefix));
            // Either of these can be an overlay.
            let is_system = ["/", "/etc"]
                .map(Path::new)
                .contains(&mount.target.as_path());
            if !is_local && !is_system {
                excluded.push(mount.target);
            }
        }
        Ok(LocalScope { excluded })
    }

    /// Resolves the symbolic links in `path`, and adds them to `links`. It gives up before it would leave the scope,
    /// because a process that waits for a stalled volume keeps it from being unmounted.
    pub fn resolve(&self, path: &Path, links: &mut Vec<PathBuf>) -> Option<PathBuf> {
        let mut real = PathBuf::new();
        for component in path.components() {
            if component == Component::ParentDir {
                real.pop();
                continue;
            }
            real.push(component);
            if !self.contains(&real) || links.len() > LINKS_MAX {
                return None;
            }
            if let Ok(target) = real.read_link() {
                links.push(real.clone());
                real = self.resolve(&real.parent()?.join(target), links)?;
            }
        }
        Some(real)
    }

    /// Checks whether `path` is in the scope and contains no symbolic links.
    pub fn is_direct(&self, path: &Path) -> bool {
        self.resolve(path, &mut Vec::new())
            .is_some_and(|real| real == path)
    }

    /// Checks a path that contains no symbolic links.
    pub fn contains(&self, path: &Path) -> bool {
        !self
            .excluded
            .iter()
            .any(|excluded| path.starts_with(excluded))
    }
}
