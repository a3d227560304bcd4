//! Remembers how this node's files came to differ from those of each peer.
//!
//! A version replaces an earlier one only if it was made on the primary, or received from it. Any other change begins
//! a new lineage, which replaces nothing, so a conflict stays one through every role change.

use super::merge::Index;
use super::{Contents, ancestors};
use crate::files::{MISSING, digest, fingerprint};
use crate::{load, save};
use base64::prelude::{BASE64_STANDARD, Engine};
use hotspare_config::Group;
use hotspare_remote_protocol::footprint::{Accepted, Agreed, Entry, Replacement, Tree};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

/// A lineage keeps its first version, which a peer that is away still has, and this many in all.
const VERSIONS_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    #[serde(rename = "is")]
    pub fingerprint: u64,
    /// The same number for all files that have changed together.
    #[serde(rename = "in")]
    pub change: u64,
}

/// The versions that a path has had since it was last equal on a peer. The last is the current one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Lineage {
    versions: Vec<Version>,
    /// It stems from an edit on the primary that has never reached the peer.
    is_stranded: bool,
}

impl Lineage {
    fn starting_with(fingerprint: u64) -> Self {
        Self {
            versions: vec![Version {
                fingerprint,
                change: 0,
            }],
            is_stranded: false,
        }
    }

    /// Forgets all versions but the current one.
    fn cut(&mut self) {
        self.versions.drain(..self.versions.len() - 1);
    }
}

/// The mount points above and below each `sync-path`.
pub type Mounts = BTreeMap<String, BTreeSet<PathBuf>>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// It has a file of its own.
    #[serde(skip)]
    pub agreed: Agreed,
    /// By peer and path.
    lineages: BTreeMap<String, BTreeMap<String, Lineage>>,
    mounts: Mounts,
    /// The roots whose files differ because their mounts have changed.
    pub remounted: BTreeSet<String>,
    /// During a fallback, the steps that bring the newer files back.
    pub set_aside: Vec<Replacement>,
}

/// Returns whether nothing but empty directories, or an empty file, is at `root`.
pub fn is_absent(tree: &Tree, root: &str) -> bool {
    match tree.entries.get(root) {
        Some(entry) if entry.is_directory() => tree
            .below(root)
            .all(|(_, entry): (_, &Entry)| entry.is_directory()),
        Some(entry) => entry.digest() == Some(digest(b"")),
        None => true,
    }
}

impl History {
    pub fn load(group: &Group) -> io::Result<Self> {
        Ok(Self {
            agreed: load(group, "agreed")?,
            ..load(group, "history")?
        })
    }

    pub fn save(&self, group: &Group) -> io::Result<()> {
        save(group, "history", self)?;
        save(group, "agreed", &self.agreed)
    }

    /// Replaces the older files of a fallback with the newer ones, which are the only ones that peers ever see.
    pub fn hide_fallback(&mut self, tree: &mut Tree, contents: &mut Contents) {
        for step in std::mem::take(&mut self.set_aside) {
            let found = tree.entries.get(&step.path);
            if found == step.old.as_ref() {
                match &step.new {
                    Some(new) => tree.entries.insert(step.path.clone(), new.clone()),
                    None => tree.entries.remove(&step.path),
                };
                let content = BASE64_STANDARD.decode(&step.content).ok();
                contents.extend(step.digest().zip(content));
                self.set_aside.push(step);
            } else if found != step.new.as_ref() {
                self.keep_older(&step);
            }
        }
    }

    /// Ends a fallback whose newer files cannot be brought back. They stay in the backup.
    pub fn abandon_fallback(&mut self) {
        for step in std::mem::take(&mut self.set_aside) {
            self.keep_older(&step);
        }
    }

    /// Records that neither the older file of a fallback nor an edit of it replaces the newer one.
    fn keep_older(&mut self, step: &Replacement) {
        for lineages in self.lineages.values_mut() {
            let older = Lineage::starting_with(fingerprint(step.old.as_ref()));
            lineages.insert(step.path.clone(), older);
        }
    }

