//! Unit tests with two replicas, A and B, on a lossless network. Disks complete immediately unless a test stalls them.

mod asynchronous;
mod cold_writes;
mod degrade;
mod growth;
mod past;
mod quiesce;
mod recovery;
mod requests;
mod samples;
mod saved;
mod sessions;
mod single_replica;
mod stall;
mod verify;

use crate::bitmap::DirtyBitmaps;
use crate::history::{History, HistoryMark};
use crate::layout::{PEERS_MAX, Superblock};
use crate::*;
use hotspare_core::{Checkpoint, Epoch, NodeId, NodeSet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const GENERATION: u64 = 42;
const SIZE: u64 = 4 << 20;

fn range(at: u64, len: u64) -> Range {
    Range { at, len }
}

fn write(tag: u64) -> Request {
    Request {
        tag,
        op: Op::Write {
            what: WriteKind::Data,
            durable: false,
        },
        range: range(4096, 4096),
    }
}

fn flush(tag: u64) -> Request {
    Request {
        tag,
        op: Op::Flush,
        range: range(0, 0),
    }
}

fn read(tag: u64) -> Request {
    Request {
        tag,
        op: Op::Read,
        range: range(0, 512),
    }
}

/// Creates a clean replica, or a fully dirty one if `change` sets the generation to zero.
fn replica(me: NodeId, other: NodeId, change: impl Fn(&mut Superblock)) -> Volume {
    replica_with_capacity(me, other, SIZE, change)
}

fn replica_with_capacity(
    me: NodeId,
    other: NodeId,
    room: u64,
    change: impl Fn(&mut Superblock),
) -> Volume {
    let mut peers = [NodeId::default(); PEERS_MAX];
    peers[0] = other;
    let min_epoch = Epoch(0);
    let mut block = Superblock {
        volume: 7,
        node: me,
        peers,
        size: SIZE,
        block: 65536,
        generation: GENERATION,
        min_epoch,
        consistent: true,
        history: History::default(),
        sectors: None,
    };
    // The replicas were in sync before and know each other's marks.
    block.history.starts.enter(100 + me.0);
    block.history.known[0] = HistoryMark {
        epoch: min_epoch,
        number: 1,
        start: 100 + other.0,
    };
    change(&mut block);
    let clean = block.generation != 0;
    let bits = DirtyBitmaps::new(block.geometry(room), 1, |_, _| {
        clean.then(|| vec![0; layout::PAGE_WORDS])
    });
    Volume::new(config(vec![other]), Duration::ZERO, (1, block), bits)
}

fn config(others: Vec<NodeId>) -> VolumeConfig {
    VolumeConfig {
        grace: Duration::from_secs(2),
        takeover_grace: Duration::from_millis(200),
        flush_every: Duration::from_secs(1),
        disk_timeout: Duration::from_secs(5),
        cool_after: Duration::from_secs(5),
        others,
        asynchronous: Vec::new(),
        lag: Lag {
            bytes: 1 << 20,
            span: Duration::from_secs(10),
        },
        superblock_interval: Duration::from_secs(1),
        checkpoint_interval: Duration::from_secs(16),
        incarnation: 1,
    }
}

struct Harness {
    now: Duration,
    copies: BTreeMap<NodeId, Volume>,
    session: u64,
    connected: bool,
    accepts_intents: bool,
    /// Nodes whose disk tasks are stalled until [`Harness::release`]. Metadata is not affected.
    stalled: BTreeSet<NodeId>,
    /// A node whose metadata writes are stalled, with their IDs.
    metadata: Option<(NodeId, Vec<u64>)>,
    stalled_tasks: VecDeque<(NodeId, u64, DiskTask)>,
    /// If set, all disk tasks and metadata writes are collected here instead of being completed.
    collected: Option<Vec<(NodeId, Command)>>,
    /// Nodes whose disk tasks and metadata writes fail.
    failing: BTreeSet<NodeId>,
    /// Blocks cannot be saved.
    disk_is_full: bool,
    /// The offsets of blocks whose contents differ.
    differing: BTreeSet<(NodeId, u64)>,
    completed: Vec<(u64, bool)>,
    requested_sets: Vec<NodeSet>,
    /// The numbers of the in-sync set requests.
    request_numbers: Vec<u64>,
    /// The voters' latest checkpoint.
    noted: Checkpoint,
    reported: Option<(NodeSet, NodeSet)>,
    events: Vec<(NodeId, Event)>,
    tasks: Vec<(NodeId, DiskTask)>,
    sent: Vec<ToReplica>,
    records: BTreeMap<NodeId, Vec<u64>>,
    queue: VecDeque<(NodeId, Command)>,
}

impl Harness {
    fn new(a: Volume, b: Volume) -> Harness {
        Harness {
            now: Duration::from_secs(1),
            copies: BTreeMap::from([(A, a), (B, b)]),
            session: 0,
            connected: false,
            accepts_intents: true,
            stalled: BTreeSet::new(),
            metadata: None,
            stalled_tasks: VecDeque::new(),
            collected: None,
            failing: BTreeSet::new(),
            disk_is_full: false,
            differing: BTreeSet::new(),
            completed: Vec::new(),
            requested_sets: Vec::new(),
            request_numbers: Vec::new(),
            noted: Checkpoint::default(),
            reported: None,
            events: Vec::new(),
            tasks: Vec::new(),
            sent: Vec::new(),
            records: BTreeMap::new(),
            queue: VecDeque::new(),
        }
    }

    /// Returns two connected, in-sync replicas, with A as primary in epoch 1.
    fn both() -> Harness {
        let mut harness = Harness::new(replica(A, B, |_| {}), replica(B, A, |_| {}));
        harness.connect();
        harness.promote(A, 1);
        harness.sets(1, &[A, B], &[A, B]);
        assert!(harness.copies[&A].status().serving);
        harness
    }

    fn input(&mut self, node: NodeId, input: Input) {
        let commands = self
            .copies
            .get_mut(&node)
            .expect("a copy")
            .handle(self.now, input);
        self.queue
            .extend(commands.into_iter().map(|command| (node, command)));
        while let Some((node, command)) = self.queue.pop_front() {
            self.execute(node, command);
        }
    }

    fn feed(&mut self, node: NodeId, input: Input) {
        let commands = self
            .copies
            .get_mut(&node)
            .expect("a copy")
            .handle(self.now, input);
        self.queue
            .extend(commands.into_iter().map(|command| (node, command)));
    }

    fn execute(&mut self, node: NodeId, command: Command) {
        let ok = !self.failing.contains(&node);
        match command {
            Command::Disk { .. } | Command::Meta { .. } if let Some(all) = &mut self.collected => {
                all.push((node, command))
            }
            Command::Disk { id, task } => {
                self.tasks.push((node, task));
                if self.stalled.contains(&node) {
                    self.stalled_tasks.push_back((node, id, task));
                } else {
                    let done = self.done(node, id, task);
                    self.feed(node, done);
                }
            }
            Command::Meta { id, .. } => match &mut self.metadata {
                Some((of, stalled_tasks)) if *of == node => stalled_tasks.push(id),
                _ => self.feed(node, Input::Done { id, ok }),
            },
            Command::ToReplica {
                peer,
                session,
                message,
                ..
            } => {
                self.sent.push(message.clone());
                if self.connected {
                    self.feed(
                        peer,
                        Input::FromPrimary {
                            peer: node,
                            session,
                            message,
                            bytes: 0,
                        },
                    );
                }
            }
            Command::ToPrimary {
                peer,
                session,
                message,
            } if self.connected => {
                self.feed(
                    peer,
                    Input::FromReplica {
                        peer: node,
                        session,
                        message,
                    },
                );
            }
            Command::ToPrimary { .. } => {}
            Command::Close { .. } => self.disconnect(),
            Command::Complete { tag, ok } => self.completed.push((tag, ok)),
            Command::RequestInSync {
                epoch,
                set_request,
                set,
                noted,
            } => {
                let updates = std::mem::replace(&mut self.noted, noted) != noted;
                match self.reported {
                    // Only the checkpoint has changed, which the voters accept immediately.
                    Some((acks, chosen)) if updates && set == chosen => {
                        self.feed(
                            node,
                            Input::AckSet {
                                epoch,
                                set_request: u64::MAX,
                                acks,
                                chosen,
                            },
                        );
                    }
                    _ if updates && self.requested_sets.last() == Some(&set) => {} // A repeated request with a new checkpoint.
                    _ => {
                        self.requested_sets.push(set);
                        self.request_numbers.push(set_request);
                    }
                }
            }
            Command::Record { index, value } => {
                self.records
                    .entry(node)
                    .or_insert_with(|| vec![0; crate::recovery::RECORD_WORDS])[index] = value;
            }
            Command::Journal(event) => {
                assert!(self.events.len() < 100_000, "{event:?} repeats without end");
                self.events.push((node, event));
            }
        }
    }

    /// Returns the completion of a disk task.
    fn done(&self, node: NodeId, id: u64, task: DiskTask) -> Input {
        let ok = !self.failing.contains(&node);
        match task {
            DiskTask::Digest { range } if ok => Input::Digested {
                id,
                digest: [u8::from(self.differing.contains(&(node, range.at))); 32],
            },
            DiskTask::Save { .. } if self.disk_is_full => Input::Done { id, ok: false },
            _ => Input::Done { id, ok },
        }
    }

    fn connect(&mut self) {
        self.session += 1;
        self.connected = true;
        let session = self.session;
        let accepts_intents = self.accepts_intents;
        let connected = |peer| Input::Connected {
            peer,
            session,
            accepts_intents,
        };
        self.feed(A, connected(B)); // Notify both before delivering messages.
        self.input(B, connected(A));
    }

    fn disconnect(&mut self) {
        let session = self.session;
        if std::mem::replace(&mut self.connected, false) {
            self.feed(A, Input::Disconnected { peer: B, session });
            self.feed(B, Input::Disconnected { peer: A, session });
        }
    }

    fn promote(&mut self, node: NodeId, epoch: u64) {
        self.input(
            node,
            Input::Promote {
                epoch: Epoch(epoch),
                generation: GENERATION,
                alone: false,
                noted: Checkpoint::default(),
            },
        );
    }

    fn sets(&mut self, epoch: u64, acks: &[NodeId], chosen: &[NodeId]) {
        let set = |nodes: &[NodeId]| NodeSet::from_nodes(nodes.iter().copied()).expect("few");
        let node = if self.copies[&A].status().primary == Some(Epoch(epoch)) {
            A
        } else {
            B
        };
        let (acks, chosen) = (set(acks), set(chosen));
        self.reported = Some((acks, chosen));
        self.input(
            node,
            Input::AckSet {
                epoch: Epoch(epoch),
                set_request: u64::MAX,
                acks,
                chosen,
            },
        );
    }

    /// Returns a snapshot of the superblock of `node`.
    fn image(&self, node: NodeId) -> (u64, Superblock) {
        (self.copies[&node].newest(), self.copies[&node].superblock)
    }

    /// Restarts the daemon of `node` from `image`, with clean bitmaps.
    fn restart(&mut self, node: NodeId, image: (u64, Superblock)) {
        let old = &self.copies[&node];
        let bits = DirtyBitmaps::new(old.shape, 1, |_, _| Some(vec![0; layout::PAGE_WORDS]));
        let config = VolumeConfig {
            incarnation: old.config.incarnation + 1,
            ..old.config.clone()
        };
        self.copies
            .insert(node, Volume::new(config, Duration::ZERO, image, bits));
    }

    fn submit(&mut self, request: Request) {
        self.input(A, Input::Request(request));
    }

    /// Advances time in ticks of 100 ms.
    fn run(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.now += Duration::from_millis(100);
            self.input(A, Input::Tick);
            self.input(B, Input::Tick);
        }
    }

    /// Completes the stalled disk tasks of `node`.
    fn release(&mut self, node: NodeId) {
        self.stalled.remove(&node);
        let (due, rest) = self
            .stalled_tasks
            .drain(..)
            .partition(|(of, ..)| *of == node);
        self.stalled_tasks = rest;
        for (node, id, task) in Vec::from(due) {
            let done = self.done(node, id, task);
            self.input(node, done);
        }
    }

    fn last_event(&self, node: NodeId) -> Option<Event> {
        self.events
            .iter()
            .rev()
            .find(|(of, _)| *of == node)
            .map(|(_, event)| *event)
    }

    fn happened(&self, like: impl Fn(&Event) -> bool) -> bool {
        self.events.iter().any(|(_, event)| like(event))
    }
}
