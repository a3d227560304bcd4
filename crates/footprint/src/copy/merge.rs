//! Decides which of the primary's files a standby takes. It does no I/O.

use super::history::{History, Version, is_absent};
use super::{ancestors, is_copyable};
use crate::files::{MISSING, fingerprint};
use crate::places;
use hotspare_remote_protocol::footprint::{Accepted, Entry, Tree};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub type Paths = BTreeSet<String>;
/// The versions of each path that a node has edited, from the one that a peer had to the current one.
pub type Edits = BTreeMap<String, Vec<Version>>;

/// What a node tells the other candidates about its files.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Index {
    /// This is the primary.
    pub may_follow: bool,
    pub tree: Tree,
    /// By peer.
    pub edits: BTreeMap<String, Edits>,
    pub remounted: Paths,
    /// The paths at which the service runs with older files than these.
    pub set_aside: Paths,
    /// The service has started with these files, and has served.
    pub has_served: bool,
}

#[derive(Debug, Default, PartialEq)]
pub struct Merge {
    /// The paths to copy. The changes are independent of each other.
    pub changes: Vec<Paths>,
    /// The paths that are not in a version that the primary has changed.
    pub conflicts: Paths,
    /// The paths that the primary has changed, but that this node cannot take.
    pub blocked: Paths,
    /// The paths that wait for one of the above.
    pub held: Paths,
    /// The roots that are missing or empty on the primary, or whose mounts have changed on either node.
    pub absent: Paths,
}

/// This node, as a standby of `primary`.
pub struct Standby<'a> {
    pub name: &'a str,
    pub primary: &'a str,
    pub tree: &'a Tree,
    pub accepted: &'a Accepted,
    /// Nothing can be installed at or below these paths.
    pub obstacles: &'a Paths,
}

impl Standby<'_> {
    /// Compares the files with those of the primary, and records the conflicts in `history`.
    pub fn merge(&self, theirs: &Index, history: &mut History) -> Merge {
        let own = self.tree;
        let mut merge = Merge::default();
        let mut copies = BTreeMap::new();
        let mut stuck = BTreeSet::new();

        for path in BTreeSet::from_iter(own.entries.keys().chain(theirs.tree.entries.keys())) {
            let here = own.entries.get(path);
            let there = theirs.tree.entries.get(path);
            let (Some(root), Some(their_root)) = (own.root_of(path), theirs.tree.root_of(path))
            else {
                continue;
            };
            if here == there
                || places::is_ignored(Path::new(path)) && path != root
                || self
                    .accepted
                    .allows(path, &[here, there].map(fingerprint).into())
            {
                continue;
            }
            if theirs.remounted.contains(their_root)
                || history.remounted.contains(root)
                || is_absent(&theirs.tree, their_root) && !is_absent(own, root)
            {
                merge.absent.insert(root.clone());
                continue;
            }

            let edits = theirs.edits.get(self.name).and_then(|it| it.get(path));
            let versions = edits.map_or(&[][..], Vec::as_slice);
            let mut earlier = versions.iter().enumerate().rev().skip(1);
            let position = earlier.find(|(_, version)| version.fingerprint == fingerprint(here));
            let is_edit =
                position.is_some() && !history.replaces(self.primary, path, fingerprint(there));
            let is_lone_directory = (here.is_none() || there.is_none())
                && here.or(there).is_some_and(Entry::is_directory);
            // A directory can outlast its removal, and only its files matter.
            let has_outlasted = there.is_none() && history.base(self.primary, path) == MISSING;
            if is_lone_directory && (!is_edit || has_outlasted) {
                continue;
            }

            let later = &versions[position.map_or(0, |(at, _)| at)..];
            let changes = BTreeSet::from_iter(later.iter().skip(1).map(|it| it.change));
            // A directory with other permissions could expose the file.
            let is_covered = ancestors(path).any(|above| {
                self.obstacles.contains(above)
                    || merge.conflicts.contains(above)
                    || merge.blocked.contains(above)
            });
            if !is_edit {
                history.note_conflict(self.primary, path, fingerprint(there));
                merge.conflicts.insert(path.clone());
            } else if is_covered || !here.into_iter().chain(there).all(is_copyable) {
                merge.blocked.insert(path.clone());
            } else {
                copies.insert(path, (root, changes));
                continue;
            }
            stuck.extend(changes.into_iter().map(|change| (root, change)));
        }

        // Files of one root that have changed together may depend on each other, as a certificate does on its key.
        loop {
            let is_held = |_: &&String, (root, changes): &mut (&String, BTreeSet<u64>)| {
                changes
                    .iter()
                    .any(|change| stuck.contains(&(*root, *change)))
            };
            let held = Vec::from_iter(copies.extract_if(.., is_held));
            if held.is_empty() {
                break;
            }
            for (path, (root, changes)) in held {
                merge.held.insert(path.clone());
                stuck.extend(changes.into_iter().map(|change| (root, change)));
            }
        }
        merge.changes = independent(copies);
        merge
    }
}

/// Groups the paths of each root that have a change in common.
fn independent(copies: BTreeMap<&String, (&String, BTreeSet<u64>)>) -> Vec<Paths> {
    let mut groups: Vec<(BTreeSet<_>, Paths)> = Vec::new();
    for (path, (root, changes)) in copies {
        let changes = BTreeSet::from_iter(changes.into_iter().map(|change| (change, root)));
        let mut joined = (changes.clone(), Paths::from([path.clone()]));
        for mut group in groups.extract_if(.., |(others, _)| !others.is_disjoint(&changes)) {
            group.0.extend(joined.0);
            group.1.extend(joined.1);
            joined = group;
        }
        groups.push(joined);
    }
    groups.sort();
    groups.into_iter().map(|(_, paths)| paths).collect()
}
