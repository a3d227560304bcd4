//! Finds the local users and aliases of block devices.

use hotspare_config::Config;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Describes the mounts, holders and processes that use `device` or its file system.
pub fn users(device: &Path) -> Vec<String> {
    used_by(device).into_iter().map(|(user, _)| user).collect()
}

/// Like [`users`], but also returns a path into the file system for users that do not open the device itself.
pub fn used_by(device: &Path) -> Vec<(String, Option<PathBuf>)> {
    let Ok(number) = fs::metadata(device).map(|device| device.rdev()) else {
        return Vec::new();
    };
    let (major, minor) = (nix::sys::stat::major(number), nix::sys::stat::minor(number));
    let place = format!("{major}:{minor}");
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mounts = mounts.lines().filter_map(|line| {
        let mut words = line.split(' ');
        let at =
            (words.nth(2)? == place).then(|| words.nth(1).unwrap_or("?").replace("\\040", " "))?;
        Some((format!("mounted on {at}"), Some(PathBuf::from(at))))
    });
    let processes = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|process| {
            let pid = process
                .file_name()
                .into_string()
                .ok()
                .filter(|pid| pid.bytes().all(|c| c.is_ascii_digit()))?;
            let files = fs::read_dir(process.path().join("fd"))
                .into_iter()
                .flatten()
                .flatten()
                .map(|file| file.path());
            let places = ["cwd", "root", "exe"].map(|link| process.path().join(link));
            let (path, of) = places.into_iter().chain(files).find_map(|path| {
                // Use cached attributes, so that an unreachable file server cannot block the scan.
                let is = statx(
                    CWD,
                    &path,
                    AtFlags::STATX_DONT_SYNC,
                    StatxFlags::BASIC_STATS,
                )
                .ok()?;
                let on_it = (is.stx_dev_major, is.stx_dev_minor) == (major as u32, minor as u32);
                let device = (is.stx_rdev_major, is.stx_rdev_minor) == (major as u32, minor as u32);
                (on_it || device).then_some((path, on_it))
            })?;
            let command = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            Some((
                format!("open in pid {pid} ({})", command.trim()),
                Some(path).filter(|_| of),
            ))
        });
    let holders = fs::read_dir(format!("/sys/dev/block/{place}/holders"))
        .into_iter()
        .flatten()
        .flatten()
        .map(|holder| {
            let name = fs::read_to_string(holder.path().join("dm/name")).unwrap_or_default();
            (
                format!("held by {} {}", holder.file_name().display(), name.trim())
                    .trim_end()
                    .to_owned(),
                None,
            )
        });
    mounts.chain(holders).chain(processes).collect()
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
/// # Errors
/// Describes the first alias found.
pub fn check_distinct_storage(config: &Config, me: &str) -> Result<(), String> {
    let served = fs::read_dir(DEVICE_DIRECTORY)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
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
