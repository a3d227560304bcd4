//! The server's end of an NBD connection in the transmission phase.
//!
//! A request stays in the [`RequestLog`] until its reply is in the log too. If this process dies, the next owner of the
//! socket and the log sends the remaining replies and gets the unanswered requests again. The client notices only a
//! pause.

use crate::net::nbd::{self, HEADER_LEN, REQUEST_MAGIC, RequestHeader};
use crate::net::request_log::{self, Positions, RequestLog};
use crate::net::sockets::{Interest, Poll, Registration};
use hotspare_backing::buffer::Shared;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::net::Shutdown;
use std::ops::Range;
use std::os::unix::net::UnixStream;

/// How much is read beyond the current request.
const READ_AHEAD: usize = 256 << 10;
/// Answered requests are dropped from the input once they take up three times as much as the others, within these limits.
const GARBAGE: Range<usize> = 128 << 10..8 << 20;
/// Read replies enter the output while it is shorter than this.
const OUTPUT_BATCH: usize = 256 << 10;
/// The memory that a connection with small requests uses in each area of its log.
const SMALL_AREA: usize = 512 << 10;
/// The number of new requests that [`Connection::fail_all`] reads, which exceeds the kernel's queue depth.
const FAILED_MAX: usize = 1024;
/// Replaces the first byte of an answered request.
const ANSWERED: u8 = 0;

/// A request that has not been answered.
struct Unanswered {
    handle: u64,
    /// Its place in the input, which is empty if the connection cannot be resumed.
    span: Range<usize>,
}

/// A request from the client.
pub struct Incoming<'a> {
    /// Identifies the request in [`Connection::answer`].
    pub id: u64,
    pub header: RequestHeader,
    pub head: &'a [u8; HEADER_LEN],
    pub payload: &'a [u8],
}

/// An NBD client, such as QEMU, libnbd, the kernel or the device server's relay.
pub struct Connection {
    stream: UnixStream,
    log: RequestLog,
    resumable: bool,
    /// The end of the input that this process has parsed.
    parsed: usize,
    unanswered: BTreeMap<u64, Unanswered>,
    /// The total length of their spans.
    retained: usize,
    next_id: u64,
    /// Read replies that wait for room in the output. The next owner would repeat these reads.
    backlog: VecDeque<(u64, Vec<Shared>)>,
    backlog_bytes: usize,
    /// Whether the socket may have more unread data.
    more: bool,
    registration: Option<Registration>,
}

fn length(data: &[Shared]) -> usize {
    data.iter().map(|part| part.bytes().len()).sum()
}

fn is_transient(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
    )
}

impl Connection {
    /// Starts a connection that ends with this process.
    pub fn new(stream: UnixStream) -> io::Result<Connection> {
        let mut connection = Connection::resume(stream, &request_log::create()?)?;
        connection.resumable = false;
        let _ = connection.log.reserve(SMALL_AREA, SMALL_AREA); // otherwise the pages are allocated on use
        Ok(connection)
    }

    /// Continues a connection where the previous owner of `log`, if any, left it.
    pub fn resume(stream: UnixStream, log: &File) -> io::Result<Connection> {
        let mut connection = Connection {
            stream,
            log: RequestLog::open(log)?,
            resumable: true,
            parsed: 0,
            unanswered: BTreeMap::new(),
            retained: 0,
            next_id: 0,
            backlog: VecDeque::new(),
            backlog_bytes: 0,
            more: true,
            registration: None,
        };
        connection.mark_answered();
        Ok(connection)
    }

    /// Maps the log's memory into this process, as [`RequestLog::reserve_for_device`] describes.
    pub fn reserve_for_device(&self) {
        self.log.reserve_for_device();
    }

    /// Registers the socket with `poll` under the token `number`.
    pub fn register(&mut self, poll: &Poll, number: u64) -> io::Result<()> {
        self.registration = Some(poll.register(&self.stream, number, Interest::READ)?);
        Ok(())
    }

