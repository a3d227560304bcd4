//! The records of the local directories whose content a volume has replaced. Only a group that does not converge
//! writes them.

use crate::Spec;
use crate::host::Host;
use crate::tree::{self, is_within, record_name, without_private};
use hotspare_os::{atomic_file, files, prelude::*};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

const RECORDS: &str = "/var/lib/hotspare-gate/superseded";

/// The records of one group: a symbolic link to each directory.
pub struct Superseded(PathBuf);

impl Superseded {
    pub fn of(spec: &Spec, host: &dyn Host) -> Superseded {
        Superseded(host.path(RECORDS).join(&spec.group))
    }

    pub fn create(&self) -> Result {
        atomic_file::create_directory(&self.0).writing(&self.0)
    }

    pub fn directories(&self) -> Vec<String> {
        let names = files::names(&self.0).filter(|name| !name.starts_with('.'));
        let mut directories =
            Vec::from_iter(names.filter_map(|name| read_link(&self.0.join(name))));
        directories.sort();
        directories
    }

    pub fn contains(&self, directory: &str) -> bool {
        self.link(directory).is_symlink()
    }

    pub fn insert(&self, directory: &str) -> Result {
        self.write_link(&self.link(directory), directory)
    }

    /// Removes the record of `directory`, but keeps its source.
    pub fn invalidate(&self, directory: &str) -> Result {
        remove(&self.link(directory))
    }

    pub fn remove(&self, directory: &str) -> Result {
        remove(&self.source_link(directory))?;
        self.invalidate(directory)
    }

    /// Returns the last other node that `importFrom` has named for `directory`.
    pub fn source(&self, directory: &str) -> Option<String> {
        read_link(&self.source_link(directory))
    }

    pub fn set_source(&self, directory: &str, node: &str) -> Result {
        self.write_link(&self.source_link(directory), node)
    }

    /// Returns the directories that were not imported because the volume already had them.
    pub fn conflicts(&self) -> Vec<String> {
        tree::lines(&self.conflicts_file())
    }

    pub fn add_conflict(&self, directory: &str) -> Result {
        let mut conflicts = self.conflicts();
        conflicts.retain(|it| it != directory);
        conflicts.push(directory.to_owned());
        self.create()?;
        files::write(self.conflicts_file(), conflicts.join("\n") + "\n", 0o644)
    }

    pub fn clear_conflicts(&self) -> Result {
        remove(&self.conflicts_file())
    }

    fn link(&self, directory: &str) -> PathBuf {
        self.0.join(record_name(directory))
    }

    fn source_link(&self, directory: &str) -> PathBuf {
        self.0.join(format!(".source{}", record_name(directory)))
    }

    fn conflicts_file(&self) -> PathBuf {
        self.0.join(".conflicts")
    }

    fn write_link(&self, link: &Path, target: &str) -> Result {
        self.create()?;
        let fresh = self.0.join(".new");
        remove(&fresh)?;
        std::os::unix::fs::symlink(target, &fresh)
            .and_then(|()| fs::rename(&fresh, link))
            .and_then(|()| File::open(&self.0)?.sync_all())
            .writing(link)
    }
}

fn read_link(link: &Path) -> Option<String> {
    Some(fs::read_link(link).ok()?.display().to_string())
}

fn remove(path: &Path) -> Result {
    files::remove(path).cannot(Exit::IoErr, "remove", path)
}

/// Removes the records within `trees` from all groups.
pub fn forget(host: &dyn Host, trees: &[String]) -> Result {
    for records in files::list(host.path(RECORDS)).map(Superseded) {
        for directory in records.directories() {
            let public = without_private(&directory);
            if trees
                .iter()
                .any(|tree| is_within(&public, &without_private(tree)))
            {
                records.remove(&directory)?;
            }
        }
    }
    Ok(())
}
