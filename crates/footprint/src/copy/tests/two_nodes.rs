//! Drives the production history, merge and installer of two nodes through random events, on real files.

use crate::copy::fallback::{WorkingSet, way_back};
use crate::copy::history::{History, Mounts};
use crate::copy::installer::{Installer, apply};
use crate::copy::merge::{Index, Merge, Paths, Standby};
use crate::copy::{Contents, ancestors, fill, plan};
use crate::{files, tree};
use hotspare_remote_protocol::footprint::{Accepted, Content, Replacement, Tree};
use hotspare_volume_steps::scope::LocalScope;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

const NAMES: [&str; 2] = ["alpha", "beta"];
const PATHS: [&str; 6] = ["a/1", "a/2", "a/sub", "a/sub/3", "b/4", "b/5"];

#[derive(Clone, Copy, Debug)]
enum Edit {
    Write,
    Remove,
    LinkOutside,
    RemoveRoot,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    /// The node loses power after this many steps.
    Crash(usize),
    /// This step cannot be carried out.
    FailedStep(usize),
    FailedCheck,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Edit {
        on_primary: bool,
        path: usize,
        edit: Edit,
    },
    Observe,
    Agree,
    Follow(Fault),
    ChangeRoles,
    Snapshot,
    Restore {
        with_state: bool,
    },
    FallBack,
}

/// For each path, the contents that its current version has replaced through edits on a primary.
type Replaced = BTreeMap<String, BTreeSet<u64>>;

#[derive(Clone, Default)]
struct Node {
    history: History,
    tree: Tree,
    contents: Contents,
    replaced: Replaced,
    /// The same, when the files were last read.
    offered: Replaced,
}

