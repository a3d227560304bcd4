//! The event loop around `hotspare_volume::Volume`. The commands for one event are executed before the next event.
//!
//! ```text
//!  clients   peers    ring              sockets and completions: polled with one call
//!      \       |       /
//!       '------+------'--> Engine::on_event --> Volume::handle --> disk, peers, lease client, replies (batched)
//!              |
//!  lease client, control socket, handshakes, blocking disk jobs: separate threads that send events
//! ```
//! It is single-threaded, because every thread on a request's path adds a wake-up to its latency. It checks the lease
//! page before each step: completions are suspended at 8/12 of the lease and all I/O fails at 9/12 (R10), without
//! relying on any other process.

pub mod bus;
pub mod leased;
pub mod listener;
pub mod log;
mod progress;
mod promotion;
mod report;

use crate::backoff;
use crate::buffer::{Buffer, Shared};
use crate::control::{self, EngineReply, EngineRequest};
use crate::events::EngineEvent;
use crate::net::clients::{Clients, Piece};
use crate::net::export::Served;
use crate::net::peer::Line;
use crate::net::sockets::{BELL, Poll};
use crate::storage::disk::{Disk, Job, RING};
use hotspare_config::Config;
use hotspare_core::{Epoch, NodeId, NodeSet, Noted};
use hotspare_daemon::{clock, notify};
use hotspare_local::ControlRequest;
use hotspare_local::page::LeaseWatch;
use hotspare_volume::codec::Message;
use hotspare_volume::{Command, Event, Input, Request, Source, Task, ToPrimary, ToReplica, Volume, What};
use progress::Progress;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;
use tokio::sync::mpsc::Sender as Answers;

/// Maximum interval between ticks of the state machine.
const TICK: Duration = Duration::from_millis(50);
/// The first socket token. Lower ones belong to the waker and the ring.
const FIRST: u64 = 1 << 8;
/// How long the daemon may take to quiesce on shutdown. Application I/O is blocked meanwhile.
const REST: Duration = Duration::from_millis(500);
/// How long the replicas may take to record their position on demotion.
const NOTED: Duration = Duration::from_millis(200);
/// How long a promotion waits for the in-sync set from the voters.
const WORD_PATIENCE: Duration = Duration::from_secs(5);

/// Sent after the welcome by a replica without discard support, encoded so that earlier releases ignore it. Discards
/// run on all replicas or on none: if one would have to write zeros instead, all skip the discard and stay identical.
const KEEPS: ToPrimary = ToPrimary::Grown { size: 0 };

/// A message from a peer replica.
enum Said {
    ByPrimary(ToReplica, Option<Shared>),
    ByReplica(ToPrimary),
}

/// The state of a pending or active promotion.
struct Serving {
    caller: u64,
    answer: Answers<EngineReply>,
    tenancy: LeaseWatch,
    since: Duration,
    held: bool,
    promoted: bool,
    /// Set when the unit is stopped: the deadline for the replicas to record their position.
    ends: Option<Duration>,
}

/// The in-sync set that the voters last reported.
struct Copies {
    epoch: Epoch,
    wish: u64,
    generation: u64,
    acks: NodeSet,
    chosen: NodeSet,
    /// `None` if the lease client is too old to support checkpoints.
    noted: Option<Noted>,
}

/// Publishes the status on D-Bus.
pub type Told = tokio::sync::watch::Sender<hotspare_bus::replicate1::Replicate1>;

pub struct Engine {
    pub config: Config,
    pub group: String,
    pub name: String,
    pub backing: String,
    pub me: NodeId,
    pub volume: Volume,
    pub disk: Disk,
    pub words: Sender<ControlRequest>,
    /// The status published on D-Bus.
    told: Told,
    /// The size announced to clients, in bytes.
    size: Arc<AtomicU64>,
    pub extents: usize,
    /// Whether the NBD listener accepts clients.
    served: Served,
    clients: Clients,
    lines: BTreeMap<(NodeId, u64), (u64, Box<Line>)>,
    /// Counter for socket tokens and request tags.
    next: u64,
    pieces: HashMap<u64, Piece>,
    /// Payloads received from the primary, with their session.
    works: HashMap<u64, (u64, Shared)>,
    reads: HashMap<u64, Shared>,
    /// Maps the disk tasks of client reads to request tags.
    asked: HashMap<u64, u64>,
    next_bytes: u64,
    serving: Option<Serving>,
    copies: Option<Copies>,
    /// Peers without discard support.
    keepers: BTreeSet<NodeId>,
    /// Callers that wait for a verification.
    verifiers: Vec<Answers<EngineReply>>,
    /// Callers that wait for a resize.
    resizers: Vec<Answers<EngineReply>>,
    progress: Progress,
    /// Whether the last report to the lease client named a resyncing replica.
    catching_up: bool,
    next_look: Duration,
    worth: Option<(bool, bool)>,
    /// When the last message from the primary arrived.
    heard: Option<Duration>,
    why: String,
}

