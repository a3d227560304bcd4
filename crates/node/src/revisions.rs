//! The numbered revisions of the configuration that this node has applied.

use super::active;
use hotspare_daemon::{Exit, Failure, active_config};
use hotspare_host::atomic_file;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

pub use hotspare_protocol::revisions::Revision;

const DIRECTORY: &str = "/var/lib/hotspare-keep/revisions";
const REVISIONS_MAX: usize = 100;
/// Where an edit is saved when a change from another node replaces it.
pub const REPLACED_EDIT: &str = "/etc/hotspare/cluster.kdl.replaced";

/// A node's active configuration and its history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigState {
    /// Empty on a new node.
    pub active: String,
    /// The content of the file, if it has been edited since it was applied.
    pub edit: Option<String>,
    /// Oldest first. The last one is active. Empty on a node that runs an earlier release.
    pub revisions: Vec<Revision>,
}

impl ConfigState {
    /// Reads this node's state. A configuration that was applied locally is recorded as the next revision.
    pub fn read() -> Result<ConfigState, Failure> {
        let (active, store) = (active::text(), RevisionStore::system());
        let latest = store.list().pop();
        if !active.is_empty()
            && latest
                .as_ref()
                .is_none_or(|latest| latest.digest != digest(&active))
        {
            store.record(latest.map_or(1, |latest| latest.number + 1), &active)?;
        }
        let file = active::file_text();
        let revisions = if active.is_empty() {
            Vec::new()
        } else {
            store.list()
        };
        Ok(ConfigState {
            edit: file.filter(|file| *file != active),
            active,
            revisions,
        })
    }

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

fn digest(text: &str) -> String {
    active_config::digest_of(text.as_bytes())
}

/// A directory with one file, `NUMBER.kdl`, for each revision.
pub struct RevisionStore(PathBuf);

impl RevisionStore {
    pub fn system() -> RevisionStore {
        RevisionStore(DIRECTORY.into())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.0.join(format!("{number}.kdl"))
    }

    fn list(&self) -> Vec<Revision> {
        let revision = |file: std::fs::DirEntry| {
            let number = file
                .file_name()
                .to_str()?
                .strip_suffix(".kdl")?
                .parse()
                .ok()?;
            let time = file
                .metadata()
                .ok()?
                .modified()
                .ok()?
                .duration_since(UNIX_EPOCH)
                .ok()?
                .as_secs();
            let text = self.text(number).ok()?;
            Some(Revision {
                number,
                digest: digest(&text),
                settings: active_config::settings_of(&text),
                time,
            })
        };
        let mut all: Vec<_> = std::fs::read_dir(&self.0)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(revision)
            .collect();
        all.sort_by_key(|revision| revision.number);
        all
    }

    pub fn texts(&self) -> Vec<String> {
        self.list()
            .iter()
            .filter_map(|revision| self.text(revision.number).ok())
            .collect()
    }

    pub fn text(&self, number: u64) -> Result<String, Failure> {
        let what = format!("cannot read revision {number} (see `hotspare config list`)");
        std::fs::read_to_string(self.path(number)).map_err(Exit::No.context(what))
    }

    /// Stores `text` as the latest revision, and deletes the oldest ones beyond the limit.
    pub fn record(&self, number: u64, text: &str) -> Result<(), Failure> {
        let write = || atomic_file::write(&self.path(number), text.as_bytes(), 0o600);
        let what = format!("cannot record revision {number} in {}", self.0.display());
        atomic_file::create_directory(&self.0)
            .and_then(|()| write())
            .map_err(Exit::CantCreate.context(what))?;
        for old in self.list().iter().rev().skip(REVISIONS_MAX) {
            let _ = std::fs::remove_file(self.path(old.number));
        }
        Ok(())
    }

    /// Deletes all revisions, when the node leaves its cluster.
    pub fn clear(&self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(history: &[(u64, &str)]) -> ConfigState {
        let directory = tempfile::tempdir().unwrap();
        let store = RevisionStore(directory.path().join("revisions"));
        history
            .iter()
            .for_each(|(number, text)| store.record(*number, text).unwrap());
        ConfigState {
            active: history.last().unwrap().1.into(),
            edit: None,
            revisions: store.list(),
        }
    }

    #[test]
    fn comments_do_not_conflict() {
        let base = include_str!("../../../kdl-examples/three-node.kdl");
        let [one, two, changed] =
            ["// one", "// two", "port 9000"].map(|line| format!("{base}{line}\n"));
        let commented = state(&[(1, &one), (2, &two)]);
        let newer = state(&[(1, base), (2, &changed)]);
        assert!(state(&[(1, base)]).includes(&commented));
        assert!(newer.includes(&commented) && !commented.includes(&newer));
    }

    #[test]
    fn a_change_must_start_from_the_newest_configuration() {
        let (old, new) = (state(&[(9, "a")]), state(&[(9, "a"), (10, "b")]));
        assert!(new.includes(&old) && !old.includes(&new));
        let rolled_back = state(&[(9, "a"), (10, "b"), (11, "a")]);
        assert!(
            !new.includes(&rolled_back),
            "a rollback is newer, although its text is known"
        );
        let diverged = state(&[(9, "a"), (10, "c"), (11, "d")]);
        assert!(!diverged.includes(&new) && !new.includes(&diverged));
        assert!(
            state(&[(20, "z")]).includes(&old),
            "a replacement machine has no older history"
        );
        assert!(
            old.includes(&state(&[(12, "a")])),
            "equal texts never conflict"
        );
        assert!(
            old.includes(&ConfigState::default()),
            "an earlier release has no revisions"
        );
    }
}
