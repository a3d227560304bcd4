//! The simulated nodes, disks, links and voters of one volume.

use crate::disk::{Cell, sectors};
use crate::event::ScheduledEvent;
pub use crate::event::{Message, SimEvent};
use crate::invariants::{self, Ledger};
use crate::node::{DiskOperation, Node};
use crate::profile::Profile;
use crate::record::{Change, Client, Record};
use crate::socket::Direction;
use crate::stats::Stats;
use crate::user::User;
use hotspare_core::rng::Rng;
use hotspare_core::{Checkpoint, Epoch, NodeId, NodeSet};
use hotspare_volume::message::ToReplica;
use hotspare_volume::{
    BufferId, Command, DiskTask, Event, Geometry, Input, Op, PromotionError, Range, layout,
};
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

pub const MS: u64 = 1_000_000;
pub const GENERATION: u64 = 77;
pub const VOLUME: u64 = 0xB10C;

pub struct World {
    pub profile: Profile,
    pub rng: Rng,
    pub now: u64,
    pub shape: Geometry,
    pub nodes: Vec<Node>,
    /// The largest size that a client has seen.
    pub most_shown: u64,
    /// The time of the last flush that made new data durable.
    pub flushed_at: u64,
    pub record: Record,
    pub ledger: Ledger,
    pub faults_on: bool,
    pub stats: Stats,
    pub trace: Option<Vec<String>>,
    events: BinaryHeap<ScheduledEvent>,
    sequence: u64,
    /// The sequence number of the current event.
    turn: u64,
    pub(crate) session: u64,
    ballot: u64,
    pub sessions: BTreeMap<(usize, usize), u64>,
    pub down: BTreeMap<(usize, usize), u64>,
    pub(crate) last_arrival: BTreeMap<(usize, usize), u64>,
}

pub fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

pub fn index(node: NodeId) -> usize {
    usize::try_from(node.0 - 1).expect("a node of this world")
}

pub fn pair(one: usize, other: usize) -> (usize, usize) {
    (one.min(other), one.max(other))
}

impl World {
    pub fn new(profile: Profile, seed: u64, trace: bool) -> World {
        let shape = Geometry {
            size: 200 * 1024 - 512,
            block: 1024,
            page_extents: 2,
        };
        let mut world = World {
            rng: Rng::new(seed),
            now: 0,
            shape,
            nodes: Vec::new(),
            most_shown: 0,
            flushed_at: 0,
            record: Record::born(id(0)),
            ledger: Ledger::new(
                profile.nodes,
                usize::try_from(shape.size / 512).expect("small"),
            ),
            faults_on: true,
            stats: Stats::default(),
            trace: trace.then(Vec::new),
            events: BinaryHeap::new(),
            sequence: 0,
            turn: 0,
            session: 0,
            ballot: 0,
            sessions: BTreeMap::new(),
            down: BTreeMap::new(),
            last_arrival: BTreeMap::new(),
            profile,
        };
        for node in 0..world.profile.nodes {
            let made = world.create(node);
            world.nodes.push(made);
        }
        (0..world.profile.nodes).for_each(|node| world.power_on(node));
        world.at(0, SimEvent::Check);
        world
    }

    pub fn at(&mut self, time: u64, what: SimEvent) {
        self.sequence += 1;
        self.events
            .push(ScheduledEvent(time.max(self.now), self.sequence, what));
    }

