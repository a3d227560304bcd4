//! Gives a local directory its place on a volume.

use crate::host::{Host, LocalHost};
use crate::{Spec, tree};
use hotspare_config::digest;
use hotspare_config::parts::other_state_directory;
use hotspare_daemon::id_map::IdMap;
use hotspare_os::{files, prelude::*};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

/// Returns whether the local `directory` contains data, other than the unchanged copies that tmpfiles rules have made.
///
/// A directory that is unreadable, or whose disk is not mounted, counts as having data.
#[must_use]
pub fn has_data(directory: &Path, spec: Option<&Spec>) -> bool {
    let copies = spec.map_or(&[][..], |spec| &spec.tmpfiles_copies);
    !LocalHost::read().is_ok_and(|host| host.missing_disk(directory).is_none())
        || tree::has_data(&local_directory(directory), copies, &[])
}

/// The move of the local directory `from` to `to`, below the mounted volume `root`.
pub struct Import<'a> {
    pub from: PathBuf,
    pub root: &'a Path,
    pub to: &'a Path,
    /// The volume stores the owners as this translates them.
    pub id_map: IdMap,
}

impl Import<'_> {
    /// Has `copy` bring the unfinished copy up to date. It receives the original and the copy.
    pub fn stage(&self, copy: impl FnOnce(&Path, &Path) -> Result) -> Result {
        if let Some(disk) = LocalHost::read()?.missing_disk(&self.from) {
            let (from, disk) = (self.from.display(), disk.display());
            fail!(TempFail, "cannot import {from}: {disk} is not mounted");
        }
        let from = local_directory(&self.from);
        let staged = self.staged();
        for (directory, mode) in [(&staging(self.root), 0o700), (&staged, 0o755)] {
            if !directory.exists() {
                create_directory(directory, mode).writing(directory)?;
            }
        }
        let original = files::if_exists(fs::metadata(&from)).reading(&from)?;
        if original.is_some_and(|it| it.is_dir()) {
            copy(&from, &staged)?;
        }
        Ok(())
    }

    /// Puts the copy in its place, where it appears only when it is durable. It never replaces a directory.
    pub fn finish(&self) -> Result {
        if let Some(parent) = self.to.parent() {
            let from = local_directory(&self.from);
            create_parents(&from, self.root, parent, &self.id_map).writing(parent)?;
        }
        sync(self.root)?;
        if !self.to.exists() {
            fs::rename(self.staged(), self.to).writing(self.to)?;
        }
        sync(self.root)
    }

    fn staged(&self) -> PathBuf {
        let name = digest(self.to.as_os_str().as_encoded_bytes());
        staging(self.root).join(format!("{name:x}"))
    }
}

/// Deletes the unfinished copies on the volume at `root`, which would keep it full.
pub fn discard_imports(root: &Path) -> Result {
    let staging = staging(root);
    let result = files::if_exists(fs::remove_dir_all(&staging));
    result.map(drop).cannot(Exit::IoErr, "remove", &staging)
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
    let staging = staging(root).join("parent");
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
