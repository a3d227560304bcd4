//! Decides which of the primary's files a standby may take. It does no I/O.

use hotspare_footprint::files::{MISSING, fingerprint};
use hotspare_footprint::places::is_below;
use hotspare_protocol::footprint::{Accepted, Content, Entry, Tree};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The fingerprints that the files had when they were last equal on two nodes.
pub type Base = BTreeMap<String, u64>;

/// Returns the paths that differ from the `base`.
pub fn changes(tree: &Tree, base: &Base) -> BTreeSet<String> {
    let has_changed = |path: &&String| {
        fingerprint(tree.entries.get(*path)) != *base.get(*path).unwrap_or(&MISSING)
    };
    tree.entries
        .keys()
        .chain(base.keys())
        .filter(has_changed)
        .cloned()
        .collect()
}

/// Records the files that are equal now.
pub fn agree(base: &mut Base, own: &Tree, theirs: &Tree) {
    base.retain(|path, _| own.entries.contains_key(path) || theirs.entries.contains_key(path));
    let equal = own
        .entries
        .iter()
        .filter(|(path, it)| theirs.entries.get(*path) == Some(it));
    base.extend(equal.map(|(path, it)| (path.clone(), fingerprint(Some(it)))));
}

#[derive(Debug, Default)]
pub struct Merge {
    pub copies: BTreeSet<String>,
    /// The differences that are left alone.
    pub conflicts: BTreeSet<String>,
    pub holds_others: bool,
}

/// Compares a standby with the primary, which reports what it has `changed` since its own base.
pub fn plan(
    own: &Tree,
    base: &Base,
    theirs: &Tree,
    changed: &BTreeSet<String>,
    accepted: &Accepted,
) -> Merge {
    let edited = changes(own, base);
    let mut merge = Merge::default();
    let mut is_partial = false;
    for path in BTreeSet::from_iter(own.entries.keys().chain(theirs.entries.keys())) {
        let both = [own, theirs].map(|it| it.entries.get(path));
        let is_shared = [own, theirs]
            .iter()
            .all(|it| is_below(Path::new(path), &it.roots));
        if !is_shared || accepted.allows(path, &both.map(fingerprint).into()) {
            continue;
        }

        let kinds = both.map(|entry| entry.map(|it: &Entry| it.content == Content::Directory));
        let has_acl = both.iter().flatten().any(|it| it.has_acl);
        // A directory with other permissions could expose the file.
        let is_covered = merge
            .conflicts
            .iter()
            .any(|it| Path::new(path).starts_with(it));
        let is_newer = changed.contains(path) && !edited.contains(path);
        let may_copy = match kinds {
            _ if has_acl || is_covered => false,
            [Some(true), None] if !is_newer => continue, // only its files matter
            [None, Some(true)] => true,
            [Some(old), Some(new)] if old != new => false,
            _ => is_newer,
        };
        if may_copy {
            merge.copies.insert(path.clone());
        } else {
            merge.conflicts.insert(path.clone());
            is_partial |= changed.contains(path);
        }
    }
    // The primary's changes may depend on each other, as a certificate does on its key.
    if is_partial {
        merge.holds_others = !std::mem::take(&mut merge.copies).is_empty();
    }
    merge
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each digit is the version of one file, and 0 stands for none.
    fn tree(versions: &str) -> Tree {
        let files = versions.bytes().enumerate().filter(|it| it.1 != b'0');
        Tree {
            roots: vec!["/a".into()],
            entries: files
                .map(|(n, it)| (format!("/a/{n}"), Entry::unread(Content::File(it.into()))))
                .collect(),
            ..Tree::default()
        }
    }

    #[test]
    fn a_file_follows_only_if_just_the_primary_has_changed_it() {
        let base = |versions| {
            let mut base = Base::new();
            agree(&mut base, &tree(versions), &tree(versions));
            base
        };
        for (case, standby, primary, copies, conflicts) in [
            (
                "edit, new file, removal",
                ["101", "101"],
                ["101", "210"],
                "012",
                "",
            ),
            (
                "edits on the standby",
                ["1011", "2101"],
                ["1011", "1012"],
                "3",
                "012",
            ),
            ("edits on both", ["11", "31"], ["11", "22"], "", "0"),
            ("the same edit", ["1", "2"], ["1", "2"], "", ""),
            ("a reverted primary", ["21", "21"], ["10", "10"], "", "01"),
            ("never equal", ["0", "1"], ["0", "2"], "", "0"),
        ] {
            let theirs = tree(primary[1]);
            let changed = changes(&theirs, &base(primary[0]));
            let merge = plan(
                &tree(standby[1]),
                &base(standby[0]),
                &theirs,
                &changed,
                &Accepted::default(),
            );
            let names =
                [merge.copies, merge.conflicts].map(|it| String::from_iter(it).replace("/a/", ""));
            assert_eq!(names, [copies, conflicts], "{case}");
        }
    }

    #[test]
    fn only_paths_in_both_configurations_are_compared() {
        let mut own = tree("");
        own.roots = vec!["/b".into()];
        let merge = plan(
            &own,
            &Base::new(),
            &tree("1"),
            &["/a/0".into()].into(),
            &Accepted::default(),
        );
        assert!(merge.copies.is_empty() && merge.conflicts.is_empty());
    }
}