impl Engine {
    /// Creates an engine in the secondary role.
    pub fn new(
        (config, group, name): (Config, String, String),
        backing: String,
        me: NodeId,
        (volume, disk): (Volume, Disk),
        (served, size, words, told): (Served, Arc<AtomicU64>, Sender<ControlRequest>, Told),
    ) -> Engine {
        let why = if volume.status().restored { log::older() } else { "started".into() };
        Engine {
            config,
            group,
            name,
            backing,
            me,
            volume,
            disk,
            words,
            told,
            clients: Clients::new(size.clone()),
            size,
            extents: 0,
            served,
            lines: BTreeMap::new(),
            next: FIRST,
            pieces: HashMap::new(),
            works: HashMap::new(),
            reads: HashMap::new(),
            asked: HashMap::new(),
            next_bytes: 0,
            serving: None,
            copies: None,
            keepers: BTreeSet::new(),
            verifiers: Vec::new(),
            resizers: Vec::new(),
            progress: Progress::default(),
            catching_up: false,
            next_look: Duration::ZERO,
            worth: None,
            heard: None,
            why,
        }
    }

    /// Runs until the daemon is asked to terminate.
    pub fn run(&mut self, poll: &Poll, news: &Receiver<EngineEvent>) {
        let _ = std::fs::remove_file(control::open_path(&self.name)); // left by a previous process
        let (mut tick_at, mut ready, mut ends_at) = (Duration::ZERO, Vec::new(), None);
        self.tell_worth();
        loop {
            // Resume throttled clients first: no poll event announces input that is already buffered.
            let hungry = self.clients.hungry();
            let wait = tick_at.saturating_sub(self.now()).min(self.until_step());
            poll.wait(if hungry.is_empty() { wait } else { Duration::ZERO }, &mut ready);
            for number in hungry.into_iter().chain(ready.drain(..)) {
                match number {
                    BELL | RING => {}
                    number => self.socket_is_ready(number),
                }
            }
            while let Ok(item) = news.try_recv() {
                if let EngineEvent::Terminate = item {
                    ends_at.get_or_insert(self.now() + REST);
                    self.handle(Input::Rest);
                    continue;
                }
                self.take(item, poll);
            }
            loop {
                let ends = self.disk.ended();
                if ends.is_empty() {
                    break;
                }
                ends.into_iter().for_each(|end| self.take(end, poll));
            }
            if self.now() >= tick_at {
                tick_at = self.now() + TICK;
                self.promote_when_told();
                self.tell_sets();
                self.handle(Input::Tick);
                self.tell_worth();
                self.look_at_progress();
                notify::alive();
            }
            self.watch_lease();
            self.end_when_noted();
            self.end_of_turn(poll);
            if ends_at.is_some_and(|at| self.volume.is_at_rest() || self.now() >= at) {
                return; // the device server replays unanswered requests to the next engine
            }
        }
    }

    /// Submits the disk I/O and sends the messages queued in this iteration.
    fn end_of_turn(&mut self, poll: &Poll) {
        self.disk.submit();
        let gone = self.lines.iter_mut().filter_map(|((peer, session), (number, line))| {
            line.flush(poll, *number).err().map(|error| (*peer, *session, error))
        });
        for (peer, session, error) in gone.collect::<Vec<_>>() {
            self.line_ended(peer, session, &error);
        }
        self.clients.flush(poll);
    }

    fn line_ended(&mut self, peer: NodeId, session: u64, error: &std::io::Error) {
        tracing::info!("connection to a replica closed: {error}");
        self.forget(peer, session);
        self.handle(Input::Disconnected { peer, session });
    }

    fn forget(&mut self, peer: NodeId, session: u64) {
        self.lines.remove(&(peer, session));
        self.works.retain(|_, (of, _)| *of != session); // started writes hold their own reference
    }

