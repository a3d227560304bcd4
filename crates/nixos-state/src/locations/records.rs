//! Stores the location of each directory in a file.
//!
//! A directory is not on the volume until it is established. Its record is pending until then, so that a rollback
//! is free.

use super::table::{Entry, Location, Part, Table, is_within};
use crate::host::Host;
use crate::tree::{self, record_name, without_private};
use hotspare_os::{atomic_file, files, prelude::*};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

const RECORDS: &str = "/var/lib/hotspare-gate/locations";
const PENDING: &str = "pending";

pub struct Records {
    directory: PathBuf,
    /// The directories whose data is on a volume.
    pub(super) stored: Table,
    pending: Table,
}

impl Records {
    pub fn directory(host: &dyn Host) -> PathBuf {
        host.path(RECORDS)
    }

    /// Reads the records, and makes those permanent that have been established since they were written.
    pub fn read(host: &dyn Host) -> Records {
        let mut records = Records {
            directory: Records::directory(host),
            stored: Table::default(),
            pending: Table::default(),
        };
        for (_, entry) in read_entries(&records.directory) {
            records.stored.insert(entry);
        }
        for (file, entry) in read_entries(&records.directory.join(PENDING)) {
            let is_established = entry
                .part
                .as_ref()
                .is_some_and(|it| it.is_established(host));
            if is_established && records.stored.get(&entry.path).is_none() {
                // If this fails, the next reader tries again.
                let _ = fs::rename(file, records.file(&entry.path));
                records.stored.insert(entry);
            } else {
                records.pending.insert(entry);
            }
        }
        records
    }

    /// Returns whether a generation with `directory` has passed its checks on this node.
    pub fn was_admitted(&self, directory: &str) -> bool {
        self.is_stored(directory) || self.pending.get(directory).is_some()
    }

    pub fn is_stored(&self, directory: &str) -> bool {
        self.stored.get(directory).is_some()
    }

    /// Returns the subdirectories of `directory` that a volume stores at their own paths.
    pub fn derived_below(&self, directory: &str) -> Vec<String> {
        let entries = self
            .stored
            .entries()
            .filter(|it| is_within(&it.path, directory));
        let derived =
            entries.filter(|it| without_private(&it.location.path) == without_private(&it.path));
        derived.map(|it| it.path.clone()).collect()
    }

    pub(super) fn file(&self, path: &str) -> PathBuf {
        self.directory.join(record_name(path))
    }

    /// Gives each disk the name that it has among `devices`, which follows a renamed volume.
    pub(super) fn rename_disks(&mut self, devices: &BTreeMap<String, String>) {
        for entry in self.stored.entries_mut() {
            let old = entry.location.volume();
            let is_same =
                |device: &str| device == entry.device || tree::is_same_file(device, &entry.device);
            if !devices.contains_key(old)
                && let Some((name, _)) = devices.iter().find(|(_, device)| is_same(device))
            {
                entry.location.disk = entry.location.disk.replacen(old, name, 1);
            }
        }
    }

    /// Stores `entries`, and drops the pending records of other directories.
    pub(super) fn save(&self, host: &dyn Host, entries: &[Entry]) -> Result {
        let pending = self.directory.join(PENDING);
        let mut outdated = Vec::from_iter(files::list(&pending));
        for entry in entries {
            let is_stored = self.stored.locate(&entry.path).is_some();
            let file = write_entry(host, &self.directory, entry, is_stored)?;
            // DynamicUser= may have changed its name.
            outdated.extend(self.stored.get(&entry.path).map(|old| self.file(&old.path)));
            outdated.retain(|it| *it != file);
        }
        outdated.iter().try_for_each(|file| remove(file))
    }
}

/// Creates the directory of the records together with its first ones.
pub(super) fn seed(host: &dyn Host, table: &Table) -> Result {
    let directory = Records::directory(host);
    let fresh = directory.with_added_extension("new");
    atomic_file::create_directory(&fresh).writing(&fresh)?;
    for entry in table.entries() {
        write_entry(host, &fresh, entry, true)?;
    }
    fs::rename(fresh, &directory).writing(&directory)
}

/// Removes the records within `trees`.
pub fn forget(host: &dyn Host, trees: &[String]) -> Result {
    let records = Records::directory(host);
    for directory in [records.join(PENDING), records] {
        for (file, entry) in read_entries(&directory) {
            if trees.iter().any(|tree| is_within(&entry.path, tree)) {
                remove(&file)?;
            }
        }
        sync(&directory)?;
    }
    Ok(())
}

pub(super) fn remove(file: &Path) -> Result {
    files::remove(file).cannot(Exit::IoErr, "remove", file)
}

pub(super) fn sync(directory: &Path) -> Result {
    let synced = files::if_exists(File::open(directory).and_then(|it| it.sync_all()));
    synced.map(drop).writing(directory)
}

fn read_entries(directory: &Path) -> Vec<(PathBuf, Entry)> {
    let read = |name: String| {
        let file = directory.join(&name);
        let lines = tree::lines(&file);
        let line = |n: usize| lines.get(n).cloned();
        let entry = Entry {
            // A temporary file has another name.
            path: line(0).filter(|path| record_name(path) == name)?,
            location: Location::parse(&line(1)?)?,
            units: line(2)?.split_whitespace().map(str::to_owned).collect(),
            device: line(3).unwrap_or_default(),
            part: line(4)
                .zip(line(5))
                .map(|(group, name)| Part { group, name }),
        };
        Some((file, entry))
    };
    files::names(directory).filter_map(read).collect()
}

/// Writes a record below `directory`, and returns its file.
fn write_entry(
    host: &dyn Host,
    directory: &Path,
    entry: &Entry,
    is_stored: bool,
) -> Result<PathBuf> {
    let Entry {
        path,
        location,
        device,
        ..
    } = entry;
    let mut text = format!("{path}\n{location}\n{}\n{device}\n", entry.units.join(" "));
    let mut file = directory.to_owned();
    if let Some(part) = &entry.part
        && !is_stored
        && !part.is_established(host)
    {
        text += &format!("{}\n{}\n", part.group, part.name);
        file.push(PENDING);
    }
    file.push(record_name(path));
    if files::read_or_empty(&file) != text {
        atomic_file::store(&file, Some(&text), 0o644).writing(&file)?;
    }
    Ok(file)
}
