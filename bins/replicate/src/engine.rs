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
//! page after each wait and before it sends replies: completions are suspended at 28/48 of the lease and all I/O fails at
//! 33/48 (R10), without relying on any other process.

mod buffers;
mod bus;
mod ids;
mod leased;
mod listener;
pub mod log;
mod progress;
mod promotion;
mod quality;
mod report;
mod requests;
pub mod start;

use crate::backoff;
use crate::control::{self, EngineReply};
use crate::net::clients::{Clients, Segment};
use crate::net::events::{EngineEvent, InSyncSet};
use crate::net::export::ExportState;
use crate::net::nbd::Mode;
use crate::net::peer::PeerConnection;
use crate::net::sockets::{Poll, WAKER};
use crate::storage::crash_record::CrashRecord;
use crate::storage::disk::{Disk, RING};
use buffers::Buffers;
use hotspare_backing::buffer::{Buffer, Shared, is_zero};
use hotspare_backing::job::Job;
use hotspare_config::Config;
use hotspare_core::{NodeId, Timestamp};
use hotspare_daemon::notify;
use hotspare_ipc::ControlRequest;
use hotspare_ipc::calls::Call;
use hotspare_ipc::page::LeaseWatch;
use hotspare_volume::codec::Message;
use hotspare_volume::geometry::BLOCK;
use hotspare_volume::{
    BufferId, Command, DiskTask, Event, Input, Request, ToPrimary, ToReplica, Volume, WriteKind,
};
use ids::{PayloadId, RequestTag, SessionId, TaskId, Token};
use progress::ResyncRates;
use quality::{LATENCY_REPORT, Quality};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;
use tokio::sync::mpsc::Sender as ReplySender;

/// Maximum interval between ticks of the state machine.
const TICK: Duration = Duration::from_millis(50);
/// The first socket token. Lower ones belong to the waker and the ring.
const FIRST_TOKEN: u64 = 1 << 8;
/// How long the daemon may take to quiesce on shutdown. Application I/O is blocked meanwhile.
const QUIESCE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the replicas may take to record their position on demotion.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a promotion waits for the in-sync set from the voters.
const IN_SYNC_TIMEOUT: Duration = Duration::from_secs(5);

/// Sent after the welcome by a replica without discard support, as a size that no volume has. Discards
/// run on all replicas or on none: if one would have to write zeros instead, all skip the discard and stay identical.
const NO_DISCARD: ToPrimary = ToPrimary::Grown { size: 0 };

/// A message from a peer replica.
enum PeerMessage {
    FromPrimary(ToReplica, Option<Shared>),
    FromReplica(ToPrimary),
}

/// The state of a pending or active promotion.
struct Promotion {
    caller: u64,
    answer: ReplySender<EngineReply>,
    lease: LeaseWatch,
    since: Duration,
    suspended: bool,
    promoted: bool,
    /// The replica has just become primary and does not know the in-sync set yet.
    needs_in_sync_set: bool,
    /// Set when the unit is stopped: the deadline for the replicas to record their position.
    demote_by: Option<Duration>,
}

/// The replication daemon's event loop and its state.
struct Engine {
    config: Config,
    group: String,
    name: String,
    backing: String,
    me: NodeId,
    volume: Volume,
    crash_record: CrashRecord,
    disk: Disk,
    lease_requests: Sender<ControlRequest>,
    /// The status published on D-Bus.
    publisher: hotspare_bus::Publisher<hotspare_bus::replicate1::Replicate1>,
    /// The size announced to clients, in bytes.
    size: Arc<AtomicU64>,
    extents: usize,
    /// Whether the NBD listener accepts clients.
    served: ExportState,
    clients: Clients,
    connections: BTreeMap<(NodeId, SessionId), (Token, Box<PeerConnection>)>,
    /// Counter for socket tokens and request tags.
    next: u64,
    /// When the lease page was last checked. Reading the clocks for every input would be too expensive.
    time: Timestamp,
    buffers: Buffers,
    /// Segments that have completed since then, and whether they succeeded.
    completed: Vec<(Segment, bool)>,
    /// Disk jobs that have not completed.
    disk_jobs: usize,
    serving: Option<Promotion>,
    copies: Option<InSyncSet>,
    /// Peers without discard support.
    peers_without_discard: BTreeSet<NodeId>,
    /// Callers that wait for a verification.
    verifiers: Vec<ReplySender<EngineReply>>,
    /// Callers that wait for a resize.
    resizers: Vec<ReplySender<EngineReply>>,
    progress: ResyncRates,
    quality: Quality,
    /// Whether the last report to the lease client named a resyncing replica.
    catching_up: bool,
    next_report: Duration,
    replica_state: Option<ControlRequest>,
    /// When the last message from the primary arrived.
    last_contact: Option<Duration>,
    last_event: String,
}

