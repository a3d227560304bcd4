//! Repairs or replaces a data directory so that half-repaired data never starts and old data is kept (U8).

use crate::process::{self, Owner, parent};
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const FREE_BYTES_MIN: u64 = 1 << 20;

pub struct DataDirectory<'a> {
    pub path: &'a Path,
    /// The user that creates and renames entries next to the directory.
    pub parent_owner: &'a Owner,
    /// An entry that every database has.
    pub required_entry: &'static str,
}

impl DataDirectory<'_> {
    fn sibling(&self, suffix: &str) -> PathBuf {
        self.path.with_added_extension(format!("hotspare-{suffix}"))
    }

    pub fn has_database(&self) -> bool {
        self.path.join(self.required_entry).exists()
    }

    /// Fails if the directory is empty or a repair did not finish.
    pub fn ensure_whole(&self) -> Result {
        let cause = match (self.sibling("incomplete").exists(), self.has_database()) {
            (true, _) => "is inconsistent, because a repair was interrupted",
            (false, false) => "contains no database",
            (false, true) => return Ok(()),
        };
        Err(failure!(
            No,
            "{} {cause}",
            self.path.display(),
            help = "It will be cloned when another node is primary."
        ))
    }

    /// Runs `repair`. Unless it succeeds, the directory remains marked as inconsistent.
    pub fn change(&self, repair: impl FnOnce() -> Result) -> Result {
        let marker = self.sibling("incomplete");

        self.parent_owner.write(&marker, "")?;
        repair()?;
        self.parent_owner.sync(parent(self.path))?;
        self.parent_owner.remove(&marker)?;
        self.parent_owner.sync(parent(self.path))
    }

    /// Returns the path for a new clone, and removes an interrupted one.
    pub fn clone_path(&self) -> Result<PathBuf> {
        let fresh = self.sibling("clone");
        self.parent_owner.remove(&fresh).map(|()| fresh)
    }

    /// Moves the data aside, and a complete clone into its place. Returns where the data is kept, if there was any.
    pub fn swap_in_clone(&self) -> Result<Option<PathBuf>> {
        let owner = self.parent_owner;
        let old = self
            .has_database()
            .then(|| place_for_old_data(owner, |name| self.sibling(name)))
            .transpose()?;
        match &old {
            Some(old) => rename(owner, self.path, old)?,
            None => owner.remove(self.path)?,
        }
        owner.access(&self.sibling("clone"), |fresh| fs::rename(fresh, self.path))?;
        hotspare_daemon::selinux::restore_labels(self.path);
        owner.sync(parent(self.path)).map(|()| old)
    }

    /// Returns why a clone could not replace the directory.
    pub fn clone_problem(&self) -> Option<String> {
        let path = self.path;
        let shown = path.display();
        let device = |path: &Path| fs::symlink_metadata(path).ok().map(|found| found.dev());
        if path.is_symlink() || (path.exists() && device(path) != path.parent().and_then(device)) {
            return Some(format!(
                "{shown} is a mount point or a link, so a clone cannot replace it; move the data into a subdirectory"
            ));
        }
        let test = self.sibling("test");
        self.parent_owner
            .write(&test, "")
            .and_then(|()| self.parent_owner.remove(&test))
            .err()
            .map(|_| {
                format!(
                    "a clone cannot be created next to {shown}; make the database's user the \
                 owner of the parent"
                )
            })
    }
}

pub fn free_bytes(directory: &Path) -> Result<u64> {
    let found = nix::sys::statvfs::statvfs(directory).cannot(
        Exit::IoErr,
        "read the free space of",
        directory,
    )?;
    Ok(
        (u128::from(found.blocks_available()) * u128::from(found.fragment_size()))
            .try_into()
            .unwrap_or(u64::MAX),
    )
}

pub fn is_full(directory: &Path) -> Result<bool> {
    Ok(free_bytes(directory)? < FREE_BYTES_MIN)
}

/// Fails unless these directories have room for these numbers of bytes. Several can share a file system.
pub fn ensure_space(needs: &[(&Path, u64)]) -> Result {
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    for (directory, _) in needs {
        let needed: u64 = needs
            .iter()
            .filter(|(other, _)| device(other) == device(directory))
            .map(|it| it.1)
            .sum();
        let free = free_bytes(directory)?;
        ensure!(
            free >= needed,
            No,
            "{} needs about {} MiB, but only {} MiB are free; make room on that file system",
            directory.display(),
            needed.div_ceil(1 << 20),
            free >> 20
        );
    }
    Ok(())
}

/// Frees and returns the path for data that is being replaced. The data from before the first clone may exist nowhere
/// else, so it is never removed.
pub fn place_for_old_data(owner: &Owner, path: impl Fn(&str) -> PathBuf) -> Result<PathBuf> {
    let old = path(if path("original").exists() {
        "old"
    } else {
        "original"
    });
    owner.remove(&old)?;
    say_error!("keeping the previous data in {}", old.display());
    Ok(old)
}

/// Renames with mv, which copies a directory that cannot be renamed, as on overlayfs.
pub fn rename(owner: &Owner, from: &Path, to: &Path) -> Result {
    process::output(owner.command("mv").arg("-T").args([from, to])).map(drop)
}
