//! What the candidates know about the use and the backups of each volume. All times are seconds since 1970.

use hotspare_os::{files, paths};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// What hotspare-converge.service has learned about a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeFacts {
    /// The size of its file systems, or else of the device.
    pub size_bytes: Option<u64>,
    /// Known only for mounted file systems.
    pub used_bytes: Option<u64>,
    /// When the last complete backup began, and the node that has made it.
    pub last_backup: Option<(i64, String)>,
}

fn path(group: &str) -> PathBuf {
    Path::new(paths::PROGRESS).with_file_name(format!("{group}.volumes"))
}

/// Returns the facts about the volumes of `group`. Only its candidates have them.
#[must_use]
pub fn read(group: &str) -> BTreeMap<String, VolumeFacts> {
    files::read_json(path(group)).unwrap_or_default()
}

pub fn write(group: &str, facts: &BTreeMap<String, VolumeFacts>) -> hotspare_os::Result {
    files::write_json(path(group), facts, 0o644)
}

/// The results of this node's backups to the configured directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    pub directory: PathBuf,
    /// When the last complete one began.
    pub completed: Option<i64>,
    /// When a later one began that has failed, and why.
    pub failed: Option<(i64, String)>,
}

impl BackupRecord {
    fn path(volume: &str) -> PathBuf {
        Path::new(paths::GATE_STATE).join(format!("{volume}.backup"))
    }

    /// Returns an empty record if the last one is for another `directory`.
    #[must_use]
    pub fn read(volume: &str, directory: &Path) -> BackupRecord {
        let stored = files::read_json::<BackupRecord>(Self::path(volume)).ok();
        let stored = stored.filter(|it| it.directory == directory);
        BackupRecord {
            directory: directory.into(),
            ..stored.unwrap_or_default()
        }
    }

    pub fn write(&self, volume: &str) -> hotspare_os::Result {
        files::write_json(Self::path(volume), self, 0o644)
    }
}