    /// Handles readiness of a client or peer socket.
    fn socket_is_ready(&mut self, number: u64) {
        let line = self.lines.iter().find(|(_, (known, _))| *known == number).map(|(key, _)| *key);
        let Some((peer, session)) = line else {
            let mut pieces = Vec::new();
            self.clients.keeps = !self.disk.trims() || !self.keepers.is_empty();
            self.clients.read(number, &mut pieces);
            for piece in pieces {
                self.watch_lease();
                self.next += 1;
                let (tag, request) = (self.next, Request { tag: self.next, op: piece.op, range: piece.range });
                self.pieces.insert(tag, piece);
                self.handle(Input::Request(request));
            }
            return;
        };
        let mut said = Vec::new();
        let (_, line) = self.lines.get_mut(&(peer, session)).expect("it was just found");
        let read = line.read(self.extents, |message| {
            said.push(match message {
                Message::ToReplica(message, bytes) => {
                    let bytes = (!bytes.is_empty()).then(|| Arc::new(Buffer::from(bytes)));
                    Said::ByPrimary(message, bytes)
                }
                Message::ToPrimary(message) => Said::ByReplica(message),
            });
        });
        for said in said {
            self.watch_lease();
            if !self.lines.contains_key(&(peer, session)) {
                return; // an earlier message closed the connection
            }
            match said {
                Said::ByPrimary(message, bytes) => {
                    self.heard = Some(self.now());
                    self.next_bytes += 1;
                    self.works.extend(bytes.map(|bytes| (self.next_bytes, (session, bytes))));
                    self.handle(Input::FromPrimary { peer, session, message, bytes: self.next_bytes });
                }
                Said::ByReplica(KEEPS) => self.keepers.extend([peer]),
                Said::ByReplica(message) => {
                    if let ToPrimary::Joined { .. } = message {
                        self.went_well(peer, session);
                    }
                    self.handle(Input::FromReplica { peer, session, message });
                }
            }
        }
        if let Err(error) = read
            && self.lines.contains_key(&(peer, session))
        {
            self.line_ended(peer, session, &error);
        }
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(clock::now().boot)
    }

    fn take(&mut self, news: EngineEvent, poll: &Poll) {
        self.watch_lease();
        match news {
            EngineEvent::Client { stream } => {
                self.next += 1;
                if let Err(error) = self.clients.add(self.next, stream, poll) {
                    tracing::info!("NBD connection closed: {error}");
                }
            }
            EngineEvent::Done { id, ok, bytes } => {
                let piece = self.asked.remove(&id).and_then(|tag| self.pieces.get_mut(&tag));
                match (piece, bytes) {
                    // Its completion may be held back until the lease is renewed.
                    (Some(piece), bytes) => piece.bytes = bytes,
                    (None, Some(bytes)) => drop(self.reads.insert(id, bytes)),
                    (None, None) => {}
                }
                self.handle(Input::Done { id, ok });
                self.reads.remove(&id);
            }
            EngineEvent::Digested { id, digest } => self.handle(Input::Digested { id, digest }),
            EngineEvent::Connected { peer, session, counts, line } => {
                let former = self.lines.keys().find(|(other, _)| *other == peer).copied();
                if let Some((peer, session)) = former {
                    self.forget(peer, session);
                }
                self.keepers.remove(&peer);
                self.next += 1;
                let watched = line.watch(poll, self.next);
                self.lines.insert((peer, session), (self.next, line));
                self.handle(Input::Connected { peer, session, counts });
                if let Err(error) = watched {
                    self.line_ended(peer, session, &error);
                }
            }
            EngineEvent::Copies { epoch, wish, generation, acks, chosen, noted } => {
                let set = |names: &[String]| NodeSet::of(names.iter().map(|name| NodeId::of(name)));
                let (Some(acks), Some(chosen)) = (set(&acks), set(&chosen)) else { return };
                let noted = noted.map(Noted::of_word);
                self.copies = Some(Copies { epoch: Epoch(epoch), wish, generation, acks, chosen, noted });
                self.promote_when_told();
                self.tell_sets();
            }
            EngineEvent::Call { caller, ask, answer } => self.call(caller, &ask, answer),
            EngineEvent::HungUp { caller } => {
                let until = self.now() + NOTED;
                if let Some(serving) = self.serving.as_mut().filter(|serving| serving.caller == caller) {
                    serving.ends = Some(until);
                    self.handle(Input::Note);
                    self.end_when_noted();
                }
            }
            EngineEvent::Terminate => {}
        }
    }

