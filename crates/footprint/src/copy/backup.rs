//! Keeps the files that a change has replaced, outside /etc, where a wildcard could include them in the configuration.
//!
//! Each is stored under its own path. The files of one change have the same suffix, which is the time of that change.

use super::installer::{create, flush};
use crate::create_private_directory;
use hotspare_os::files::{if_exists, list};
use hotspare_remote_protocol::footprint::{Entry, Replacement};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

/// The space for all backups of a node.
pub const BYTES_MAX: u64 = 64 << 20;
/// Even an empty file uses up an inode.
const BLOCK: u64 = 4096;
const SUFFIX_LENGTH: usize = ".20200101T000000.000Z".len();

pub fn new_suffix() -> String {
    let now = jiff::Timestamp::now();
    now.strftime(".%Y%m%dT%H%M%S%.3fZ").to_string()
}

/// Stores the files that the `undo` steps would bring back, and returns their new paths.
pub fn keep(root: &Path, undo: &[Replacement], suffix: &str) -> io::Result<Vec<PathBuf>> {
    let mut backups = Vec::new();
    let mut written = BTreeSet::new();
    for step in undo {
        if step.new.as_ref().is_none_or(Entry::is_directory) {
            continue;
        }
        let path = Path::new(&step.path);
        let directory = create_directory(root, &path.with_file_name(""))?;
        let mut backup = directory.join(path.file_name().ok_or(ErrorKind::InvalidInput)?);
        backup.as_mut_os_string().push(suffix);
        create(&backup, step)?;
        written.extend(directory.ancestors().map(PathBuf::from));
        written.extend(step.digest().map(|_| backup.clone()));
        backups.push(backup);
    }
    flush(&written)?;
    Ok(backups)
}

/// Creates the counterpart of `directory` below `root`, which no other user can enter.
///
/// The service's user can name a directory after an earlier backup, which may be a link to anywhere. Such a directory
/// gets a `~` after its name.
fn create_directory(root: &Path, directory: &Path) -> io::Result<PathBuf> {
    let mut path = root.to_path_buf();
    for component in directory.components() {
        match component {
            Component::RootDir => continue,
            Component::Normal(name) => path.push(name),
            _ => return Err(ErrorKind::InvalidInput.into()),
        }
        while if_exists(path.symlink_metadata())?.is_some_and(|file| !file.is_dir()) {
            path.as_mut_os_string().push("~");
        }
    }
    create_private_directory(&path)?;
    Ok(path)
}

/// Returns the files of each backup by its suffix, with the space that each takes.
fn all(root: &Path) -> io::Result<BTreeMap<String, Vec<(PathBuf, u64)>>> {
    let mut backups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let mut pending = Vec::from_iter(list(root));
    while let Some(path) = pending.pop() {
        let file = path.symlink_metadata()?;
        let name = path.to_string_lossy().into_owned();
        let suffix = name.get(name.len().saturating_sub(SUFFIX_LENGTH)..);
        if file.is_dir() {
            pending.extend(list(&path));
        } else if let Some(suffix) = suffix.filter(|end| end.starts_with('.') && end.ends_with('Z'))
        {
            let size = file.size().max(1).next_multiple_of(BLOCK);
            backups.entry(suffix.into()).or_default().push((path, size));
        }
    }
    Ok(backups)
}

/// Removes the backup of a change that was undone.
pub fn discard(root: &Path, suffix: &str) -> io::Result<()> {
    let files = all(root)?.remove(suffix).unwrap_or_default();
    files.iter().try_for_each(|(path, _)| fs::remove_file(path))
}

/// Removes the oldest backups until the rest fit in `bytes_max`. The first one stays, because it has the files that
/// the node had before it joined, and so does the latest.
pub fn prune(root: &Path, bytes_max: u64) -> io::Result<()> {
    let mut backups = all(root)?;
    let mut total: u64 = backups.values().flatten().map(|(_, size)| size).sum();
    backups.pop_first();
    backups.pop_last();
    while total > bytes_max
        && let Some((_, files)) = backups.pop_first()
    {
        for (path, size) in files {
            fs::remove_file(&path)?;
            total -= size;
            for directory in path.ancestors().skip(1).take_while(|it| *it != root) {
                let _ = fs::remove_dir(directory); // it stays unless it is empty
            }
        }
    }
    Ok(())
}
