//! Checks, creates, mounts and enlarges the backing of this node's replica.

use super::context::LocalVolume;
use super::probe::{self, capacity};
use super::{sandbox, service};
use hotspare_backing::offline;
use hotspare_bus::jobs::Job;
use hotspare_checks::locations::resolve;
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_os::{process, wait};
use hotspare_remote_protocol::volume::{DiskFacts, MigrationRole};
use hotspare_ui::format::bytes;
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, TMPFS_MAGIC, fstatfs, statfs};
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

const RESIZE_TIMEOUT: Duration = Duration::from_secs(30);
/// The space that is left free for the services and the system.
const HEADROOM: u64 = 16 << 20;

pub fn ensure_free_space(path: &str, needed: u64) -> Result {
    let free = free_space(path);
    if free < needed {
        fail!(
            No,
            "{path} needs {}, but only {} is free",
            bytes(needed),
            bytes(free)
        );
    }
    Ok(())
}

/// Returns the space that a new file at `path` may take.
pub fn free_space(path: &str) -> u64 {
    let mut directories = Path::new(path).ancestors();
    let stats = directories.find_map(|dir| nix::sys::statvfs::statvfs(dir).ok());
    stats
        .map_or(0, |stats| stats.blocks_available() * stats.fragment_size())
        .saturating_sub(HEADROOM)
}

/// Fails if a file at `path` would be kept in memory, or where the system deletes old files.
pub fn ensure_persistent(path: &str) -> Result {
    let stats = Path::new(path).ancestors().find_map(|dir| statfs(dir).ok());
    let is_volatile =
        resolve(Path::new(path)).is_some_and(|real| hotspare_config::is_volatile(&real));
    if is_volatile || stats.is_some_and(|stats| stats.filesystem_type() == TMPFS_MAGIC) {
        fail!(
            No,
            "{path} is in a temporary directory or on tmpfs; choose a permanent path"
        );
    }
    Ok(())
}

/// Returns the space that a copy of a file or device can take.
pub fn allocated(path: &str) -> Result<u64> {
    let file = fs::metadata(path).reading(path)?;
    if file.is_file() {
        Ok(file.blocks() * 512)
    } else {
        capacity(path)
    }
}

/// Returns `path`, with a number if it is taken.
pub fn unused_path(path: &str) -> String {
    let mut names = [path.to_owned()]
        .into_iter()
        .chain((2..u64::MAX).map(|number| format!("{path}-{number}")));
    names
        .find(|name| fs::symlink_metadata(name).is_err())
        .expect("a directory has fewer entries")
}

fn ensure_expendable(path: &str, disk: &DiskFacts, overwrite: bool) -> Result {
    match &disk.content {
        Some(content) if !overwrite && !disk.is_staged => Err(failure!(
            No,
            "{path} is not empty ({content}); use --overwrite to erase it"
        )),
        _ => Ok(()),
    }
}

/// Returns the capacity of the new replica. A file that is missing or smaller gets `size` bytes.
fn new_capacity(path: &str, disk: &DiskFacts, size: u64) -> u64 {
    let is_own_file = Path::new(path).is_file() && (disk.is_staged || disk.replica.is_some());
    disk.capacity.map_or(size, |capacity| {
        if is_own_file {
            capacity.max(size)
        } else {
            capacity
        }
    })
}

/// Checks that a replica can be created without destroying data, and that its daemon can use it. Returns its capacity.
pub fn check(local: &LocalVolume, size: u64, overwrite: bool) -> Result<u64> {
    let path = local.backing()?;
    let disk = probe::verify(local)?;
    ensure_expendable(path, &disk, overwrite)?;

    let total = new_capacity(path, &disk, size);
    if disk.capacity.is_none() || Path::new(path).is_file() {
        ensure_persistent(path)?;
        ensure_free_space(
            path,
            total.saturating_sub(allocated(path).unwrap_or_default()),
        )?;
    }

    // The daemon of this replica is stopped before the disk is erased.
    let active = local
        .active_backing()
        .and_then(|path| probe::device_id(&path).ok());
    if disk.capacity.is_some() && !(disk.replica.is_some() && active == Some(disk.identity.device))
    {
        probe::ensure_unused(path)?;
    }
    sandbox::ensure_writable(&local.volume.name, Path::new(path))?;
    Ok(total)
}

