//! Keeps the `sync-path` files of a standby equal to the primary's.
//!
//! Every candidate offers its files and reads the index of the others, so that both sides know when they last agreed.

pub mod channel;
pub mod install;
mod merge;

use super::group::{summarise, unreachable};
use base64::prelude::{BASE64_STANDARD, Engine};
use channel::{Download, INDEX, Key, Message, Offer};
use hotspare_config::Group;
use hotspare_footprint::copy::{Replacement, order};
use hotspare_footprint::tree::{self, Listing};
use hotspare_footprint::{load, save, versions};
use hotspare_ipc::health::runs_here;
use hotspare_protocol::footprint::{Agreed, Tree};
use hotspare_volume_steps::scope::LocalScope;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

/// A change is complete once no file has changed for this long.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// A problem is reported once it has lasted this long.
const REPORT_AFTER: Duration = Duration::from_secs(15);
/// A peer that has not replied, or files that have not settled, for this long are a problem.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// Messages are exchanged quickly for this long after a transfer, which covers a slow turn of the peer.
const BUSY_TIME: Duration = Duration::from_secs(3);

#[derive(Default, Serialize, Deserialize)]
struct Index {
    /// This is the primary, and its files have not changed since.
    may_follow: bool,
    tree: Tree,
    /// For each peer, the paths that have changed here since the two last agreed.
    changed: BTreeMap<String, BTreeSet<String>>,
}

struct Peer {
    download: Download,
    heard: Instant,
    request: Option<Message>,
    /// The two offers whose files were last found to be equal.
    matched: Option<[u64; 2]>,
}

pub struct FileSync {
    pub group: Group,
    me: String,
    key: Option<Key>,
    agreed: Agreed,
    index: Index,
    offer: Offer,
    /// The files in the offer, and when they were last current.
    offered: Option<(Listing, Instant)>,
    /// The latest listing, and when it was first seen.
    latest: (Listing, Instant),
    peers: BTreeMap<String, Peer>,
    busy_until: Instant,
    problems: Vec<String>,
    healthy_at: Instant,
    retry_at: Instant,
}

impl FileSync {
    pub fn new(group: &Group, me: &str) -> Self {
        let now = Instant::now();
        let peer = |name: &String| {
            (
                name.clone(),
                Peer {
                    download: Download::default(),
                    heard: now,
                    request: None,
                    matched: None,
                },
            )
        };
        Self {
            group: group.clone(),
            me: me.into(),
            key: None,
            agreed: Agreed::new(),
            index: Index::default(),
            offer: Offer::default(),
            offered: None,
            latest: (Listing::default(), now),
            peers: group
                .candidates
                .iter()
                .filter(|it| *it != me)
                .map(peer)
                .collect(),
            busy_until: now,
            problems: Vec::new(),
            healthy_at: now,
            retry_at: now,
        }
    }

    pub fn faults(&self) -> &[String] {
        if self.healthy_at.elapsed() < REPORT_AFTER {
            &[]
        } else {
            &self.problems
        }
    }

    pub fn is_busy(&self) -> bool {
        Instant::now() < self.busy_until
    }

    /// Reads the versions again, and compares all files at the next turn.
    pub fn refresh(&mut self, scope: &LocalScope) {
        self.index.tree.versions = versions::of_group(&self.group, scope);
        self.offer.id = 0;
        self.peers.values_mut().for_each(|it| it.matched = None);
        self.retry_at = Instant::now();
    }

    /// Updates the offer, and takes the primary's changes. Returns whether the local files have changed.
    pub fn turn(&mut self, scope: &LocalScope) -> bool {
        if Instant::now() < self.retry_at {
            return false;
        }
        let before = self.latest.1;
        self.problems.clear();
        if let Err(error) = self
            .update_offer(scope)
            .and_then(|()| self.compare_peers(scope))
        {
            self.problems.push(format!("files are not copied: {error}"));
            self.retry_at = Instant::now() + SETTLE_TIME * 2;
        }
        if self.problems.is_empty() {
            self.healthy_at = Instant::now();
        }
        self.latest.1 != before
    }

    fn update_offer(&mut self, scope: &LocalScope) -> io::Result<()> {
        let group = &self.group;
        self.key = load::<Option<String>>(group, "key")?
            .as_deref()
            .map(Key::new);
        if self.key.is_none() {
            return Err(io::Error::other(
                "this node has no key for them; run `hotspare drift --copy-from PRIMARY`",
            ));
        }

        // After a command has copied files, everything that was seen before it would look like a new change.
        let agreed = load(group, "agreed")?;
        if self.agreed != agreed {
            self.agreed = agreed;
            self.offer.id = 0;
            self.peers
                .values_mut()
                .for_each(|it| it.download = Download::default());
        }

        let was_installed = install::finish(group)?;
        let now = Instant::now();
        let listing = tree::list(&group.sync_paths, scope);
        self.problems.extend(listing.refused.first().cloned());
        if listing != self.latest.0 {
            self.latest = (listing.clone(), now);
        }
        let is_primary = runs_here(&group.name);
        match &mut self.offered {
            Some((offered, at)) if *offered == listing => *at = now,
            _ if was_installed || !is_primary || now - self.latest.1 >= SETTLE_TIME => {
                let (tree, contents) = tree::read(&listing)?;
                if tree::list(&group.sync_paths, scope) == listing {
                    self.index.tree = tree;
                    self.offer.contents = contents;
                    self.offered = Some((listing, now));
                    self.refresh(scope);
                }
            }
            Some((offered, at)) if now - *at > WAIT_MAX => {
                let changing = listing
                    .files
                    .iter()
                    .filter(|(path, it)| offered.files.get(*path) != Some(it));
                let paths = summarise(&changing.map(|it| it.0.clone()).collect());
                self.problems.extend(
                    paths.map(|it| format!("files are not copied while {it} keeps changing")),
                );
            }
            _ => {}
        }
        let may_follow = is_primary && self.offered.as_ref().is_some_and(|it| it.1 == now);
        if std::mem::replace(&mut self.index.may_follow, may_follow) != may_follow
            || self.offer.id == 0
        {
            self.publish()?;
        }
        Ok(())
    }

