//! Checks, creates, enlarges and overwrites the backing of this node's replica.

use super::context::LocalVolume;
use super::service;
use crate::change::edit::refusal;
use crate::local::process;
use crate::remote::volume::{MigrationRole, PROGRESS};
use crate::ui::format::bytes;
use hotspare_daemon::{Exit, Failure};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

/// How much of a disk without a known signature must be zero for it to count as blank.
const BLANK_PREFIX: u64 = 1 << 20;
const COPY_CHUNK: u64 = 16 << 20;
const RESIZE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the size of a block device or file.
pub fn capacity(path: &str) -> Result<u64, Failure> {
    let failed = || Exit::IoErr.context(format!("cannot read {path}"));
    let kind = fs::metadata(path).map_err(failed())?.file_type();
    if !kind.is_file() && !kind.is_block_device() {
        return Err(refusal(format!("{path} is neither a block device nor a file")));
    }
    File::open(path).and_then(|mut file| file.seek(SeekFrom::End(0))).map_err(failed())
}

fn signatures(path: &str) -> Result<Vec<String>, Failure> {
    let listing = process::run("wipefs", &["--noheadings", "--output", "TYPE", path])?;
    let mut found: Vec<String> = listing.split_whitespace().map(str::to_owned).collect();
    found.dedup();
    Ok(found)
}

fn ensure_free_space(path: &str, needed: u64) -> Result<(), Failure> {
    let stats = Path::new(path).ancestors().find_map(|dir| nix::sys::statvfs::statvfs(dir).ok());
    let free = stats.map_or(0, |stats| stats.blocks_available() * stats.fragment_size());
    if free < needed {
        return Err(refusal(format!("{path} needs {}, but only {} is free", bytes(needed), bytes(free))));
    }
    Ok(())
}

/// Checks that a replica can be created without destroying data, and returns its capacity.
pub fn check(local: &LocalVolume, size: u64, overwrite: bool) -> Result<u64, Failure> {
    let path = local.backing()?;
    if !Path::new(path).exists() && !path.starts_with("/dev/") {
        return ensure_free_space(path, size).map(|()| size);
    }
    let total = capacity(path)?;
    if overwrite || local.migration().is_some() {
        return Ok(total);
    }
    let mut head = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BLANK_PREFIX).read_to_end(&mut head));
    read.map_err(Exit::IoErr.context(format!("cannot read {path}")))?;
    let content = match signatures(path)? {
        found if !found.is_empty() => found.join(", "),
        _ if head.iter().any(|byte| *byte != 0) => "unknown data".into(),
        _ => return Ok(total),
    };
    Err(refusal(format!("{path} is not empty ({content}); use --overwrite to erase it")))
}

/// Creates or enlarges a backing file. Its space is reserved, so that a full file system cannot fail writes.
fn allocate(path: &str, size: u64) -> Result<(), Failure> {
    let attempt = || {
        Path::new(path).parent().map_or(Ok(()), fs::create_dir_all)?;
        let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path)?;
        nix::fcntl::posix_fallocate(&file, 0, size.try_into().map_err(io::Error::other)?)?;
        file.sync_all()
    };
    attempt().map_err(Exit::CantCreate.context(format!("cannot allocate {} for {path}", bytes(size))))
}

pub fn create(
    local: &LocalVolume,
    size: u64,
    overwrite: bool,
    migration: Option<MigrationRole>,
) -> Result<(), Failure> {
    let path = local.backing()?;
    if migration.is_some() && migration == local.migration() && Path::new(path).exists() {
        return Ok(());
    }
    let size = check(local, size, overwrite)?;
    if !Path::new(path).exists() {
        allocate(path, size)?;
    }
    // `check` has established that the content may be lost.
    let mut destroy = signatures(path)?;
    if destroy.iter().any(|kind| kind == "gpt") {
        destroy.retain(|kind| kind != "PMBR");
    }
    // A new volume has no last good replica to protect, but a removed one may have had the same name.
    destroy.extend(migration.map(|_| "last-copy".into()));
    let mut flags = vec!["--again"];
    flags.extend(destroy.iter().flat_map(|kind| ["--destroy", kind]));
    if migration == Some(MigrationRole::Source) {
        flags.extend(["--first", "--format", &local.mount()?.kind]);
    }
    local.create_replica(&flags)?;
    if Path::new(path).is_file() {
        allocate(path, size)?; // mkfs discards the reserved space.
    }
    migration.map_or(Ok(()), |role| local.mark_migration(role))
}

/// Runs `work` with the backing mounted directly, which requires its replica daemon to be stopped.
pub fn with_mounted<T>(
    local: &LocalVolume,
    mode: &str,
    work: impl FnOnce(&str) -> Result<T, Failure>,
) -> Result<T, Failure> {
    // In a private mount namespace, the kernel unmounts the backing even if this process is killed.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS)
        .map_err(Exit::OsErr.context("cannot create a mount namespace"))?;
    process::run("mount", &["--make-rslave", "/"])?;
    let staging = local.runtime_path("mount");
    fs::create_dir_all(&staging).map_err(Exit::CantCreate.context(format!("cannot create {staging}")))?;
    process::run("mount", &["-t", &local.mount()?.kind, "-o", mode, local.backing()?, &staging])?;
    let result = work(&staging)?;
    process::run("umount", &[&staging])?;
    process::run("sync", &[local.backing()?])?;
    Ok(result)
}

