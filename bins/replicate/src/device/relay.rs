//! Forwards client requests to the engine and retains them until they are answered. After an engine restart, pending
//! requests are replayed. The engine and most clients speak the NBD transmission phase, so payloads pass unchanged.
//!
//! ```text
//!  kernel ---.
//!  client ---+---> received ----> [pending, by handle]   ----> engine
//!  client ---'<--- answered once <----------------------------'  (replayed in order after a restart)
//! ```
//! Replay is idempotent: the same bytes go to the same offset, and the client has not seen a reply. All clients share
//! one engine connection, so requests have a single order, also on replay. A reader that saw two writes to one block
//! therefore never sees the first again (R1). A single thread polls all sockets and forwards requests in batches.
//!
//! The relay is needed for a ublk device. Otherwise it lends all clients to the
//! engine ([`Lender`]) and stays idle. It never does both, because that would break the single order.

use super::lender::{Lender, LentClient};
use super::request::{
    Client, PartialMessage, Payload, READ, REPLY_HEADER_LEN, RawRequest, handle, set_handle,
};
use super::session::Session;
use crate::net::connection::Connection;
use crate::net::nbd::{self, FAILED, REPLY_MAGIC, answer, protocol_error};
use crate::net::sockets::{EventSender, Interest, Poll, RecvBuffer, SendQueue, WAKER};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;

/// The engine's token in [`Poll::wait`]. Client tokens follow it.
const ENGINE: u64 = 1;
/// The poll timeout. The relay has no timers.
const POLL_TIMEOUT: Duration = Duration::from_secs(60);

/// A request that awaits its reply.
struct PendingRequest {
    client: u64,
    /// The client's own handle for the request.
    handle: u64,
    request: RawRequest,
}

/// The connection to the engine.
struct EngineConnection {
    stream: UnixStream,
    inbox: RecvBuffer,
    partial: Option<PartialMessage<REPLY_HEADER_LEN>>,
    out: SendQueue,
    writes: bool,
}

impl EngineConnection {
    fn new(stream: UnixStream, poll: &Poll) -> io::Result<EngineConnection> {
        stream.set_nonblocking(true)?;
        poll.add(&stream, ENGINE)?;
        Ok(EngineConnection {
            stream,
            inbox: RecvBuffer::new(),
            partial: None,
            out: SendQueue::default(),
            writes: false,
        })
    }

    fn flush(&mut self, poll: &Poll) -> io::Result<()> {
        self.out.flush(&mut self.stream)?;
        let writes = !self.out.is_empty();
        if std::mem::replace(&mut self.writes, writes) != writes {
            poll.change(
                &self.stream,
                ENGINE,
                Interest {
                    reads: true,
                    writes,
                },
            )?;
        }
        Ok(())
    }
}

/// A command for the relay thread.
pub enum RelayCommand {
    /// Adds a client. `device` marks the kernel device, whose loss ends the lease term.
    Client {
        client: Box<dyn Client + Send>,
        device: bool,
    },
    /// Adds an NBD client after its handshake.
    Socket { socket: UnixStream, device: bool },
    /// Switches to this engine connection and replays the pending requests. No client is lent after this.
    Engine(UnixStream),
    /// Lends the clients to the engine at the other end of this channel.
    Lend(UnixStream),
    /// Fails all pending and future requests (R10), and reports how many were pending.
    Revoke(Sender<usize>),
}

/// The relay. It runs in its own thread.
pub struct Relay {
    poll: Poll,
    commands: Receiver<RelayCommand>,
    sessions: BTreeMap<u64, Session>,
    /// Number of clients, including disconnected ones with pending requests, so that reconnecting cannot evade the
    /// limit.
    open: Arc<AtomicUsize>,
    engine: Option<EngineConnection>,
    /// `None` once requests are relayed.
    lender: Option<Lender>,
    /// Notified when the engine connection is lost.
    lost: Sender<()>,
    pending: BTreeMap<u64, PendingRequest>,
    next: u64,
    revoked: bool,
    /// Set once the kernel device is gone.
    device_gone: bool,
}

impl Relay {
    /// Creates a relay and its command sender. `lost` is notified when the engine disconnects, and `open` counts the
    /// clients.
    pub fn new(
        lost: Sender<()>,
        open: Arc<AtomicUsize>,
    ) -> io::Result<(Relay, EventSender<RelayCommand>)> {
        let (poll, sender, commands) = Poll::new()?;
        let relay = Relay {
            poll,
            commands,
            sessions: BTreeMap::new(),
            open,
            engine: None,
            lender: Some(Lender::default()),
            lost,
            pending: BTreeMap::new(),
            next: ENGINE,
            revoked: false,
            device_gone: false,
        };
        Ok((relay, sender))
    }