    /// Returns the next request, or `None` if there is none yet. Without `room`, returns only requests that the previous
    /// owner may have started.
    ///
    /// Fails on a protocol or connection error. A clean disconnect is [`io::ErrorKind::UnexpectedEof`].
    pub fn next(&mut self, room: bool) -> io::Result<Option<Incoming<'_>>> {
        loop {
            let Positions {
                area,
                admitted,
                received,
                ..
            } = self.log.positions();
            let at = self.parsed;
            let started = self.parsed < admitted;
            if !room && !started {
                self.more = true;
                return Ok(None);
            }

            let mut end = at + HEADER_LEN;
            if let Some(mut head) = self.log.input(area)[at..received]
                .first_chunk::<HEADER_LEN>()
                .copied()
            {
                let answered = started && head[0] == ANSWERED;
                if answered {
                    head[0] = REQUEST_MAGIC.to_be_bytes()[0];
                }
                let header = nbd::parse_request(&head)?.ok_or(io::ErrorKind::UnexpectedEof)?;
                end += usize::try_from(header.data()).expect("the length was checked");
                if answered {
                    self.parsed = end;
                    continue;
                }
                if end <= received {
                    return Ok(Some(self.admit(header, at..end)));
                }
            }

            if !self.receive(end - received)? {
                return Ok(None);
            }
        }
    }

    fn admit(&mut self, header: RequestHeader, span: Range<usize>) -> Incoming<'_> {
        let positions = self.log.positions();
        self.log.commit(Positions {
            admitted: positions.admitted.max(span.end),
            ..positions
        });
        let kept = if self.resumable { span.clone() } else { 0..0 };
        self.parsed = span.end;
        self.retained += kept.len();
        self.next_id += 1;
        self.unanswered.insert(
            self.next_id,
            Unanswered {
                handle: header.handle,
                span: kept,
            },
        );
        let (head, payload) = self.log.input(positions.area)[span]
            .split_first_chunk()
            .expect("it has a header");
        Incoming {
            id: self.next_id,
            header,
            head,
            payload,
        }
    }

    /// Reads once, unless the last read has drained the socket. Returns whether anything arrived.
    fn receive(&mut self, missing: usize) -> io::Result<bool> {
        if !std::mem::replace(&mut self.more, true) {
            return Ok(false);
        }
        self.compact();
        match self.log.receive(&self.stream, missing + READ_AHEAD) {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(length) => {
                self.more = length == missing + READ_AHEAD;
                Ok(true)
            }
            Err(error) if is_transient(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Moves the input that is still needed to the other area, if that is worthwhile.
    fn compact(&mut self) {
        let positions = self.log.positions();
        let Positions {
            area,
            admitted,
            received,
            ..
        } = positions;
        let needed = self.retained + (received - admitted);
        if needed == 0 {
            self.parsed = 0;
            return self.log.commit(Positions {
                admitted: 0,
                received: 0,
                answered: 0,
                ..positions
            });
        }
        if received - needed < (3 * needed).clamp(GARBAGE.start, GARBAGE.end) {
            return;
        }

        let mut to = 0;
        for Unanswered { span, .. } in self.unanswered.values_mut() {
            self.log.copy_input(area, span.clone(), to);
            *span = to..to + span.len();
            to = span.end;
        }
        self.log.copy_input(area, admitted..received, to);
        self.parsed = to;
        self.log.commit(Positions {
            area: area ^ 1,
            admitted: to,
            received: needed,
            answered: 0,
            ..positions
        });
    }

    /// Queues the reply to request `id`. `error` is 0 on success. A write is never repeated after this.
    pub fn answer(&mut self, id: u64, error: u32, data: Vec<Shared>) {
        if data.is_empty()
            || (self.backlog.is_empty() && self.log.positions().queued < OUTPUT_BATCH)
        {
            return self.append_reply(id, error, &data);
        }
        self.backlog_bytes += length(&data);
        self.backlog.push_back((id, data));
    }

    fn append_reply(&mut self, id: u64, error: u32, data: &[Shared]) {
        let Some(Unanswered { handle, span }) = self.unanswered.remove(&id) else {
            return;
        };
        let mut positions = self.log.positions();
        let head = nbd::answer(handle, error);
        for part in [head.as_slice()]
            .into_iter()
            .chain(data.iter().map(|part| part.bytes()))
        {
            self.log.output_mut()[positions.queued..][..part.len()].copy_from_slice(part);
            positions.queued += part.len();
        }
        self.retained -= span.len();
        self.log.commit(Positions {
            answered: if span.is_empty() { 0 } else { span.start + 1 },
            ..positions
        });
        self.mark_answered();
    }

    /// Marks the request whose reply was committed last. The next owner repeats this, in case it was interrupted.
    fn mark_answered(&mut self) {
        let Positions { area, answered, .. } = self.log.positions();
        if let Some(at) = answered.checked_sub(1) {
            self.log.input_mut(area)[at] = ANSWERED;
        }
    }

    /// Fails the unanswered requests and those that have arrived since, on a best-effort basis.
    pub fn fail_all(&mut self) {
        for _ in 0..FAILED_MAX {
            let Ok(Some(_)) = self.next(self.retained < GARBAGE.end) else {
                break;
            };
        }
        while let Some((&id, _)) = self.unanswered.first_key_value() {
            self.append_reply(id, nbd::FAILED, &[]);
        }
        let _ = self.flush();
    }

    /// Returns the memory that replies take up until the client has read them.
    pub fn waiting(&self) -> usize {
        self.log.positions().queued + self.backlog_bytes
    }

    /// Sends as many replies as the socket accepts.
    pub fn flush(&mut self) -> io::Result<()> {
        while self.waiting() > 0 {
            let positions = self.log.positions();
            if positions.sent < positions.queued {
                match self.log.send(&self.stream) {
                    Err(error) if is_transient(&error) => break,
                    sent => sent?,
                }
                continue;
            }
            self.log.commit(Positions {
                sent: 0,
                queued: 0,
                ..positions
            });
            while self.log.positions().queued < OUTPUT_BATCH
                && let Some((id, data)) = self.backlog.pop_front()
            {
                self.backlog_bytes -= length(&data);
                self.append_reply(id, 0, &data);
            }
        }
        Ok(())
    }

    /// Polls for writability while replies wait, and for requests if `reads` is set.
    pub fn update_interest(&mut self, reads: bool) -> io::Result<()> {
        let interest = Interest {
            reads,
            writes: self.waiting() > 0,
        };
        self.registration
            .as_mut()
            .map_or(Ok(()), |registration| registration.change(interest))
    }

    /// Ends the connection for the client too. Merely dropping it leaves it to any other owner of the socket.
    pub fn close(self) {
        let _ = self.stream.shutdown(Shutdown::Both);
    }
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
