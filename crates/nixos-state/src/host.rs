//! Access to the node, which the tests replace.

use hotspare_config::parts::Parts;
use hotspare_os::mounts::{self, MountEntry};
use hotspare_os::{files, prelude::*};
use std::path::{Path, PathBuf};

pub trait Host {
    /// Returns the path of a file of hotspare or of the operating system.
    fn path(&self, path: &str) -> PathBuf;

    /// Returns the device of the file system that is mounted on `path`, if it is a mount point.
    fn mounted_device(&self, path: &Path) -> Option<u64>;

    fn established(&self, group: &str) -> Parts;

    fn is_mount_point(&self, path: &str) -> bool {
        self.mounted_device(Path::new(path)).is_some()
    }

    fn boot_id(&self) -> String {
        files::value(self.path("/proc/sys/kernel/random/boot_id")).unwrap_or_default()
    }

    /// Returns a file system in fstab that contains `directory` and is not mounted, as with `nofail` during a boot.
    fn missing_disk(&self, directory: &Path) -> Option<PathBuf> {
        files::read_or_empty(self.path("/etc/fstab"))
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'))
            .filter_map(|line| line.split_whitespace().nth(1))
            .map(|target| mounts::unescape(target.as_bytes()))
            .filter(|disk| disk != Path::new("/") && disk != directory)
            .find(|disk| directory.starts_with(disk) && self.mounted_device(disk).is_none())
    }
}

/// This machine, with the mounts that it had when it was read.
#[derive(Default)]
pub struct LocalHost {
    mounts: Vec<MountEntry>,
}

impl LocalHost {
    pub fn read() -> Result<LocalHost> {
        mounts::read().map(|mounts| LocalHost { mounts })
    }
}

impl Host for LocalHost {
    fn path(&self, path: &str) -> PathBuf {
        path.into()
    }

    fn mounted_device(&self, path: &Path) -> Option<u64> {
        let find = |path: &Path| self.mounts.iter().rfind(|entry| entry.target == path);
        let entry = find(path).or_else(|| find(&path.canonicalize().ok()?))?;
        Some(entry.device)
    }

    fn established(&self, group: &str) -> Parts {
        hotspare_ipc::deployment::established(group)
    }
}