    /// Feeds an input to the state machine and executes the resulting commands.
    fn handle(&mut self, input: Input) {
        let now = self.now();
        for command in self.volume.handle(now, input) {
            self.carry_out(command);
        }
    }

    fn carry_out(&mut self, command: Command) {
        match command {
            Command::Disk { id, task } => self.disk_task(id, task),
            Command::Meta { id, at, bytes } => self.disk.ask(id, Job::Meta { at, bytes }),
            Command::ToReplica { peer, session, message, bytes } => {
                let data = !matches!(message, ToReplica::Write { what: What::Discard | What::Zeroes, .. });
                let bytes = bytes.filter(|_| data).and_then(|source| self.bytes_of(source));
                if let Some((_, line)) = self.lines.get_mut(&(peer, session)) {
                    line.tell_replica(message, bytes.as_ref());
                }
            }
            Command::ToPrimary { peer, session, message } => {
                if let Some((_, line)) = self.lines.get_mut(&(peer, session)) {
                    line.tell_primary(&message);
                    match message {
                        ToPrimary::Welcome { .. } if !self.disk.trims() => line.tell_primary(&KEEPS),
                        ToPrimary::Joined { .. } => self.went_well(peer, session),
                        _ => {}
                    }
                }
            }
            Command::Close { peer, session } => {
                if let Some((_, line)) = self.lines.get_mut(&(peer, session)) {
                    line.last_words();
                }
                self.forget(peer, session);
            }
            Command::Complete { tag, ok } => {
                if let Some(piece) = self.pieces.remove(&tag) {
                    self.clients.complete(piece, ok);
                }
            }
            Command::Want { epoch, wish, set, noted } => {
                let set = set.iter().map(|node| self.config.node_name(node).to_owned()).collect();
                let (group, volume) = (self.group.clone(), self.name.clone());
                let noted = self.copies.as_ref().and_then(|copies| copies.noted).map(|_| noted.word());
                let _ = self.words.send(ControlRequest::InSync { group, volume, epoch: epoch.0, wish, set, noted });
            }
            Command::Journal(event) => self.journal(event),
        }
    }

    /// Resets the restart and reconnect backoff once two replicas are in sync.
    fn went_well(&mut self, peer: NodeId, session: u64) {
        if let Some((_, line)) = self.lines.get(&(peer, session)) {
            line.was_of_use();
        }
        backoff::well(&control::starts(&self.name));
    }

    fn disk_task(&mut self, id: u64, task: Task) {
        let job = match task {
            Task::Read { range, tag } => {
                self.asked.extend(tag.map(|tag| (id, tag)));
                Job::Read(range)
            }
            Task::Write { what, range, durable, source } => {
                let bytes = self.bytes_of(source);
                if let Source::Work(work) = source {
                    self.works.remove(&work);
                }
                Job::Write { what, range, durable, bytes }
            }
            Task::Flush => Job::Flush,
            Task::Digest { range } => Job::Digest(range),
        };
        self.disk.ask(id, job);
    }

    fn bytes_of(&self, source: Source) -> Option<Shared> {
        match source {
            Source::Request(tag) => self.pieces.get(&tag).and_then(|piece| piece.bytes.clone()),
            Source::Read(id) => self.reads.get(&id).cloned(),
            Source::Work(work) => self.works.get(&work).map(|(_, bytes)| bytes.clone()),
        }
    }

