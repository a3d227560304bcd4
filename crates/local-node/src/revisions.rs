//! The numbered revisions of the configuration that this node has applied.

use super::active;
use hotspare_daemon::active_config;
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, paths};
use hotspare_remote_protocol::revisions::REVISIONS_MAX;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

pub use hotspare_remote_protocol::revisions::{ConfigState, Revision};

/// Records a configuration that was applied locally as the next revision, and returns the resulting state.
pub fn record_active() -> Result<ConfigState> {
    let active = active::text();
    let mut revisions = Vec::new();
    if !active.is_empty() {
        let store = RevisionStore::system();
        let latest = store.list().pop().unwrap_or_default();
        if latest.digest != active_config::digest_of(active.as_bytes()) {
            store.record(latest.number + 1, &active)?;
        }
        revisions = store.list();
    }

    Ok(ConfigState {
        edit: active::file_text().filter(|file| *file != active),
        active,
        revisions,
    })
}

/// A directory with one file, `NUMBER.kdl`, for each revision.
pub struct RevisionStore(PathBuf);

impl RevisionStore {
    pub fn system() -> RevisionStore {
        RevisionStore(paths::REVISIONS.into())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.0.join(format!("{number}.kdl"))
    }

    fn list(&self) -> Vec<Revision> {
        // Parsing every text would slow each command down as the history grows.
        let cache = self.0.join("cache.json");
        let known: Vec<Revision> = files::read_json(&cache).unwrap_or_default();
        let mut all: Vec<_> = files::names(&self.0)
            .filter_map(|name| self.revision(&name, &known))
            .collect();
        all.sort_by_key(|revision| revision.number);
        if all != known {
            let _ = files::write_json(cache, &all, 0o600);
        }
        all
    }

    fn revision(&self, file_name: &str, known: &[Revision]) -> Option<Revision> {
        let number = file_name.strip_suffix(".kdl")?.parse().ok()?;
        let file = self.0.join(file_name).symlink_metadata().ok()?;
        let time = file.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        let time = time.as_secs();
        let text = self.text(number).ok()?;
        let digest = active_config::digest_of(text.as_bytes());
        let is_same = |it: &&Revision| (it.number, it.time, &it.digest) == (number, time, &digest);
        let cached = known.iter().find(is_same).cloned();
        Some(cached.unwrap_or_else(|| Revision::new(number, &text, time)))
    }

    pub fn texts(&self) -> Vec<String> {
        self.list()
            .iter()
            .filter_map(|revision| self.text(revision.number).ok())
            .collect()
    }

    /// Returns when the last revision that `matches` was replaced, in Unix seconds.
    pub fn end_of(&self, matches: impl Fn(&str) -> bool) -> Option<u64> {
        let all = self.list();
        let is_match = |it: &Revision| self.text(it.number).is_ok_and(|text| matches(&text));
        Some(all.get(all.iter().rposition(is_match)? + 1)?.time)
    }

    pub fn text(&self, number: u64) -> Result<String> {
        let what = format!("cannot read revision {number} (see `hotspare config list`)");
        std::fs::read_to_string(self.path(number)).context(Exit::No, what)
    }

    /// Stores `text` as the latest revision, and deletes the oldest ones beyond the limit.
    pub fn record(&self, number: u64, text: &str) -> Result {
        let write = || atomic_file::write(&self.path(number), text.as_bytes(), 0o600);
        let what = format!("cannot record revision {number} in {}", self.0.display());
        atomic_file::create_directory(&self.0)
            .and_then(|()| write())
            .context(Exit::CantCreate, what)?;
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
    fn a_node_that_was_reinstalled_with_an_earlier_file_can_catch_up() {
        let base = include_str!("../../../kdl-examples/three-node.kdl");
        let forced = |lists| format!("{base}forced count=1 reason=fire {{ {lists} }}\n");
        let [lost, back] = ["lost beta witness", "lost beta witness; back beta"].map(forced);
        let [edited, now] = [&lost, &back].map(|it| format!("{it}port 9000\n"));
        let survivor = state(&[(1, &lost), (2, &edited), (3, &now)]);
        let reinstalled = state(&[(1, base), (2, &back)]);
        assert!(survivor.includes(&reinstalled) && !reinstalled.includes(&survivor));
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
            "a blank node has no revisions"
        );
    }
}
