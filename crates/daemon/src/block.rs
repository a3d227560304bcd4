//! Finds the local users and aliases of block devices.

use hotspare_config::Config;
use hotspare_os::{files, mounts};
use rustix::fs::{AtFlags, CWD, StatxFlags, major, makedev, minor, statx};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// A mount, stacked device or process that uses a block device.
pub struct DeviceUser {
    pub description: String,
    /// A path into the file system, unless it has opened the device itself.
    pub path: Option<PathBuf>,
    pub is_process: bool,
}

/// Describes the mounts, holders and processes that use `device` or its file system.
pub fn users(device: &Path) -> Vec<String> {
    used_by(device)
        .into_iter()
        .map(|user| user.description)
        .collect()
}

/// Lists the users of `device` or its file system.
pub fn used_by(device: &Path) -> Vec<DeviceUser> {
    let Ok(number) = fs::metadata(device).map(|device| device.rdev()) else {
        return Vec::new();
    };

    let mounts = mounts::read()
        .unwrap_or_default()
        .into_iter()
        .filter(|mount| mount.device == number)
        .map(|mount| DeviceUser {
            description: format!("mounted on {}", mount.target.display()),
            path: Some(mount.target),
            is_process: false,
        });

    let directory = format!("/sys/dev/block/{}:{}/holders", major(number), minor(number));
    let holders = files::names(&directory).map(|holder| {
        let name = files::read_or_empty(format!("{directory}/{holder}/dm/name"));
        DeviceUser {
            description: format!("held by {holder} {name}").trim_end().into(),
            path: None,
            is_process: false,
        }
    });

    let processes =
        files::names("/proc").filter_map(|pid| use_by_process(pid.parse().ok()?, number));
    mounts.chain(holders).chain(processes).collect()
}

fn use_by_process(pid: u32, device: u64) -> Option<DeviceUser> {
    let process = PathBuf::from(format!("/proc/{pid}"));
    let places = ["cwd", "root", "exe"].map(|link| process.join(link));
    let mut paths = places.into_iter().chain(files::list(process.join("fd")));
    let path = paths.find_map(|path| {
        // Use cached attributes, so that an unreachable file server cannot block the scan.
        let stat = statx(
            CWD,
            &path,
            AtFlags::STATX_DONT_SYNC,
            StatxFlags::BASIC_STATS,
        )
        .ok()?;
        let is_on_device = makedev(stat.stx_dev_major, stat.stx_dev_minor) == device;
        let is_device = makedev(stat.stx_rdev_major, stat.stx_rdev_minor) == device;
        (is_on_device || is_device).then_some(is_on_device.then_some(path))
    })?;

    let command = files::read_or_empty(process.join("comm"));
    Some(DeviceUser {
        description: format!("open in pid {pid} ({})", command.trim()),
        path,
        is_process: true,
    })
}

/// The directory with the names that disks keep across reboots.
pub const STABLE_NAMES: &str = "/dev/disk/by-id";

/// Maps kernel names such as /dev/sdb to the best of their links in `directory`.
pub fn stable_names(directory: &Path) -> BTreeMap<String, String> {
    // The name of a physical volume comes from its content, which a replica overwrites.
    let mut names = Vec::from_iter(files::names(directory).filter(|it| !it.starts_with("lvm-pv-")));
    let is_worldwide = |name: &str| name.starts_with("wwn-") || name.starts_with("nvme-eui.");
    // Later entries win. The longest name is the most specific one, for example with an NVMe namespace.
    names.sort_by_key(|name| (is_worldwide(name), name.len(), name.clone()));
    let entry = |name: &String| {
        let link = directory.join(name);
        let device = fs::canonicalize(&link).ok()?;
        Some((device.to_str()?.into(), link.to_str()?.into()))
    };
    names.iter().filter_map(entry).collect()
}

/// The directory in which volume devices appear.
const DEVICE_DIRECTORY: &str = "/dev/hotspare";

/// Identifies a block device or file regardless of its path.
#[derive(PartialEq)]
enum StorageId {
    Device(u64),
    File { device: u64, inode: u64 },
}

