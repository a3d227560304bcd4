//! The cases that random events hardly reach.

use crate::copy::history::{History, Mounts};
use crate::copy::merge::{Index, Merge, Paths, Standby};
use hotspare_remote_protocol::footprint::{Accepted, Content, Entry, Tree};

/// Each digit is the version of one file, 0 stands for none, and 9 has an ACL. `|` separates the two roots.
fn tree(versions: &str) -> Tree {
    let mut tree = Tree::default();
    for (root, files) in ["/a", "/b"].into_iter().zip(versions.split('|')) {
        tree.roots.push(root.into());
        tree.entries
            .insert(root.into(), Entry::unread(Content::Directory));
        for (number, version) in files.bytes().enumerate().filter(|it| it.1 != b'0') {
            let mut entry = Entry::unread(Content::File(version.into()));
            entry.has_acl = version == b'9';
            tree.entries.insert(format!("{root}/{number}"), entry);
        }
    }
    tree
}

struct Node {
    name: &'static str,
    peer: String,
    history: History,
    tree: Tree,
    mounts: Mounts,
    accepted: Accepted,
    changes: u64,
}

fn pair(versions: &str) -> [Node; 2] {
    [("alpha", "beta"), ("beta", "alpha")].map(|(name, peer)| {
        let mut node = Node {
            name,
            peer: peer.into(),
            history: History::default(),
            tree: Tree::default(),
            mounts: Mounts::from([("/a".into(), Default::default())]),
            accepted: Accepted::default(),
            changes: 0,
        };
        node.change(versions, false);
        node.history
            .agree(peer, &node.tree, &node.tree, &node.accepted);
        node
    })
}

impl Node {
    fn change(&mut self, versions: &str, is_primary: bool) {
        self.tree = tree(versions);
        self.changes += 1;
        self.history
            .observe([&self.peer], &self.tree, &self.mounts, self.changes, |_| {
                is_primary
            });
    }

    fn index(&self) -> Index {
        self.history.index(&self.tree)
    }

    fn follow(&mut self, theirs: &Index) -> String {
        self.history
            .agree(&self.peer, &self.tree, &theirs.tree, &self.accepted);
        let standby = Standby {
            name: self.name,
            primary: &self.peer,
            tree: &self.tree,
            accepted: &self.accepted,
            obstacles: &Paths::new(),
        };
        let Merge {
            changes,
            conflicts,
            blocked,
            held,
            absent,
        } = standby.merge(theirs, &mut self.history);
        let kinds = [
            ("conflict", conflicts),
            ("blocked", blocked),
            ("held", held),
            ("absent", absent),
        ];
        let all = changes
            .into_iter()
            .map(|paths| ("copy", paths))
            .chain(kinds);
        let describe =
            |(kind, paths): (&str, Paths)| format!("{kind} {}", Vec::from_iter(paths).join(" "));
        Vec::from_iter(all.filter(|(_, paths)| !paths.is_empty()).map(describe)).join(", ")
    }
}

#[test]
fn only_related_files_wait_for_one_that_cannot_be_copied() {
    let [mut alpha, mut beta] = pair("111|1");
    alpha.change("921|2", true);
    alpha.change("923|2", true);
    assert_eq!(
        beta.follow(&alpha.index()),
        "copy /b/0, copy /a/2, blocked /a/0, held /a/1"
    );
    alpha.change("944|2", true);
    assert_eq!(
        beta.follow(&alpha.index()),
        "copy /b/0, blocked /a/0, held /a/1 /a/2"
    );
}

#[test]
fn a_conflict_outlasts_role_changes_and_later_edits() {
    let [mut alpha, mut beta] = pair("1");
    beta.change("2", false);
    assert_eq!(beta.follow(&alpha.index()), "conflict /a/0");
    beta.change("3", true);
    assert_eq!(alpha.follow(&beta.index()), "conflict /a/0");
}

#[test]
fn an_accepted_difference_is_never_overwritten() {
    let [mut alpha, mut beta] = pair("1");
    alpha.change("2", true);
    let both = [&alpha, &beta].map(|it| crate::files::fingerprint(it.tree.entries.get("/a/0")));
    for node in [&mut alpha, &mut beta] {
        node.accepted.files.insert("/a/0".into(), both.into());
    }
    assert_eq!(beta.follow(&alpha.index()), "");
    alpha
        .history
        .agree("beta", &alpha.tree, &beta.tree, &alpha.accepted);
    alpha.change("3", true);
    assert_eq!(beta.follow(&alpha.index()), "conflict /a/0");
}

#[test]
fn a_correction_on_the_former_primary_is_known_to_be_newer() {
    let [mut alpha, beta] = pair("2");
    alpha.change("1", true);
    assert_eq!(alpha.follow(&beta.index()), "conflict /a/0");
    assert!(alpha.history.is_stranded("beta", "/a/0"));
}

#[test]
fn absence_is_not_an_edit() {
    let [mut alpha, mut beta] = pair("11|1");
    alpha.change("00|2", true);
    assert_eq!(beta.follow(&alpha.index()), "copy /b/0, absent /a");

    alpha.mounts.insert("/a".into(), ["/a".into()].into());
    alpha.change("33|1", true);
    assert_eq!(beta.follow(&alpha.index()), "absent /a");
    alpha.change("11|1", true);
    alpha
        .history
        .agree("beta", &alpha.tree, &beta.tree, &alpha.accepted);
    alpha.change("12|1", true);
    assert_eq!(beta.follow(&alpha.index()), "copy /a/1");
}
