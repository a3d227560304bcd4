//! A simulated node: creation, boot, crash and power failure.

use crate::disk::{Cell, Disk};
use crate::invariants::{self, OldestImage};
use crate::record::Client;
use crate::socket::Socket;
use crate::user::User;
use crate::world::{GENERATION, MS, SimEvent, VOLUME, World, id, pair};
use hotspare_core::{Epoch, NodeId, NodeSet};
use hotspare_volume::bitmap::DirtyBitmaps;
use hotspare_volume::history::History;
use hotspare_volume::layout::{self, PEERS_MAX, Superblock};
use hotspare_volume::recovery::RECORD_WORDS;
use hotspare_volume::{DiskTask, Input, Lag, Range, Volume, VolumeConfig};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The number of active extents, kept small to exercise eviction.
const HOT: usize = 2;

/// A disk task in flight.
#[derive(Clone, Debug)]
pub struct DiskOperation {
    pub(crate) task: DiskTask,
    pub(crate) data: Vec<Cell>,
    /// Of a flush: what it will make durable.
    pub(crate) cache: (u64, Vec<(usize, Cell)>),
}

pub struct Node {
    pub boot: u64,
    pub volume: Option<Volume>,
    pub disk: Disk,
    pub(crate) running: BTreeMap<u64, DiskOperation>,
    pub(crate) metas: BTreeMap<u64, (u64, Vec<u8>)>,
    pub client: Option<Client>,
    pub socket: Socket,
    pub user: Option<User>,
    pub sealed: bool,
    /// Its lease term has begun to serve.
    pub serving: bool,
    /// Buffers for received data and resync reads.
    pub(crate) works: BTreeMap<u64, Vec<Cell>>,
    pub(crate) reads: BTreeMap<u64, Vec<Cell>>,
    /// What the user's reads have found, by tag.
    pub(crate) answers: BTreeMap<u64, Vec<Cell>>,
    pub(crate) next_bytes: u64,
    pub stalled_until: u64,
    pub slow_disk_until: u64,
    /// Its disk answers nothing until then.
    pub disk_hangs_until: u64,
    /// The client has stopped submitting requests.
    pub quiet: bool,
    /// When the engine was asked to stop.
    pub ends: Option<u64>,
    /// Snapshots of the disk, with their times.
    pub past: VecDeque<(u64, Disk)>,
    pub(crate) oldest_image: OldestImage,
    /// The time of the last flush that made new data durable while this replica was up to date with another.
    pub replicated_at: u64,
    /// The disk was restored and has not been resynced. The only guarantee is that it does not serve I/O.
    pub restored: bool,
    /// The crash record, which a power failure erases.
    pub(crate) crash_record: Vec<u64>,
}

impl World {
    pub(crate) fn create(&self, node: usize) -> Node {
        let mut peers = [NodeId::default(); PEERS_MAX];
        let others = (0..self.profile.nodes).filter(|other| *other != node);
        peers
            .iter_mut()
            .zip(others)
            .for_each(|(peer, other)| *peer = id(other));
        let (room, block, whole) = (self.shape.size, self.shape.block, node == 0);
        // A new replica uses its whole disk, but the first replica determines the volume's size.
        let size = if self.profile.grows && whole {
            room / 1024 * 512
        } else {
            room
        };
        let content = Superblock {
            volume: VOLUME,
            node: id(node),
            peers,
            size,
            block,
            generation: 0,
            min_epoch: Epoch(0),
            consistent: whole,
            history: History::default(),
            sectors: None,
        };
        let mut disk = Disk::new(
            room,
            layout::metadata_bytes(&self.shape, self.profile.nodes - 1),
        );
        for sequence in [1, 2] {
            let (at, bytes) = layout::superblock(sequence, &content);
            disk.write_meta(at, &bytes);
        }
        // A new replica is not blank everywhere.
        if !whole {
            disk.fill(self.shape.block_range(node % 2, 7), 1);
        }
        // The space beyond the volume holds stale data.
        if self.profile.grows {
            disk.fill(
                Range {
                    at: room / 1024 * 512,
                    len: room - room / 1024 * 512,
                },
                node as u64 + 1,
            );
        }
        Node {
            boot: 0,
            volume: None,
            disk,
            running: BTreeMap::new(),
            metas: BTreeMap::new(),
            client: None,
            socket: Socket::new(self.profile.siblings),
            user: None,
            sealed: false,
            serving: false,
            works: BTreeMap::new(),
            reads: BTreeMap::new(),
            answers: BTreeMap::new(),
            next_bytes: 0,
            stalled_until: 0,
            slow_disk_until: 0,
            disk_hangs_until: 0,
            quiet: false,
            ends: None,
            past: VecDeque::new(),
            oldest_image: OldestImage::default(),
            replicated_at: 0,
            restored: false,
            crash_record: vec![0; RECORD_WORDS],
        }
    }

