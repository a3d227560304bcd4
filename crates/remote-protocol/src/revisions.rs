//! The numbers and digests of the configurations that a node has had. A witness stores only these. With them, a
//! candidate notices that it has missed a change even while the other candidate is down.

use hotspare_daemon::{active_config, overrides};
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, paths};
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

pub const REVISIONS_MAX: usize = 100;

/// One applied configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    pub number: u64,
    pub digest: String,
    /// The digest of the settings without the overrides, which are no edit and so never conflict with one. A stored
    /// revision may lack it.
    pub settings: Option<u64>,
    /// In Unix seconds.
    pub time: u64,
}

impl Revision {
    pub fn new(number: u64, text: &str, time: u64) -> Self {
        Self {
            number,
            digest: active_config::digest_of(text.as_bytes()),
            settings: overrides::without(text).and_then(|it| active_config::settings_of(&it)),
            time,
        }
    }
}

/// A node's active configuration and its history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigState {
    /// Empty on a new node.
    pub active: String,
    /// The content of the file, if it has been edited since it was applied.
    pub edit: Option<String>,
    /// Oldest first. The last one is active.
    pub revisions: Vec<Revision>,
}

impl ConfigState {
    pub fn number(&self) -> Option<u64> {
        self.revisions.last().map(|revision| revision.number)
    }

    /// Returns whether a change that starts from this state takes the active configuration of `other` into account.
    pub fn includes(&self, other: &ConfigState) -> bool {
        let (Some(oldest), Some(theirs)) = (self.revisions.first(), other.revisions.last()) else {
            return true;
        };
        if self.runs(&other.active) {
            return true;
        }

        let settings = theirs.settings;
        let is_theirs = |it: &&Revision| {
            it.digest == theirs.digest || (settings.is_some() && it.settings == settings)
        };
        // A revision that only changes comments is not newer than its predecessor.
        let since = other
            .revisions
            .iter()
            .rev()
            .take_while(is_theirs)
            .last()
            .unwrap_or(theirs)
            .number;

        let is_ancestor =
            theirs.number < oldest.number || self.revisions.iter().any(|it| is_theirs(&it));
        Some(since) < self.number() && is_ancestor
    }

    /// Returns whether the settings of `text` are active.
    pub fn runs(&self, text: &str) -> bool {
        active_config::is_equivalent(&self.active, text)
    }
}

/// Returns the file with the revisions of the configuration `config`.
#[must_use]
pub fn path(config: &Path) -> PathBuf {
    if config == Path::new(hotspare_config::PATH) {
        paths::REVISION_INDEX.into()
    } else {
        config.with_extension("revisions")
    }
}

/// Records `text` as the latest revision, and returns all of them, oldest first. Without a `number`, a new text gets
/// the next one.
pub fn record(file: &Path, number: Option<u64>, text: &str) -> Result<Vec<Revision>> {
    let what = format!("cannot update {}", file.display());
    let mut all: Vec<Revision> = match std::fs::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => serde_json::from_slice(&read.context(Exit::IoErr, &what)?)
            .context(Exit::DataErr, &what)?,
    };
    let digest = active_config::digest_of(text.as_bytes());
    if number.is_none() && all.last().is_some_and(|latest| latest.digest == digest) {
        return Ok(all);
    }

    let number = number.unwrap_or_else(|| all.last().map_or(1, |latest| latest.number + 1));
    all.retain(|revision| revision.number < number);
    all.push(Revision::new(
        number,
        text,
        hotspare_daemon::clock::unix_time(),
    ));
    all.drain(..all.len().saturating_sub(REVISIONS_MAX));
    atomic_file::write(file, serde_json::json!(all).to_string().as_bytes(), 0o600)
        .context(Exit::IoErr, what)?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_change_follows_the_number_that_the_cluster_gave() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("revisions.json");
        let numbers = |number, text| {
            Vec::from_iter(
                record(&file, number, text)
                    .unwrap()
                    .iter()
                    .map(|it| it.number),
            )
        };
        assert_eq!(numbers(Some(7), "a"), [7]);
        assert_eq!(numbers(None, "a"), [7]);
        assert_eq!(numbers(None, "b"), [7, 8]);
        assert_eq!(numbers(Some(8), "c"), [7, 8]);
    }
}