    /// Records the current files as one `change`. Returns the paths whose difference `is_edit`, which means that
    /// it was made on the primary or received from it.
    pub fn observe<'a>(
        &mut self,
        peers: impl IntoIterator<Item = &'a String>,
        tree: &Tree,
        mounts: &Mounts,
        change: u64,
        is_edit: impl Fn(&str) -> bool,
    ) -> BTreeSet<String> {
        self.note_mounts(tree, mounts);
        let absent = BTreeSet::from_iter(tree.roots.iter().filter(|root| is_absent(tree, root)));
        let mut edited = BTreeSet::new();
        for peer in peers {
            let base = self.agreed.entry(peer.clone()).or_default();
            let lineages = self.lineages.entry(peer.clone()).or_default();
            let paths = tree
                .entries
                .keys()
                .chain(base.keys())
                .chain(lineages.keys());
            for path in BTreeSet::from_iter(paths.cloned()) {
                let Some(root) = tree.root_of(&path) else {
                    continue;
                };
                let current = fingerprint(tree.entries.get(&path));
                let previous = match lineages.get(&path).and_then(|it| it.versions.last()) {
                    Some(version) => version.fingerprint,
                    None => base.get(&path).copied().unwrap_or(MISSING),
                };
                if current == previous {
                    continue;
                }

                let is_lost =
                    absent.contains(root) && previous != MISSING || self.remounted.contains(root);
                let is_edit = is_edit(&path);
                if is_edit {
                    edited.insert(path.clone());
                }
                let lineage = lineages
                    .entry(path)
                    .or_insert_with(|| Lineage::starting_with(previous));
                let had_edits = lineage.versions.len() > 1;
                lineage.versions.push(Version {
                    fingerprint: current,
                    change,
                });
                if is_lost || !is_edit {
                    lineage.is_stranded = !is_lost && (lineage.is_stranded || had_edits);
                    lineage.cut();
                } else if lineage.versions.len() > VERSIONS_MAX {
                    lineage.versions.remove(1);
                }
            }
        }
        edited
    }

    /// Returns whether the files at `path` have been observed before.
    pub fn knows(&self, path: &str) -> bool {
        ancestors(path).any(|root| self.mounts.contains_key(root))
    }

    /// Accepts a change of a root's mounts once it has the agreed files again.
    fn note_mounts(&mut self, tree: &Tree, mounts: &Mounts) {
        self.remounted.clear();
        self.mounts.retain(|root, _| mounts.contains_key(root));
        for (root, current) in mounts {
            let is_intact = |base: &BTreeMap<String, u64>| {
                let mut files = base
                    .iter()
                    .filter(|(path, _)| ancestors(path).any(|it| it == root));
                files.all(|(path, agreed)| fingerprint(tree.entries.get(path)) == *agreed)
            };
            let is_same = self.mounts.get(root).is_none_or(|known| known == current);
            if is_same || self.agreed.values().any(is_intact) {
                self.mounts.insert(root.clone(), current.clone());
            } else {
                self.remounted.insert(root.clone());
            }
        }
    }

    /// Records that `path` is equal on `peer`.
    pub fn agree_on(&mut self, peer: &str, path: &str, fingerprint: u64) {
        let base = self.agreed.entry(peer.into()).or_default();
        if fingerprint == MISSING {
            base.remove(path);
        } else {
            base.insert(path.into(), fingerprint);
        }
        if let Some(lineages) = self.lineages.get_mut(peer) {
            lineages.remove(path);
        }
    }

    /// Records the files that are equal on `peer`, and those that may differ.
    pub fn agree(&mut self, peer: &str, own: &Tree, theirs: &Tree, accepted: &Accepted) {
        let base = self.agreed.entry(peer.into()).or_default();
        let lineages = self.lineages.entry(peer.into()).or_default();
        let paths = own.entries.keys().chain(base.keys()).chain(lineages.keys());
        for path in BTreeSet::from_iter(paths.cloned()) {
            if own.root_of(&path).is_none() || theirs.root_of(&path).is_none() {
                continue;
            }
            let [here, there] = [own, theirs].map(|tree| fingerprint(tree.entries.get(&path)));
            if here == there {
                self.agree_on(peer, &path, here);
            } else if accepted.allows(&path, &[here, there].into()) {
                self.separate(peer, &path, here);
            }
        }
    }

    /// Records a change that has come from `peer`.
    pub fn note_received(&mut self, peer: &str, steps: &[Replacement]) {
        for step in steps {
            self.agree_on(peer, &step.path, fingerprint(step.new.as_ref()));
        }
    }

    /// Records that `path` has no version in common with `peer`.
    fn separate(&mut self, peer: &str, path: &str, current: u64) {
        self.agree_on(peer, path, MISSING);
        let lineages = self.lineages.entry(peer.into()).or_default();
        lineages.insert(path.into(), Lineage::starting_with(current));
    }

    /// Records that the primary `peer` has the version `theirs` of `path`, which does not replace the local one.
    pub fn note_conflict(&mut self, peer: &str, path: &str, theirs: u64) {
        let is_stranded = self.replaces(peer, path, theirs);
        if let Some(lineage) = self.lineages.get_mut(peer).and_then(|it| it.get_mut(path)) {
            lineage.is_stranded |= is_stranded;
            lineage.cut();
        }
    }

    fn lineage(&self, peer: &str, path: &str) -> Option<&Lineage> {
        self.lineages.get(peer)?.get(path)
    }

    /// Returns whether the local `path`, which has this fingerprint, may still reach `peer` by itself.
    pub fn is_on_its_way(&self, peer: &str, path: &str, fingerprint: u64) -> bool {
        let base = self.base(peer, path);
        let lineage = self.lineage(peer, path);
        fingerprint != base
            && lineage.is_none_or(|it| it.versions[0].fingerprint == base)
            && self.set_aside.iter().all(|step| step.path != path)
    }

    pub fn is_stranded(&self, peer: &str, path: &str) -> bool {
        self.lineage(peer, path).is_some_and(|it| it.is_stranded)
    }

    /// Returns whether the local `path` is an edit of the version with this fingerprint.
    pub fn replaces(&self, peer: &str, path: &str, fingerprint: u64) -> bool {
        let versions = self.lineage(peer, path).map_or(&[][..], |it| &it.versions);
        let mut earlier = versions.iter().rev().skip(1);
        earlier.any(|version| version.fingerprint == fingerprint)
    }

    /// Returns the fingerprint that `path` had when it was last equal on `peer`.
    pub fn base(&self, peer: &str, path: &str) -> u64 {
        let base = self.agreed.get(peer).and_then(|base| base.get(path));
        base.copied().unwrap_or(MISSING)
    }

    /// Describes `tree` for the peers.
    pub fn index(&self, tree: &Tree) -> Index {
        let mut index = Index {
            tree: tree.clone(),
            remounted: self.remounted.clone(),
            set_aside: BTreeSet::from_iter(self.set_aside.iter().map(|it| it.path.clone())),
            ..Index::default()
        };
        for (peer, lineages) in &self.lineages {
            let edits = index.edits.entry(peer.clone()).or_default();

            for (path, Lineage { versions, .. }) in lineages {
                if versions.len() < 2 || tree.root_of(path).is_none() {
                    continue;
                }
                edits.insert(path.clone(), versions.clone());
            }
        }
        index
    }

    /// Records what a command has found to be equal. A file that it has spread is no longer an older one.
    pub fn pair(&mut self, agreed: Agreed) {
        for (peer, files) in agreed {
            self.set_aside
                .retain(|step| files.get(&step.path) != Some(&fingerprint(step.old.as_ref())));
            for (path, fingerprint) in files {
                self.agree_on(&peer, &path, fingerprint);
            }
        }
    }
}
