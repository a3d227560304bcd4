//! Removes the mounts and devices that are stacked on a volume's device. A dead mapping keeps its name and a dead mount
//! its mount point, so either would break the next takeover.

use super::ioctl;
use super::topology::{self, BlockDevice};
use hotspare_daemon::block;
use hotspare_os::Run;
use hotspare_os::cmd;
use hotspare_os::files;
use hotspare_os::mounts::MountEntry;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Removes everything on top of `root`, and describes what could not be removed.
pub fn tear_down(root: &BlockDevice) -> Vec<String> {
    let devices = topology::top_down(root);
    let mounts = || {
        topology::mounts("self")
            .into_iter()
            .filter(|mount| devices.iter().any(|device| device.backs(mount)))
    };
    for mount in mounts() {
        let _ = unmount(&mount); // it may have gone with its parent; the result is checked below
    }

    let mut leftovers: Vec<String> = mounts()
        .map(|mount| format!("cannot unmount {}", mount.target.display()))
        .collect();
    for device in &devices {
        if let Err(error) = remove(device)
            && device.sysfs().exists()
        {
            let name = device
                .attribute("dm/name")
                .unwrap_or_else(|| device.name.clone());
            let mut users = block::users(&device.node());
            users.extend(other_namespace(device).map(|(user, _)| user));
            let cause = if users.is_empty() {
                error.to_string()
            } else {
                users.join(", ")
            };
            leftovers.push(format!("cannot remove {name}: {cause}"));
        }
    }
    leftovers
}

/// Finds a process in another mount namespace that has `device` mounted. Returns a description and a path into the mount.
pub fn other_namespace(device: &BlockDevice) -> Option<(String, PathBuf)> {
    let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/mnt")).ok();
    let mut seen = std::collections::BTreeSet::from([None, namespace("self")]);
    files::names("/proc")
        .filter(|pid| seen.insert(namespace(pid)))
        .find_map(|pid| {
            let mount = topology::mounts(&pid)
                .into_iter()
                .find(|mount| device.backs(mount))?;
            let path = Path::new("/proc")
                .join(&pid)
                .join("root")
                .join(mount.target.strip_prefix("/").ok()?);
            Some((format!("mounted in the namespace of pid {pid}"), path))
        })
}

/// Unmounts lazily, unless another file system covers the mount.
fn unmount(mount: &MountEntry) -> io::Result<()> {
    let top = File::options()
        .read(true)
        .custom_flags(nix::libc::O_PATH)
        .open(&mount.target)?;
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", top.as_raw_fd()))?;
    if info.lines().any(|line| {
        line.strip_prefix("mnt_id:")
            .is_some_and(|id| id.trim().parse() == Ok(mount.id))
    }) {
        ioctl::detach_mount(&top)?;
    }
    Ok(())
}

/// Removes a stacked device. The volume's own device and partitions need nothing.
fn remove(device: &BlockDevice) -> io::Result<()> {
    if let Some(name) = device.attribute("dm/name") {
        cmd!("dmsetup", "remove", "--", name).read()?;
    } else if device.sysfs().join("loop").exists() {
        ioctl::detach_loop(&File::open(device.node())?)?;
    } else if device.sysfs().join("md").exists() {
        fs::write(device.sysfs().join("md/array_state"), "clear")?;
    }
    Ok(())
}
