//! Watches this node's `sync-path` files, and reads them whenever a change is complete.

use super::WAIT_MAX;
use crate::group::summarise;
use hotspare_config::Group;
use hotspare_daemon::{clock, say_error, strip_controls};
use hotspare_footprint::copy::fallback::WorkingSet;
use hotspare_footprint::copy::history::{History, Mounts};
use hotspare_footprint::copy::merge::{Index, Paths};
use hotspare_footprint::copy::sandbox::{self, Check, Lock};
use hotspare_footprint::copy::{Contents, ancestors};
use hotspare_footprint::tree::{self, Listing};
use hotspare_footprint::versions;
use hotspare_ipc::gate_files::open_file;
use hotspare_remote_protocol::footprint::{Replacement, Tree};
use hotspare_volume_steps::scope::{LocalScope, mount_points};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

/// A change on the primary is complete once no file has changed for this long.
pub const SETTLE_TIME: Duration = Duration::from_secs(5);
/// A file that has kept changing for this long no longer delays the others.
const RESTLESS_TIME: Duration = Duration::from_secs(15);

pub struct LocalFiles {
    pub group: Group,
    pub me: String,
    /// When the gate opened, on the primary.
    pub term: Option<SystemTime>,
    /// The files as the peers see them, which are the newer ones during a fallback.
    pub tree: Tree,
    pub contents: Contents,
    /// When they were read. It is `None` while they are unknown.
    pub read_at: Option<Instant>,
    /// When they last differed from the reading before.
    pub changed_at: Option<Instant>,
    pub history: History,
    /// The paths that have changed during this term.
    edited: Paths,
    pub installed_at: Option<SystemTime>,
    has_served: bool,
    stored_history: History,
    is_published: bool,
    has_versions: bool,
    /// The listing of those files, and the last term in which it was current.
    listing: Listing,
    current_in: Option<SystemTime>,
    latest: Listing,
    /// When each file has changed since then, for the first and the last time.
    changing: BTreeMap<String, Range<Instant>>,
}

/// Returns when a file last changed. `None` means that it is missing.
pub fn change_time(path: impl AsRef<Path>) -> Option<SystemTime> {
    let file = path.as_ref().symlink_metadata().ok()?;
    let seconds = Duration::from_secs(file.ctime().try_into().ok()?);
    Some(
        SystemTime::UNIX_EPOCH + seconds + Duration::from_nanos(file.ctime_nsec().try_into().ok()?),
    )
}

impl LocalFiles {
    pub fn new(group: &Group, me: &str) -> Self {
        Self {
            group: group.clone(),
            me: me.into(),
            term: None,
            tree: Tree::default(),
            contents: Contents::new(),
            read_at: None,
            changed_at: None,
            history: History::default(),
            edited: Paths::new(),
            installed_at: None,
            has_served: false,
            stored_history: History::default(),
            is_published: false,
            has_versions: false,
            listing: Listing::default(),
            current_in: None,
            latest: Listing::default(),
            changing: BTreeMap::new(),
        }
    }

    pub fn expire_versions(&mut self) {
        self.has_versions = false;
    }

    /// Returns whether another program has changed the history.
    pub fn reload_history(&mut self) -> io::Result<bool> {
        let stored = History::load(&self.group)?;
        if stored == self.stored_history {
            return Ok(false);
        }
        self.history.clone_from(&stored);
        self.stored_history = stored;
        self.read_at = None;
        Ok(true)
    }

    pub fn save_history(&mut self) -> io::Result<()> {
        if self.history != self.stored_history {
            self.history.save(&self.group)?;
            self.stored_history.clone_from(&self.history);
            self.is_published = false;
        }
        Ok(())
    }

    /// Returns the index if it has changed since the last call.
    pub fn take_new_index(&mut self) -> Option<Index> {
        if std::mem::replace(&mut self.is_published, true) {
            return None;
        }
        Some(Index {
            may_follow: self.term.is_some(),
            has_served: self.has_served,
            ..self.history.index(&self.tree)
        })
    }

    /// Returns whether an administrator or the service has changed `path` during this term.
    pub fn was_edited(&self, path: &str) -> bool {
        self.edited.contains(path) || self.changing.contains_key(path)
    }

    fn is_settled(&self) -> bool {
        self.latest == self.listing
    }

