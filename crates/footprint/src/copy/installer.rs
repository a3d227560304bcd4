//! Installs a change completely or not at all.
//!
//! The steps that undo a change are stored before it begins, and removed when it is committed. A change that finds
//! such a log, after a crash or at a takeover, is therefore undone. The service's user may own any directory on the
//! way, so no link is followed.

use super::{backup, is_copyable, owner, sort};
use crate::files::{self, CONTENT_MAX, Pinned};
use base64::prelude::{BASE64_STANDARD, Engine};
use hotspare_os::atomic_file;
use hotspare_os::files::{if_exists, read_json, write_json};
use hotspare_os::prelude::*;
use hotspare_remote_protocol::footprint::{Content, Entry, Replacement};
use hotspare_volume_steps::ownership::ACLS;
use rustix::fs::{AtFlags, CWD, RenameFlags, StatxFlags};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::collections::btree_map::{self, BTreeMap};
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Error, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown, lchown, symlink};
use std::path::{Path, PathBuf};

/// The private directory in which new files are prepared. With this ending, it is not copied itself.
const STAGING: &str = ".hotspare~";
/// Beyond this number of files, flushing their whole file system is quicker.
const FSYNCS_MAX: usize = 64;

/// A stored journal may also hold the steps of the change itself, which are finished in the same way.
#[derive(Default, Serialize, Deserialize)]
pub struct UndoLog {
    has_begun: bool,
    pub steps: Vec<Replacement>,
    /// The suffix of the change's backup.
    #[serde(default)]
    backup: Option<String>,
}

pub struct Installer {
    pub undo_log: PathBuf,
    pub backups: PathBuf,
}

fn has_changed() -> Error {
    Error::new(ErrorKind::InvalidData, "it has changed meanwhile")
}

impl Installer {
    /// Backs up the files of `steps`, and stores how to undo them. Returns the paths of the backups.
    pub fn begin(&self, steps: &[Replacement]) -> io::Result<Vec<PathBuf>> {
        let mut undo = Vec::new();
        for step in steps {
            undo.push(reverse(step).cannot(Exit::IoErr, "replace", &step.path)?);
        }
        sort(&mut undo);

        let suffix = backup::new_suffix();
        let log = UndoLog {
            has_begun: true,
            steps: undo,
            backup: Some(suffix.clone()),
        };
        write_json(&self.undo_log, &log, 0o600)?;
        Ok(backup::keep(&self.backups, &log.steps, &suffix).writing(&self.backups)?)
    }

    pub fn read_log(&self) -> io::Result<Option<UndoLog>> {
        Ok(if_exists(read_json(&self.undo_log)).reading(&self.undo_log)?)
    }

    /// Undoes the change that has not been committed. A file that has been edited since stays as it is.
    pub fn undo(&self) -> io::Result<()> {
        let Some(log) = self.read_log()? else {
            return Ok(());
        };
        if log.has_begun {
            remove_staging(&log.steps);
            let mut due = Vec::new();
            for step in &log.steps {
                let found = files::entry(Path::new(&step.path))?;
                // A directory's owner and mode are not set in one step.
                let all = [&found, &step.old, &step.new];
                let are_directories = all
                    .iter()
                    .all(|it| it.as_ref().is_some_and(Entry::is_directory));
                if found == step.old || are_directories {
                    due.push(Replacement {
                        old: found,
                        ..step.clone()
                    });
                }
            }
            run(&due, true)?;

            let is_restored = |step: &Replacement| {
                files::entry(Path::new(&step.path)).is_ok_and(|found| found == step.new)
            };
            if let Some(suffix) = &log.backup
                && log.steps.iter().all(is_restored)
            {
                backup::discard(&self.backups, suffix)?;
            }
        }
        atomic_file::store(&self.undo_log, None, 0)
    }

    /// Makes the change final. Fails if it has been undone meanwhile.
    pub fn commit(&self) -> io::Result<()> {
        if !self.undo_log.try_exists()? {
            return Err(Error::other("a takeover has undone the change"));
        }
        atomic_file::store(&self.undo_log, None, 0)
    }
}

/// Returns the step that undoes `step`.
fn reverse(step: &Replacement) -> io::Result<Replacement> {
    let (found, content) = files::read(Path::new(&step.path))?.unzip();
    let content = content.unwrap_or_default();
    if found != step.old {
        return Err(has_changed());
    }
    if !step.old.iter().chain(&step.new).all(is_copyable) || content.len() as u64 >= CONTENT_MAX {
        return Err(Error::other("it has an ACL, or is too large"));
    }
    Ok(Replacement {
        path: step.path.clone(),
        old: step.new.clone(),
        new: found,
        content: BASE64_STANDARD.encode(content),
    })
}

/// Carries out `steps`. All new files are on disk before the first one is moved into place.
pub fn apply(steps: &[Replacement]) -> io::Result<()> {
    run(steps, false)
}

fn run(steps: &[Replacement], skips_edits: bool) -> io::Result<()> {
    let result = stage_and_move(steps, skips_edits);
    remove_staging(steps);
    result
}

