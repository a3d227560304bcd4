//! Checks that a standby could open its disks and volumes. Replication needs neither drivers nor keys, and an idle
//! standby does not touch its disks.

use super::problem;
use crate::Finding;
use crate::volumes::missing_driver;
use hotspare_config::{Group, Volume};
use hotspare_os::prelude::*;
use hotspare_os::process::{self, output};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(30);
const BLOCK_BYTES: usize = 4096;
/// The default size of a LUKS2 header with its key slots.
const LUKS_HEADER_BYTES: usize = 16 << 20;
const BTRFS_SUPERBLOCK: usize = 64 << 10;
/// The exit status of cryptsetup(8) for a key that opens no slot.
const WRONG_KEY: i32 = 2;

pub fn problems(group: &Group, me: &str) -> Vec<Finding> {
    let disks = group.shared.iter().filter_map(|disk| {
        Some(
            check_shared(group, &disk.device)
                .err()?
                .about("shared disk"),
        )
    });
    let volumes = group.volumes.iter().filter_map(|volume| {
        Some(
            check(group, volume, me)
                .err()?
                .about(format!("volume {}", volume.name)),
        )
    });
    disks.chain(volumes).collect()
}

/// Looks for mounts and holders, because an exclusive open could fail a takeover at the same moment.
fn check_shared(group: &Group, device: &Path) -> Result<(), Finding> {
    read_head(device, BLOCK_BYTES)?;
    let mut users = hotspare_daemon::block::used_by(device).into_iter();
    let user = users
        .find(|user| user.path.is_some() || !user.is_process)
        .map(|user| user.description);

    // btrfs has anonymous device numbers, so only the source of its mount names the disk.
    let by_source = || {
        let place = output(
            "findmnt",
            &[
                "--first-only",
                "--noheadings",
                "--output=TARGET",
                "--source",
                device.to_str()?,
            ],
        )?;
        Some(format!("mounted on {}", place.trim()))
    };
    match user.or_else(by_source) {
        Some(user) if !hotspare_ipc::health::runs_here(&group.name) => Err(problem(
            format!("{} is {user}", device.display()),
            "unmount or release it",
        )),
        _ => Ok(()),
    }
}

/// Fails if this machine lacks a driver or a program that opens `volume`.
pub fn check_drivers(volume: &Volume) -> Result<(), Finding> {
    // A container cannot see which modules its host has.
    if !Path::new("/run/systemd/container").exists()
        && let Some(cause) = missing_driver(volume)
    {
        return Err(problem(cause, "install the modules of the running kernel"));
    }

    let stack = &volume.stack;
    for (tool, is_needed) in [
        ("cryptsetup", stack.key_file.is_some()),
        ("lvm", stack.volume_group.is_some()),
    ] {
        if is_needed && process::find_tool(tool).is_none() {
            return Err(problem(
                format!("{tool} is not installed"),
                format!("install {tool}"),
            ));
        }
    }
    Ok(())
}

fn check(group: &Group, volume: &Volume, me: &str) -> Result<(), Finding> {
    check_drivers(volume)?;

    // The replica reports missing storage itself.
    let Some(backing) = volume
        .backings
        .get(me)
        .filter(|backing| backing.path.exists())
    else {
        return Ok(());
    };
    if volume
        .direct_mount()
        .is_some_and(|mount| mount.kind == "btrfs")
    {
        let head = read_head(&backing.path, BTRFS_SUPERBLOCK + BLOCK_BYTES)?;
        if blocks_btrfs(&head, Path::new("/sys/fs/btrfs"))
            && !hotspare_ipc::health::runs_here(&group.name)
        {
            return Err(problem(
                "a copy of its file system is mounted, and this kernel cannot mount both",
                "unmount the copy (findmnt -t btrfs)",
            ));
        }
    }
    let Some(key) = &volume.stack.key_file else {
        return read_head(&backing.path, BLOCK_BYTES).map(drop);
    };
    test_key(key, &read_head(&backing.path, LUKS_HEADER_BYTES)?).map_err(|error| {
        problem(
            format!("cannot use the key file {}: {error}", key.display()),
            "copy it from the primary",
        )
    })
}

/// Returns whether a file system with the UUID in `head` is mounted, on a kernel that mounts each UUID only once.
fn blocks_btrfs(head: &[u8], sysfs: &Path) -> bool {
    let Some(uuid) = head.get(BTRFS_SUPERBLOCK + 32..BTRFS_SUPERBLOCK + 48) else {
        return false;
    };
    let uuid = String::from_iter(uuid.iter().map(|byte| format!("{byte:02x}")));
    let is_named = |path: &Path| path.to_string_lossy().replace('-', "").ends_with(&uuid);
    !sysfs.join("features/temp_fsid").exists()
        && hotspare_os::files::list(sysfs).any(|mounted| is_named(&mounted))
}