    /// Runs until the kernel's device is gone.
    ///
    /// Fails on a protocol error from the engine.
    pub fn run(&mut self) -> io::Result<()> {
        let mut ready = Vec::new();
        loop {
            self.poll.wait(POLL_TIMEOUT, &mut ready);
            for number in ready.drain(..) {
                match number {
                    ENGINE if self.lender.as_mut().is_some_and(Lender::on_channel_ended) => {
                        let _ = self.lost.send(());
                    }
                    ENGINE => self.forward_replies()?,
                    WAKER => {
                        while let Ok(command) = self.commands.try_recv() {
                            self.execute(command);
                        }
                    }
                    client => match self
                        .lender
                        .as_mut()
                        .and_then(|lender| lender.remove(client))
                    {
                        Some(lent) => self.count_out(lent.device),
                        None => self.read_requests(client),
                    },
                }
            }

            self.flush();
            while let Some(client) = self.next_resumable() {
                self.read_requests(client);
                self.flush();
            }
            if self.device_gone {
                return Ok(());
            }
        }
    }

    fn next_resumable(&self) -> Option<u64> {
        self.sessions
            .iter()
            .find(|(_, session)| session.can_resume())
            .map(|(number, _)| *number)
    }

    fn flush(&mut self) {
        let flushed = |(number, session): (&u64, &mut Session)| {
            session.flush().err().map(|error| (*number, error))
        };
        let lost: Vec<(u64, io::Error)> = self.sessions.iter_mut().filter_map(flushed).collect();
        lost.into_iter()
            .for_each(|(client, error)| self.disconnect(client, &error));
        if self
            .engine
            .as_mut()
            .is_some_and(|engine| engine.flush(&self.poll).is_err())
        {
            self.on_engine_lost();
        }
    }

    /// Handles a client's disconnect.
    fn disconnect(&mut self, client: u64, why: &io::Error) {
        if why.kind() != io::ErrorKind::UnexpectedEof {
            tracing::info!("NBD client disconnected: {why}");
        }
        let Some(session) = self.sessions.get_mut(&client) else {
            return;
        };
        session.disconnect();
        self.device_gone |= session.device;
        self.remove_if_finished(client);
    }

    /// Removes a disconnected client once it has no pending requests.
    fn remove_if_finished(&mut self, client: u64) {
        if self.sessions.get(&client).is_some_and(Session::is_finished) {
            self.sessions.remove(&client);
            self.open.fetch_sub(1, Ordering::AcqRel);
        }
    }

    fn on_engine_lost(&mut self) {
        if self.engine.take().is_some() {
            let _ = self.lost.send(()); // the receiver is gone during shutdown
        }
    }

    /// Accounts for a client that is gone and has no pending requests here.
    fn count_out(&mut self, device: bool) {
        self.open.fetch_sub(1, Ordering::AcqRel);
        self.device_gone |= device;
    }

    fn add_session(&mut self, client: Box<dyn Client + Send>, device: bool) -> io::Result<()> {
        self.next += 1;
        self.sessions.insert(
            self.next,
            Session::new(client, device, &self.poll, self.next)?,
        );
        self.read_requests(self.next);
        Ok(())
    }

    fn add_socket(&mut self, socket: UnixStream, device: bool) -> io::Result<()> {
        self.next += 1;
        match self.lender.as_mut().filter(|_| !self.revoked) {
            Some(lender) => lender.add(socket, device, &self.poll, self.next),
            None => self.add_session(Box::new(Connection::new(socket)?), device),
        }
    }

    fn check_added(&mut self, added: io::Result<()>, device: bool) {
        if let Err(error) = added {
            tracing::warn!("cannot register an NBD client: {error}");
            self.count_out(device);
        }
    }

    /// Resumes the lent clients here. Their writes are replayed before their reads (R1).
    fn stop_lending(&mut self) {
        for LentClient {
            socket,
            log,
            device,
            ..
        } in self.lender.take().map_or_default(Lender::into_clients)
        {
            let added = Connection::resume(socket, &log)
                .and_then(|client| self.add_session(Box::new(client), device));
            self.check_added(added, device);
        }

        let is_read =
            |_: &u64, pending: &mut PendingRequest| RawRequest::kind(&pending.request.head) == READ;
        for (_, mut read) in self.pending.extract_if(.., is_read).collect::<Vec<_>>() {
            self.next += 1;
            set_handle(&mut read.request.head, self.next);
            self.pending.insert(self.next, read);
        }
    }

    fn execute(&mut self, command: RelayCommand) {
        match command {
            RelayCommand::Client { client, device } => {
                let added = self.add_session(client, device);
                self.check_added(added, device);
            }
            RelayCommand::Socket { socket, device } => {
                let added = self.add_socket(socket, device);
                self.check_added(added, device);
            }
            RelayCommand::Engine(_) | RelayCommand::Lend(_) if self.revoked => {}
            RelayCommand::Lend(channel) => {
                match (&mut self.lender, self.poll.add(&channel, ENGINE)) {
                    (Some(lender), Ok(())) => lender.connect(channel),
                    _ => drop(self.lost.send(())),
                }
            }
            RelayCommand::Engine(stream) => {
                if self.lender.is_some() {
                    self.stop_lending();
                }
                let Ok(mut engine) = EngineConnection::new(stream, &self.poll) else {
                    let _ = self.lost.send(());
                    return;
                };
                self.pending
                    .values()
                    .for_each(|pending| send(&mut engine.out, &pending.request));
                self.engine = Some(engine);
            }
            RelayCommand::Revoke(count) => {
                let failed = self.fail_all();
                let _ = count.send(failed);
            }
        }
    }