/// Enlarges a file or logical volume to `size`, and makes the replica daemon pick up the backing's size.
pub fn extend(local: &LocalVolume, size: Option<u64>, dry_run: bool) -> Result<(), Failure> {
    let path = local.backing()?;
    let current = capacity(path)?;
    match size.filter(|size| *size > current) {
        None => {}
        Some(size) if Path::new(path).is_file() && dry_run => ensure_free_space(path, size - current)?,
        Some(size) if Path::new(path).is_file() => allocate(path, size)?,
        Some(size) if process::output("lvs", &[path]).is_some() => {
            let size = format!("{size}b");
            process::run("lvextend", &[if dry_run { "--test" } else { "--quiet" }, "--size", &size, path])?;
        }
        Some(_) => {
            let size = bytes(current);
            return Err(refusal(format!(
                "{path} has {size} and is neither a file nor a logical volume; enlarge it first"
            )));
        }
    }
    if dry_run { Ok(()) } else { service::control_replicas("restart", std::slice::from_ref(&local.volume.name)) }
}

/// Grows the volume to the size of its smallest backing, then its file system.
pub fn resize(local: &LocalVolume) -> Result<u64, Failure> {
    let name = &local.volume.name;
    let status = |key: &str| -> Result<u64, Failure> {
        let text = process::run("hotspare-replicate", &["status", name, "--json"])?;
        let value = serde_json::from_str::<serde_json::Value>(&text).ok().and_then(|status| status[key].as_u64());
        value.ok_or_else(|| Failure::new(Exit::Protocol, "cannot parse the output of hotspare-replicate"))
    };
    if status("room")? > status("bytes")? {
        process::run("hotspare-replicate", &["resize", name])?;
    }
    let (size, device, started) = (status("bytes")?, format!("/dev/hotspare/{name}"), Instant::now());
    let Ok(mount) = local.mount() else { return Ok(size) };
    while capacity(&device)? < size {
        if started.elapsed() > RESIZE_TIMEOUT {
            return Err(refusal(format!("{device} has not grown to {}", bytes(size))));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    match mount.kind.as_str() {
        "xfs" => process::run("xfs_growfs", &[&mount.mount_point]),
        "btrfs" => process::run("btrfs", &["filesystem", "resize", "max", &mount.mount_point]),
        _ => process::run("resize2fs", &[&device]),
    }?;
    Ok(size)
}

/// Discards the free space of the mounted volume. A backing file is left alone, because it would lose the space that was
/// reserved for it, and a resync skips its unwritten ranges anyway.
pub fn trim(local: &LocalVolume) -> Result<(), Failure> {
    if !Path::new(local.backing()?).is_file() {
        let mount_point = &local.mount()?.mount_point;
        process::run("mountpoint", &["--quiet", mount_point])?;
        process::run("fstrim", &[mount_point])?;
    }
    Ok(())
}

/// Overwrites the replica with `image` and declares it to be the volume's data.
pub fn write_image(local: &LocalVolume, image: &Path, dry_run: bool) -> Result<(), Failure> {
    let (image, backing) = (&*image.to_string_lossy(), local.backing()?);
    let (size, available) = (capacity(image)?, capacity(backing)?);
    let reject = |reason: String| Err(refusal(format!("cannot restore from {image}: {reason}")));
    let inode = |path: &str| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    if inode(image) == inode(backing) {
        return reject("it is the volume's own backing".into());
    }
    if size == 0 || size > available {
        return reject(format!("it has {}, and {backing} has {}", bytes(size), bytes(available)));
    }
    let mut mounts = local.group.volumes.iter().flat_map(hotspare_config::Volume::mounts);
    if let Some(mount) = mounts.find(|mount| Path::new(image).starts_with(&mount.mount_point)) {
        return reject(format!("{} is unmounted during the restore; copy the image elsewhere", mount.mount_point));
    }
    if let Ok(mount) = local.mount()
        && !signatures(image)?.contains(&mount.kind)
    {
        return reject(format!("it contains no {} file system", mount.kind));
    }
    if local.volume.stack.has_devices() {
        let expected = if local.volume.stack.key_file.is_some() { "crypto_LUKS" } else { "LVM2_member" };
        if !signatures(image)?.iter().any(|kind| kind == expected) {
            return reject(format!("it has no {expected} signature"));
        }
    }
    if dry_run {
        return Ok(());
    }
    // Invalidate the replica first, so that a partly written image can never be promoted.
    process::run("wipefs", &["--all", "--quiet", backing])?;
    local.create_replica(&["--again", "--destroy", "last-copy"])?;
    let copy = || {
        let (source, mut target) = (File::open(image)?, File::options().write(true).open(backing)?);
        while io::copy(&mut (&source).take(COPY_CHUNK), &mut target)? > 0 {
            target.sync_data()?;
            say!("{PROGRESS}{}", target.stream_position()? * 100 / size);
        }
        target.sync_all()
    };
    copy().map_err(Exit::IoErr.context(format!("cannot copy {image} to {backing}")))?;
    local.create_replica(&["--first", "--again"])
}