fn stage_and_move(steps: &[Replacement], skips_edits: bool) -> io::Result<()> {
    let mut staging = Staging::default();
    let mut staged = Vec::new();
    let mut files = BTreeSet::new();
    for (number, step) in steps.iter().enumerate() {
        let fresh = staging.prepare(number, step);
        let fresh = fresh.cannot(Exit::IoErr, "write", &step.path)?;
        if step.digest().is_some() {
            files.extend(fresh.clone());
        }
        staged.push(fresh);
    }
    flush(&files)?;

    let mut directories = BTreeSet::new();
    for (step, fresh) in steps.iter().zip(staged) {
        use ErrorKind::{DirectoryNotEmpty, InvalidData, NotADirectory, NotFound};
        match move_in(step, fresh.as_deref()) {
            Err(error)
                if skips_edits
                    && matches!(
                        error.kind(),
                        DirectoryNotEmpty | InvalidData | NotADirectory | NotFound
                    ) => {}
            result => result.cannot(Exit::IoErr, "replace", &step.path)?,
        }
        directories.insert(Path::new(&step.path).with_file_name("."));
    }
    directories.retain(|directory| directory.is_dir());
    flush(&directories)
}

/// One private directory on each mount that a change concerns.
#[derive(Default)]
struct Staging(BTreeMap<u64, Pinned>);

impl Staging {
    /// Creates the new file of `step`, if it has one, and returns its temporary path.
    fn prepare(&mut self, number: usize, step: &Replacement) -> io::Result<Option<PathBuf>> {
        if step.new.is_none() {
            return Ok(None);
        }
        let mut above = Path::new(&step.path).ancestors().skip(1);
        let (place, parent) = above
            .find_map(|place| Some((place, Pinned::open(&place.join(".")).ok()?)))
            .ok_or(ErrorKind::NotFound)?;
        let mount = rustix::fs::statx(&parent.0, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?;
        let directory = match self.0.entry(mount.stx_mnt_id) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(vacant) => {
                DirBuilder::new()
                    .mode(0o700)
                    .create(parent.path().join(STAGING))?;
                let directory = Pinned::open(&place.join(STAGING).join("."))?;
                let found = directory.0.metadata()?;
                if found.uid() != nix::unistd::geteuid().as_raw() || found.mode() & 0o077 != 0 {
                    return Err(has_changed());
                }
                vacant.insert(directory)
            }
        };
        let fresh = directory.path().join(number.to_string());
        create(&fresh, step)?;
        Ok(Some(fresh))
    }
}

fn remove_staging(steps: &[Replacement]) {
    let above = steps
        .iter()
        .flat_map(|step| Path::new(&step.path).ancestors().skip(1));
    for place in BTreeSet::from_iter(above) {
        if let Ok(directory) = Pinned::open(&place.join(".")) {
            let _ = fs::remove_dir_all(directory.path().join(STAGING));
        }
    }
}

/// Creates the new entry of `step` at `path`, in a directory that no other user can enter.
pub(super) fn create(path: &Path, step: &Replacement) -> io::Result<()> {
    let entry = step.new.as_ref().ok_or(ErrorKind::InvalidInput)?;
    let content = BASE64_STANDARD
        .decode(&step.content)
        .map_err(Error::other)?;
    match &entry.content {
        Content::File(digest) if *digest == files::digest(&content) => {
            File::create_new(path)?.write_all(&content)?
        }
        Content::Directory => fs::create_dir(path)?,
        Content::Link(target) => {
            let (uid, gid) = owner(entry)?;
            symlink(target, path)?;
            return lchown(path, Some(uid), Some(gid));
        }
        _ => return Err(has_changed()),
    }
    set_access(path, entry)
}

fn set_access(path: &Path, entry: &Entry) -> io::Result<()> {
    let (uid, gid) = owner(entry)?;
    chown(path, Some(uid), Some(gid))?;
    // The original has no ACL, but a new file inherits the default one of its directory.
    for name in ACLS {
        match rustix::fs::removexattr(path, name) {
            Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    fs::set_permissions(path, Permissions::from_mode(entry.mode))
}

/// Replaces the old entry of `step` with the `fresh` one in a single operation.
fn move_in(step: &Replacement, fresh: Option<&Path>) -> io::Result<()> {
    let path = Path::new(&step.path);
    let directory = Pinned::open(&path.with_file_name("."))?;
    let name = path.file_name().ok_or(ErrorKind::InvalidInput)?;
    let target = directory.path().join(name);
    if files::entry(path)? != step.old {
        return Err(has_changed());
    }

    let was_directory = step.old.as_ref().is_some_and(Entry::is_directory);
    let Some((new, fresh)) = step.new.as_ref().zip(fresh) else {
        if !was_directory {
            return fs::remove_file(target);
        }
        return match fs::remove_dir(target) {
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()), // it has files that are not copied
            result => result,
        };
    };
    if was_directory && new.is_directory() {
        return set_access(&Pinned::open(&path.join("."))?.path(), new);
    }
    if was_directory && fs::read_dir(&target)?.next().is_some() {
        return Err(ErrorKind::DirectoryNotEmpty.into());
    }
    if step.old.is_some() && was_directory != new.is_directory() {
        rustix::fs::renameat_with(CWD, fresh, CWD, &target, RenameFlags::EXCHANGE)?;
    } else {
        fs::rename(fresh, &target)?;
    }
    hotspare_daemon::selinux::restore_labels(path);
    Ok(())
}

/// Writes these regular files and directories to disk.
pub(super) fn flush(paths: &BTreeSet<PathBuf>) -> io::Result<()> {
    let mut devices = BTreeSet::new();
    for path in paths {
        let file = File::open(path)?;
        if paths.len() <= FSYNCS_MAX {
            file.sync_all()?;
        } else if devices.insert(file.metadata()?.dev()) {
            rustix::fs::syncfs(file)?;
        }
    }
    Ok(())
}
