//! The relay's request types and its client interface.

use crate::net::nbd::HEADER_LEN;
use crate::net::sockets::{Poll, RecvBuffer, read_some};
use hotspare_backing::buffer::{Buffer, Shared};
use std::io;
use std::os::unix::net::UnixStream;

pub const READ: u16 = 0;
pub const WRITE: u16 = 1;
/// Length of an NBD reply header.
pub const REPLY_HEADER_LEN: usize = 16;

/// An NBD request in wire format.
pub struct RawRequest {
    pub head: [u8; HEADER_LEN],
    pub data: Option<Shared>,
}

/// Returns the handle in a request or reply header.
pub fn handle<const N: usize>(head: &[u8; N]) -> u64 {
    u64::from_be_bytes(*head[8..].first_chunk().expect("eight bytes"))
}

/// Replaces the handle, which has the same offset in both header types.
pub fn set_handle<const N: usize>(head: &mut [u8; N], handle: u64) {
    head[8..16].copy_from_slice(&handle.to_be_bytes());
}

impl RawRequest {
    pub fn kind(head: &[u8; HEADER_LEN]) -> u16 {
        u16::from_be_bytes([head[6], head[7]])
    }

    pub fn length(head: &[u8; HEADER_LEN]) -> u32 {
        u32::from_be_bytes(*head[24..].first_chunk().expect("four bytes"))
    }

    /// Returns the memory that the request needs until its reply is sent: the bytes written or read.
    pub fn memory_cost(&self) -> usize {
        let reads = RawRequest::kind(&self.head) == READ;
        let read = if reads {
            RawRequest::length(&self.head) as usize
        } else {
            0
        };
        self.data.as_ref().map_or(read, |data| data.bytes().len())
    }
}

/// A reply whose payload is still arriving.
pub struct PartialMessage<const N: usize> {
    pub head: [u8; N],
    pub buffer: Buffer,
    filled: usize,
}

impl<const N: usize> PartialMessage<N> {
    pub fn new(head: [u8; N], length: u32) -> PartialMessage<N> {
        PartialMessage {
            head,
            buffer: Buffer::for_overwrite(length as usize),
            filled: 0,
        }
    }

    /// Reads more of the payload. Returns whether it is complete.
    pub fn fill(&mut self, inbox: &mut RecvBuffer, stream: &mut UnixStream) -> io::Result<bool> {
        while self.filled < self.buffer.bytes().len() {
            let place = &mut self.buffer.bytes_mut()[self.filled..];
            let length = place.len().min(inbox.rest().len());
            place[..length].copy_from_slice(&inbox.rest()[..length]);
            inbox.skip(length);
            // Read the remainder directly into the buffer, avoiding a copy.
            let read = if length == 0 {
                read_some(stream, place)?
            } else {
                Some(length)
            };
            let Some(read) = read else { return Ok(false) };
            self.filled += read;
        }
        Ok(true)
    }
}

/// The payload of a reply.
pub enum Payload<'a> {
    Empty,
    Bytes(&'a [u8]),
    Owned(Buffer),
}

/// A source of requests: an NBD socket or a ublk queue.
pub trait Client {
    /// Registers the client with `poll` under the token `number`.
    fn register(&mut self, poll: &Poll, number: u64) -> io::Result<()>;

    /// Returns the next request, or `None` if there is none yet.
    ///
    /// Fails on a protocol or connection error. A clean disconnect is [`io::ErrorKind::UnexpectedEof`].
    fn next(&mut self) -> io::Result<Option<RawRequest>>;

    /// Queues a reply, given as an NBD header and its payload.
    fn answer(&mut self, head: &[u8; REPLY_HEADER_LEN], data: Payload<'_>);

    /// Returns the bytes of queued replies.
    fn waiting(&self) -> usize;

    /// Sends queued replies. `reads` selects whether to poll for more requests.
    fn flush(&mut self, reads: bool) -> io::Result<()>;
}
