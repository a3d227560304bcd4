//! Moves the data of a volume back to a local directory.

use super::context::{DataDirectory, LocalVolume};
use super::directory::{
    copy_each, ensure_plain, ensure_rsync, mounts_under, pin, rename, replace_with_empty, set_aside,
};
use super::rsync::DirectoryCopy;
use super::{disk, probe, service, tree};
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_os::process;
use hotspare_remote_protocol::volume::{CopyPass, report_progress};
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

fn staging_path(dir: &DataDirectory) -> Result<String> {
    let path = format!("{}.hotspare-export", dir.path);
    ensure_plain(&path).map(|()| path)
}

pub fn check(local: &LocalVolume) -> Result {
    local
        .directories()?
        .iter()
        .try_for_each(|dir| check_directory(local, dir))
}

fn check_directory(local: &LocalVolume, dir: &DataDirectory) -> Result {
    ensure_rsync()?;
    disk::ensure_persistent(&staging_path(dir)?)?;
    let path = dir.path;
    pin(local, dir, &format!("{path}/.."), true)?;
    match &mounts_under(path)?[..] {
        [] => Ok(()), // The group is down. The last pass checks the space.
        [only] if only == path => ensure_room(path, &staging_path(dir)?),
        [.., inner] => Err(failure!(
            No,
            "cannot copy {path}: {inner} is a mount point",
            help = "Unmount it first."
        )),
    }
}

fn ensure_room(from: &str, to: &str) -> Result {
    let usage = |dir| {
        let mut bytes = 0;
        tree::walk(dir, |_, file| {
            bytes += file.blocks() * 512 / file.nlink().max(1)
        })
        .map(|()| bytes)
    };
    disk::ensure_free_space(
        to,
        usage(from)?.saturating_sub(usage(to).unwrap_or_default()),
    )
}

/// Copies each directory to a sibling of its mount point. The last pass moves that copy into the mount point's place.
pub fn copy(local: &LocalVolume, pass: CopyPass) -> Result<u64> {
    let copy = |dir: &DataDirectory, from: &str, to: &str| {
        let scratch = &local.runtime_path(&dir.key("export"));
        DirectoryCopy {
            from,
            to,
            scratch,
            backup: None,
            progress: &report_progress,
        }
        .run(pass)
    };

    if pass.last {
        return copy_backing(local, |dir, from| {
            pin(local, dir, &format!("{}/..", dir.path), false)?;
            let to = staging_path(dir)?;
            ensure_room(from, &to)?;
            Ok((copy(dir, from, &to)?, to))
        });
    }

    copy_each(&local.directories()?, |dir| {
        let from = dir.path;
        process::run("mountpoint", &["--quiet", from])
            .map_err(|_| failure!(No, "{from} is no longer mounted"))?;
        check_directory(local, dir)?;
        copy(dir, from, &staging_path(dir)?)
    })
}

/// Moves the original directories back, with any changes from the volume. The files that these replace are kept.
pub fn reclaim(local: &LocalVolume) -> Result {
    let copy = |dir: &DataDirectory, from: &str| {
        let to = local
            .recall::<String>(&dir.key("original"))
            .map_or_else(|| staging_path(dir), Ok)?;
        ensure_plain(&to)?;
        ensure_room(from, &to)?;

        let backup = disk::unused_path(&format!("{to}.replaced"));
        let scratch = &local.runtime_path(&dir.key("export"));
        let result = DirectoryCopy {
            from,
            to: &to,
            scratch,
            backup: Some(&backup),
            progress: &report_progress,
        }
        .run(CopyPass {
            since: None,
            last: true,
        });
        if Path::new(&backup).exists() {
            say!(
                "the original versions of the files that changed on the volume are kept in \
                 {backup}"
            );
        }
        Ok((result?, to))
    };
    copy_backing(local, copy).map(drop)
}

/// Copies all directories from the stopped replica, and only then moves them into place. `copy` receives the source,
/// and returns its start time and its destination.
fn copy_backing(
    local: &LocalVolume,
    copy: impl Fn(&DataDirectory, &str) -> Result<(u64, String)>,
) -> Result<u64> {
    if !probe::verify(local)?
        .replica
        .is_some_and(|replica| replica.consistent)
    {
        fail!(
            No,
            "{} holds no consistent replica of {}",
            local.backing()?,
            local.volume.name
        );
    }

    let directories = local.directories()?;
    let mut copies = Vec::new();
    // Without a loop device, even a read-only mount can write.
    let options = format!(
        "{},ro,loop",
        local.mount()?.options.as_deref().unwrap_or("defaults")
    );
    let started = disk::with_mounted(local, &options, |root| {
        copy_each(&directories, |dir| {
            let (started, to) = copy(dir, &format!("{root}{}", dir.on_volume))?;
            copies.push(to);
            Ok(started)
        })
    })?;

    clear_mount_points(local)?;
    for (dir, to) in directories.iter().zip(&copies) {
        let exported = ExportedDirectory {
            id: probe::device_id(to)?,
            previous_name: to.into(),
            digest: tree::digest(to)?,
        };
        local.remember(&dir.key(EXPORTED), &exported)?;
        rename(to, dir.path)?;
    }
    Ok(started)
}

pub fn clear_mount_points(local: &LocalVolume) -> Result {
    service::settle_mount_points();
    for dir in local.volume.mounts().map(|mount| &mount.mount_point) {
        if let Some(path) = set_aside(dir)? {
            say!("{dir} had local files that are not on the volume; they are kept in {path}");
        }
    }
    Ok(())
}

pub fn ensure_unchanged(local: &LocalVolume) -> Result {
    for dir in local.directories()? {
        if local
            .recall::<ExportedDirectory>(&dir.key(EXPORTED))
            .map(|it| it.digest)
            != Some(tree::digest(dir.path)?)
        {
            fail!(
                No,
                "the service has written to {}, so the volume no longer has all data",
                dir.path
            );
        }
    }
    Ok(())
}

pub fn cancel(local: &LocalVolume) -> Result {
    for dir in local.directories()? {
        let exported = local.recall::<ExportedDirectory>(&dir.key(EXPORTED));
        // Without the volume in the configuration, the service uses the directory.
        let exported = exported.filter(|it| {
            local.is_configured() && probe::device_id(dir.path).is_ok_and(|id| id == it.id)
        });
        let Some(exported) = exported else { continue };
        service::settle_mount_points();
        hotspare_ipc::mount_point::release(Path::new(dir.path))?;
        replace_with_empty(dir.path, &exported.previous_name)?;
    }
    Ok(())
}