/// Creates or enlarges a backing file. Its space is reserved, so that a full file system cannot fail writes.
pub fn allocate(path: &str, size: u64) -> Result {
    let attempt = || {
        Path::new(path)
            .parent()
            .map_or(Ok(()), fs::create_dir_all)?;
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)?;
        // btrfs would otherwise need new space for every write. It accepts the flag only for an empty file.
        if fstatfs(&file)?.filesystem_type() == BTRFS_SUPER_MAGIC && file.metadata()?.len() == 0 {
            ioctl_setflags(&file, ioctl_getflags(&file)? | IFlags::NOCOW)?;
        }
        nix::fcntl::posix_fallocate(&file, 0, size.try_into().map_err(io::Error::other)?)?;
        file.sync_all()
    };
    attempt().context(
        Exit::CantCreate,
        format!("cannot allocate {} for {path}", bytes(size)),
    )
}

/// Replaces whatever is on the backing with a new replica. The caller has verified the disk's identity.
pub fn erase(local: &LocalVolume, flags: &[&str]) -> Result {
    probe::ensure_unused(local.backing()?)?;
    let signatures = offline::scan(&local.place()?.path)?;
    let destroy: Vec<&str> = signatures
        .iter()
        .flat_map(|signature| ["--destroy", &signature.kind])
        .collect();
    local.create_replica(&[&["--again"], flags, &destroy].concat())
}

pub fn create(
    local: &LocalVolume,
    size: u64,
    overwrite: bool,
    migration: Option<MigrationRole>,
) -> Result {
    let path = local.backing()?;
    let disk = probe::verify(local)?;
    ensure_expendable(path, &disk, overwrite)?;
    let size = new_capacity(path, &disk, size);

    let is_source = migration == Some(MigrationRole::Source);
    // A new volume has no last good replica to protect, but a removed one may have had the same name.
    let mut flags = if migration.is_some() {
        vec!["--destroy", "last-copy"]
    } else {
        Vec::new()
    };
    if is_source {
        let kind = &local.mount()?.kind;
        if disk.is_staged
            && disk.capacity == Some(size)
            && offline::scan(Path::new(path))?.iter().all(|it| it.is(kind))
        {
            return invalidate_copy(local);
        }
        flags.extend(["--first", "--format", kind]);
    }

    if disk.capacity != Some(size) {
        allocate(path, size)?;
    }
    erase(local, &flags)?;
    if !is_source {
        // The empty replica counts as blank if the command is repeated.
        let zeros = vec![0; probe::BLANK_PREFIX.min(offline::data_bytes(size)) as usize];
        File::options()
            .write(true)
            .open(path)
            .and_then(|file| file.write_all_at(&zeros, 0).and_then(|()| file.sync_all()))
            .cannot(Exit::IoErr, "write to", path)?;
    }

    if let Some(role) = migration {
        local.mark_migration(
            role,
            probe::survey(local)?.identity.uuids,
            probe::head_digest(path)?,
            &[],
        )?;
    }
    if is_source {
        invalidate_copy(local)?;
    }
    reserve(path)
}

/// Reserves the space of a backing file again, after a file system on it may have discarded some.
pub fn reserve(path: &str) -> Result {
    if Path::new(path).is_file() {
        allocate(path, capacity(path)?)
    } else {
        Ok(())
    }
}

/// Removes the replica's metadata from a migration's copy, so that no configuration can activate it.
fn invalidate_copy(local: &LocalVolume) -> Result {
    let path = local.backing()?;
    offline::erase_metadata(Path::new(path), &local.volume.name).cannot(
        Exit::IoErr,
        "write to",
        path,
    )
}

/// Runs `work` with the backing mounted directly. The caller has verified the disk's identity.
pub fn with_mounted<T>(
    local: &LocalVolume,
    options: &str,
    work: impl FnOnce(&str) -> Result<T>,
) -> Result<T> {
    probe::ensure_unused(local.backing()?)?;
    keep_mounts_private()?;

    let staging = local.runtime_path("mount");
    fs::create_dir_all(&staging).cannot(Exit::CantCreate, "create", &staging)?;
    process::run(
        "mount",
        &[
            "-t",
            &local.mount()?.kind,
            "-o",
            options,
            local.backing()?,
            &staging,
        ],
    )
    .map_err(|failure| {
        if local.is_configured() {
            failure.help(
                "The file system may not have been unmounted cleanly. Stop whatever else uses \
                 it, or check it with `hotspare volume repair`.",
            )
        } else {
            failure
        }
    })?;

    let result = work(&staging);
    let closed =
        process::run("umount", &[&staging]).and_then(|_| process::run("sync", &[local.backing()?]));
    result.and_then(|value| closed.map(|_| value))
}

