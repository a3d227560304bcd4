//! Keeps the `sync-path` files of a standby equal to the primary's.
//!
//! Every candidate offers its files and reads the index of the others, so that both sides know when they last agreed.

pub mod channel;
mod encoding;
mod follow;
mod local;
mod starts;

use super::group::unreachable;
use channel::{Download, INDEX, Key, Message, Offer};
use follow::Follower;
use hotspare_config::Group;
use hotspare_daemon::shell_quote;
use hotspare_footprint::copy::merge::Paths;
use hotspare_footprint::copy::sandbox::{self, Lock};
use hotspare_footprint::load;
use hotspare_remote_protocol::footprint::Entry;
use hotspare_volume_steps::scope::LocalScope;
pub use local::change_time;
use local::{LocalFiles, SETTLE_TIME};
use starts::StartWatch;
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// A problem is reported once it has lasted this long.
const REPORT_AFTER: Duration = Duration::from_secs(15);
/// A peer that has not replied, or files that have not settled, for this long are a problem.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Messages are exchanged quickly for this long after a transfer, which covers a slow turn of the peer.
const BUSY_TIME: Duration = Duration::from_secs(3);
/// A peer learns of a new offer within this time.
const NOTICE_TIME: Duration = Duration::from_secs(6);
/// A command names the roots of its paths if these take more bytes.
const PATHS_TEXT_MAX: usize = 110;

struct Peer {
    download: Download,
    heard: Instant,
    request: Option<Message>,
    /// The two offers that were last compared without leaving anything to do.
    matched: Option<[u64; 2]>,
    /// The result of the last comparison. It stands while a new index is on its way.
    problems: Vec<String>,
}

pub struct FileSync {
    pub group: Group,
    me: String,
    key: Option<Key>,
    files: LocalFiles,
    offer: Offer,
    peers: BTreeMap<String, Peer>,
    follower: Follower,
    starts: StartWatch,
    busy_until: Instant,
    problems: Vec<String>,
    healthy_at: Instant,
    retry_at: Instant,
}

/// Returns the command that spreads the version of `paths` that `source` has. Without paths, it spreads all.
pub fn copy_command(group: &Group, source: &str, paths: &Paths) -> String {
    let mut command = format!("hotspare drift --copy-from {source}");
    if group.name != "default" {
        command += &format!(" --group {}", group.name);
    }
    let is_needed = |root: &&String| {
        paths
            .iter()
            .any(|it| std::path::Path::new(it).starts_with(root))
    };
    let named = if paths.iter().map(|path| path.len() + 1).sum::<usize>() <= PATHS_TEXT_MAX {
        Vec::from_iter(paths)
    } else {
        Vec::from_iter(group.sync_paths.iter().filter(is_needed))
    };
    for path in named {
        command += &format!(" {}", shell_quote(path));
    }
    command
}

/// Joins a problem and its fix. The problem is shortened so that the fix reaches the other nodes whole.
pub fn with_fix(problem: &str, fix: &str) -> String {
    let room = usize::from(u8::MAX).saturating_sub(fix.len() + "...; ".len());
    if problem.len() <= room {
        return format!("{problem}; {fix}");
    }
    format!(
        "{}...; {fix}",
        &problem[..problem.floor_char_boundary(room)]
    )
}

impl FileSync {
    pub fn new(group: &Group, me: &str) -> Self {
        let now = Instant::now();
        let mut peers = BTreeMap::new();
        for name in group.candidates.iter().filter(|it| *it != me) {
            let peer = Peer {
                download: Download::default(),
                heard: now,
                request: None,
                matched: None,
                problems: Vec::new(),
            };
            peers.insert(name.clone(), peer);
        }
        Self {
            group: group.clone(),
            me: me.into(),
            key: None,
            files: LocalFiles::new(group, me),
            offer: Offer::default(),
            peers,
            follower: Follower::default(),
            starts: StartWatch::default(),
            busy_until: now,
            problems: Vec::new(),
            healthy_at: now,
            retry_at: now,
        }
    }

    fn all_problems(&self) -> impl Iterator<Item = &String> {
        let of_peers = self.peers.values().flat_map(|peer| &peer.problems);
        self.problems.iter().chain(of_peers)
    }

    pub fn faults(&self) -> impl Iterator<Item = &String> {
        let is_lasting = self.healthy_at.elapsed() >= REPORT_AFTER;
        let lasting = self
            .all_problems()
            .take(if is_lasting { usize::MAX } else { 0 });
        self.starts.report.iter().chain(lasting)
    }

    /// Returns when the monitor last changed files.
    pub fn installed_at(&self) -> Option<SystemTime> {
        self.files.installed_at
    }

    pub fn is_busy(&self) -> bool {
        Instant::now() < self.busy_until
    }

    /// Reads the versions again, and compares all files at the next turn.
    pub fn refresh(&mut self) {
        self.files.expire_versions();
        self.peers.values_mut().for_each(|it| it.matched = None);
        self.retry_at = Instant::now();
    }

    /// Updates the offer, and takes the primary's changes. Returns whether the local files have changed.
    pub fn turn(&mut self, scope: &LocalScope) -> bool {
        if Instant::now() < self.retry_at {
            return false;
        }
        let before = self.files.changed_at;
        self.problems.clear();
        if let Err(error) = self.try_turn(scope) {
            self.problems.push(format!("files are not copied: {error}"));
            self.retry_at = Instant::now() + SETTLE_TIME * 2;
        }
        if self.all_problems().next().is_none() {
            self.healthy_at = Instant::now();
        }
        self.files.changed_at != before
    }