impl Engine {
    /// Runs until the daemon is asked to terminate.
    fn run(&mut self, poll: &Poll, events: &Receiver<EngineEvent>) {
        let _ = std::fs::remove_file(control::open_path(&self.name)); // left by a previous process
        let mut tick_at = Duration::ZERO;
        let mut ready = Vec::new();
        let mut ends_at = None;
        self.report_replica_state();

        loop {
            // Resume throttled clients first: no poll event announces input that is already buffered.
            let resumable = self.clients.resumable();
            let wait = tick_at.saturating_sub(self.now()).min(self.until_step());
            poll.wait(
                if resumable.is_empty() && !self.disk.has_inline_jobs() {
                    wait
                } else {
                    Duration::ZERO
                },
                &mut ready,
            );
            self.watch_lease();

            for number in resumable.into_iter().chain(ready.drain(..)) {
                match number {
                    WAKER | RING => {}
                    number => self.on_socket_ready(Token(number), poll),
                }
            }
            while let Ok(item) = events.try_recv() {
                if let EngineEvent::Terminate = item {
                    ends_at.get_or_insert(self.now() + QUIESCE_TIMEOUT);
                    self.handle(Input::Quiesce);
                    continue;
                }
                self.on_event(item, poll);
            }

            self.start_io(poll);
            loop {
                let ends = self.disk.collect_completions();
                if ends.is_empty() {
                    break;
                }
                ends.into_iter().for_each(|end| self.on_event(end, poll));
            }

            if self.now() >= tick_at {
                tick_at = self.now() + TICK;
                self.try_promote();
                self.apply_in_sync_set();
                self.handle(Input::Tick);
                self.connections
                    .values_mut()
                    .for_each(|(_, connection)| connection.hurry());
                self.report_replica_state();
                self.publish_status();
                notify::ping_watchdog();
            }

            self.reply();
            self.finish_promotion();
            self.finish_demotion();
            if ends_at.is_some() {
                self.connections
                    .values_mut()
                    .for_each(|(_, connection)| connection.hurry());
            }
            self.start_io(poll);
            if ends_at.is_some_and(|at| self.volume.is_quiesced() || self.now() >= at) {
                return; // the next engine repeats the unanswered requests
            }
        }
    }

    /// Sends the queued messages and then submits the disk I/O, so that the peers work in parallel.
    fn start_io(&mut self, poll: &Poll) {
        let gone =
            self.connections
                .iter_mut()
                .filter_map(|((peer, session), (token, connection))| {
                    connection
                        .flush(poll, token.0)
                        .err()
                        .map(|error| (*peer, *session, error))
                });
        for (peer, session, error) in gone.collect::<Vec<_>>() {
            self.on_connection_closed(peer, session, &error);
        }
        self.disk.submit();
    }

    /// Answers the completed requests, unless the lease has run out since they arrived.
    fn reply(&mut self) {
        if !self.completed.is_empty() {
            self.watch_lease();
        }
        if self
            .serving
            .as_ref()
            .is_none_or(|serving| !serving.suspended)
        {
            self.completed
                .drain(..)
                .for_each(|(segment, ok)| self.clients.complete(segment, ok));
        }
        self.clients.flush();
    }

    fn on_connection_closed(&mut self, peer: NodeId, session: SessionId, error: &std::io::Error) {
        tracing::info!("connection to a replica closed: {error}");
        self.drop_connection(peer, session);
        self.handle(Input::Disconnected {
            peer,
            session: session.0,
        });
    }

