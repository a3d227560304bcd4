//! Detects another file system on one of a group's mount points.
//!
//! systemd considers a mount unit active if anything is mounted on its path, so the services would write to storage
//! that does not fail over. The check reads the mount table and never accesses a mount point, so it needs no privileges
//! and cannot block on a file server.

use crate::{Exit, Failure};
use nix::sys::stat::{major, minor};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

const MOUNTINFO: &str = "/proc/self/mountinfo";

/// The mounts of this process, oldest first.
pub struct MountTable(Vec<MountEntry>);

struct MountEntry {
    /// The device number as MAJOR:MINOR.
    number: String,
    /// Octal escapes are not decoded, because no configured path has a character that needs one.
    target: String,
    kind: String,
    source: String,
}

impl MountTable {
    /// Reads the current mounts.
    ///
    /// # Errors
    /// Fails if the mount table cannot be read.
    pub fn read() -> Result<MountTable, Failure> {
        let text = std::fs::read(MOUNTINFO)
            .map_err(Exit::OsErr.context(format!("cannot read {MOUNTINFO}")))?;
        Ok(MountTable::parse(&String::from_utf8_lossy(&text)))
    }

    fn parse(text: &str) -> MountTable {
        let entry = |line: &str| {
            let fields: Vec<&str> = line.split(' ').collect();
            let [_, _, number, _, target, .., kind, source, _] = fields[..] else {
                return None;
            };
            Some(MountEntry {
                number: number.into(),
                target: target.into(),
                kind: kind.into(),
                source: source.into(),
            })
        };
        MountTable(text.lines().filter_map(entry).collect())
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
        number_of: impl Fn(&str) -> Option<String>,
    ) -> Option<String> {
        let newest = self
            .0
            .iter()
            .rposition(|entry| entry.target == mount_point)?;
        let mount = &self.0[newest];
        let is_parent = |entry: &&MountEntry| {
            entry.target != "/" && Path::new(mount_point).starts_with(&entry.target)
        };
        if let Some(parent) = self.0[newest + 1..].iter().find(is_parent) {
            return Some(format!("hidden by a later mount on {}", parent.target));
        }
        // btrfs has anonymous device numbers, so only the source of its mount names the device.
        let number = if mount.kind == "btrfs" {
            number_of(&mount.source)
        } else {
            Some(mount.number.clone())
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

/// Returns the number of a block device as MAJOR:MINOR.
fn device_number(path: &str) -> Option<String> {
    let device = std::fs::metadata(path)
        .ok()
        .filter(|file| file.file_type().is_block_device())?
        .rdev();
    Some(format!("{}:{}", major(device), minor(device)))
}

/// Fails if one of `mounts`, each given as DIR=DEVICE, shows another file system. The units of the group assert
/// themselves that something is mounted.
pub fn verify(group: &str, mounts: &[String]) -> Result<Exit, Failure> {
    let table = MountTable::read()?;
    for mount in mounts {
        let Some((mount_point, device)) = mount.split_once('=') else {
            return Err(Failure::new(
                Exit::Usage,
                format!("invalid mount \"{mount}\": expected DIR=DEVICE"),
            ));
        };
        if let Some(cause) = table.find_foreign(mount_point, device) {
            let message = format!(
                "cannot start group {group} on {mount_point}: {cause}\n\
                 Unmount the other file system, and remove the fstab entry or unit that mounts it."
            );
            return Err(Failure::new(Exit::No, message));
        }
    }
    Ok(Exit::Done)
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
            "/dev/hotspare/data" | "/dev/nbd0" => Some("43:0".to_owned()),
            "/dev/vdc" => Some("254:32".to_owned()),
            _ => None,
        };
        MountTable::parse(&lines.join("\n")).find_foreign_with("/srv/data", device, number_of)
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

    #[test]
    fn refuses_a_real_foreign_mount() {
        let exit = |mount: &str| {
            verify("shop", &[mount.to_owned()]).unwrap_or_else(|failure| failure.exit)
        };
        assert_eq!(exit("/proc=/dev/hotspare/data"), Exit::No);
        assert_eq!(exit("/nowhere=/dev/hotspare/data"), Exit::Done);
        assert_eq!(exit("/proc"), Exit::Usage);
    }
}