    /// Reads the files if they have changed, and returns what keeps them from being copied.
    pub fn update(&mut self, scope: &LocalScope) -> io::Result<Vec<String>> {
        let term = open_file(&self.group.name)
            .metadata()
            .and_then(|it| it.modified());
        if self.term != term.as_ref().ok().copied() {
            self.term = term.ok();
            self.edited.clear();
            self.has_served = false;
            self.is_published = false;
        }

        let now = Instant::now();
        let listing = tree::list(&self.group.sync_paths, scope);
        for path in listing.files.keys().chain(self.latest.files.keys()) {
            if listing.files.get(path) != self.latest.files.get(path) {
                self.changing.entry(path.clone()).or_insert(now..now).end = now;
            }
        }
        self.latest = listing;
        let is_restless = |times: &Range<Instant>| times.end - times.start >= RESTLESS_TIME;
        let mut unsettled = self.changing.clone();
        unsettled.retain(|_, times| now - times.end < SETTLE_TIME && !is_restless(times));

        let mut problems = Vec::from_iter(self.latest.refused.first().cloned());
        if self.is_settled() && self.read_at.is_some() {
            self.current_in = self.term;
            self.changing.clear();
        } else if self.term.is_none() || unsettled.is_empty() {
            self.read(scope, &Paths::new())?;
        } else if self.changing.values().any(|it| now - it.start > WAIT_MAX) {
            let paths = summarise(&unsettled.into_keys().collect());
            problems
                .extend(paths.map(|it| format!("files are not copied while {it} keeps changing")));
        }

        if !self.has_versions {
            let versions = versions::of_group(&self.group, scope)?;
            self.is_published &= versions == self.tree.versions;
            self.tree.versions = versions;
            self.has_versions = true;
        }
        self.save_history()?;
        Ok(problems)
    }

    /// Reads the files, of which the `received` ones have just come from the primary.
    fn read(&mut self, scope: &LocalScope, received: &Paths) -> io::Result<()> {
        let group = &self.group;
        let listing = tree::list(&group.sync_paths, scope);
        let (mut tree, mut contents) = tree::read(&listing)?;
        if tree::list(&group.sync_paths, scope) != listing && received.is_empty() {
            return Ok(());
        }
        tree.versions = versions::of_group(group, scope)?;
        self.history.hide_fallback(&mut tree, &mut contents);

        // Without an observation in this term, only the time of a change shows whether the primary has made it.
        let known = self.history.clone();
        let is_edit = |path: &str| {
            let Some(term) = self.term else {
                return received.contains(path);
            };
            let is_newer = || ancestors(path).find_map(change_time) >= Some(term);
            self.current_in == Some(term) || !known.knows(path) || is_newer()
        };
        let peers = group.candidates.iter().filter(|it| **it != self.me);
        let mounts = mounts(group)?;
        let edited = self
            .history
            .observe(peers, &tree, &mounts, clock::unix_time(), is_edit);
        self.edited.extend(edited);

        if tree != self.tree {
            self.has_served = false;
            self.changed_at = Some(Instant::now());
        }
        self.tree = tree;
        self.contents = contents;
        self.latest.clone_from(&listing);
        self.listing = listing;
        self.changing.clear();
        self.current_in = self.term;
        self.read_at = Some(Instant::now());
        self.is_published = false;
        Ok(())
    }

    /// Makes a change, and logs it as `what`.
    pub fn install(
        &mut self,
        steps: Vec<Replacement>,
        check: Check,
        what: &str,
        scope: &LocalScope,
        lock: &Lock,
    ) -> io::Result<()> {
        let paths = Paths::from_iter(steps.iter().map(|step| step.path.clone()));
        let result = sandbox::install(&self.group, steps, check, lock);
        self.installed_at = Some(SystemTime::now());
        let backups = result?;
        let kept = backups
            .first()
            .map(|path| format!("; the backup is {}", path.display()));
        let text = format!(
            "{what} {}{}",
            summarise(&paths).unwrap_or_default(),
            kept.unwrap_or_default()
        );
        say_error!("{}: {}", self.group.name, strip_controls(&text));
        self.read(scope, &paths)
    }

    /// Returns whether no file has changed since `time`.
    pub fn predate(&self, time: SystemTime) -> bool {
        let mut paths = self.listing.files.keys();
        self.is_settled() && paths.all(|path| change_time(path).is_some_and(|at| at <= time))
    }

    pub fn has_served(&self) -> bool {
        self.has_served
    }

    /// Keeps the files as the last ones that worked.
    pub fn keep_as_working(&mut self, scope: &LocalScope) -> io::Result<()> {
        let programs = versions::programs(&self.group, scope);
        WorkingSet::new(&self.tree, &self.contents, programs).keep(&self.group)?;
        if self.term.is_some() {
            self.has_served = true;
            self.is_published = false;
        }
        Ok(())
    }
}

/// Lists the mounts that decide what is at each root. Those of groups come and go with their roles.
fn mounts(group: &Group) -> io::Result<Mounts> {
    let groups = hotspare_local_node::node::config().map(|config| config.groups);
    let managed = Vec::from_iter(groups.iter().flatten().flat_map(Group::mounts));
    let mut points = mount_points()?;
    points.retain(|point| !managed.iter().any(|it| point.starts_with(&it.mount_point)));
    let around = |root: &String| {
        let is_related = |point: &&std::path::PathBuf| {
            point.starts_with(root) || Path::new(root).starts_with(point)
        };
        (
            root.clone(),
            BTreeSet::from_iter(points.iter().filter(is_related).cloned()),
        )
    };
    Ok(group.sync_paths.iter().map(around).collect())
}
