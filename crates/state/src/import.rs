//! Copies a local directory to a volume.

use crate::host::{Host, LocalHost};
use crate::{Spec, tree};
use hotspare_config::parts::other_state_directory;
use hotspare_daemon::id_map::IdMap;
use hotspare_os::{files, prelude::*};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns whether the local `directory` contains data, other than the unchanged copies that tmpfiles rules have made.
///
/// A directory that is unreadable, or whose disk is not mounted, counts as having data.
#[must_use]
pub fn has_data(directory: &Path, spec: Option<&Spec>) -> bool {
    let copies = spec.map_or(&[][..], |spec| &spec.tmpfiles_copies);
    !LocalHost::read().is_ok_and(|host| host.missing_disk(directory).is_none())
        || tree::has_data(&local_directory(directory), copies, &[])
}

/// Copies the local directory `from`, with its owners and attributes, to `to` below the mounted volume `root`. If it is
/// missing, the copy is empty. The volume stores the owners as `id_map` translates them.
///
/// `to` appears only when it is complete and durable, and is never replaced, so an interrupted call can be repeated.
pub fn import(from: &Path, root: &Path, to: &Path, id_map: &IdMap) -> Result {
    if to.exists() {
        return sync(root);
    }
    if let Some(disk) = LocalHost::read()?.missing_disk(from) {
        fail!(
            TempFail,
            "cannot import {}: {} is not mounted",
            from.display(),
            disk.display()
        );
    }
    stage(&local_directory(from), root, to, id_map)?;
    fs::rename(staging(root), to).writing(to)?;
    sync(root)
}

/// Returns the directory that holds the local files of a state directory. After a change of `DynamicUser=`, they stay
/// under the other name until systemd next starts the service.
pub fn local_directory(directory: &Path) -> PathBuf {
    let directory = tree::resolve(directory);
    let has_data = |path: &Path| tree::has_data(path, &[], &[]);
    let other = directory.to_str().and_then(other_state_directory);
    let other = other.map(PathBuf::from).filter(|other| {
        tree::is_plain_directory(other)
            && (!directory.exists() || !has_data(&directory) && has_data(other))
    });
    other.unwrap_or(directory)
}

fn staging(root: &Path) -> PathBuf {
    root.join(".hotspare-import")
}

/// Makes a durable copy of `from` under a temporary name, and creates the parents of `to`.
fn stage(from: &Path, root: &Path, to: &Path, id_map: &IdMap) -> Result {
    let staging = staging(root);
    let clear =
        || files::if_exists(fs::remove_dir_all(&staging)).cannot(Exit::IoErr, "remove", &staging);
    clear()?;
    if let Some(parent) = to.parent() {
        create_parents(from, root, parent, id_map).writing(parent)?;
    }
    if files::if_exists(fs::metadata(from))
        .reading(from)?
        .is_some_and(|it| it.is_dir())
    {
        let copied = copier(root, id_map)
            .arg("-aT")
            .arg(from)
            .arg(&staging)
            .read();
        // A partial copy would keep the volume full.
        copied.inspect_err(|_| drop(clear()))?;
    } else {
        create_directory(&staging, 0o755).writing(&staging)?;
    }
    sync(root)
}

/// Returns `cp`. If IDs are translated, it writes through a mount of its own that does so, which also covers ACLs.
fn copier(root: &Path, id_map: &IdMap) -> Command {
    let Some(option) = id_map.mount_option() else {
        return Command::new("cp");
    };
    let script = r#"mount --bind -o "$0" "$1" "$1" && shift && exec cp "$@""#;
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "/bin/sh", "-c", script, &option])
        .arg(root);
    command
}

/// Creates `directory` and its parents like the local parents of `from`. Their permissions may be all that protects
/// its files.
fn create_parents(from: &Path, root: &Path, directory: &Path, id_map: &IdMap) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }
    let relative = directory.strip_prefix(root).map_err(io::Error::other)?;
    let parent = directory.parent().filter(|_| directory != root);
    create_parents(from, root, parent.ok_or(io::ErrorKind::NotFound)?, id_map)?;

    // An interruption must not leave it with other permissions.
    let staging = staging(root);
    let local = Path::new("/").join(relative);
    if local == Path::new("/var/lib/private") {
        create_directory(&staging, 0o700)?;
    } else if from.starts_with(&local)
        && let Ok(original) = fs::metadata(&local)
    {
        create_directory(&staging, original.mode())?;
        let uid = id_map.users.apply(original.uid());
        chown(
            &staging,
            Some(uid),
            Some(id_map.groups.apply(original.gid())),
        )?;
    } else {
        create_directory(&staging, 0o755)?;
    }
    fs::rename(staging, directory)
}

fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    fs::create_dir(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode & 0o7777))
}

fn sync(root: &Path) -> Result {
    let directory = File::open(root).reading(root)?;
    nix::unistd::syncfs(&directory).writing(root)
}