    /// The machine has power: its daemon reads what is on its disk.
    pub(crate) fn power_on(&mut self, node: usize) {
        self.nodes[node].boot += 1;
        let boot = self.nodes[node].boot;
        self.check_samples(node);
        invariants::take_oldest_image(self, node);
        let meta = &self.nodes[node].disk.meta;
        let (sequence, content) =
            layout::read_superblocks(meta).expect("whole_metadata: a superblock is damaged");
        let shape = self.shape;
        let read = |peer, page| {
            let at = usize::try_from(layout::page_at(&shape, peer, page)).expect("small");
            layout::read_page(
                content.volume,
                peer,
                page,
                &meta[at..at + layout::METADATA_BLOCK],
            )
        };
        let bits =
            DirtyBitmaps::new(shape, content.peer_count(), read).with_hot_limits(HOT, node % 2);
        let samples = self
            .profile
            .apart
            .then(|| self.nodes[node].disk.samples(&shape, VOLUME));
        let bits = if let Some(samples) = samples {
            bits.with_samples(samples)
        } else {
            bits
        };
        let span = |ms| Duration::from_nanos(ms * MS);
        let start = boot << 8 | (node as u64 + 1); // no two are the same
        let config = VolumeConfig {
            grace: span(200),
            takeover_grace: span(40),
            flush_every: span(100),
            disk_timeout: span(150),
            cool_after: span(60),
            others: (0..self.profile.nodes)
                .filter(|other| *other != node)
                .map(id)
                .collect(),
            asynchronous: (0..self.profile.nodes)
                .filter(|n| self.profile.is_asynchronous(*n))
                .map(id)
                .collect(),
            lag: Lag {
                bytes: 128 << 10,
                span: span(120),
            },
            superblock_interval: span(20),
            checkpoint_interval: span(64),
            incarnation: start,
        };
        let now = Duration::from_nanos(self.now);
        let mut volume = Volume::new(config, now, (sequence, content), bits);

        volume.recover(&std::mem::replace(
            &mut self.nodes[node].crash_record,
            vec![0; RECORD_WORDS],
        ));
        self.nodes[node].volume = Some(volume);
        self.log(|| {
            format!(
                "node {node} is up: epoch {}, consistent {}",
                content.min_epoch, content.consistent
            )
        });
        self.nodes[node].socket.attach();
        self.at(self.now, SimEvent::Tick { node, boot });
        let first = self.now + self.rng.below(300 * MS);
        self.at(first, SimEvent::Bid { node, boot });
        self.at(self.now, SimEvent::Use { node, boot });
        if let Some(client) = self.nodes[node].client {
            self.stats.resumed += 1;
            let alone = client.chosen() == NodeSet::only(id(node));
            let noted = client.noted();
            self.handle(
                node,
                Input::Promote {
                    epoch: client.epoch,
                    generation: GENERATION,
                    alone,
                    noted,
                },
            );
        }
        for other in (0..self.profile.nodes).filter(|other| *other != node) {
            let later = self.now + self.rng.below(5 * MS);
            self.at(later, SimEvent::Connect { one: node, other });
        }
    }

