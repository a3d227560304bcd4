//! Finds the storage that a group's threads use, without accessing it.

use crate::storage::{Device, Host, Storage, mount_of};
use crate::thread::{OpenFile, Thread};
use hotspare_ipc::gate_files::GENERATED;
use hotspare_os::mounts::{self, MountEntry};
use hotspare_os::{files, paths};
use nix::sys::stat::{major, makedev, minor};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The storage of one file that a thread uses.
#[derive(Clone, Copy, Debug)]
pub struct Access {
    pub storage: Storage,
    pub is_writable: bool,
}

/// The mounts that the gate or any of the threads can see. A chrooted thread sees few or none of its own.
pub struct Survey {
    host: Host,
    by_mount_id: BTreeMap<u64, Storage>,
    by_device: BTreeMap<u64, Storage>,
}

impl Survey {
    pub fn new(threads: &[Thread]) -> Survey {
        let mut all = mounts::read().unwrap_or_default();
        let host = Host {
            mounts: all.clone(),
            boot_mounts: boot_mounts(all.clone()),
            describe: |device| {
                describe(format!("/sys/dev/block/{}:{}", major(device), minor(device)).as_ref())
            },
            device_at: |path| block_device(path, path),
        };

        let mut views = BTreeSet::new();
        for thread in threads {
            if views.insert(["ns/mnt", "root"].map(|name| thread.path(name).read_link().ok())) {
                all.extend(mounts::of_process(thread.id).unwrap_or_default());
            }
        }

        let mut by_mount_id = BTreeMap::new();
        let mut by_device = BTreeMap::new();
        for mount in all {
            let storage = host.of_mount(&mount);
            by_mount_id.insert(mount.id, storage);
            if mount.writable {
                by_device.insert(mount.device, storage);
            }
        }
        Survey {
            host,
            by_mount_id,
            by_device,
        }
    }

    /// Returns whether a thread that waits for nothing needs to be inspected, which is slow if it has many files.
    pub fn has_shared_mount(&self) -> bool {
        self.by_device.values().any(|it| *it == Storage::Shared)
    }

    /// Lists the storage of the thread's open files, and of its working directory if it is blocked.
    pub fn accesses(&self, thread: &Thread) -> Vec<Access> {
        let access = |storage, is_writable| Access {
            storage,
            is_writable,
        };
        let open_files = match thread.open_files() {
            Ok(open_files) => open_files,
            Err(error)
                if error.kind() == ErrorKind::PermissionDenied && thread.path("").exists() =>
            {
                return vec![access(Storage::Shared, true)];
            }
            Err(_) => return Vec::new(), // The thread has exited.
        };
        let mut accesses = Vec::from_iter(
            open_files
                .iter()
                .map(|file| access(self.of_file(file), file.is_writable)),
        );

        if thread.is_blocked()
            && let Ok(directory) = thread.path("cwd").read_link()
        {
            let table = mounts::of_process(thread.id).unwrap_or_default();
            let mount = mount_of(&table, &directory).or(mount_of(&self.host.mounts, &directory));
            accesses.extend(mount.map(|mount| access(self.host.of_mount(mount), false)));
            // The files that an exiting thread is closing are no longer listed.
            if !thread.has_files() && self.has_shared_mount() {
                accesses.push(access(Storage::Shared, false));
            }
        }
        accesses
    }

    fn of_file(&self, file: &OpenFile) -> Storage {
        if let Some(device) = block_device(&file.path, &file.link) {
            return self.host.of_device(device);
        }
        if let Some(storage) = self.by_mount_id.get(&file.mount_id) {
            return *storage;
        }

        // Its mount is detached, or outside every root directory. The flag avoids a request to a file server.
        match statx(
            CWD,
            &file.link,
            AtFlags::STATX_DONT_SYNC,
            StatxFlags::empty(),
        ) {
            Ok(stat) => {
                let device = makedev(stat.stx_dev_major.into(), stat.stx_dev_minor.into());
                match self.by_device.get(&device) {
                    Some(storage) => *storage,
                    None if stat.stx_dev_major != 0 => self.host.of_device(device),
                    None => Storage::Shared,
                }
            }
            Err(Errno::NOENT) => Storage::Private, // The file has been closed.
            Err(_) => Storage::Shared,
        }
    }
}

