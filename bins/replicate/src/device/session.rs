//! Per-client accounting and backpressure in the relay.

use super::request::{Client, Payload, REPLY_HEADER_LEN, RawRequest, set_handle};
use crate::net::nbd::{FAILED, answer};
use crate::net::sockets::Poll;
use std::io;

/// Per-client limit on the bytes of pending requests and unsent replies. Reading pauses above it.
pub const MAX_PENDING_BYTES: usize = crate::memlock::MAX_IN_FLIGHT_BYTES;
/// Per-client limit on pending requests.
const MAX_PENDING_REQUESTS: usize = 4096;

/// A client and its pending requests.
pub struct Session {
    /// `None` if the client has disconnected while requests are pending.
    client: Option<Box<dyn Client + Send>>,
    /// Whether this is the kernel device, whose loss ends the lease term.
    pub device: bool,
    /// Number of pending requests.
    count: usize,
    memory_cost: usize,
    /// Reading was paused by backpressure, so input may be buffered.
    stalled: bool,
}

impl Session {
    /// Registers the client with `poll` under the token `number`.
    pub fn new(
        mut client: Box<dyn Client + Send>,
        device: bool,
        poll: &Poll,
        number: u64,
    ) -> io::Result<Session> {
        client.register(poll, number)?;
        Ok(Session {
            client: Some(client),
            device,
            count: 0,
            memory_cost: 0,
            stalled: false,
        })
    }

    /// Returns whether the client has disconnected and has no pending requests.
    pub fn is_finished(&self) -> bool {
        self.client.is_none() && self.count == 0
    }

    /// Returns whether another reply could be buffered. A client that does not read its replies must not block others.
    fn has_room(&self) -> bool {
        let waiting = self.client.as_ref().map_or(0, |client| client.waiting());
        self.memory_cost + waiting < MAX_PENDING_BYTES && self.count < MAX_PENDING_REQUESTS
    }

    /// Returns the next request, or `None` if there is none or the client is at its limit.
    ///
    /// Fails on a protocol or connection error. A clean disconnect is [`io::ErrorKind::UnexpectedEof`].
    pub fn next(&mut self) -> io::Result<Option<RawRequest>> {
        let room = self.has_room();
        let Some(client) = &mut self.client else {
            return Ok(None);
        };
        self.stalled = !room;
        if room { client.next() } else { Ok(None) }
    }

    /// Returns whether paused reading can resume. No poll event announces input that is already buffered.
    pub fn can_resume(&self) -> bool {
        self.stalled && self.client.is_some() && self.has_room()
    }

    pub fn track(&mut self, request: &RawRequest) {
        self.count += 1;
        self.memory_cost += request.memory_cost();
    }

    /// Replies to a tracked request and stops tracking it.
    pub fn answer(
        &mut self,
        request: &RawRequest,
        handle: u64,
        mut head: [u8; REPLY_HEADER_LEN],
        data: Payload<'_>,
    ) {
        self.count -= 1;
        self.memory_cost -= request.memory_cost();
        set_handle(&mut head, handle);
        if let Some(client) = &mut self.client {
            client.answer(&head, data);
        }
    }

    /// Fails a request that was never tracked.
    pub fn refuse(&mut self, handle: u64) {
        if let Some(client) = &mut self.client {
            client.answer(&answer(handle, FAILED), Payload::Empty);
        }
    }

    /// Sends buffered replies.
    pub fn flush(&mut self) -> io::Result<()> {
        let room = self.has_room();
        let Some(client) = &mut self.client else {
            return Ok(());
        };
        client.flush(room)
    }

    /// Closes the connection.
    pub fn disconnect(&mut self) {
        self.client = None;
        self.stalled = false;
    }
}
