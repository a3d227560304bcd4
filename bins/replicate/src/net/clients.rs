//! The engine's NBD clients after the handshake. Requests are split into segments and answered when all segments have
//! completed. Everything runs in the engine's loop.

use crate::net::connection::{Connection, Incoming};
use crate::net::lending;
use crate::net::nbd::{self, CONNECTIONS_MAX, RequestHeader, protocol_error};
use crate::net::sockets::Poll;
use hotspare_backing::buffer::{Buffer, Shared};
use hotspare_volume::{Op, Range, WriteKind};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Per-client limits on in-flight requests and bytes. Reading pauses above them.
const DEPTH: usize = 256;
const BYTES_MAX: u64 = crate::memlock::LENT_BYTES as u64;
/// The first poll token of a client. Lower ones belong to the engine.
const FIRST_TOKEN: u64 = 1 << 62;

/// Limit on in-flight discard and write-zeroes segments. One request can cover gigabytes. Submitting it all at once
/// would starve other I/O and trip the disk timeout.
const MAX_ZEROING_SEGMENTS: usize = 8;

/// A segment of a request.
pub struct Segment {
    pub op: Op,
    pub range: Range,
    /// The data to write, or the data that was read.
    pub bytes: Option<Shared>,
    parent: u64,
    place: usize,
}

/// A request whose segments are in flight.
struct PendingRequest {
    client: u64,
    /// Identifies it on its connection.
    id: u64,
    memory_cost: u64,
    reads: bool,
    left: usize,
    failed: bool,
    segments: Vec<Option<Shared>>,
}

/// One NBD connection and its share of the requests in flight.
struct Client {
    /// `None` after a disconnect. The client counts towards the connection limit until its requests have completed.
    connection: Option<Connection>,
    /// The device server has lent the connection.
    lent: bool,
    in_flight: usize,
    memory_cost: u64,
    /// Reading was paused by backpressure, so input may be buffered.
    stalled: bool,
}

impl Client {
    fn has_room(&self) -> bool {
        // Unsent replies count too, so that a client that does not read them is throttled.
        let waiting = self.connection.as_ref().map_or(0, Connection::waiting);
        self.in_flight < DEPTH && self.memory_cost + (waiting as u64) < BYTES_MAX
    }

    fn disconnect(&mut self, why: &io::Error) {
        if why.kind() != io::ErrorKind::UnexpectedEof {
            tracing::info!("NBD connection closed: {why}");
        }
        self.connection
            .take()
            .into_iter()
            .for_each(Connection::close);
        self.stalled = false;
    }
}

/// All NBD connections and their requests in flight.
#[derive(Default)]
pub struct Clients {
    open: BTreeMap<u64, Client>,
    /// The channel on which the device server lends its clients, with its poll token.
    lender: Option<(u64, UnixStream)>,
    requests: BTreeMap<u64, PendingRequest>,
    /// Counter for poll tokens and requests.
    next: u64,
    /// Size of the volume, in bytes.
    size: Arc<AtomicU64>,
    /// Whether discards are acknowledged without being executed.
    pub ignore_discards: bool,
    /// Queued discard and write-zeroes segments.
    zeroing: VecDeque<Segment>,
    zeroing_in_flight: usize,
    pub zeroed_bytes: u64,
}

impl Clients {
    /// Creates an empty client set for a volume of `size` bytes.
    pub fn new(size: Arc<AtomicU64>) -> Clients {
        Clients {
            size,
            ..Clients::default()
        }
    }

    fn new_token(&mut self) -> u64 {
        self.next += 1;
        FIRST_TOKEN + self.next
    }

    /// Adds a client after its handshake, and returns its poll token.
    pub fn add(&mut self, stream: UnixStream, poll: &Poll) -> io::Result<u64> {
        self.insert(Connection::new(stream)?, false, poll)
    }