/// Returns the number of the device at `path`, to which `link` leads. Outside /dev, stat(2) could block.
fn block_device(path: &Path, link: &Path) -> Option<u64> {
    if !path.starts_with("/dev") && !path.starts_with("/proc/self/root/dev") {
        return None;
    }
    let metadata = link.metadata().ok()?;
    metadata
        .file_type()
        .is_block_device()
        .then(|| metadata.rdev())
}

/// The mount units that are enabled. The gate lists them before it opens, because the disk may hang later.
pub static ENABLED_MOUNTS: LazyLock<BTreeSet<String>> =
    LazyLock::new(|| boot_units("/etc/systemd/system"));

fn boot_units(directory: &str) -> BTreeSet<String> {
    let mut units = BTreeSet::new();
    for target in ["local-fs", "remote-fs", "multi-user"] {
        for kind in ["requires", "wants"] {
            units.extend(files::names(format!("{directory}/{target}.target.{kind}")));
        }
    }
    units.retain(|unit| unit.ends_with(".mount"));
    units
}

/// Selects the mounts that /etc/fstab or an enabled unit makes in both roles.
fn boot_mounts(mut table: Vec<MountEntry>) -> Vec<MountEntry> {
    let mut units = &boot_units(GENERATED) | &ENABLED_MOUNTS;
    units.retain(|unit| !Path::new(&format!("{GENERATED}/{unit}.d/50-hotspare.conf")).exists());
    table.retain(|mount| {
        let target = mount.target.to_string_lossy();
        target == "/" || units.contains(&hotspare_config::unit_of_path(&target, "mount"))
    });
    table
}

/// Describes the block device with this sysfs directory.
fn describe(directory: &Path) -> Device {
    let Ok(mut disk) = directory.canonicalize() else {
        return Device::Fenced;
    };
    if disk.join("partition").exists() {
        disk.pop();
    }

    let name = disk.file_name().unwrap_or_default().display();
    let is_volume = Path::new(&format!("{}/{name}.device", paths::REPLICAS_DIR)).exists()
        || files::read_or_empty(disk.join("backend")).starts_with("hotspare/");
    if is_volume || files::value(disk.join("size")) == Some(0) {
        return Device::Fenced;
    }
    if let Some(file) = files::value(disk.join("loop/backing_file")) {
        return Device::Image(file);
    }

    let number = |lower: PathBuf| {
        let text = files::read_or_empty(lower.join("dev"));
        let (major, minor) = text.trim().split_once(':')?;
        Some(makedev(major.parse().ok()?, minor.parse().ok()?))
    };
    let lower: Option<Vec<u64>> = files::list(disk.join("slaves")).map(number).collect();
    match lower {
        Some(lower) if !lower.is_empty() => Device::Mapping(lower),
        _ => Device::Disk,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_nbd_device_is_a_volume() {
        let sys = tempfile::tempdir().unwrap();
        let describe_with = |name: &str, attribute: &str, value: &str| {
            let file = sys.path().join(name).join(attribute);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, value).unwrap();
            describe(&sys.path().join(name))
        };
        assert!(matches!(
            describe_with("nbd0", "backend", "rbd\n"),
            Device::Disk
        ));
        assert!(matches!(
            describe_with("nbd1", "backend", "hotspare/data\n"),
            Device::Fenced
        ));
        assert!(matches!(
            describe_with("nbd1/p1", "partition", "1\n"),
            Device::Fenced
        ));
        let mapping = describe_with("dm-0", "slaves/sdb/dev", "8:16\n");
        assert!(matches!(mapping, Device::Mapping(lower) if lower == [makedev(8, 16)]));
    }

    #[test]
    fn a_file_on_an_invisible_mount_is_resolved_by_its_device_or_else_shared() {
        let file = OpenFile {
            link: "/proc/version".into(),
            path: "/jail/version".into(),
            mount_id: u64::MAX,
            is_writable: true,
        };
        let mut survey = Survey::new(&[]);
        assert_eq!(survey.of_file(&file), Storage::Private);
        survey.by_device.clear();
        assert_eq!(survey.of_file(&file), Storage::Shared);
    }
}