/// `hotspare read-disk`: prints the beginning of a disk.
pub fn print_head(path: &Path, bytes: usize) -> Result<Exit> {
    let mut output = io::stdout();
    read_uncached(path, bytes)
        .and_then(|head| output.write_all(&head))
        .and_then(|()| output.flush())
        .cannot(Exit::IoErr, "read", path)?;
    Ok(Exit::Done)
}

/// Bypasses the cache of a device. That needs an aligned buffer, which the `dd` of uutils lacks.
fn read_uncached(path: &Path, bytes: usize) -> io::Result<Vec<u8>> {
    let mut options = File::options();
    if path.metadata()?.file_type().is_block_device() {
        options.custom_flags(nix::libc::O_DIRECT);
    }

    let mut buffer = vec![0_u8; bytes + BLOCK_BYTES];
    let start = buffer.as_ptr().align_offset(BLOCK_BYTES);
    let aligned = &mut buffer[start..start + bytes];
    match options.read(true).open(path)?.read(aligned)? {
        0 => Err(io::Error::other("it is empty")),
        length => Ok(aligned[..length].to_vec()),
    }
}

/// Reads the beginning of a disk. A read from a disk without paths cannot be interrupted, so it has a process of its
/// own.
fn read_head(path: &Path, bytes: usize) -> Result<Vec<u8>, Finding> {
    let mut reader = cmd!("/proc/self/exe", "read-disk", path, bytes.to_string());
    let (done, result) = std::sync::mpsc::channel();
    std::thread::spawn(move || done.send(reader.capture()));

    let cause = match result.recv_timeout(READ_TIMEOUT) {
        Ok(Ok(output)) if output.status.success() => return Ok(output.stdout),
        Ok(Ok(output)) => String::from_utf8_lossy(&output.stderr)
            .trim()
            .rsplit(": ")
            .take(1)
            .collect(),
        Ok(Err(failure)) => failure.into(),
        Err(_) => format!("no response within {} s", READ_TIMEOUT.as_secs()),
    };
    let fix = "check the disk and its connection (journalctl -k)";
    Err(problem(
        format!("cannot read {}: {cause}", path.display()),
        fix,
    ))
}

/// Tests `key` against a copy of the header, because cryptsetup may repair a header that it reads. A replica without a
/// valid header is not in sync yet, which is reported separately.
fn test_key(key: &Path, header: &[u8]) -> io::Result<()> {
    if File::open(key)?
        .metadata()
        .is_ok_and(|file| file.is_file() && file.len() == 0)
    {
        return Err(io::Error::other("it is empty"));
    }

    let mut copy = File::from(rustix::fs::memfd_create(
        "luks-header",
        rustix::fs::MemfdFlags::CLOEXEC,
    )?);
    copy.write_all(header)?;

    let mut test = cmd!(
        process::find_tool("cryptsetup").ok_or(io::ErrorKind::NotFound)?,
        "open",
        "--test-passphrase",
        "--disable-locks",
        "--key-file",
        key,
        "/proc/self/fd/0"
    );
    match test.stdin(copy).output()?.status.code() {
        Some(WRONG_KEY) => Err(io::Error::other("it does not unlock the volume")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mounted_copy_blocks_btrfs_only_on_an_old_kernel() {
        let directory = tempfile::tempdir().unwrap();
        let (image, sysfs) = (
            directory.path().join("image"),
            directory.path().join("sysfs"),
        );
        let uuid = "0f1e2d3c-4b5a-4978-8695-a4b3c2d1e0ff";
        File::create(&image).unwrap().set_len(128 << 20).unwrap();
        let mkfs = process::find_tool("mkfs.btrfs").unwrap();
        assert!(
            cmd!(mkfs, "-qU", uuid, &image)
                .output()
                .unwrap()
                .status
                .success()
        );
        let head = read_uncached(&image, BTRFS_SUPERBLOCK + BLOCK_BYTES).unwrap();
        let add = |name: &str| std::fs::create_dir_all(sysfs.join(name)).unwrap();

        add(&uuid.replace("0f", "00"));
        assert!(!blocks_btrfs(&head, &sysfs));
        add(uuid);
        assert!(blocks_btrfs(&head, &sysfs));
        add("features/temp_fsid");
        assert!(!blocks_btrfs(&head, &sysfs));
    }

    #[test]
    fn a_disk_must_return_data() {
        let directory = tempfile::tempdir().unwrap();
        let disk = directory.path().join("disk");
        let read = || read_uncached(&disk, 4).map_err(|error| error.to_string());
        assert!(read().unwrap_err().starts_with("No such file"));
        std::fs::write(&disk, "").unwrap();
        assert!(read().unwrap_err().ends_with("it is empty"));
        std::fs::write(&disk, "header").unwrap();
        assert_eq!(read().unwrap(), b"head");
    }
}
