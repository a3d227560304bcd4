//! Decides whether other nodes may use the storage below a mount. This module does no I/O.

use hotspare_os::mounts::MountEntry;
use nix::sys::stat::major;
use std::path::{Path, PathBuf};

/// File systems without storage.
const VIRTUAL: &str = "autofs binfmt_misc bpf cgroup cgroup2 configfs debugfs devpts devtmpfs efivarfs fuse.lxcfs \
    fusectl hugetlbfs mqueue nfsd nsfs proc pstore ramfs rpc_pipefs securityfs selinuxfs sysfs tmpfs tracefs";
/// Ends the search for an image that is hidden by its own mount.
const LAYERS_MAX: u8 = 12;

/// Who else may use some storage, in increasing order of risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Storage {
    /// Only this node, or it is a volume, whose replicas reject the writes of an earlier epoch.
    Private,
    /// A disk that a SAN or a hypervisor may share. Nothing shows whether it does.
    Disk,
    /// A network or cluster file system, or storage that cannot be resolved.
    Shared,
}

/// What a block device is made of.
pub enum Device {
    /// A volume, or a device that is gone and takes no writes.
    Fenced,
    Mapping(Vec<u64>),
    Image(PathBuf),
    Disk,
}

/// The storage of this node.
pub struct Host {
    pub mounts: Vec<MountEntry>,
    /// The mounts of every boot. A standby has them too, so each node has its own.
    pub boot_mounts: Vec<MountEntry>,
    pub describe: fn(u64) -> Device,
    /// Returns the number of the block device at a path.
    pub device_at: fn(&Path) -> Option<u64>,
}

impl Host {
    pub fn of_mount(&self, mount: &MountEntry) -> Storage {
        if mount.writable {
            self.below_mount(mount, 0)
        } else {
            Storage::Private
        }
    }

    pub fn of_device(&self, device: u64) -> Storage {
        self.below_device(device, 0)
    }

    fn below_mount(&self, mount: &MountEntry, layer: u8) -> Storage {
        let is_same_pool =
            |other: &MountEntry| other.source.split('/').next() == mount.source.split('/').next();

        match mount.kind.as_str() {
            "gfs2" | "ocfs2" => Storage::Shared,
            _ if major(mount.device) != 0 => self.below_device(mount.device, layer),
            "bcachefs" | "btrfs" | "overlay" if self.is_mounted_at_boot(mount.device) => {
                Storage::Private
            }
            "bcachefs" | "btrfs" => match (self.device_at)(mount.source.as_ref()) {
                Some(device) => self.below_device(device, layer),
                None => Storage::Disk,
            },
            "overlay" => match &mount.upper {
                Some(upper) => self.below_path(upper, layer),
                None => Storage::Private,
            },
            "zfs" if self.boot_mounts.iter().any(is_same_pool) => Storage::Private,
            "zfs" => Storage::Disk,
            kind if VIRTUAL.split(' ').any(|known| known == kind) => Storage::Private,
            _ => Storage::Shared,
        }
    }

    fn below_device(&self, device: u64, layer: u8) -> Storage {
        if self.is_mounted_at_boot(device) {
            return Storage::Private;
        }
        match (self.describe)(device) {
            Device::Fenced => Storage::Private,
            Device::Mapping(lower) => lower
                .into_iter()
                .map(|device| self.below_device(device, layer))
                .fold(Storage::Private, Storage::max),
            Device::Image(file) => self.below_path(&file, layer),
            Device::Disk => Storage::Disk,
        }
    }

    fn below_path(&self, path: &Path, layer: u8) -> Storage {
        match mount_of(&self.mounts, path) {
            Some(mount) if layer < LAYERS_MAX => self.below_mount(mount, layer + 1),
            _ => Storage::Shared,
        }
    }

    fn is_mounted_at_boot(&self, device: u64) -> bool {
        self.boot_mounts.iter().any(|mount| mount.device == device)
    }
}