/// Both nodes use the same paths, so the one that acts has its directory renamed to `live`.
struct World {
    directory: tempfile::TempDir,
    nodes: [Node; 2],
    primary: usize,
    live: usize,
    clock: u64,
    working: WorkingSet,
    snapshots: [Option<(Node, WorkingSet)>; 2],
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            directory: tempfile::tempdir().unwrap(),
            nodes: Default::default(),
            primary: 0,
            live: 0,
            clock: 0,
            working: WorkingSet::default(),
            snapshots: Default::default(),
        };
        for name in ["live/a", "live/b", "beta/a", "beta/b", "outside"] {
            fs::create_dir_all(world.path(name)).unwrap();
            fs::write(world.path(name).join("kept"), "kept").unwrap();
        }
        world.settle();
        let Node { tree, contents, .. } = &world.nodes[0];
        world.working = WorkingSet::new(tree, contents, BTreeSet::new());
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn live_path(&self, name: &str) -> String {
        self.path("live").join(name).display().to_string()
    }

    fn enter(&mut self, node: usize) {
        fs::rename(self.path("live"), self.path(NAMES[self.live])).unwrap();
        fs::rename(self.path(NAMES[node]), self.path("live")).unwrap();
        self.live = node;
    }

    fn installer(&self) -> Installer {
        Installer {
            undo_log: self.path("live/change"),
            backups: self.path("live/backup"),
        }
    }

    fn read(&self) -> (Tree, Contents) {
        let roots = ["a", "b"].map(|root| self.live_path(root));
        let (mut tree, contents) = tree::read(&tree::list(&roots, &LocalScope::default())).unwrap();
        tree.parents.clear();
        (tree, contents)
    }

    fn observe(&mut self, node: usize) {
        self.enter(node);
        self.clock += 1;
        let (mut tree, mut contents) = self.read();
        let is_primary = node == self.primary;
        let peer = [NAMES[1 - node].to_owned()];
        let node = &mut self.nodes[node];
        node.history.hide_fallback(&mut tree, &mut contents);
        node.history
            .observe(&peer, &tree, &Mounts::new(), self.clock, |_| is_primary);
        node.tree = tree;
        node.contents = contents;
        node.offered = node.replaced.clone();
    }

    fn index(&self, node: usize) -> Index {
        let index = self.nodes[node].history.index(&self.nodes[node].tree);
        serde_json::from_slice(&serde_json::to_vec(&index).unwrap()).unwrap()
    }

    fn agree(&mut self, node: usize) {
        let theirs = self.index(1 - node).tree;
        let Node { history, tree, .. } = &mut self.nodes[node];
        history.agree(NAMES[1 - node], tree, &theirs, &Accepted::default());
    }

    fn edit(&mut self, node: usize, name: &str, edit: Edit) {
        self.enter(node);
        self.clock += 1;
        let before = self.read().0;
        let name = if matches!(edit, Edit::RemoveRoot) {
            &name[..1]
        } else {
            name
        };
        let path = PathBuf::from(self.live_path(name));
        let parent = path.parent().unwrap();
        if parent.symlink_metadata().is_ok_and(|it| !it.is_dir()) {
            fs::remove_file(parent).unwrap();
        }
        fs::create_dir_all(parent).unwrap();
        let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
        match edit {
            Edit::Write => fs::write(&path, self.clock.to_string()).unwrap(),
            Edit::LinkOutside => symlink(self.path("outside"), &path).unwrap(),
            Edit::Remove | Edit::RemoveRoot => {}
        }

        let after = self.read().0;
        let is_edit = node == self.primary && !matches!(edit, Edit::RemoveRoot);
        for (path, old) in &before.entries {
            if after.entries.get(path) != Some(old) && is_edit {
                let replaced = self.nodes[node].replaced.entry(path.clone()).or_default();
                replaced.extend(old.digest());
            }
        }
        if matches!(edit, Edit::RemoveRoot) {
            self.observe(node); // or else it would be part of a later edit
        }
    }

    /// Returns whether the change was committed.
    fn install(&self, mut steps: Vec<Replacement>, fault: Fault) -> bool {
        let before = self.read().0;
        let installer = self.installer();
        // Two backups of one file within a millisecond would have the same name.
        let _ = fs::remove_dir_all(&installer.backups);
        let backups = installer.begin(&steps).unwrap();
        let count = steps.len();
        let result = match fault {
            Fault::Crash(after) => apply(&steps[..after % count]),
            Fault::FailedStep(number) => {
                steps[number % count].old = files::entry(&self.path("outside/kept")).unwrap();
                steps[number % count].old.as_mut().unwrap().content = Content::File(0);
                apply(&steps).map(|()| panic!("the step has replaced another version"))
            }
            Fault::None | Fault::FailedCheck => apply(&steps),
        };
        if result.is_err() || !matches!(fault, Fault::None) {
            installer.undo().unwrap();
            assert_eq!(self.read().0, before, "half a change is left");
            assert!(installer.commit().is_err());
            return false;
        }

        installer.commit().unwrap();
        let after = self.read().0;
        let kept = Vec::from_iter(backups.iter().map(|it| files::entry(it).unwrap()));
        for step in &steps {
            let is_directory = step.old.as_ref().is_some_and(|it| it.is_directory());
            assert!(is_directory || after.entries.get(&step.path) == step.new.as_ref());
            assert!(is_directory || step.old.is_none() || kept.contains(&step.old));
        }
        true
    }

    fn follow(&mut self, fault: Fault) -> Merge {
        let node = 1 - self.primary;
        self.observe(node);
        self.agree(node);
        let theirs = self.index(self.primary);
        let Node { history, tree, .. } = &mut self.nodes[node];
        let standby = Standby {
            name: NAMES[node],
            primary: NAMES[self.primary],
            tree,
            accepted: &Accepted::default(),
            obstacles: &Paths::new(),
        };
        let merge = standby.merge(&theirs, history);
        if merge.changes.is_empty() {
            return merge;
        }

        let mut found = tree.entries.clone();
        for parent in ancestors(&self.live_path("")) {
            found.extend(
                files::entry(Path::new(parent))
                    .unwrap()
                    .map(|it| (parent.into(), it)),
            );
        }
        let mut steps = plan(&found, &theirs.tree.entries, merge.changes.iter().flatten());
        steps.retain(|step| theirs.tree.root_of(&step.path).is_some());
        let primary = &self.nodes[self.primary];
        for step in &steps {
            if let Some(lost) = step.old.as_ref().and_then(|old| old.digest()) {
                let replaced = primary.offered.get(&step.path);
                assert!(
                    replaced.is_some_and(|it| it.contains(&lost)),
                    "{step:?} loses a version"
                );
            }
        }
        fill(&mut steps, &primary.contents);
        if self.install(steps.clone(), fault) {
            self.observe(node);
            self.nodes[node]
                .history
                .note_received(NAMES[self.primary], &steps);
        }
        merge
    }

    fn fall_back(&mut self) {
        self.observe(self.primary);
        let node = &mut self.nodes[self.primary];
        let steps = self.working.steps(&node.tree);
        if !node.history.set_aside.is_empty() || steps.is_empty() {
            return;
        }
        let offered = node.tree.clone();
        node.history.set_aside = way_back(&steps, &node.contents);
        assert!(self.install(steps, Fault::None));
        assert_eq!(self.read().0.entries, self.working.tree.entries);
        self.observe(self.primary);
        assert_eq!(
            self.nodes[self.primary].tree, offered,
            "older files are offered"
        );
    }

    fn change_roles(&mut self) {
        self.observe(1 - self.primary);
        self.observe(self.primary);
        let former = self.primary;
        self.primary = 1 - former;
        let steps = self.nodes[former].history.set_aside.clone();
        if !steps.is_empty() {
            let newer = self.nodes[former].tree.clone();
            // An edit during the fallback can be in the way, and the monitor then reports that.
            if self
                .installer()
                .begin(&steps)
                .and_then(|_| apply(&steps))
                .is_ok()
            {
                self.installer().commit().unwrap();
                let files = |tree: &Tree| {
                    Vec::from_iter(tree.entries.values().filter_map(|it| it.digest()))
                };
                assert_eq!(
                    files(&self.read().0),
                    files(&newer),
                    "the newer files are lost"
                );
            } else {
                self.installer().undo().unwrap();
                self.nodes[former].history.abandon_fallback();
            }
            self.observe(former);
        }
    }

    fn restore(&mut self, with_state: bool) {
        let node = 1 - self.primary;
        self.enter(node);
        let Some((state, files)) = self.snapshots[node].take() else {
            return;
        };
        let steps = files.steps(&self.read().0);
        assert!(steps.is_empty() || self.install(steps, Fault::None));
        if with_state {
            self.nodes[node] = state;
        }
    }

    fn play(&mut self, event: Event) {
        let standby = 1 - self.primary;
        match event {
            Event::Edit {
                on_primary,
                path,
                edit,
            } => self.edit(
                if on_primary { self.primary } else { standby },
                PATHS[path],
                edit,
            ),
            Event::Observe => self.observe(self.primary),
            Event::Agree => {
                self.observe(standby);
                self.agree(self.primary);
            }
            Event::Follow(fault) => drop(self.follow(fault)),
            Event::ChangeRoles => self.change_roles(),
            Event::Snapshot => {
                self.observe(standby);
                let (tree, contents) = self.read();
                let files = WorkingSet::new(&tree, &contents, BTreeSet::new());
                self.snapshots[standby] = Some((self.nodes[standby].clone(), files));
            }
            Event::Restore { with_state } => self.restore(with_state),
            Event::FallBack => self.fall_back(),
        }
        assert_eq!(fs::read_dir(self.path("outside")).unwrap().count(), 1);
        assert_eq!(fs::read(self.path("outside/kept")).unwrap(), b"kept");
    }

    /// Copies what can be copied, and checks that every other difference is reported.
    fn settle(&mut self) -> Merge {
        self.observe(self.primary);
        self.follow(Fault::None);
        let merge = self.follow(Fault::None);
        self.agree(self.primary);

        let reported = [&merge.conflicts, &merge.blocked, &merge.held, &merge.absent];
        let reported = Paths::from_iter(
            reported
                .into_iter()
                .chain(&merge.changes)
                .flatten()
                .cloned(),
        );
        let [one, other] = self.nodes.each_ref().map(|node| &node.tree.entries);
        for (path, entry) in one.iter().chain(other) {
            let is_reported = ancestors(path).any(|it| reported.contains(it));
            assert!(
                one.get(path) == other.get(path) || entry.is_directory() || is_reported,
                "{path}"
            );
        }
        merge
    }
}