    /// Records the files that equal those of the peer `name`, and forgets those that it has `removed`.
    fn agree(&mut self, name: &str, theirs: &Tree, removed: &BTreeSet<String>) -> io::Result<()> {
        let mut agreed = self.agreed.clone();
        let base = agreed.entry(name.into()).or_default();
        merge::agree(base, &self.index.tree, theirs);
        base.retain(|path, _| !removed.contains(path));
        if agreed == self.agreed {
            return Ok(());
        }
        save(&self.group, "agreed", &agreed)?;
        self.agreed = agreed;
        self.publish()
    }

    fn publish(&mut self) -> io::Result<()> {
        for name in self.peers.keys() {
            let changed = merge::changes(
                &self.index.tree,
                self.agreed.get(name).unwrap_or(&BTreeMap::new()),
            );
            self.index.changed.insert(name.clone(), changed);
        }
        self.offer.set_index(serde_json::to_vec(&self.index)?);
        Ok(())
    }

    fn compare_peers(&mut self, scope: &LocalScope) -> io::Result<()> {
        for name in Vec::from_iter(self.peers.keys().cloned()) {
            let peer = self.peers.get_mut(&name).expect("it is listed");
            if peer.heard.elapsed() > WAIT_MAX {
                // Status already reports a node that is down.
                if unreachable(&self.group).contains(&name) {
                    peer.download = Download::default();
                    peer.heard = Instant::now();
                } else {
                    self.problems.push(format!(
                        "files are not copied: the monitor on {name} is stopped or has another key"
                    ));
                }
                continue;
            }
            let offers = Some([self.offer.id, peer.download.offer]);
            let Some(index) = peer
                .download
                .items
                .get(&INDEX)
                .filter(|_| peer.matched != offers && self.offered.is_some())
            else {
                continue;
            };
            let theirs: Index = serde_json::from_slice(index)?;
            let follows = theirs.may_follow
                && !runs_here(&self.group.name)
                && theirs.tree.entries != self.index.tree.entries;
            peer.matched = offers.filter(|_| !follows);

            self.agree(&name, &theirs.tree, &BTreeSet::new())?;
            if follows {
                self.follow(&name, &theirs, scope)?;
            }
        }
        Ok(())
    }

    /// Downloads the changes of the primary `name`, and installs them once all have arrived.
    fn follow(&mut self, name: &str, theirs: &Index, scope: &LocalScope) -> io::Result<()> {
        let own = &self.index.tree;
        let changed = theirs.changed.get(&self.me).cloned().unwrap_or_default();
        let merge = merge::plan(
            own,
            &self.agreed[name],
            &theirs.tree,
            &changed,
            &load(&self.group, "accepted")?,
        );
        let rest = if merge.holds_others {
            "; other changes wait for it"
        } else {
            ""
        };
        self.problems.extend(
            summarise(&merge.conflicts)
                .map(|it| format!("keeps its own {it}, which differs from {name}{rest}")),
        );
        let Some(paths) = summarise(&merge.copies) else {
            return Ok(());
        };
        if let Some(obstacle) = tree::obstacles(&theirs.tree, scope).first() {
            return Err(io::Error::other(obstacle.clone()));
        }

        if let Some(parent) = theirs
            .tree
            .missing_parents(own)
            .keys()
            .find(|it| merge.copies.iter().any(|path| path.starts_with(*it)))
        {
            return Err(io::Error::other(format!(
                "{parent} does not exist; run `hotspare drift --copy-from {name}`"
            )));
        }

        let download = &mut self.peers.get_mut(name).expect("it is listed").download;
        let items = theirs.tree.entries.keys().zip(INDEX + 1..);
        let items = BTreeMap::from_iter(items.filter(|(path, _)| merge.copies.contains(*path)));
        download.want(items.values().copied().collect());
        self.problems
            .push(format!("has not received {paths} from {name} yet"));
        if download.missing().is_some() {
            self.busy_until = Instant::now() + BUSY_TIME;
            return Ok(());
        }

        let mut steps = Vec::from_iter(merge.copies.iter().map(|path| {
            Replacement {
                path: path.clone(),
                old: own.entries.get(path).cloned(),
                new: theirs.tree.entries.get(path).cloned(),
                content: items
                    .get(path)
                    .map(|it| BASE64_STANDARD.encode(&download.items[it]))
                    .unwrap_or_default(),
            }
        }));
        steps.sort_by_key(|it| order(&it.path, it.new.as_ref()));
        install::stage(&self.group, steps)?;
        self.update_offer(scope)?;

        // The primary's next change may arrive before the next comparison. A directory can outlast its removal.
        let mut removed = merge.copies;
        removed.retain(|it| !theirs.tree.entries.contains_key(it));
        self.agree(name, &theirs.tree, &removed)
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
            .filter(|_| self.offered.is_some() && self.offer.id != 0)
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