    /// Fails all pending and future requests. Returns how many were pending.
    pub fn fail_all(&mut self) -> usize {
        self.revoked = true;
        self.lender.iter().for_each(Lender::shut_down);
        self.engine = None; // late replies must not reach clients
        let failed = std::mem::take(&mut self.pending);
        for (number, pending) in &failed {
            self.answer(pending, answer(*number, FAILED), Payload::Empty);
        }
        self.flush();
        failed.len()
    }

    fn answer(
        &mut self,
        pending: &PendingRequest,
        head: [u8; REPLY_HEADER_LEN],
        data: Payload<'_>,
    ) {
        if let Some(session) = self.sessions.get_mut(&pending.client) {
            session.answer(&pending.request, pending.handle, head, data);
        }
        self.remove_if_finished(pending.client);
    }

    /// Reads and forwards a client's requests.
    fn read_requests(&mut self, client: u64) {
        while let Some(session) = self.sessions.get_mut(&client) {
            let taken = match session.next() {
                Ok(None) => return,
                Ok(Some(request)) => self.forward(client, request),
                Err(error) => Err(error),
            };
            if let Err(error) = taken {
                return self.disconnect(client, &error);
            }
        }
    }

    /// Validates and forwards a request. A malformed one would make the engine close the shared connection.
    fn forward(&mut self, client: u64, mut request: RawRequest) -> io::Result<()> {
        let header = nbd::parse_request(&request.head)?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let Some(session) = self.sessions.get_mut(&client) else {
            return Ok(());
        };
        if self.revoked {
            session.refuse(header.handle);
            return Ok(());
        }

        session.track(&request);
        self.next += 1;
        set_handle(&mut request.head, self.next);
        if let Some(engine) = &mut self.engine {
            send(&mut engine.out, &request);
            engine.out.flush_if_large(
                request.data.as_ref().map_or(0, |data| data.bytes().len()),
                &mut engine.stream,
            );
        }
        self.pending.insert(
            self.next,
            PendingRequest {
                client,
                handle: header.handle,
                request,
            },
        );
        Ok(())
    }

    /// Forwards the engine's replies. A partial reply is discarded, and its request is replayed to the next engine.
    fn forward_replies(&mut self) -> io::Result<()> {
        let Some(mut engine) = self.engine.take() else {
            return Ok(());
        };
        let passed = self.read_replies(&mut engine);
        self.engine = Some(engine);
        match passed {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(error),
            Err(_) => {
                self.on_engine_lost();
                Ok(())
            }
        }
    }

    fn read_replies(&mut self, engine: &mut EngineConnection) -> io::Result<()> {
        let mut more = true;
        loop {
            if let Some(partial) = &mut engine.partial {
                if !partial.fill(&mut engine.inbox, &mut engine.stream)? {
                    return Ok(());
                }
                let Some(partial) = engine.partial.take() else {
                    continue;
                };
                self.deliver(partial.head, Payload::Owned(partial.buffer));
            }

            while let Some(head) = engine
                .inbox
                .rest()
                .first_chunk::<REPLY_HEADER_LEN>()
                .copied()
            {
                let word =
                    |at: usize| u32::from_be_bytes(*head[at..].first_chunk().expect("four bytes"));
                if word(0) != REPLY_MAGIC {
                    return Err(protocol_error("bad magic in an NBD reply"));
                }

                let reads = self
                    .pending
                    .get(&handle(&head))
                    .filter(|pending| RawRequest::kind(&pending.request.head) == READ);
                let length = reads
                    .filter(|_| word(4) == 0)
                    .map_or(0, |pending| RawRequest::length(&pending.request.head));
                let whole = REPLY_HEADER_LEN + length as usize;
                if engine.inbox.rest().len() >= whole {
                    self.deliver(
                        head,
                        Payload::Bytes(&engine.inbox.rest()[REPLY_HEADER_LEN..whole]),
                    );
                    engine.inbox.skip(whole);
                    continue;
                }

                engine.inbox.skip(REPLY_HEADER_LEN);
                engine.partial = Some(PartialMessage::new(head, length));
                break;
            }

            if engine.partial.is_some() {
                continue;
            }
            if !more {
                return Ok(());
            }
            more = engine.inbox.fill(&mut engine.stream)?;
        }
    }

    /// Delivers a reply. The request is removed first, because the client may reuse its handle immediately.
    fn deliver(&mut self, head: [u8; REPLY_HEADER_LEN], data: Payload<'_>) {
        if let Some(pending) = self.pending.remove(&handle(&head)) {
            self.answer(&pending, head, data);
        }
    }
}

fn send(out: &mut SendQueue, request: &RawRequest) {
    out.tail().extend(request.head);
    if let Some(data) = &request.data {
        out.share(data.clone());
    }
}

#[cfg(test)]
#[path = "relay_tests.rs"]
mod tests;