/// Gives this thread a mount namespace of its own. The kernel then undoes its mounts even if the process is killed.
pub fn keep_mounts_private() -> Result {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS)
        .context(Exit::OsErr, "cannot create a mount namespace")?;
    process::run("mount", &["--make-rslave", "/"]).map(drop)
}

/// Enlarges a file or logical volume to `size`, and makes the replica daemon pick up the backing's size.
pub fn extend(local: &LocalVolume, size: Option<u64>, dry_run: bool) -> Result {
    let path = local.backing()?;
    if probe::verify(local)?.replica.is_none() {
        fail!(
            No,
            "{path} does not hold the replica of {}; check its path",
            local.volume.name
        );
    }

    let current = capacity(path)?;
    match size.filter(|size| *size > current) {
        None => {}
        Some(size) if Path::new(path).is_file() && dry_run => {
            ensure_free_space(path, size - current)?
        }
        Some(size) if Path::new(path).is_file() => allocate(path, size)?,
        Some(size) if process::output("lvs", &[path]).is_some() => {
            let size = format!("{size}b");
            process::run(
                "lvextend",
                &[
                    if dry_run { "--test" } else { "--quiet" },
                    "--size",
                    &size,
                    path,
                ],
            )?;
        }
        Some(_) => {
            let size = bytes(current);
            fail!(
                No,
                "{path} has {size} and is neither a file nor a logical volume; enlarge it first"
            );
        }
    }

    if dry_run {
        Ok(())
    } else {
        service::control_replicas(Job::Restart, [&local.volume.name])
    }
}

/// Grows the volume to the size of its smallest backing, then its file system.
pub fn resize(local: &LocalVolume) -> Result<u64> {
    let name = &local.volume.name;
    let status = || hotspare_local_node::control::volume_status(name);

    let before = status()?;
    // An interrupted run may have grown the volume to the size of another node's disk, but not its file system.
    if before.room > before.bytes {
        if let Err(failure) = process::run("hotspare-replicate", &["resize", name]) {
            let size = bytes(grow_file_system(local, status()?.bytes)?);
            return Err(failure.help(format!(
                "Volume {name} has {size}, and a plain file system on it fills that size."
            )));
        }
        say!("volume {name} now has {}", bytes(status()?.bytes));
    } else {
        say!(
            "volume {name} already fills its disks ({}); use --size or enlarge them",
            bytes(status()?.bytes)
        );
    }
    grow_file_system(local, status()?.bytes)
}

fn grow_file_system(local: &LocalVolume, size: u64) -> Result<u64> {
    let device = format!("/dev/hotspare/{}", local.volume.name);

    let Ok(mount) = local.mount() else {
        return Ok(size);
    };
    let has_grown = wait::poll(
        RESIZE_TIMEOUT,
        100,
        || capacity(&device).map(|current| current >= size),
        |result| *result != Ok(false),
    )?;
    ensure!(
        has_grown,
        No,
        "{device} has not grown to {}",
        bytes(size),
        help = "It gets that size at the next switchover."
    );

    process::run("mountpoint", &["--quiet", &mount.mount_point])?;
    match mount.kind.as_str() {
        "xfs" => process::run("xfs_growfs", &[&mount.mount_point]),
        "btrfs" => process::run(
            "btrfs",
            &["filesystem", "resize", "max", &mount.mount_point],
        ),
        _ => process::run("resize2fs", &[&device]),
    }?;
    Ok(size)
}

/// Discards the free space of the mounted volume. A resync skips the unwritten ranges of a backing file anyway.
pub fn trim(local: &LocalVolume) -> Result {
    if !Path::new(local.backing()?).is_file() {
        let mount_point = &local.mount()?.mount_point;
        process::run("mountpoint", &["--quiet", mount_point])?;
        process::run("fstrim", &[mount_point])?;
    }
    Ok(())
}
