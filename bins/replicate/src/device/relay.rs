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

use super::request::{ANSWER, Client, Filling, Given, Kept, READ, handle, rename};
use super::session::Guest;
use crate::net::nbd::{self, FAILED, REPLY, answer, bad};
use crate::net::sockets::{BELL, Inbox, Outbox, Poll, Post};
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
const LONG: Duration = Duration::from_secs(60);

/// A request that awaits its reply.
struct Waiting {
    client: u64,
    /// The client's own handle for the request.
    handle: u64,
    kept: Kept,
}

/// The connection to the engine.
struct End {
    stream: UnixStream,
    inbox: Inbox,
    filling: Option<Filling<ANSWER>>,
    out: Outbox,
    writes: bool,
}

impl End {
    fn new(stream: UnixStream, poll: &Poll) -> io::Result<End> {
        stream.set_nonblocking(true)?;
        poll.add(&stream, ENGINE)?;
        Ok(End { stream, inbox: Inbox::new(), filling: None, out: Outbox::default(), writes: false })
    }

    fn flush(&mut self, poll: &Poll) -> io::Result<()> {
        self.out.flush(&mut self.stream)?;
        let writes = !self.out.is_empty();
        if std::mem::replace(&mut self.writes, writes) != writes {
            poll.change(&self.stream, ENGINE, (true, writes))?;
        }
        Ok(())
    }
}

/// A command for the relay thread.
pub enum Order {
    /// Adds a client. `device` marks the kernel device, whose loss ends the lease term.
    Client { client: Box<dyn Client + Send>, device: bool },
    /// Switches to this engine connection and replays the pending requests.
    Engine(UnixStream),
    /// Fails all pending and future requests (R10), and reports how many were pending.
    Seal(Sender<usize>),
}

/// The relay. It runs in its own thread.
pub struct Relay {
    poll: Poll,
    orders: Receiver<Order>,
    guests: BTreeMap<u64, Guest>,
    /// Number of clients, including disconnected ones with pending requests, so that reconnecting cannot evade the
    /// limit.
    open: Arc<AtomicUsize>,
    engine: Option<End>,
    /// Notified when the engine connection is lost.
    lost: Sender<()>,
    waiting: BTreeMap<u64, Waiting>,
    next: u64,
    sealed: bool,
    /// Set once the kernel device is gone.
    over: bool,
}

impl Relay {
    /// Creates a relay and its command sender. `lost` is notified when the engine disconnects, and `open` counts the
    /// clients.
    ///
    /// # Errors
    /// Fails if no file descriptor is available.
    pub fn new(lost: Sender<()>, open: Arc<AtomicUsize>) -> io::Result<(Relay, Post<Order>)> {
        let (poll, post, orders) = Poll::new()?;
        let (guests, waiting) = (BTreeMap::new(), BTreeMap::new());
        let (engine, sealed, over) = (None, false, false);
        Ok((Relay { poll, orders, guests, open, engine, lost, waiting, next: ENGINE, sealed, over }, post))
    }

    /// Runs until the kernel's device is gone.
    ///
    /// # Errors
    /// Fails on a protocol error from the engine.
    pub fn run(&mut self) -> io::Result<()> {
        let mut ready = Vec::new();
        loop {
            self.poll.wait(LONG, &mut ready);
            for number in ready.drain(..) {
                match number {
                    ENGINE => self.pass_on()?,
                    BELL => {
                        while let Ok(order) = self.orders.try_recv() {
                            self.obey(order);
                        }
                    }
                    client => self.take_in(client),
                }
            }
            self.flush();
            while let Some(client) = self.welcome_again() {
                self.take_in(client);
                self.flush();
            }
            if self.over {
                return Ok(());
            }
        }
    }

    fn welcome_again(&self) -> Option<u64> {
        self.guests.iter().find(|(_, guest)| guest.is_welcome_again()).map(|(number, _)| *number)
    }

    fn flush(&mut self) {
        let flushed = |(number, guest): (&u64, &mut Guest)| guest.flush(&self.poll).err().map(|error| (*number, error));
        let lost: Vec<(u64, io::Error)> = self.guests.iter_mut().filter_map(flushed).collect();
        lost.into_iter().for_each(|(client, error)| self.leave(client, &error));
        if self.engine.as_mut().is_some_and(|engine| engine.flush(&self.poll).is_err()) {
            self.engine_is_lost();
        }
    }

    /// Handles a client's disconnect.
    fn leave(&mut self, client: u64, why: &io::Error) {
        if why.kind() != io::ErrorKind::UnexpectedEof {
            tracing::info!("NBD client disconnected: {why}");
        }
        let Some(guest) = self.guests.get_mut(&client) else { return };
        guest.leave();
        self.over |= guest.device;
        self.see_off(client);
    }

    /// Removes a disconnected client once it has no pending requests.
    fn see_off(&mut self, client: u64) {
        if self.guests.get(&client).is_some_and(Guest::is_over) {
            self.guests.remove(&client);
            self.open.fetch_sub(1, Ordering::AcqRel);
        }
    }

    fn engine_is_lost(&mut self) {
        if self.engine.take().is_some() {
            let _ = self.lost.send(()); // the receiver is gone during shutdown
        }
    }

