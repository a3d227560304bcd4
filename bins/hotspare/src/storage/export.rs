//! Moves the data of a volume back to a local directory.

use super::context::LocalVolume;
use super::directory::{ensure_plain, ensure_rsync, mounts_under, pin, rename, replace_with_empty, set_aside};
use super::rsync::DirectoryCopy;
use super::{disk, probe, service, tree};
use crate::change::edit::refusal;
use crate::local::process;
use crate::remote::volume::CopyPass;
use hotspare_daemon::Failure;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const EXPORTED: &str = "exported";

/// The copy that has taken the mount point's place.
#[derive(Serialize, Deserialize)]
struct ExportedDirectory {
    id: String,
    previous_name: String,
    digest: u64,
}

fn staging_path(local: &LocalVolume) -> Result<String, Failure> {
    let path = format!("{}.hotspare-export", local.mount()?.mount_point);
    ensure_plain(&path).map(|()| path)
}

pub fn check(local: &LocalVolume) -> Result<(), Failure> {
    ensure_rsync()?;
    disk::ensure_persistent(&staging_path(local)?)?;
    let dir = &local.mount()?.mount_point;
    pin(local, &format!("{dir}/.."), true)?;
    match &mounts_under(dir)?[..] {
        [] => Ok(()), // The group is down. The last pass checks the space.
        [only] if only == dir => ensure_room(dir, &staging_path(local)?),
        [.., inner] => Err(refusal(format!("cannot copy {dir}: {inner} is a mount point\nUnmount it first."))),
    }
}

fn ensure_room(from: &str, to: &str) -> Result<(), Failure> {
    let usage = |dir| {
        let mut bytes = 0;
        tree::walk(dir, |_, file| bytes += file.blocks() * 512 / file.nlink().max(1)).map(|()| bytes)
    };
    disk::ensure_free_space(to, usage(from)?.saturating_sub(usage(to).unwrap_or_default()))
}

/// Copies the volume to a sibling of its mount point. The last pass moves that copy into the mount point's place.
pub fn copy(local: &LocalVolume, pass: CopyPass) -> Result<u64, Failure> {
    let to = &staging_path(local)?;
    if pass.last {
        pin(local, &format!("{}/..", local.mount()?.mount_point), false)?;
        return copy_backing(local, pass, to, None);
    }
    let from = &local.mount()?.mount_point;
    process::run("mountpoint", &["--quiet", from]).map_err(|_| refusal(format!("{from} is no longer mounted")))?;
    check(local)?;
    DirectoryCopy { from, to, scratch: &local.runtime_path("export"), backup: None }.run(pass)
}

/// Moves the original directory back, with any changes from the volume. The files that these replace are kept.
pub fn reclaim(local: &LocalVolume) -> Result<(), Failure> {
    let to = local.recall::<String>("original").map_or_else(|| staging_path(local), Ok)?;
    ensure_plain(&to)?;
    let backup = disk::unused_path(&format!("{to}.replaced"));
    let result = copy_backing(local, CopyPass { since: None, last: true }, &to, Some(&backup));
    if Path::new(&backup).exists() {
        say!("the original versions of the files that changed on the volume are kept in {backup}");
    }
    result.map(drop)
}

fn copy_backing(local: &LocalVolume, pass: CopyPass, to: &str, backup: Option<&str>) -> Result<u64, Failure> {
    if !probe::verify(local)?.replica.is_some_and(|replica| replica.consistent) {
        return Err(refusal(format!("{} holds no consistent replica of {}", local.backing()?, local.volume.name)));
    }
    let mount = local.mount()?;
    // Without a loop device, even a read-only mount can write.
    let options = format!("{},ro,loop", mount.options.as_deref().unwrap_or("defaults"));
    let started = disk::with_mounted(local, &options, |from| {
        ensure_room(from, to)?;
        DirectoryCopy { from, to, scratch: &local.runtime_path("export"), backup }.run(pass)
    })?;
    clear_mount_points(local)?;
    let exported = ExportedDirectory { id: probe::device_id(to)?, previous_name: to.into(), digest: tree::digest(to)? };
    local.remember(EXPORTED, &exported)?;
    rename(to, &mount.mount_point)?;
    Ok(started)
}

pub fn clear_mount_points(local: &LocalVolume) -> Result<(), Failure> {
    service::settle_mount_points();
    for dir in local.volume.mounts().map(|mount| &mount.mount_point) {
        if let Some(path) = set_aside(dir)? {
            say!("{dir} had local files that are not on the volume; they are kept in {path}");
        }
    }
    Ok(())
}

pub fn ensure_unchanged(local: &LocalVolume) -> Result<(), Failure> {
    let dir = &local.mount()?.mount_point;
    if local.recall::<ExportedDirectory>(EXPORTED).map(|it| it.digest) != Some(tree::digest(dir)?) {
        return Err(refusal(format!("the service has written to {dir}, so the volume no longer has all data")));
    }
    Ok(())
}

pub fn cancel(local: &LocalVolume) -> Result<(), Failure> {
    let dir = &local.mount()?.mount_point;
    let exported = local.recall::<ExportedDirectory>(EXPORTED);
    // Without the volume in the configuration, the service uses the directory.
    let exported = exported.filter(|it| local.is_configured() && probe::device_id(dir).is_ok_and(|id| id == it.id));
    let Some(exported) = exported else { return Ok(()) };
    service::settle_mount_points();
    hotspare_gate::mount_point::release(Path::new(dir))?;
    replace_with_empty(dir, &exported.previous_name)
}