/// Returns the topmost mount that contains `path`.
pub fn mount_of<'a>(table: &'a [MountEntry], path: &Path) -> Option<&'a MountEntry> {
    table
        .iter()
        .filter(|mount| path.starts_with(&mount.target))
        .max_by_key(|mount| mount.target.as_os_str().len())
}

#[cfg(test)]
mod tests {
    use super::Storage::{Disk, Private, Shared};
    use super::*;
    use nix::sys::stat::{makedev, minor};

    #[test]
    fn storage_is_private_only_if_every_layer_is_known_to_be() {
        let at_boot = [
            ("8:1 / / rw - ext4 /dev/sda1 rw", Private),
            ("0:40 / /home rw - btrfs /dev/sdc rw", Private),
            ("0:41 / /var rw - zfs rpool/var rw", Private),
            ("0:42 / /nfs rw - nfs4 nas:/export rw", Shared),
            ("8:48 / /cluster rw - ocfs2 /dev/sdd rw", Shared),
        ];
        let later = [
            ("8:1 /srv /bind rw - ext4 /dev/sda1 rw", Private),
            ("8:16 / /by-hand rw - ext4 /dev/sdb rw", Disk),
            ("43:100 / /volume rw - xfs /dev/nbd100 rw", Private),
            ("43:0 / /rbd-nbd rw - xfs /dev/nbd0 rw", Disk),
            ("253:0 / /luks-on-volume rw - ext4 /dev/dm-0 rw", Private),
            ("253:1 / /lvm-on-both rw - ext4 /dev/dm-1 rw", Disk),
            ("7:0 / /local-image rw - ext4 /dev/loop0 rw", Private),
            ("7:1 / /nfs-image rw - ext4 /dev/loop1 rw", Shared),
            ("7:2 / /hidden rw - ext4 /dev/loop2 rw", Shared),
            ("0:43 / /btrfs-volume rw - btrfs /dev/nbd100 rw", Private),
            ("0:44 / /btrfs-san rw - btrfs /dev/sde rw", Disk),
            ("0:45 / /same-pool rw - zfs rpool/srv rw", Private),
            ("0:46 / /other-pool rw - zfs san/srv rw", Disk),
            ("0:47 / /a rw - overlay overlay upperdir=/var/a", Private),
            ("0:48 / /b rw - overlay overlay upperdir=/by-hand/b", Disk),
            ("0:49 / /run rw - tmpfs tmpfs rw", Private),
            ("0:50 / /read-only ro - nfs4 nas:/export ro", Private),
            ("0:51 / /gluster rw - fuse.glusterfs a:/b rw", Shared),
            ("0:52 / /unknown rw - newfs none rw", Shared),
        ];
        let cases = [&at_boot[..], &later].concat();
        let table = String::from_iter(cases.iter().map(|(line, _)| format!("1 1 {line}\n")));
        let mounts = hotspare_os::mounts::parse(table.as_bytes());
        assert_eq!(mounts.len(), cases.len());

        let host = Host {
            boot_mounts: mounts[..at_boot.len()].to_vec(),
            mounts,
            describe: |device| match (major(device), minor(device)) {
                (43, 100) => Device::Fenced,
                (253, 0) => Device::Mapping(vec![makedev(43, 100)]),
                (253, 1) => Device::Mapping(vec![makedev(43, 100), makedev(8, 16)]),
                (7, 0) => Device::Image("/home/image".into()),
                (7, 1) => Device::Image("/nfs/image".into()),
                (7, 2) => Device::Image("/hidden/image".into()),
                _ => Device::Disk,
            },
            device_at: |path| path.ends_with("nbd100").then_some(makedev(43, 100)),
        };
        for (mount, (line, expected)) in host.mounts.iter().zip(cases) {
            assert_eq!(host.of_mount(mount), expected, "{line}");
        }
    }
}