    fn insert(&mut self, mut connection: Connection, lent: bool, poll: &Poll) -> io::Result<u64> {
        let number = self.new_token();
        let full = || {
            protocol_error(format!(
                "too many NBD connections (limit {CONNECTIONS_MAX})"
            ))
        };
        let registered = if self.open.len() < CONNECTIONS_MAX {
            connection.register(poll, number)
        } else {
            Err(full())
        };
        if let Err(error) = registered {
            connection.close();
            return Err(error);
        }

        let client = Client {
            connection: Some(connection),
            lent,
            in_flight: 0,
            memory_cost: 0,
            stalled: false,
        };
        self.open.insert(number, client);
        Ok(number)
    }

    /// Accepts the clients that the device server lends on `channel`.
    pub fn add_lender(&mut self, channel: UnixStream, poll: &Poll) -> io::Result<()> {
        self.return_lent();
        let number = self.new_token();
        poll.add(&channel, number)?;
        self.lender = Some((number, channel));
        Ok(())
    }

    /// Stops using the lent connections, and tells the device server by closing the channel.
    fn return_lent(&mut self) {
        self.open.retain(|_, client| !client.lent);
        self.lender = None;
    }

    /// Resumes the connections that the device server has sent. Their reads start last, because they must not see the
    /// disk before the writes that the previous engine left unfinished (R1).
    fn borrow(
        &mut self,
        channel: &UnixStream,
        poll: &Poll,
        segments: &mut Vec<Segment>,
    ) -> io::Result<()> {
        for connection in lending::borrow(channel)? {
            match self.insert(connection, true, poll) {
                Ok(number) => self.read(number, poll, segments),
                Err(error) => tracing::warn!("rejected an NBD client: {error}"),
            }
        }
        segments.sort_by_key(|segment| segment.op == Op::Read);
        Ok(())
    }

    /// Fails the requests of the lent clients, which would otherwise see only a disconnect.
    pub fn fail_lent(&mut self) {
        let lent = self.open.values_mut().filter(|client| client.lent);
        lent.filter_map(|client| client.connection.as_mut())
            .for_each(Connection::fail_all);
    }

    /// Drops all clients without answering their requests. The device server decides what becomes of the lent ones.
    pub fn disconnect_all(&mut self) {
        self.open.clear();
        self.return_lent();
        self.requests.clear();
        self.zeroing.clear();
        self.zeroing_in_flight = 0;
    }

    /// Handles readiness of the socket with the token `number`, and appends the segments of new requests.
    pub fn read(&mut self, number: u64, poll: &Poll, segments: &mut Vec<Segment>) {
        if let Some((_, channel)) = self.lender.take_if(|(token, _)| *token == number) {
            match self.borrow(&channel, poll, segments) {
                Ok(()) => self.lender = Some((number, channel)),
                Err(error) => {
                    if error.kind() != io::ErrorKind::UnexpectedEof {
                        tracing::warn!("cannot take over the device server's clients: {error}");
                    }
                    self.return_lent();
                }
            }
        } else if let Err(error) = self.read_requests(number, segments)
            && let Some(client) = self.open.get_mut(&number)
        {
            client.disconnect(&error);
        }

        while self.zeroing_in_flight < MAX_ZEROING_SEGMENTS
            && let Some(segment) = self.zeroing.pop_front()
        {
            // A disconnected client's request must not overwrite what others have written since.
            let client = self
                .requests
                .get(&segment.parent)
                .and_then(|parent| self.open.get(&parent.client));
            self.zeroing_in_flight += 1;
            if client.is_some_and(|client| client.connection.is_some()) {
                segments.push(segment);
            } else {
                self.complete(segment, false);
            }
        }
    }

    /// Lists the throttled clients that can resume. Includes an arbitrary client if queued zeroing can continue.
    pub fn resumable(&self) -> Vec<u64> {
        let waits = |client: &Client| client.stalled && client.has_room();
        let can_zero = !self.zeroing.is_empty() && self.zeroing_in_flight < MAX_ZEROING_SEGMENTS;
        let resumable = self
            .open
            .iter()
            .enumerate()
            .filter(|(at, (_, client))| waits(client) || (can_zero && *at == 0));
        resumable.map(|(_, (number, _))| *number).collect()
    }