    fn journal(&mut self, event: Event) {
        self.why = log::tell(&self.config, (&self.group, &self.name), event);
        notify::status_soon(self.why.clone());
        match event {
            Event::Grown { size } => {
                self.size.store(size, Ordering::Release);
                self.next_look = Duration::ZERO; // notify the device server immediately
                self.answer_all(|engine| &mut engine.resizers, &EngineReply::Resized { bytes: size });
            }
            Event::NotGrown { .. } => {
                let reason = self.why.clone();
                self.answer_all(|engine| &mut engine.resizers, &EngineReply::Refused { reason });
            }
            Event::Serving { epoch, .. } => {
                backoff::well(&control::starts(&self.name));
                self.size.store(self.volume.status().size, Ordering::Release);
                self.served.set(Some(self.volume.sectors()));
                if let Err(error) = std::fs::write(control::open_path(&self.name), "") {
                    tracing::error!(
                        "cannot write {}: {error}; the group's units cannot start",
                        control::open_path(&self.name).display()
                    );
                }
                self.answer(EngineReply::Serving { epoch: epoch.0 });
            }
            Event::PromotionRefused { .. } => {
                let reason = self.why.clone();
                self.answer(EngineReply::Refused { reason });
                self.serving = None;
            }
            Event::Verified { compared, differ, missed } => {
                let missed = missed.iter().map(|node| self.config.node_name(node).to_owned()).collect();
                self.answer_all(|engine| &mut engine.verifiers, &EngineReply::Verified { compared, differ, missed });
            }
            Event::Sealed { .. } => {
                let gone = EngineReply::Refused { reason: "aborted because this node is no longer primary".into() };
                self.answer_all(|engine| &mut engine.verifiers, &gone);
                self.answer_all(|engine| &mut engine.resizers, &gone);
                let reason = "the lease expired or the disk failed; see the journal".into();
                self.answer(EngineReply::Refused { reason });
            }
            _ => {}
        }
    }

    /// Sends a reply to all callers in one waiting list.
    fn answer_all(&mut self, who: impl Fn(&mut Engine) -> &mut Vec<Answers<EngineReply>>, tell: &EngineReply) {
        for answer in std::mem::take(who(self)) {
            let _ = answer.try_send(tell.clone());
        }
    }

    fn answer(&self, tell: EngineReply) {
        if let Some(serving) = &self.serving {
            let _ = serving.answer.try_send(tell);
        }
    }

    /// Reports changes of the replica's state to the lease client, which needs it to decide eligibility (H0).
    fn tell_worth(&mut self) {
        let worth = self.volume.worth();
        if self.worth != Some(worth) {
            self.worth = Some(worth);
            let (group, volume) = (self.group.clone(), self.name.clone());
            let _ = self.words.send(ControlRequest::Volume { group, volume, born: worth.0, fit: worth.1 });
        }
    }

    fn tell_sets(&mut self) {
        if let Some(Copies { epoch, wish, acks, chosen, .. }) = &self.copies {
            let (epoch, wish, acks, chosen) = (*epoch, *wish, *acks, *chosen);
            self.handle(Input::AckSet { epoch, wish, acks, chosen });
        }
    }

    fn call(&mut self, caller: u64, ask: &EngineRequest, answer: Answers<EngineReply>) {
        match ask {
            EngineRequest::Status => drop(answer.try_send(EngineReply::Status(Box::new(self.status())))),
            EngineRequest::Verify if self.volume.status().serving => {
                self.verifiers.push(answer);
                self.handle(Input::Verify);
            }
            EngineRequest::Resize if !self.resizers.is_empty() => {
                let _ = answer.try_send(EngineReply::Refused { reason: "a resize is already in progress".into() });
            }
            EngineRequest::Resize => {
                self.resizers.push(answer);
                self.handle(Input::Grow);
            }
            EngineRequest::Stall { seconds } => {
                tracing::warn!("drill: suspending disk I/O for {seconds} s");
                self.disk.stall(Duration::from_secs(*seconds));
                let _ = answer.try_send(EngineReply::Stalled);
            }
            EngineRequest::Verify => {
                let reason =
                    "this node is not the primary\nRun the command on the primary, which `hotspare status` shows."
                        .into();
                let _ = answer.try_send(EngineReply::Refused { reason });
            }
            EngineRequest::Serve if self.serving.as_ref().is_some_and(|serving| serving.ends.is_some()) => {
                self.end_role("its unit was stopped");
                self.call(caller, ask, answer);
            }
            EngineRequest::Serve if self.serving.is_some() => {
                let reason = "the volume is already served on this node".into();
                let _ = answer.try_send(EngineReply::Refused { reason });
            }
            EngineRequest::Serve => match LeaseWatch::open(&self.group) {
                Ok(tenancy) => {
                    let since = self.now();
                    self.serving =
                        Some(Serving { caller, answer, tenancy, since, held: false, promoted: false, ends: None });
                    self.promote_when_told();
                }
                Err(why) => drop(answer.try_send(EngineReply::Refused { reason: why.to_string() })),
            },
        }
    }
}