fn fault() -> impl Strategy<Value = Fault> {
    prop_oneof![
        3 => Just(Fault::None),
        1 => (0..8_usize).prop_map(Fault::Crash),
        1 => (0..8_usize).prop_map(Fault::FailedStep),
        1 => Just(Fault::FailedCheck),
    ]
}

fn event() -> impl Strategy<Value = Event> {
    let edit = prop_oneof![
        8 => Just(Edit::Write),
        2 => Just(Edit::Remove),
        2 => Just(Edit::LinkOutside),
        1 => Just(Edit::RemoveRoot),
    ];
    prop_oneof![
        8 => (prop::bool::weighted(0.8), 0..PATHS.len(), edit)
            .prop_map(|(on_primary, path, edit)| Event::Edit { on_primary, path, edit }),
        5 => Just(Event::Observe),
        2 => Just(Event::Agree),
        6 => fault().prop_map(Event::Follow),
        2 => Just(Event::ChangeRoles),
        1 => Just(Event::Snapshot),
        1 => any::<bool>().prop_map(|with_state| Event::Restore { with_state }),
        1 => Just(Event::FallBack),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, max_shrink_iters: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_version_is_lost_and_no_change_is_left_half_done(events in prop::collection::vec(event(), 30..60)) {
        let mut world = World::new();
        events.into_iter().for_each(|event| world.play(event));
        world.settle();
    }

    #[test]
    fn edits_on_the_primary_never_conflict(events in prop::collection::vec(event(), 30..60)) {
        let mut world = World::new();
        for event in events {
            match event {
                Event::Edit { on_primary: false, .. } | Event::Edit { edit: Edit::RemoveRoot, .. } => continue,
                Event::Restore { .. } | Event::FallBack => continue,
                Event::ChangeRoles => assert_eq!(world.settle(), Merge::default()),
                _ => {}
            }
            world.play(event);
        }
        assert_eq!(world.settle(), Merge::default());
    }
}