    fn read_requests(&mut self, number: u64, segments: &mut Vec<Segment>) -> io::Result<()> {
        let Some(client) = self.open.get_mut(&number) else {
            return Ok(());
        };
        loop {
            let room = client.has_room();
            let Some(connection) = &mut client.connection else {
                return Ok(());
            };
            let Some(Incoming {
                id,
                header,
                payload,
                ..
            }) = connection.next(room)?
            else {
                client.stalled = !room;
                return Ok(());
            };

            let ranges = header.segments();
            let failure = header.failure(self.size.load(Ordering::Acquire));
            let Some(op) = header.op.filter(|_| !ranges.is_empty()) else {
                connection.answer(id, nbd::INVALID, Vec::new()); // unsupported or empty
                continue;
            };
            if failure != nbd::FAILED {
                connection.answer(id, failure, Vec::new()); // the engine would execute the segments that are valid
                continue;
            }
            if header.trims && self.ignore_discards {
                connection.answer(id, 0, Vec::new());
                continue;
            }

            client.in_flight += 1;
            client.memory_cost += header.memory_cost();
            self.next += 1;
            self.requests.insert(
                self.next,
                PendingRequest::new(number, id, &header, ranges.len()),
            );

            let parent = self.next;
            let mut rest = payload;
            let new = ranges.into_iter().enumerate().map(|(place, range)| {
                let part =
                    rest.split_off(..usize::try_from(range.len).expect("segments are small"));
                let bytes = part
                    .filter(|part| !part.is_empty())
                    .map(|part| Shared::new(Buffer::from(part)));
                Segment {
                    op,
                    range,
                    bytes,
                    parent,
                    place,
                }
            });
            if matches!(op, Op::Write { what, .. } if what != WriteKind::Data) {
                self.zeroing.extend(new);
            } else {
                segments.extend(new);
            }
        }
    }

    /// Completes a segment, and its request if it was the last one.
    pub fn complete(&mut self, segment: Segment, ok: bool) {
        if matches!(segment.op, Op::Write { what, .. } if what != WriteKind::Data) {
            self.zeroing_in_flight = self.zeroing_in_flight.saturating_sub(1);
            self.zeroed_bytes += segment.range.len;
        }

        let Some(parent) = self.requests.get_mut(&segment.parent) else {
            return;
        };
        parent.failed |= !ok || (parent.reads && segment.bytes.is_none());
        if parent.reads {
            parent.segments[segment.place] = segment.bytes;
        }
        parent.left -= 1;
        if parent.left > 0 {
            return;
        }

        let Some(parent) = self.requests.remove(&segment.parent) else {
            return;
        };
        let Some(client) = self.open.get_mut(&parent.client) else {
            return;
        };
        client.in_flight -= 1;
        client.memory_cost -= parent.memory_cost;

        let Some(connection) = &mut client.connection else {
            return;
        };
        if parent.failed {
            connection.answer(parent.id, nbd::FAILED, Vec::new()); // the client would parse a payload as the next reply
        } else {
            connection.answer(
                parent.id,
                0,
                parent.segments.into_iter().flatten().collect(),
            );
        }
    }

    /// Sends queued replies, updates each client's poll interest and forgets those that have finished.
    pub fn flush(&mut self) {
        self.open.retain(|_, client| {
            let flushed = client.connection.as_mut().map_or(Ok(()), Connection::flush);
            let reads = client.has_room();
            let polled = client
                .connection
                .as_mut()
                .map_or(Ok(()), |connection| connection.update_interest(reads));
            if let Err(error) = flushed.and(polled) {
                client.disconnect(&error);
            }
            client.connection.is_some() || client.in_flight > 0
        });
    }
}

impl PendingRequest {
    fn new(client: u64, id: u64, header: &RequestHeader, count: usize) -> PendingRequest {
        let reads = header.op == Some(Op::Read);
        let memory_cost = header.memory_cost();
        let segments = if reads { vec![None; count] } else { Vec::new() };
        PendingRequest {
            client,
            id,
            memory_cost,
            reads,
            left: count,
            failed: false,
            segments,
        }
    }
}

#[cfg(test)]
#[path = "clients_tests.rs"]
mod tests;
