//! Decides whether processes that are killed or frozen can still affect another node.
//!
//! They run no more user code, however long they take to free their memory or wait for a disk. Their addresses are
//! gone, and replicas reject the writes of an earlier epoch. What remains is storage that other nodes use as well.

use crate::slice::Slice;
use hotspare_core::Timestamp;
use hotspare_ipc::gate_files::GENERATED;
use hotspare_os::files;
use hotspare_os::mounts::{self, MountEntry};
use nix::sys::stat::{major, minor};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Killed processes that outlast this are stuck. They block the stop commands and the stop proof until a reset.
const EXIT_TIMEOUT: Duration = Duration::from_secs(300);
/// Prefixes of the types of network and cluster file systems.
const SHARED_FILE_SYSTEMS: [&str; 12] = [
    "9p", "afs", "beegfs", "ceph", "cifs", "fuse", "gfs2", "lustre", "nfs", "ocfs2", "smb",
    "virtiofs",
];
/// File systems with those prefixes that are local.
const LOCAL_FILE_SYSTEMS: [&str; 4] = ["fuse.lxcfs", "fuseblk", "fusectl", "nfsd"];
/// Parts of the sysfs paths of volumes and of disk images.
const OWN_DISKS: [&str; 3] = ["/nbd", "/ublk", "/loop"];

/// The processes that have not exited since a kill.
pub struct Remnants {
    killed_at: Timestamp,
    can_act: bool,
}

impl Remnants {
    pub fn new(killed_at: Timestamp) -> Self {
        Self {
            killed_at,
            can_act: true,
        }
    }

    /// Returns whether they justify a reset. A killed process opens nothing, so one that is harmless stays so.
    pub fn need_reset(&mut self, slice: &Slice, now: Timestamp) -> bool {
        self.can_act = self.can_act && can_act(slice);
        self.can_act || now.any_past(self.killed_at.plus(EXIT_TIMEOUT))
    }

    /// Returns how long to wait before the next check.
    pub fn pause(&self) -> Duration {
        Duration::from_millis(if self.can_act { 1 } else { 10 })
    }
}

/// Returns whether a halted thread of the group may still write to shared storage, or cannot be inspected.
pub fn can_act(slice: &Slice) -> bool {
    let private = boot_devices();
    let mut seen = BTreeSet::new();
    slice.threads().is_none_or(|threads| {
        threads.into_iter().filter_map(Thread::read).any(|thread| {
            // The threads of a process share its files.
            let key = (
                thread.field("Tgid").to_owned(),
                thread.is_blocked(),
                thread.has_files(),
            );
            seen.insert(key) && thread.uses_shared_storage(&private)
        })
    })
}

pub struct Thread {
    pub id: i32,
    status: String,
}

impl Thread {
    /// Returns `None` if the thread has exited.
    pub fn read(id: i32) -> Option<Thread> {
        let status = std::fs::read(format!("/proc/{id}/status")).ok()?;
        Some(Thread {
            id,
            status: String::from_utf8_lossy(&status).into(),
        })
    }

    /// Returns a field of proc_pid_status(5).
    pub fn field(&self, name: &str) -> &str {
        field(&self.status, name)
    }

    pub fn is_blocked(&self) -> bool {
        self.field("State").starts_with('D')
    }

    fn has_files(&self) -> bool {
        self.field("FDSize") != "0"
    }

    /// Closing a file flushes it to a network file system. A disk only gets the requests that a thread waits for.
    fn uses_shared_storage(&self, private: &[u64]) -> bool {
        let table = mounts::of_process(self.id).unwrap_or_default();
        // Nothing shows what a thread waits for, and it can write through a path or sync a read-only descriptor.
        let is_on_shared_disk =
            |it: &MountEntry| it.writable && is_shared_device(it.device, private);
        if self.is_blocked() && table.iter().any(is_on_shared_disk) {
            return true;
        }

        let shared = table.iter().filter(|it| is_shared_mount(it));
        let shared: Vec<String> = shared.map(|it| it.id.to_string()).collect();
        if !self.has_files() {
            return self.is_blocked() && !shared.is_empty(); // it may be waiting for that flush
        }
        if shared.is_empty() && !self.is_blocked() {
            return false;
        }

        let process = PathBuf::from(format!("/proc/{}", self.id));
        let descriptors = match std::fs::read_dir(process.join("fdinfo")) {
            Ok(descriptors) => descriptors,
            Err(error) => return error.kind() == ErrorKind::PermissionDenied && process.exists(),
        };
        descriptors.flatten().any(|descriptor| {
            let info = files::read_or_empty(descriptor.path());
            let link = process.join("fd").join(descriptor.file_name());
            let is_writable = field(&info, "flags").ends_with(['1', '2']);
            (is_writable || self.is_blocked())
                && (shared.iter().any(|id| id == field(&info, "mnt_id"))
                    || (self.is_blocked() && leads_to_shared_device(&link, private)))
        })
    }
}