    /// Checks `refusal_has_cause`.
    pub(crate) fn on_rollback_refusal(&self, node: usize) {
        let this = &self.nodes[node];
        let is_deposed = this
            .client
            .is_none_or(|client| client.epoch < self.record.epoch);
        assert!(
            this.restored || is_deposed,
            "refusal_has_cause: node {node} was never restored"
        );
    }

    /// Treats the disk as restored if it does not match the samples in its metadata.
    fn check_samples(&mut self, node: usize) {
        let (shape, this) = (self.shape, &mut self.nodes[node]);
        let samples = this.disk.samples(&shape, VOLUME);
        if !self.profile.apart || !this.disk.contradicts(&samples) {
            return;
        }
        assert!(
            this.restored,
            "samples_are_true: node {node} has {samples:?}, and its disk was never restored"
        );
        let (sequence, mut content) =
            layout::read_superblocks(&this.disk.meta).expect("it is read again");
        content.mark_rolled_back();
        this.disk.meta[2 * layout::METADATA_BLOCK..].fill(0);
        let (at, bytes) = layout::superblock(sequence + 1, &content);
        this.disk.write_meta(at, &bytes);
        self.stats.contradicted += 1;
        self.log(|| format!("node {node}: its data does not match its metadata"));
    }

    /// The daemon dies, with the machine (`power`) or alone.
    pub fn crash(&mut self, node: usize, power: bool) {
        if power {
            self.nodes[node].crash_record.fill(0);
        }
        if self.nodes[node].volume.take().is_none() {
            return;
        }
        self.log(|| {
            format!(
                "node {node}: {}",
                if power {
                    "power failure"
                } else {
                    "its daemon was killed"
                }
            )
        });
        let metas = Vec::from_iter(std::mem::take(&mut self.nodes[node].metas).into_values());
        let this = &mut self.nodes[node];
        let writes = |running: DiskOperation| match running.task {
            DiskTask::Write { range, .. } => Some((range, running.data)),
            _ => None,
        };
        let is_flushing = this
            .running
            .values()
            .any(|running| running.task == DiskTask::Flush);
        let under_way: Vec<_> = std::mem::take(&mut this.running)
            .into_values()
            .filter_map(writes)
            .collect();
        if power {
            this.disk.power_cut(&mut self.rng, &under_way);
            for (at, bytes) in metas {
                this.disk.tear_meta(&mut self.rng, at, &bytes);
                self.stats.torn += 1;
            }
            self.stats.power_cuts += 1;
            self.ledger.lost_power(node, self.now);
        } else {
            // Submitted I/O completes before the engine restarts, or never.
            for (range, data) in under_way {
                if self.rng.one_in(2) {
                    this.disk.write(range, &data, false);
                }
            }
            for (at, bytes) in metas {
                if self.rng.one_in(2) {
                    this.disk.write_meta(at, &bytes);
                }
            }
            // A standby's flush fails and its disk drops the cache, but no process is left to see the error.
            if is_flushing && self.profile.disk_errors && this.client.is_none() {
                this.disk.power_cut(&mut self.rng, &[]);
                self.ledger.lost_power(node, self.now);
            }
            self.stats.kills += 1;
        }
        // The device process can survive with its pending requests, and the lease client with its lease.
        if power || this.sealed || this.user.is_none() || self.rng.one_in(2) {
            (this.client, this.user, this.sealed) = (None, None, false);
        } else if let Some(user) = &mut this.user {
            user.waits = true;
        }
        this.serving = false;
        this.ends = None;
        this.disk_hangs_until = 0;
        this.works.clear();
        this.reads.clear();
        this.answers.clear();
        for other in (0..self.profile.nodes).filter(|other| *other != node) {
            if let Some(session) = self.sessions.remove(&pair(node, other)) {
                self.handle(
                    other,
                    Input::Disconnected {
                        peer: id(node),
                        session,
                    },
                );
            }
        }
        invariants::asynchronous_is_a_past(self);
        if power {
            invariants::set_is_good(self);
        }
    }
}
