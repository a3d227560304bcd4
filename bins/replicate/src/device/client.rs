//! A client that speaks the NBD transmission phase over a socket.

use super::request::{Client, ClientInput, DISCONNECT, PartialMessage, Payload, REPLY_HEADER_LEN, RawRequest, WRITE};
use crate::buffer::Shared;
use crate::net::nbd::{DATA_MAX, HEADER_LEN, REQUEST_MAGIC, protocol_error};
use crate::net::sockets::{Interest, Poll, RecvBuffer, SendQueue};
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

/// An NBD socket client, such as QEMU, libnbd, fio or the kernel.
pub struct SocketClient {
    stream: UnixStream,
    inbox: RecvBuffer,
    partial: Option<PartialMessage<HEADER_LEN>>,
    out: SendQueue,
    interest: Interest,
    /// The poll token.
    number: u64,
    /// Whether the socket may have more unread data.
    more: bool,
}

impl SocketClient {
    /// # Errors
    /// Fails if the socket cannot be made non-blocking.
    pub fn new(stream: UnixStream) -> io::Result<SocketClient> {
        stream.set_nonblocking(true)?;
        let (inbox, out) = (RecvBuffer::new(), SendQueue::default());
        Ok(SocketClient { stream, inbox, partial: None, out, interest: Interest::READ, number: 0, more: true })
    }
}

impl Client for SocketClient {
    fn register(&mut self, poll: &Poll, number: u64) -> io::Result<()> {
        self.number = number;
        poll.add(&self.stream, number)
    }

    fn next(&mut self) -> io::Result<ClientInput> {
        loop {
            if let Some(partial) = &mut self.partial {
                if !partial.fill(&mut self.inbox, &mut self.stream)? {
                    return Ok(ClientInput::Pending);
                }
                let Some(partial) = self.partial.take() else { continue };
                return Ok(ClientInput::Request(RawRequest {
                    head: partial.head,
                    data: Some(Arc::new(partial.buffer)),
                }));
            }
            if let Some(head) = self.inbox.rest().first_chunk::<HEADER_LEN>().copied() {
                self.inbox.skip(HEADER_LEN);
                if u32::from_be_bytes(*head.first_chunk().expect("four bytes")) != REQUEST_MAGIC {
                    return Err(protocol_error("bad magic in an NBD request"));
                }
                match (RawRequest::kind(&head), RawRequest::length(&head)) {
                    (DISCONNECT, _) => return Ok(ClientInput::Disconnect),
                    (WRITE, length) if length > DATA_MAX => return Err(protocol_error("an NBD request is too long")),
                    (WRITE, length) => self.partial = Some(PartialMessage::new(head, length)),
                    _ => return Ok(ClientInput::Request(RawRequest { head, data: None })),
                }
                continue;
            }
            if !std::mem::replace(&mut self.more, true) {
                return Ok(ClientInput::Pending);
            }
            self.more = match self.inbox.fill(&mut self.stream) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(ClientInput::Disconnect),
                other => other?,
            };
        }
    }

    fn has_partial_request(&self) -> bool {
        self.partial.is_some()
    }

    fn answer(&mut self, head: &[u8; REPLY_HEADER_LEN], data: Payload<'_>) {
        self.out.tail().extend(head);
        match data {
            Payload::Empty => {}
            Payload::Bytes(bytes) => self.out.tail().extend(bytes),
            Payload::Owned(buffer) => self.out.share(Shared::new(buffer)),
        }
    }

    fn waiting(&self) -> usize {
        self.out.waiting()
    }

    fn flush(&mut self, poll: &Poll, reads: bool) -> io::Result<()> {
        self.out.flush(&mut self.stream)?;
        let wants = Interest { reads, writes: !self.out.is_empty() };
        if std::mem::replace(&mut self.interest, wants) != wants {
            poll.change(&self.stream, self.number, wants)?;
        }
        Ok(())
    }
}