fn storage_id(path: &Path) -> Option<StorageId> {
    let found = fs::metadata(path).ok()?;
    let device = found.file_type().is_block_device();
    Some(if device {
        StorageId::Device(found.rdev())
    } else {
        StorageId::File {
            device: found.dev(),
            inode: found.ino(),
        }
    })
}

/// Verifies that no backing device or metadata file of the local node `me` is an alias of other configured storage.
/// Missing paths are ignored.
///
/// Describes the first alias found.
pub fn check_distinct_storage(config: &Config, me: &str) -> Result<(), String> {
    let served = files::list(DEVICE_DIRECTORY);
    let served = served.map(|path| (format!("the volume device {}", path.display()), path));
    let shared = config.groups_of(me).flat_map(|group| &group.shared);
    let shared = shared.map(|disk| {
        (
            format!("the shared disk {}", disk.device.display()),
            disk.device.clone(),
        )
    });
    let mut seen: Vec<(String, StorageId)> = served
        .chain(shared)
        .filter_map(|(what, path)| Some((what, storage_id(&path)?)))
        .collect();
    for (_, volume) in config.volumes() {
        let Some(place) = volume.backings.get(me) else {
            continue;
        };
        for path in [Some(&place.path), place.metadata.as_ref()]
            .into_iter()
            .flatten()
        {
            let Some(it) = storage_id(path) else { continue };
            if let Some((other, _)) = seen.iter().find(|(_, known)| *known == it) {
                let (shown, name) = (path.display(), &volume.name);
                return Err(format!(
                    "volume {name}: {shown} is the same as {other}; use a separate device or file"
                ));
            }
            seen.push((format!("{} of volume {}", path.display(), volume.name), it));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stable_name_identifies_the_disk_and_not_its_content() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        fs::create_dir(root.join("by-id")).unwrap();
        for (link, device) in [
            ("wwn-1", "sdb"),
            ("ata-MODEL_SERIAL", "sdb"),
            ("virtio-data", "vdb"),
            ("lvm-pv-uuid-abcdef", "vdb"),
            ("lvm-pv-uuid-ghijkl", "vdc"),
        ] {
            fs::write(root.join(device), "").unwrap();
            std::os::unix::fs::symlink(format!("../{device}"), root.join("by-id").join(link))
                .unwrap();
        }
        let path = |name: &str| root.join(name).display().to_string();
        let expected = [("sdb", "by-id/wwn-1"), ("vdb", "by-id/virtio-data")];
        assert_eq!(
            stable_names(&root.join("by-id")),
            expected
                .map(|(device, link)| (path(device), path(link)))
                .into()
        );
    }

    #[test]
    fn aliased_backing_paths_are_detected() {
        let directory = tempfile::tempdir().unwrap();
        let place = |name: &str| directory.path().join(name);
        fs::write(place("one"), "").unwrap();
        std::os::unix::fs::symlink("one", place("link")).unwrap();
        let text = include_str!("../../../kdl-examples/two-volumes.kdl");
        let config = |one: &str, other: &str| {
            let mut config = Config::parse("two-volumes.kdl", text).unwrap();
            for (volume, name) in config.groups[0].volumes.iter_mut().zip([one, other]) {
                volume.backings.get_mut("alpha").unwrap().path = place(name);
            }
            config
        };
        let refused = check_distinct_storage(&config("one", "link"), "alpha").unwrap_err();
        assert!(
            refused.contains("link is the same as") && refused.contains("one of volume"),
            "{refused}"
        );
        assert_eq!(
            check_distinct_storage(&config("one", "other"), "alpha"),
            Ok(()),
            "a missing path is ignored"
        );
        assert_eq!(
            check_distinct_storage(&config("one", "link"), "beta"),
            Ok(()),
            "other nodes' paths are ignored"
        );
    }

    #[test]
    fn a_process_with_the_device_open_is_found() {
        let _open = fs::File::open("/dev/null").unwrap();
        let me = format!("open in pid {} (", std::process::id());
        assert!(
            users(Path::new("/dev/null"))
                .iter()
                .any(|user| user.starts_with(&me)),
            "{:?}",
            users(Path::new("/dev/null"))
        );
        assert_eq!(
            users(Path::new("/dev/no-such-device")),
            Vec::<String>::new()
        );
    }
}