    fn try_turn(&mut self, scope: &LocalScope) -> io::Result<()> {
        let lock = &Lock::acquire()?;
        sandbox::undo(&self.group)?;
        let key: Option<String> = load(&self.group, "key")?;
        self.key = key.as_deref().map(Key::new);
        if key.is_none() {
            return Err(io::Error::other(
                "this node has no key for them; run `hotspare drift --copy-from PRIMARY`",
            ));
        }

        // After a command has copied files, everything that was seen before it would look like a new change.
        if self.files.reload_history()? {
            self.follower = Follower::default();
            for peer in self.peers.values_mut() {
                peer.download = Download::default();
                peer.matched = None;
                peer.problems.clear();
            }
        }
        let term = self.files.term;
        self.problems = self.files.update(scope)?;
        if self.files.term != term {
            self.peers.values_mut().for_each(|it| it.problems.clear());
        }
        if self.files.read_at.is_none() {
            return Ok(());
        }
        let result = self.starts.turn(&mut self.files, scope, lock);
        let result = result.and_then(|()| self.compare_peers(scope, lock));
        self.files.save_history()?;
        self.publish()?;
        result
    }

    /// Offers the index, an empty item for each of its entries, and then the edited files for each peer in one item.
    /// Peers compute an item's number from this layout.
    fn publish(&mut self) -> io::Result<()> {
        let Some(index) = self.files.take_new_index() else {
            return Ok(());
        };
        let content = |entry: &Entry| self.files.contents.get(&entry.digest()?);
        let entries = &index.tree.entries;
        let unused = entries.keys().map(|_| Vec::new());
        let bundles = index.edits.values().map(|edits| {
            encoding::bundle(edits.keys().filter_map(|path| content(entries.get(path)?)))
        });
        self.offer.contents = unused.chain(bundles).collect();
        let json = serde_json::to_vec(&index)?;

        self.offer.set_index(encoding::compress(&json));
        Ok(())
    }

    fn compare_peers(&mut self, scope: &LocalScope, lock: &Lock) -> io::Result<()> {
        self.publish()?;
        for (name, peer) in &mut self.peers {
            if peer.heard.elapsed() > WAIT_MAX {
                peer.problems.clear();
                // Status already reports a node that is down.
                if unreachable(&self.group).contains(name) {
                    peer.download = Download::default();
                    peer.matched = None;
                    peer.heard = Instant::now();
                } else {
                    peer.problems.push(format!(
                        "files are not copied: the monitor on {name} is stopped or has another key"
                    ));
                    peer.matched = None;
                }
                continue;
            }

            let offers = Some([self.offer.id, peer.download.offer]);
            let is_primary = self.files.term.is_some();
            // A standby may still install an earlier offer, which would undo an agreement on the current one.
            let is_current = if is_primary {
                self.files
                    .read_at
                    .is_some_and(|at| peer.heard >= at + NOTICE_TIME)
            } else {
                peer.heard.elapsed() < NOTICE_TIME
            };
            let Some(index) = peer.download.items.get(&INDEX) else {
                continue;
            };
            if peer.matched == offers || !is_current {
                continue;
            }

            let theirs = encoding::read_index(index)?;
            let accepted = load(&self.group, "accepted")?;
            let LocalFiles { tree, history, .. } = &mut self.files;
            history.agree(name, tree, &theirs.tree, &accepted);
            peer.problems.clear();
            if !is_primary && theirs.may_follow {
                let primary = follow::Primary {
                    name,
                    index: &theirs,
                    download: &mut peer.download,
                };
                peer.problems = self
                    .follower
                    .follow(primary, &mut self.files, scope, lock)?;
                if peer.download.missing().is_some() {
                    self.busy_until = Instant::now() + BUSY_TIME;
                }
            }
            if peer.problems.is_empty() {
                peer.matched = offers;
            }
        }
        Ok(())
    }

    pub fn receive(&mut self, from: &str, sealed: &[u8]) {
        let message = self
            .key
            .as_ref()
            .and_then(|key| key.open([&self.group.name, from, &self.me], sealed));
        let Some((peer, message)) = self.peers.get_mut(from).zip(message) else {
            return;
        };
        if !message.is_reply {
            peer.request = Some(message);
        } else if peer.download.receive(message) {
            peer.heard = Instant::now();
            if peer.download.missing().is_some() {
                self.busy_until = peer.heard + BUSY_TIME;
            }
        }
    }

    /// Returns the requests and replies that are due.
    pub fn messages(&mut self) -> Vec<Vec<u8>> {
        let now = Instant::now();
        let mut sealed = Vec::new();
        let Some(key) = self
            .key
            .as_ref()
            .filter(|_| self.files.read_at.is_some() && self.offer.id != 0)
        else {
            return sealed;
        };
        for (name, peer) in &mut self.peers {
            let request = peer.request.take();
            let replies = Vec::from_iter(request.iter().flat_map(|it| self.offer.answer(it)));
            if request.is_some_and(|it| it.offer != self.offer.id || !replies[0].bytes.is_empty()) {
                self.busy_until = now + BUSY_TIME;
            }
            let messages = peer.download.poll(now).into_iter().chain(&replies);
            sealed.extend(messages.map(|it| key.seal([&self.group.name, &self.me, name], it)));
        }
        sealed
    }
}
