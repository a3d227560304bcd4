//! Per-client accounting and backpressure in the relay.

use super::request::{ANSWER, Asked, Client, Given, Kept, rename};
use crate::net::nbd::{FAILED, answer};
use crate::net::sockets::Poll;
use std::io;

/// Per-client limit on the bytes of pending requests and unsent replies. Reading pauses above it.
pub const KEPT_MAX: usize = crate::memlock::UNDER_WAY;
/// Per-client limit on pending requests.
const KEPT_COUNT: usize = 4096;

/// A client and its pending requests.
pub struct Guest {
    /// `None` if the client has disconnected while requests are pending.
    client: Option<Box<dyn Client + Send>>,
    /// Whether this is the kernel device, whose loss ends the lease term.
    pub device: bool,
    /// Number of pending requests.
    count: usize,
    weight: usize,
    /// Reading was paused by backpressure, so input may be buffered.
    stalled: bool,
}

impl Guest {
    /// Registers the client with `poll` under the token `number`.
    ///
    /// # Errors
    /// Returns epoll errors.
    pub fn new(mut client: Box<dyn Client + Send>, device: bool, poll: &Poll, number: u64) -> io::Result<Guest> {
        client.join(poll, number)?;
        Ok(Guest { client: Some(client), device, count: 0, weight: 0, stalled: false })
    }

    /// Returns whether the client has disconnected and has no pending requests.
    pub fn is_over(&self) -> bool {
        self.client.is_none() && self.count == 0
    }

    /// Returns whether another reply could be buffered. A client that does not read its replies must not block others.
    fn has_room(&self) -> bool {
        let waiting = self.client.as_ref().map_or(0, |client| client.waiting());
        self.weight + waiting < KEPT_MAX && self.count < KEPT_COUNT
    }

    /// Returns the next request, or `None` if there is none or the client is at its limit.
    ///
    /// # Errors
    /// Fails on a protocol or connection error. A clean disconnect is [`io::ErrorKind::UnexpectedEof`].
    pub fn next(&mut self) -> io::Result<Option<Kept>> {
        let room = self.has_room();
        let Some(client) = &mut self.client else { return Ok(None) };
        self.stalled = !client.is_amid() && !room;
        if self.stalled {
            return Ok(None);
        }
        match client.next()? {
            Asked::This(kept) => Ok(Some(kept)),
            Asked::Nothing => Ok(None),
            Asked::Goodbye => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Returns whether paused reading can resume. No poll event announces input that is already buffered.
    pub fn is_welcome_again(&self) -> bool {
        self.stalled && self.client.is_some() && self.has_room()
    }

    pub fn count_in(&mut self, kept: &Kept) {
        (self.count, self.weight) = (self.count + 1, self.weight + kept.weight());
    }

    /// Replies to a tracked request and stops tracking it.
    pub fn answer(&mut self, kept: &Kept, handle: u64, mut head: [u8; ANSWER], data: Given<'_>) {
        (self.count, self.weight) = (self.count - 1, self.weight - kept.weight());
        rename(&mut head, handle);
        if let Some(client) = &mut self.client {
            client.answer(&head, data);
        }
    }

    /// Fails a request that was never tracked.
    pub fn refuse(&mut self, handle: u64) {
        if let Some(client) = &mut self.client {
            client.answer(&answer(handle, FAILED), Given::Nothing);
        }
    }

    /// Sends buffered replies.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub fn flush(&mut self, poll: &Poll) -> io::Result<()> {
        let room = self.has_room();
        let Some(client) = &mut self.client else { return Ok(()) };
        client.flush(poll, client.is_amid() || room)
    }

    /// Closes the connection.
    pub fn leave(&mut self) {
        self.client = None;
        self.stalled = false;
    }
}