    fn obey(&mut self, order: Order) {
        match order {
            Order::Client { client, device } => {
                self.next += 1;
                match Guest::new(client, device, &self.poll, self.next) {
                    Ok(guest) => {
                        self.guests.insert(self.next, guest);
                        self.take_in(self.next);
                    }
                    Err(error) => {
                        tracing::warn!("cannot register an NBD client: {error}");
                        self.open.fetch_sub(1, Ordering::AcqRel);
                        self.over |= device;
                    }
                }
            }
            Order::Engine(_) if self.sealed => {}
            Order::Engine(stream) => {
                let Ok(mut engine) = End::new(stream, &self.poll) else {
                    let _ = self.lost.send(());
                    return;
                };
                self.waiting.values().for_each(|waiting| send(&mut engine.out, &waiting.kept));
                self.engine = Some(engine);
            }
            Order::Seal(count) => {
                let failed = self.fail_all();
                let _ = count.send(failed);
            }
        }
    }

    /// Fails all pending and future requests. Returns how many were pending.
    pub fn fail_all(&mut self) -> usize {
        self.sealed = true;
        self.engine = None; // late replies must not reach clients
        let failed = std::mem::take(&mut self.waiting);
        for (number, waiting) in &failed {
            self.answer(waiting, answer(*number, FAILED), Given::Nothing);
        }
        self.flush();
        failed.len()
    }

    fn answer(&mut self, waiting: &Waiting, head: [u8; ANSWER], data: Given<'_>) {
        if let Some(guest) = self.guests.get_mut(&waiting.client) {
            guest.answer(&waiting.kept, waiting.handle, head, data);
        }
        self.see_off(waiting.client);
    }

    /// Reads and forwards a client's requests.
    fn take_in(&mut self, client: u64) {
        while let Some(guest) = self.guests.get_mut(&client) {
            let taken = match guest.next() {
                Ok(None) => return,
                Ok(Some(kept)) => self.ask(client, kept),
                Err(error) => Err(error),
            };
            if let Err(error) = taken {
                return self.leave(client, &error);
            }
        }
    }

    /// Validates and forwards a request. A malformed one would make the engine close the shared connection.
    fn ask(&mut self, client: u64, mut kept: Kept) -> io::Result<()> {
        let asked = nbd::asked(&kept.head)?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let Some(guest) = self.guests.get_mut(&client) else { return Ok(()) };
        if self.sealed {
            guest.refuse(asked.handle);
            return Ok(());
        }
        guest.count_in(&kept);
        self.next += 1;
        rename(&mut kept.head, self.next);
        if let Some(engine) = &mut self.engine {
            send(&mut engine.out, &kept);
            engine.out.hurry(kept.data.as_ref().map_or(0, |data| data.bytes().len()), &mut engine.stream);
        }
        self.waiting.insert(self.next, Waiting { client, handle: asked.handle, kept });
        Ok(())
    }

    /// Forwards the engine's replies. A partial reply is discarded, and its request is replayed to the next engine.
    fn pass_on(&mut self) -> io::Result<()> {
        let Some(mut engine) = self.engine.take() else { return Ok(()) };
        let passed = self.answers(&mut engine);
        self.engine = Some(engine);
        match passed {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(error),
            Err(_) => {
                self.engine_is_lost();
                Ok(())
            }
        }
    }

    fn answers(&mut self, engine: &mut End) -> io::Result<()> {
        let mut more = true;
        loop {
            if let Some(filling) = &mut engine.filling {
                if !filling.fill(&mut engine.inbox, &mut engine.stream)? {
                    return Ok(());
                }
                let Some(filling) = engine.filling.take() else { continue };
                self.pass(filling.head, Given::Whole(filling.buffer));
            }
            while let Some(head) = engine.inbox.rest().first_chunk::<ANSWER>().copied() {
                let word = |at: usize| u32::from_be_bytes(*head[at..].first_chunk().expect("four bytes"));
                if word(0) != REPLY {
                    return Err(bad("bad magic in an NBD reply"));
                }
                let reads = self.waiting.get(&handle(&head)).filter(|waiting| Kept::kind(&waiting.kept.head) == READ);
                let length = reads.filter(|_| word(4) == 0).map_or(0, |waiting| Kept::length(&waiting.kept.head));
                let whole = ANSWER + length as usize;
                if engine.inbox.rest().len() >= whole {
                    self.pass(head, Given::Bytes(&engine.inbox.rest()[ANSWER..whole]));
                    engine.inbox.skip(whole);
                    continue;
                }
                engine.inbox.skip(ANSWER);
                engine.filling = Some(Filling::new(head, length));
                break;
            }
            if engine.filling.is_some() {
                continue;
            }
            if !more {
                return Ok(());
            }
            more = engine.inbox.fill(&mut engine.stream)?;
        }
    }

    /// Delivers a reply. The request is removed first, because the client may reuse its handle immediately.
    fn pass(&mut self, head: [u8; ANSWER], data: Given<'_>) {
        if let Some(waiting) = self.waiting.remove(&handle(&head)) {
            self.answer(&waiting, head, data);
        }
    }
}

fn send(out: &mut Outbox, kept: &Kept) {
    out.end().extend(kept.head);
    if let Some(data) = &kept.data {
        out.share(data.clone());
    }
}

#[cfg(test)]
#[path = "relay_tests.rs"]
mod tests;