fn field<'a>(text: &'a str, name: &str) -> &'a str {
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().trim()
}

fn is_shared_mount(mount: &MountEntry) -> bool {
    mount.writable
        && SHARED_FILE_SYSTEMS
            .iter()
            .any(|kind| mount.kind.starts_with(kind))
        && !LOCAL_FILE_SYSTEMS.contains(&mount.kind.as_str())
}

/// Only files in /dev are examined, because stat(2) can block elsewhere.
fn leads_to_shared_device(link: &Path, private: &[u64]) -> bool {
    link.read_link().is_ok_and(|path| path.starts_with("/dev"))
        && link.metadata().is_ok_and(|it| {
            it.file_type().is_block_device() && is_shared_device(it.rdev(), private)
        })
}

/// Lists the devices that are mounted at boot. A standby mounts them too, so each node has its own.
fn boot_devices() -> Vec<u64> {
    let is_in_fstab = |mount: &MountEntry| {
        let unit = hotspare_config::unit_of_path(&mount.target.to_string_lossy(), "mount");
        ["requires", "wants"]
            .iter()
            .any(|kind| Path::new(&format!("{GENERATED}/local-fs.target.{kind}/{unit}")).exists())
    };
    let table = mounts::read().unwrap_or_default().into_iter();
    table
        .filter(|it| it.target == Path::new("/") || is_in_fstab(it))
        .map(|it| it.device)
        .collect()
}

/// Nothing shows whether a hypervisor or a SAN shares a disk, so every disk counts that is not known to be private.
fn is_shared_device(device: u64, private: &[u64]) -> bool {
    major(device) != 0
        && !private.contains(&device)
        && is_shared_disk(format!("/sys/dev/block/{}:{}", major(device), minor(device)).into())
}

/// Returns whether the disk with this sysfs directory rests on anything but volumes. One that is gone takes no writes.
fn is_shared_disk(directory: PathBuf) -> bool {
    let Ok(path) = directory.canonicalize() else {
        return false;
    };
    let mut lower = files::list(path.join("slaves")).peekable();
    match lower.peek() {
        Some(_) => lower.any(is_shared_disk),
        None => !OWN_DISKS
            .iter()
            .any(|part| path.to_string_lossy().contains(part)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writable_network_file_systems_are_shared() {
        for (kind, writable, expected) in [
            ("nfs4", true, true),
            ("fuse.glusterfs", true, true),
            ("nfs4", false, false),
            ("nfsd", true, false),
            ("ext4", true, false),
        ] {
            let mount = MountEntry {
                kind: kind.into(),
                writable,
                ..Default::default()
            };
            assert_eq!(is_shared_mount(&mount), expected, "{kind}");
        }
    }

    #[test]
    fn a_mapping_is_shared_if_a_disk_below_it_is() {
        for (disk, expected) in [
            ("host3/session1/block/sdb", true),
            ("virtual/block/nbd0", false),
        ] {
            let sys = tempfile::tempdir().unwrap();
            let [disk, slaves] = [disk, "dm-0/slaves"].map(|name| sys.path().join(name));
            std::fs::create_dir_all(&disk).unwrap();
            std::fs::create_dir_all(&slaves).unwrap();
            std::os::unix::fs::symlink(disk, slaves.join("disk")).unwrap();
            assert_eq!(is_shared_disk(sys.path().join("dm-0")), expected);
        }
    }
}