    pub fn log(&mut self, line: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>12.3} ms  {}", now as f64 / MS as f64, line()));
        }
    }

    /// Processes all events up to `until`.
    pub fn play(&mut self, until: u64) {
        while self.events.peek().is_some_and(|due| due.0 <= until) {
            let ScheduledEvent(time, sequence, what) = self.events.pop().expect("peeked");
            (self.now, self.turn) = (time, sequence);
            self.stats.events += 1;
            self.dispatch(what);
        }
        self.now = until;
    }

    /// Defers an event for a stalled node, preserving the order of events.
    fn stalled(&mut self, node: usize, what: SimEvent) -> Option<SimEvent> {
        let until = self.nodes[node].stalled_until;
        if self.now < until {
            self.events.push(ScheduledEvent(until, self.turn, what));
            return None;
        }
        Some(what)
    }

    fn alive(&self, node: usize, boot: u64) -> bool {
        self.nodes[node].boot == boot && self.nodes[node].volume.is_some()
    }

    fn dispatch(&mut self, what: SimEvent) {
        let node = match &what {
            SimEvent::Tick { node, .. }
            | SimEvent::Use { node, .. }
            | SimEvent::Bid { node, .. } => Some(*node),
            SimEvent::Message { to, .. } => Some(*to),
            SimEvent::Learn { node, .. }
            | SimEvent::Depose { node, .. }
            | SimEvent::Demote { node, .. } => Some(*node),
            SimEvent::PendingRequest { node, .. } | SimEvent::InSyncUpdate { node, .. } => {
                Some(*node)
            }
            _ => None,
        };
        let what = match node {
            Some(node) => self.stalled(node, what),
            None => Some(what),
        };
        match what {
            Some(SimEvent::Tick { node, boot }) if self.alive(node, boot) => self.tick(node, boot),
            Some(SimEvent::Use { node, boot }) if self.alive(node, boot) => {
                self.submit_request(node, boot)
            }
            Some(SimEvent::Disk { node, boot, id }) if self.alive(node, boot) => {
                self.disk_done(node, id)
            }
            Some(SimEvent::Meta { node, boot, id }) if self.alive(node, boot) => {
                self.meta_done(node, id)
            }
            Some(SimEvent::Message {
                from,
                to,
                boots,
                session,
                message,
                data,
            }) if self.alive(to, boots.1) => {
                let _ = boots.0;
                self.arrive((from, to), session, message, data);
            }
            Some(SimEvent::Connect { one, other }) => self.connect(one, other),
            Some(SimEvent::Bid { node, boot }) if self.alive(node, boot) => self.bid(node, boot),
            Some(SimEvent::Change {
                node,
                boot,
                ballot,
                seen,
                change,
            }) => {
                let chosen = self.record.change(id(node), ballot, seen, change);
                if chosen {
                    self.log(|| format!("the voters: {change:?} of {node} is chosen"));
                    invariants::set_is_good(self);
                }
                // The answer may be lost, or come very late.
                let late = if self.faults_on && self.rng.one_in(12) {
                    self.rng.below(900 * MS)
                } else {
                    0
                };
                let later = self.now + self.delay() + late;
                if !(self.faults_on && self.rng.one_in(8)) {
                    let chosen = chosen.then_some((self.record.set, self.record.noted));
                    self.at(
                        later,
                        SimEvent::Learn {
                            node,
                            boot,
                            ballot,
                            seen,
                            change,
                            chosen,
                        },
                    );
                }
            }
            Some(SimEvent::Learn {
                node,
                boot,
                ballot,
                seen,
                change,
                chosen,
            }) if self.alive(node, boot) => {
                self.learn(node, (ballot, seen), change, chosen);
            }
            Some(SimEvent::PendingRequest {
                node,
                boot,
                epoch,
                set_request,
                set,
                noted,
            }) if self.alive(node, boot) => {
                self.set_request(node, epoch, (set_request, noted), set);
            }
            Some(SimEvent::InSyncUpdate { node, boot, sets }) if self.alive(node, boot) => {
                self.reported(node, sets)
            }
            Some(SimEvent::Depose { node, boot, epoch }) if self.alive(node, boot) => {
                self.depose(node, epoch)
            }
            Some(SimEvent::Demote { node, boot, epoch })
                if self.alive(node, boot)
                    && self.nodes[node]
                        .client
                        .is_some_and(|client| client.epoch == epoch) =>
            {
                self.nodes[node].client = None;
                self.nodes[node].user = None;
                self.handle(node, Input::Demote);
            }
            Some(SimEvent::Hold { node, boot, on }) if self.alive(node, boot) => {
                self.handle(node, Input::SuspendCompletions(on))
            }
            Some(SimEvent::PowerOn { node }) if self.nodes[node].volume.is_none() => {
                self.power_on(node)
            }
            Some(SimEvent::LinkDown { one, other, span }) if one != other && self.faults_on => {
                self.stats.cuts += 1;
                self.log(|| format!("nodes {one} and {other} are partitioned"));
                self.cut(one, other, span);
            }
            Some(SimEvent::LinkUp { one, other }) => {
                let key = pair(one, other);
                if self.down.get(&key).is_some_and(|until| *until <= self.now) {
                    self.down.remove(&key);
                    self.connect(one, other);
                }
            }
            Some(SimEvent::Check) => {
                invariants::pairs_are_covered(self);
                invariants::joined_are_equal(self);
                invariants::asynchronous_is_a_past(self);
                self.at(self.now + 20 * MS, SimEvent::Check);
            }
            Some(SimEvent::Fault) => crate::faults::inject(self),
            _ => {}
        }
    }

    pub fn delay(&mut self) -> u64 {
        let slow = self.faults_on && self.rng.one_in(250);
        self.rng.below(if slow { 100 * MS } else { MS / 2 }) + 1
    }

    fn tick(&mut self, node: usize, boot: u64) {
        self.at(self.now + 15 * MS, SimEvent::Tick { node, boot });
        let late = |client: &&mut Client| {
            client
                .asking
                .is_some_and(|(_, since)| self.now - since > 60 * MS)
        };
        if let Some(client) = self.nodes[node].client.as_mut().filter(late) {
            client.give_up();
        }
        self.sibling(node);
        self.propose(node);
        self.send_in_sync_update(node);
        self.apply_in_sync_update(node);
        self.handle(node, Input::Tick);
        crate::faults::end(self, node);
        crate::faults::snapshot(self, node);
    }

    pub(crate) fn propose(&mut self, node: usize) {
        self.ballot += 1;
        let (ballot, boot, now) = (self.ballot, self.nodes[node].boot, self.now);
        let Some(client) = &mut self.nodes[node].client else {
            return;
        };
        let seen = client.epoch;
        if let Some((set, noted)) = client.propose(ballot, now) {
            let later = self.now + self.delay();
            self.at(
                later,
                SimEvent::Change {
                    node,
                    boot,
                    ballot,
                    seen,
                    change: Change::Set(set, noted),
                },
            );
        }
    }

    fn bid(&mut self, node: usize, boot: u64) {
        let pause = 100 * MS + self.rng.below(400 * MS);
        self.at(self.now + pause, SimEvent::Bid { node, boot });
        let holder = self.record.holder;
        let primary_is_healthy = self.record.epoch.0 > 0
            && self.nodes[index(holder)].client.is_some()
            && !self.nodes[index(holder)].sealed
            && self.now >= self.nodes[index(holder)].stalled_until;
        if self.nodes[node].client.is_some()
            || (primary_is_healthy && !(self.faults_on && self.rng.one_in(12)))
        {
            return;
        }
        self.ballot += 1;
        let (ballot, seen) = (self.ballot, self.record.epoch);
        let later = self.now + self.delay();
        self.at(
            later,
            SimEvent::Change {
                node,
                boot,
                ballot,
                seen,
                change: Change::Lead,
            },
        );
    }

    fn learn(
        &mut self,
        node: usize,
        (ballot, seen): (u64, Epoch),
        change: Change,
        chosen: Option<(NodeSet, Checkpoint)>,
    ) {
        match change {
            Change::Lead if chosen.is_some() && self.nodes[node].client.is_none() => {
                let (set, noted) = chosen.expect("just seen");
                self.log(|| format!("node {node} is primary in epoch {}", seen.next()));
                self.nodes[node].client = Some(Client::new(seen.next(), set, noted));
                let alone = set == NodeSet::only(id(node));
                self.handle(
                    node,
                    Input::Promote {
                        epoch: seen.next(),
                        generation: GENERATION,
                        alone,
                        noted,
                    },
                );
            }
            Change::Lead => {}
            Change::Set(set, noted) => {
                let Some(client) = self.nodes[node]
                    .client
                    .as_mut()
                    .filter(|client| client.epoch == seen)
                else {
                    return;
                };
                if chosen.is_some() {
                    client.learn(ballot, set, noted);
                } else {
                    client.give_up();
                    if self.record.epoch > seen {
                        return self.depose(node, seen);
                    }
                }
                self.send_in_sync_update(node);
            }
        }
    }

    /// The lease client has seen that its lease term is over: the kill step, and then the role goes.
    fn depose(&mut self, node: usize, epoch: Epoch) {
        if self.nodes[node]
            .client
            .as_ref()
            .is_some_and(|client| client.epoch == epoch)
        {
            self.log(|| format!("node {node}: its lease term {epoch} is over"));
            self.handle(node, Input::Revoke);
            let (boot, later) = (self.nodes[node].boot, self.now + self.rng.below(30 * MS));
            self.at(later, SimEvent::Demote { node, boot, epoch });
        }
    }

    fn submit_request(&mut self, node: usize, boot: u64) {
        let rests = self.rng.one_in(100);
        let pause = self.rng.below(if rests { 150 * MS } else { 2 * MS }) + MS / 10;
        if rests && self.profile.cut_short {
            self.handle(node, Input::Grow); // an operator who tries again
        }
        self.at(self.now + pause, SimEvent::Use { node, boot });
        let overlaps = self.profile.overlaps;
        let this = &mut self.nodes[node];
        let shown = this
            .volume
            .as_ref()
            .map_or(0, |volume| volume.status().size);
        let Some(user) = this
            .user
            .as_mut()
            .filter(|user| !user.waits && !this.sealed && !this.quiet)
        else {
            return;
        };
        let cells = &this.disk.cells[sectors(Range { at: 0, len: shown })];
        if let Some(request) = user.ask(&mut self.rng, cells, (overlaps, rests), self.now) {
            self.ledger.asked(request.tag);
            self.handle(node, Input::Request(request));
        }
    }

    /// Passes an input to a node's volume and executes the resulting commands.
    pub fn handle(&mut self, node: usize, input: Input) {
        let now = Duration::from_nanos(self.now);
        if self.trace.is_some()
            && !matches!(
                input,
                Input::Tick | Input::AckSet { .. } | Input::Done { .. }
            )
        {
            self.log(|| format!("node {node} <- {input:?}"));
        }
        if matches!(input, Input::Revoke | Input::Demote) {
            self.nodes[node].sealed = true;
        }
        let Some(volume) = &mut self.nodes[node].volume else {
            return;
        };
        for command in volume.handle(now, input) {
            if self.trace.is_some() && !matches!(command, Command::Meta { .. }) {
                self.log(|| format!("node {node} -> {command:?}"));
            }
            self.execute(node, command);
        }
    }

    fn execute(&mut self, node: usize, command: Command) {
        let boot = self.nodes[node].boot;
        match command {
            Command::Disk { id, task } => {
                assert!(
                    self.stats.restores > 0 || !matches!(task, DiskTask::Save { .. }),
                    "no_false_alarm: node {node} starts {task:?}"
                );
                let data = match task {
                    DiskTask::Write { range, source, .. } => self.bytes_of(node, range, source),
                    _ => Vec::new(),
                };
                let cache = if task == DiskTask::Flush {
                    self.nodes[node].disk.cache()
                } else {
                    (0, Vec::new())
                };
                self.nodes[node]
                    .running
                    .insert(id, DiskOperation { task, data, cache });
                let later = self.now + self.disk_time(node);
                self.at(later, SimEvent::Disk { node, boot, id });
            }
            Command::Meta { id, at, bytes } => {
                self.nodes[node].metas.insert(id, (at, bytes));
                let later = self.now + self.disk_time(node);
                self.at(later, SimEvent::Meta { node, boot, id });
            }
            Command::ToReplica {
                peer,
                session,
                message,
                bytes,
            } => {
                let range = match &message {
                    ToReplica::Write { range, .. } | ToReplica::Copy { range, .. } => *range,
                    _ => Range { at: 0, len: 0 },
                };
                if self.profile.cut_short
                    && matches!(message, ToReplica::Grow { .. })
                    && self.rng.one_in(2)
                {
                    // Some replicas know the new size, but the primary has not exposed it yet.
                    let (at, span) = (self.now + self.rng.below(MS), self.rng.below(100 * MS));
                    self.at(
                        at,
                        SimEvent::LinkDown {
                            one: node,
                            other: self.profile.nodes - 1,
                            span,
                        },
                    );
                }
                let data = bytes.map_or_default(|source| self.bytes_of(node, range, source));
                self.send(
                    (node, index(peer)),
                    session,
                    Message::Replica(message),
                    data,
                );
            }
            Command::ToPrimary {
                peer,
                session,
                message,
            } => {
                self.send(
                    (node, index(peer)),
                    session,
                    Message::Primary(message),
                    Vec::new(),
                );
            }
            Command::Close { peer, session } => self.hang_up(node, index(peer), session),
            Command::Complete { tag, ok } => self.complete(node, tag, ok),
            Command::RequestInSync {
                epoch,
                set_request,
                set,
                noted,
            } => {
                let at = self.socket_delay(node, Direction::ToClient);
                self.at(
                    at,
                    SimEvent::PendingRequest {
                        node,
                        boot,
                        epoch,
                        set_request,
                        set,
                        noted,
                    },
                );
            }

            Command::Record { index, value } => self.nodes[node].crash_record[index] = value,
            Command::Journal(event) => self.on_event(node, event),
        }
    }

    fn disk_time(&mut self, node: usize) -> u64 {
        // A disk that is slow is slow now and then: what was asked for later may be done first.
        let slow = self.now < self.nodes[node].slow_disk_until && self.rng.one_in(3);
        self.rng.below(if slow { 30 * MS } else { MS / 2 }) + 1
    }

    fn bytes_of(&self, node: usize, range: Range, source: BufferId) -> Vec<Cell> {
        let this = &self.nodes[node];
        match source {
            BufferId::Request(tag) => {
                let cell = if tag >> 63 == 1 { 0 } else { tag }; // what it grows by is zeros
                vec![cell; sectors(range).len()]
            }
            BufferId::Read(id) => this.reads[&id].clone(),
            BufferId::Work(bytes) => this.works[&bytes].clone(),
        }
    }

    fn disk_done(&mut self, node: usize, id: u64) {
        let (boot, hangs_until) = (self.nodes[node].boot, self.nodes[node].disk_hangs_until);
        if self.now < hangs_until {
            return self.at(hangs_until, SimEvent::Disk { node, boot, id });
        }
        let fails = self.profile.disk_errors && self.faults_on && self.rng.one_in(4000);
        let this = &mut self.nodes[node];
        let Some(DiskOperation { task, data, cache }) = this.running.remove(&id) else {
            return;
        };
        match task {
            DiskTask::Read { range, tag } => {
                let read = this.disk.read(range);
                match tag {
                    Some(tag) => drop(this.answers.insert(tag, read)),
                    None => drop(this.reads.insert(id, read)),
                }
            }
            DiskTask::Write {
                range,
                durable,
                source,
                ..
            } => {
                if !fails {
                    this.disk.write(range, &data, durable);
                }
                if let BufferId::Work(bytes) = source {
                    this.works.remove(&bytes);
                }
            }
            DiskTask::Flush => this.disk.flushed(&cache),
            DiskTask::FindHole { range } if this.disk.read(range).iter().all(|cell| *cell == 0) => {
                return self.handle(
                    node,
                    Input::Digested {
                        id,
                        digest: hotspare_volume::HOLE,
                    },
                );
            }
            DiskTask::FindHole { .. } | DiskTask::Save { .. } => {}
            DiskTask::Digest { range } => {
                let digest = this.disk.digest(range);
                return self.handle(node, Input::Digested { id, digest });
            }
        }
        self.handle(
            node,
            Input::Done {
                id,
                ok: !fails || matches!(task, DiskTask::Flush),
            },
        );
        self.nodes[node].reads.retain(|other, _| *other + 64 > id);
    }

    fn meta_done(&mut self, node: usize, id: u64) {
        let (boot, hangs_until) = (self.nodes[node].boot, self.nodes[node].disk_hangs_until);
        if self.now < hangs_until {
            return self.at(hangs_until, SimEvent::Meta { node, boot, id });
        }
        let fails = self.profile.disk_errors && self.faults_on && self.rng.one_in(2000);
        let Some((at, bytes)) = self.nodes[node].metas.remove(&id) else {
            return;
        };
        if !fails {
            self.nodes[node].disk.write_meta(at, &bytes);
            if at < layout::page_at(&self.shape, 0, 0) {
                invariants::take_oldest_image(self, node);
            }
        }
        self.handle(node, Input::Done { id, ok: !fails });
    }

    fn complete(&mut self, node: usize, tag: u64, ok: bool) {
        let acks = self.nodes[node].client.map(|client| client.acks());
        let epoch = tag >> 32;
        let sealed = self.nodes[node].sealed;
        let Some(user) = &mut self.nodes[node].user else {
            return;
        };
        let pending = user.pending.remove(&tag);
        let pending =
            pending.unwrap_or_else(|| panic!("completed_once: request {tag:x} was not in flight"));
        let answer = self.nodes[node].answers.remove(&tag);
        if !ok {
            return;
        }
        assert!(
            self.nodes[node].serving,
            "serves_when_equal: node {node} completed {tag:x} before it was serving"
        );
        assert!(
            !sealed,
            "sealed_is_silent: node {node} completed {tag:x} after its I/O was shut down"
        );
        match pending.request.op {
            Op::Read => {
                let this = &self.nodes[node];
                let Some(user) = &this.user else { return };
                let read = sectors(pending.request.range).zip(answer.expect("it was read"));
                // An older write can be resubmitted after an engine crash and complete later.
                let settled = |(at, cell): &(usize, Cell)| !user.writes_to(*at, *cell);
                let read: Vec<(usize, Cell)> = read.filter(settled).collect();
                let joined = |peer: &NodeId| {
                    this.volume
                        .as_ref()
                        .is_some_and(|volume| volume.is_joined(*peer))
                };
                let members: Vec<usize> = acks
                    .iter()
                    .flat_map(NodeSet::iter)
                    .filter(joined)
                    .map(index)
                    .collect();
                self.ledger.read(&read, members.into_iter().chain([node]));
                invariants::no_acked_write_lost(self, node);
            }
            Op::Write { durable, .. } => {
                self.stats.writes += 1;
                let members = acks.unwrap_or_else(|| NodeSet::only(id(node)));
                self.ledger.written(
                    &pending,
                    (durable, epoch),
                    members.iter().map(index).chain([node]),
                );
                if durable {
                    self.flushed_at = self.now;
                    invariants::flushed_is_kept(self, sectors(pending.request.range));
                }
            }
            Op::Flush => {
                self.stats.flushes += 1;
                let raised = self.ledger.flushed(&pending.seen, epoch);
                if !raised.is_empty() {
                    self.flushed_at = self.now;
                    self.note_replication(node);
                }
                invariants::flushed_is_kept(self, raised.into_iter());
            }
        }
    }

    fn note_replication(&mut self, primary: usize) {
        for other in 0..self.nodes.len() {
            let volume = self.nodes[primary].volume.as_ref();
            if volume.is_some_and(|volume| volume.is_joined(id(other))) {
                self.nodes[primary].replicated_at = self.now;
                self.nodes[other].replicated_at = self.now;
            }
        }
    }

    /// Whether `node` is in the in-sync set, and no proposal that would remove it is on its way to the voters.
    pub(crate) fn stays_in_sync(&self, node: usize) -> bool {
        let removes = |event: &ScheduledEvent| matches!(event.2, SimEvent::Change { change: Change::Set(set, _), .. } if !set.contains(id(node)));
        self.record.set.contains(id(node)) && !self.events.iter().any(removes)
    }

    fn on_event(&mut self, node: usize, event: Event) {
        match event {
            Event::GrowthBegins { .. } if self.profile.cut_short => {
                self.nodes[self.profile.nodes - 1].slow_disk_until = self.now + 200 * MS;
                // The next primary may already know the new size.
                let epoch = self.nodes[node]
                    .client
                    .map(|client| client.epoch)
                    .filter(|_| self.rng.one_in(2));
                if let Some(epoch) = epoch {
                    let (boot, at) = (self.nodes[node].boot, self.now + self.rng.below(100 * MS));
                    self.at(at, SimEvent::Depose { node, boot, epoch });
                }
            }
            Event::Grown { .. } => {
                self.stats.growths += 1;
                invariants::nothing_shrinks(self, node);
            }
            Event::Serving { .. } => {
                self.nodes[node].serving = true;
                if self.nodes[node]
                    .client
                    .is_some_and(|client| client.epoch == self.record.epoch)
                {
                    invariants::nothing_goes_back(self, node);
                    self.nodes[node].restored = false;
                }
                invariants::nothing_shrinks(self, node);
                invariants::serves_when_equal(self, node);
                // Resubmit the pending requests in order.
                let waiting = self.nodes[node].user.as_mut().filter(|user| user.waits);
                let again: Vec<_> = waiting.map_or(Vec::new(), |user| {
                    user.waits = false;
                    user.pending
                        .values()
                        .map(|pending| pending.request)
                        .collect()
                });
                again
                    .into_iter()
                    .for_each(|request| self.handle(node, Input::Request(request)));
            }
            Event::Promoted { epoch }
                if self.nodes[node]
                    .user
                    .as_ref()
                    .is_some_and(|user| user.epoch == epoch.0) =>
            {
                invariants::no_acked_write_lost(self, node);
            }
            Event::Promoted { epoch } => {
                self.stats.lease_terms += 1;
                self.nodes[node].serving = false;
                self.nodes[node].sealed = false;
                self.nodes[node].user = Some(User::new(epoch.0));
                invariants::no_acked_write_lost(self, node);
                invariants::history_begins(self, node, epoch.0);
            }
            Event::PromotionRefused { why, .. } => {
                if why == PromotionError::RolledBack {
                    self.on_rollback_refusal(node);
                }
                // The gate cannot open, so another node will take over.
                self.nodes[node].client = None;
            }
            Event::IoShutDown { .. } => {
                self.nodes[node].sealed = true;
                if let Some(epoch) = self.nodes[node].client.map(|client| client.epoch) {
                    let (boot, later) = (self.nodes[node].boot, self.now + self.rng.below(30 * MS));
                    self.at(later, SimEvent::Depose { node, boot, epoch });
                    self.at(later, SimEvent::Demote { node, boot, epoch });
                }
            }
            Event::Differs { peer, at, .. } => {
                panic!(
                    "verify_is_honest: nothing on {peer:?} was changed, and the block at {at} is reported as different"
                )
            }
            Event::Verified { compared, .. } => self.stats.compared += compared,
            Event::DiskHangs { .. } => self.stats.hangs += 1,
            Event::Joined { peer } => {
                self.stats.joins += 1;
                let is_primary = self.nodes[node]
                    .client
                    .is_some_and(|client| client.epoch == self.record.epoch);
                if is_primary && !self.nodes[node].restored {
                    self.nodes[index(peer)].restored = false; // all invariants apply to it again
                }
            }
            Event::Dropped { .. } => self.stats.drops += 1,
            Event::LagExceeded { .. } => self.stats.left_behind += 1,
            Event::ResyncBegins { blocks, .. } => self.stats.copied += blocks,
            Event::DiskFailed if self.nodes[node].client.is_some() => {
                if let Some(epoch) = self.nodes[node].client.map(|client| client.epoch) {
                    let (boot, later) = (self.nodes[node].boot, self.now + MS);
                    self.at(later, SimEvent::Depose { node, boot, epoch });
                }
            }
            _ => {}
        }
    }
}
