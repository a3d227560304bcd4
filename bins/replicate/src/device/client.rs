//! Lets the relay serve an NBD socket.

use super::request::{Client, Payload, REPLY_HEADER_LEN, RawRequest, handle, set_handle};
use crate::net::connection::Connection;
use crate::net::sockets::Poll;
use hotspare_backing::buffer::{Buffer, Shared};
use std::io;

impl Client for Connection {
    fn register(&mut self, poll: &Poll, number: u64) -> io::Result<()> {
        Connection::register(self, poll, number)
    }

    fn next(&mut self) -> io::Result<Option<RawRequest>> {
        Ok(Connection::next(self, true)?.map(|request| {
            let mut head = *request.head;
            set_handle(&mut head, request.id);
            RawRequest {
                head,
                data: (!request.payload.is_empty())
                    .then(|| Shared::new(Buffer::from(request.payload))),
            }
        }))
    }

    fn answer(&mut self, head: &[u8; REPLY_HEADER_LEN], data: Payload<'_>) {
        let data = match data {
            Payload::Empty | Payload::Bytes([]) => Vec::new(),
            Payload::Bytes(bytes) => vec![Shared::new(Buffer::from(bytes))],
            Payload::Owned(buffer) => vec![Shared::new(buffer)],
        };
        let error = u32::from_be_bytes(*head[4..].first_chunk().expect("four bytes"));
        Connection::answer(self, handle(head), error, data);
    }

    fn waiting(&self) -> usize {
        Connection::waiting(self)
    }

    fn flush(&mut self, reads: bool) -> io::Result<()> {
        Connection::flush(self)?;
        self.update_interest(reads)
    }
}