    fn drop_connection(&mut self, peer: NodeId, session: SessionId) {
        self.connections.remove(&(peer, session));
        self.buffers.payloads.retain(|_, (of, _)| *of != session); // started writes hold their own reference
    }

    /// Handles readiness of a client or peer socket.
    fn on_socket_ready(&mut self, token: Token, poll: &Poll) {
        let key = self
            .connections
            .iter()
            .find(|(_, (known, _))| *known == token)
            .map(|(key, _)| *key);
        match key {
            Some((peer, session)) => self.read_peer(peer, session),
            None => self.read_client(token, poll),
        }
    }

    fn read_client(&mut self, token: Token, poll: &Poll) {
        let mut segments = Vec::new();
        self.clients.ignore_discards = !self.disk.trims() || !self.peers_without_discard.is_empty();
        self.clients.read(token.0, poll, &mut segments);
        for segment in segments {
            self.next += 1;
            let tag = RequestTag(self.next);
            let request = Request {
                tag: tag.0,
                op: segment.op,
                range: segment.range,
            };
            self.buffers.segments.insert(tag, segment);
            self.handle(Input::Request(request));
        }
    }

    fn read_peer(&mut self, peer: NodeId, session: SessionId) {
        let mut incoming = Vec::new();
        let (_, connection) = self
            .connections
            .get_mut(&(peer, session))
            .expect("it was just found");
        let read = connection.read(self.extents, |message| {
            incoming.push(match message {
                Message::ToReplica(message, bytes) => {
                    let bytes = (!bytes.is_empty()).then(|| Arc::new(Buffer::from(bytes)));
                    PeerMessage::FromPrimary(message, bytes)
                }
                Message::ToPrimary(message) => PeerMessage::FromReplica(message),
            });
        });

        for incoming in incoming {
            if !self.connections.contains_key(&(peer, session)) {
                return; // an earlier message closed the connection
            }
            match incoming {
                PeerMessage::FromPrimary(message, bytes) => {
                    self.last_contact = Some(self.now());
                    let payload = self.buffers.add_payload(session, bytes);
                    self.handle(Input::FromPrimary {
                        peer,
                        session: session.0,
                        message,
                        bytes: payload.0,
                    });
                }
                PeerMessage::FromReplica(NO_DISCARD) => self.peers_without_discard.extend([peer]),
                PeerMessage::FromReplica(ToPrimary::Grown {
                    size: size @ LATENCY_REPORT..,
                }) => {
                    self.quality
                        .reports
                        .insert(peer, Duration::from_micros(size - LATENCY_REPORT));
                }
                PeerMessage::FromReplica(message) => {
                    if let ToPrimary::Joined { .. } = message {
                        self.reset_backoff(peer, session);
                    }
                    self.handle(Input::FromReplica {
                        peer,
                        session: session.0,
                        message,
                    });
                }
            }
        }

        if let Err(error) = read
            && self.connections.contains_key(&(peer, session))
        {
            self.on_connection_closed(peer, session, &error);
        }
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.time.boot)
    }

    fn on_event(&mut self, event: EngineEvent, poll: &Poll) {
        self.disk_jobs -= usize::from(matches!(
            event,
            EngineEvent::Done { .. } | EngineEvent::Digested { .. }
        ));

        match event {
            EngineEvent::Client { stream, mode } => {
                let added = match mode {
                    Mode::Requests => self.clients.add(stream, poll).map(drop),
                    Mode::Lending if self.serving.is_some() => {
                        self.clients.add_lender(stream, poll)
                    }
                    Mode::Lending => Ok(()), // demoted since the handshake
                };
                if let Err(error) = added {
                    tracing::info!("NBD connection closed: {error}");
                }
            }
            EngineEvent::Done { id, ok, bytes } => {
                self.quality.timer.finish(self.now(), id);
                self.buffers.store_result(TaskId(id), bytes);
                self.handle(Input::Done { id, ok });
                self.buffers.reads.remove(&TaskId(id));
            }
            EngineEvent::Digested { id, digest } => self.handle(Input::Digested { id, digest }),
            EngineEvent::Connected {
                peer,
                session,
                accepts_intents,
                connection,
            } => {
                let session = SessionId(session);
                let former = self
                    .connections
                    .keys()
                    .find(|(other, _)| *other == peer)
                    .copied();
                if let Some((peer, session)) = former {
                    self.drop_connection(peer, session);
                }
                self.peers_without_discard.remove(&peer);

                self.next += 1;
                let watched = connection.watch(poll, self.next);
                self.connections
                    .insert((peer, session), (Token(self.next), connection));
                self.handle(Input::Connected {
                    peer,
                    session: session.0,
                    accepts_intents,
                });
                if let Err(error) = watched {
                    self.on_connection_closed(peer, session, &error);
                }
            }
            EngineEvent::ChangingLink { peer, reason } => self.on_changing_link(peer, reason),
            EngineEvent::InSyncSet(set) => {
                self.handle(Input::MayFailOver(set.may_fail_over.unwrap_or(true)));
                self.copies = Some(set);
                self.try_promote();
                self.apply_in_sync_set();
            }
            EngineEvent::Call(Call::Request {
                caller,
                ask,
                answer,
                ..
            }) => self.on_request(caller, &ask, answer),
            EngineEvent::Call(Call::HungUp { caller }) => {
                let until = self.now() + CHECKPOINT_TIMEOUT;
                if let Some(serving) = self
                    .serving
                    .as_mut()
                    .filter(|serving| serving.caller == caller)
                {
                    serving.demote_by = Some(until);
                    self.handle(Input::Checkpoint);
                    self.finish_demotion();
                }
            }
            EngineEvent::Terminate => {}
        }
    }

    /// Feeds an input to the state machine and executes the resulting commands.
    fn handle(&mut self, input: Input) {
        let now = self.now();
        for command in self.volume.handle(now, input) {
            self.execute(command);
        }
    }

    fn execute(&mut self, command: Command) {
        self.disk_jobs += usize::from(matches!(
            command,
            Command::Disk { .. } | Command::Meta { .. }
        ));

        match command {
            Command::Disk { id, task } => self.disk_task(TaskId(id), task),
            Command::Meta { id, at, bytes } => self.disk.enqueue(id, Job::Meta { at, bytes }),
            Command::ToReplica {
                peer,
                session,
                message,
                bytes,
            } => {
                let data = !matches!(
                    message,
                    ToReplica::Write {
                        what: WriteKind::Discard | WriteKind::Zeroes,
                        ..
                    }
                );
                let bytes = bytes
                    .filter(|_| data)
                    .and_then(|source| self.buffers.get(source));
                if let Some((_, connection)) = self.connections.get_mut(&(peer, SessionId(session)))
                {
                    connection.send_to_replica(message, bytes.as_ref());
                }
            }
            Command::ToPrimary {
                peer,
                session,
                message,
            } => {
                let session = SessionId(session);
                if let Some((_, connection)) = self.connections.get_mut(&(peer, session)) {
                    connection.send_to_primary(&message);
                    match message {
                        ToPrimary::Welcome { .. } if !self.disk.trims() => {
                            connection.send_to_primary(&NO_DISCARD)
                        }
                        ToPrimary::Joined { .. } => {
                            self.reset_backoff(peer, session);
                            self.set_last_event(format!(
                                "replicating from {}",
                                self.config.node_name(peer)
                            ));
                        }
                        _ => {}
                    }
                }
            }
            Command::Close { peer, session } => {
                let session = SessionId(session);
                if let Some((_, connection)) = self.connections.get_mut(&(peer, session)) {
                    connection.flush_before_close();
                }
                self.drop_connection(peer, session);
            }
            Command::Complete { tag, ok } => {
                self.completed.extend(
                    self.buffers
                        .segments
                        .remove(&RequestTag(tag))
                        .map(|segment| (segment, ok)),
                );
            }
            Command::RequestInSync {
                epoch,
                set_request,
                set,
                noted,
            } => {
                let set = set
                    .iter()
                    .map(|node| self.config.node_name(node).to_owned())
                    .collect();
                let group = self.group.clone();
                let volume = self.name.clone();
                let noted = self
                    .copies
                    .as_ref()
                    .and_then(|copies| copies.noted)
                    .map(|_| noted.to_bits());
                let _ = self.lease_requests.send(ControlRequest::InSync {
                    group,
                    volume,
                    epoch: epoch.0,
                    set_request,
                    set,
                    noted,
                });
            }
            Command::Record { index, value } => self.crash_record.store(index, value),
            Command::Journal(event) => self.journal(event),
        }
    }

    /// Resets the restart and reconnect backoff once two replicas are in sync.
    fn reset_backoff(&mut self, peer: NodeId, session: SessionId) {
        if let Some((_, connection)) = self.connections.get(&(peer, session)) {
            connection.mark_synced();
        }
        backoff::reset(&control::backoff_path(&self.name));
    }

    fn disk_task(&mut self, id: TaskId, task: DiskTask) {
        self.time_disk_task(id, &task);
        let job = match task {
            DiskTask::Read { range, tag } => {
                self.buffers
                    .read_tags
                    .extend(tag.map(|tag| (id, RequestTag(tag))));
                Job::Read(range)
            }
            DiskTask::Write {
                what,
                range,
                durable,
                sparse,
                source,
            } => {
                let bytes = self.buffers.get(source);
                if let BufferId::Work(work) = source {
                    self.buffers.payloads.remove(&PayloadId(work));
                }
                // Without a block to discard, the write can use the ring.
                let has_zeros = |bytes: &Shared| bytes.bytes().chunks(BLOCK as usize).any(is_zero);
                Job::Write {
                    what,
                    range,
                    durable,
                    sparse: sparse && self.disk.trims() && bytes.as_ref().is_some_and(has_zeros),
                    bytes,
                }
            }
            DiskTask::Flush => Job::Flush,
            DiskTask::Digest { range } => Job::Digest(range),
            DiskTask::FindHole { range } => Job::FindHole(range),
            DiskTask::Save { range, version } => Job::Save { range, version },
        };
        self.disk.enqueue(id.0, job);
    }

    fn set_last_event(&mut self, text: String) {
        if self.last_event != text {
            notify::status_soon(text.clone());
            self.last_event = text;
        }
    }

    fn journal(&mut self, event: Event) {
        self.set_last_event(log::log_event(&self.config, &self.group, &self.name, event));

        match event {
            Event::Grown { size } => {
                self.size.store(size, Ordering::Release);
                self.next_report = Duration::ZERO; // notify the device server immediately
                answer_all(&mut self.resizers, &EngineReply::Resized { bytes: size });
            }
            Event::NotGrown { .. } => {
                answer_all(&mut self.resizers, &EngineReply::refused(&self.last_event));
            }
            Event::Promoted { .. } => self
                .serving
                .iter_mut()
                .for_each(|serving| serving.needs_in_sync_set = true),
            Event::Serving { epoch, .. } => {
                backoff::reset(&control::backoff_path(&self.name));
                self.size
                    .store(self.volume.status().size, Ordering::Release);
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
                self.answer(EngineReply::refused(&self.last_event));
                self.serving = None;
            }
            Event::Verified {
                compared,
                differ,
                missed,
            } => {
                let missed = missed
                    .iter()
                    .map(|node| self.config.node_name(node).to_owned())
                    .collect();
                answer_all(
                    &mut self.verifiers,
                    &EngineReply::Verified {
                        compared,
                        differ,
                        missed,
                    },
                );
            }
            Event::IoShutDown { .. } => {
                let gone = EngineReply::refused("aborted because this node is no longer primary");
                answer_all(&mut self.verifiers, &gone);
                answer_all(&mut self.resizers, &gone);
                let reason = "the lease expired or the disk failed; see the journal".into();
                self.answer(EngineReply::Refused { reason });
            }
            _ => {}
        }
    }

    fn answer(&self, reply: EngineReply) {
        if let Some(serving) = &self.serving {
            let _ = serving.answer.try_send(reply);
        }
    }

    fn apply_in_sync_set(&mut self) {
        if let Some(InSyncSet {
            epoch,
            set_request,
            acks,
            chosen,
            ..
        }) = self.copies
        {
            self.handle(Input::AckSet {
                epoch,
                set_request,
                acks,
                chosen,
            });
        }
    }
}

/// Sends a reply to all waiting callers.
fn answer_all(callers: &mut Vec<ReplySender<EngineReply>>, reply: &EngineReply) {
    for caller in callers.drain(..) {
        let _ = caller.try_send(reply.clone());
    }
}
