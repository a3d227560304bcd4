//! Detects another file system on one of a group's mount points.
//!
//! systemd considers a mount unit active if anything is mounted on its path, so the services would write to storage
//! that does not fail over. The check reads the mount table and never accesses a mount point, so it needs no privileges
//! and cannot block on a file server.

use crate::Result;
use hotspare_os::mounts::{self, MountEntry};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

/// The mounts of this process, oldest first.
pub struct MountTable(Vec<MountEntry>);

impl MountTable {
    /// Reads the current mounts.
    pub fn read() -> Result<MountTable> {
        mounts::read().map(MountTable)
    }

    /// Describes what `mount_point` shows instead of the file system on `device`. Returns `None` if it shows that file
    /// system, or if nothing is mounted on it.
    #[must_use]
    pub fn find_foreign(&self, mount_point: &str, device: &str) -> Option<String> {
        self.find_foreign_with(mount_point, device, device_number)
    }

    fn find_foreign_with(
        &self,
        mount_point: &str,
        device: &str,
        number_of: impl Fn(&str) -> Option<u64>,
    ) -> Option<String> {
        let newest = self
            .0
            .iter()
            .rposition(|entry| entry.target == Path::new(mount_point))?;
        let mount = &self.0[newest];
        let is_parent = |entry: &&MountEntry| {
            entry.target != Path::new("/") && Path::new(mount_point).starts_with(&entry.target)
        };
        if let Some(parent) = self.0[newest + 1..].iter().find(is_parent) {
            return Some(format!(
                "hidden by a later mount on {}",
                parent.target.display()
            ));
        }

        // btrfs has anonymous device numbers, so only the source of its mount names the device.
        let number = if mount.kind == "btrfs" {
            number_of(&mount.source)
        } else {
            Some(mount.device)
        };
        let is_expected = number.is_some() && number == number_of(device);
        (!is_expected).then(|| {
            format!(
                "{} ({}) is mounted instead of {device}",
                mount.source, mount.kind
            )
        })
    }
}

/// Returns the number of a block device.
fn device_number(path: &str) -> Option<u64> {
    let file = std::fs::metadata(path).ok()?;
    file.file_type().is_block_device().then(|| file.rdev())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "22 1 254:1 / / rw shared:1 - ext4 /dev/vda1 rw";
    const VOLUME: &str = "30 22 43:0 / /srv/data rw shared:7 master:1 - ext4 /dev/nbd0 rw";
    const TMPFS: &str = "31 22 0:40 / /srv/data rw - tmpfs other rw";
    const PARENT: &str = "32 22 0:41 / /srv rw - zfs pool/srv rw";

    fn find(lines: &[&str], device: &str) -> Option<String> {
        let number_of = |path: &str| match path {
            "/dev/hotspare/data" | "/dev/nbd0" => Some(nix::sys::stat::makedev(43, 0)),
            "/dev/vdc" => Some(nix::sys::stat::makedev(254, 32)),
            _ => None,
        };
        MountTable(mounts::parse(lines.join("\n").as_bytes())).find_foreign_with(
            "/srv/data",
            device,
            number_of,
        )
    }

    #[test]
    fn a_mount_point_must_show_its_device() {
        let cases: [(&[&str], bool); 14] = [
            (&[ROOT], false),
            (&[ROOT, PARENT], false),
            (&[ROOT, VOLUME], false),
            (&[VOLUME, ROOT], false),
            (&[PARENT, VOLUME], false),
            (&[TMPFS, VOLUME], false),
            (
                &[
                    VOLUME,
                    "31 30 0:40 / /srv/data/cache rw - tmpfs a rw",
                    "32 22 0:41 / /srv/da rw - tmpfs b rw",
                ],
                false,
            ),
            (&["30 22 43:0 /www /srv/data rw - ext4 /dev/nbd0 rw"], false),
            (&["30 22 0:50 / /srv/data rw - btrfs /dev/nbd0 rw"], false),
            (&[ROOT, TMPFS], true),
            (&[VOLUME, TMPFS], true),
            (&[VOLUME, PARENT], true),
            (
                &["30 22 254:1 /home/data /srv/data rw - ext4 /dev/vda1 rw"],
                true,
            ),
            (&["30 22 0:50 / /srv/data rw - btrfs /dev/vdc rw"], true),
        ];
        for (lines, is_foreign) in cases {
            assert_eq!(
                find(lines, "/dev/hotspare/data").is_some(),
                is_foreign,
                "{lines:?}"
            );
        }
    }

    #[test]
    fn every_mount_is_foreign_on_a_standby() {
        let missing = "/dev/hotspare/missing";
        assert_eq!(find(&[ROOT], missing), None);
        assert_eq!(
            find(&[TMPFS], missing).unwrap(),
            "other (tmpfs) is mounted instead of /dev/hotspare/missing"
        );
        assert!(find(&["30 22 0:50 / /srv/data rw - btrfs /dev/gone rw"], missing).is_some());
    }
}
