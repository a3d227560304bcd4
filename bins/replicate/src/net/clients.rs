//! The engine's NBD clients after the handshake. Requests are split into segments and answered when all segments have
//! completed. Everything runs in the engine's loop.

use crate::buffer::{Buffer, Shared};
use crate::net::nbd::{self, CONNECTIONS_MAX, HEADER_LEN, RequestHeader, protocol_error};
use crate::net::sockets::{Interest, Poll, RecvBuffer, SendQueue, read_some};
use hotspare_volume::{Op, Range, WriteKind};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Per-client limits on in-flight requests and bytes. Reading pauses above them.
const DEPTH: usize = 256;
const BYTES_MAX: u64 = crate::memlock::MAX_IN_FLIGHT_BYTES as u64;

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
    handle: u64,
    memory_cost: u64,
    reads: bool,
    left: usize,
    failed: bool,
    /// The error code to report on failure.
    failure: u32,
    segments: Vec<Option<Shared>>,
}

/// A write whose payload is still arriving.
struct PartialWrite {
    parent: u64,
    op: Op,
    segments: Vec<Range>,
    place: usize,
    buffer: Buffer,
    filled: usize,
}

/// One NBD connection with its buffers.
struct Client {
    stream: UnixStream,
    inbox: RecvBuffer,
    partial: Option<PartialWrite>,
    out: SendQueue,
    in_flight: usize,
    memory_cost: u64,
    /// Reading was paused by backpressure, so input may be buffered.
    stalled: bool,
    /// The events currently polled for.
    interest: Interest,
}

impl Client {
    fn has_room(&self) -> bool {
        // Unsent replies count too, so that a client that does not read them is throttled.
        self.in_flight < DEPTH && self.memory_cost + (self.out.waiting() as u64) < BYTES_MAX
    }
}

/// All NBD connections and their requests in flight.
#[derive(Default)]
pub struct Clients {
    open: BTreeMap<u64, Client>,
    requests: HashMap<u64, PendingRequest>,
    next: u64,
    /// Size of the volume, in bytes.
    size: Arc<AtomicU64>,
    /// Whether discards are acknowledged without being executed.
    pub ignore_discards: bool,
    /// Queued discard and write-zeroes segments.
    zeroing: VecDeque<Segment>,
    zeroing_in_flight: usize,
}

impl Clients {
    /// Creates an empty client set for a volume of `size` bytes.
    pub fn new(size: Arc<AtomicU64>) -> Clients {
        Clients { size, ..Clients::default() }
    }

    /// Adds a client after its handshake, under the poll token `number`.
    ///
    /// # Errors
    /// Fails if the connection limit is reached or the socket cannot be registered.
    pub fn add(&mut self, number: u64, stream: UnixStream, poll: &Poll) -> io::Result<()> {
        if self.open.len() >= CONNECTIONS_MAX {
            return Err(protocol_error(format!("too many NBD connections (limit {CONNECTIONS_MAX})")));
        }
        stream.set_nonblocking(true)?;
        poll.add(&stream, number)?;
        let (inbox, out) = (RecvBuffer::new(), SendQueue::default());
        let (partial, interest) = (None, Interest::READ);
        let client = Client { stream, inbox, partial, out, in_flight: 0, memory_cost: 0, stalled: false, interest };
        self.open.insert(number, client);
        Ok(())
    }

    /// Disconnects all clients.
    pub fn disconnect_all(&mut self) {
        self.open.clear();
        self.requests.clear();
        self.zeroing.clear();
        self.zeroing_in_flight = 0;
    }

    /// Reads the requests of client `number` and appends their segments.
    pub fn read(&mut self, number: u64, segments: &mut Vec<Segment>) {
        if let Err(error) = self.read_requests(number, segments) {
            if error.kind() != io::ErrorKind::UnexpectedEof {
                tracing::info!("NBD connection closed: {error}");
            }
            self.open.remove(&number);
        }
        while self.zeroing_in_flight < MAX_ZEROING_SEGMENTS
            && let Some(segment) = self.zeroing.pop_front()
        {
            // A disconnected client's request must not overwrite what others have written since.
            if self.requests.get(&segment.parent).is_some_and(|parent| self.open.contains_key(&parent.client)) {
                self.zeroing_in_flight += 1;
                segments.push(segment);
            }
        }
    }

    /// Lists the throttled clients that can resume. Includes an arbitrary client if queued zeroing can continue.
    pub fn resumable(&self) -> Vec<u64> {
        let waits = |client: &Client| client.stalled && client.has_room();
        let can_zero = !self.zeroing.is_empty() && self.zeroing_in_flight < MAX_ZEROING_SEGMENTS;
        let resumable =
            self.open.iter().enumerate().filter(|(at, (_, client))| waits(client) || (can_zero && *at == 0));
        resumable.map(|(_, (number, _))| *number).collect()
    }

    fn read_requests(&mut self, number: u64, segments: &mut Vec<Segment>) -> io::Result<()> {
        let Some(client) = self.open.get_mut(&number) else { return Ok(()) };
        let (mut more, mut zeroing) = (true, Vec::new());
        client.stalled = false;
        loop {
            if let Some(partial) = &mut client.partial {
                if !fill(partial, &mut client.inbox, &mut client.stream, segments)? {
                    return Ok(());
                }
                client.partial = None;
            }
            while let Some(head) = client.inbox.rest().first_chunk::<HEADER_LEN>().filter(|_| client.has_room()) {
                let header = nbd::parse_request(head)?.ok_or(io::ErrorKind::UnexpectedEof)?;
                client.inbox.skip(HEADER_LEN);
                let Some(op) = header.op.filter(|_| !header.segments().is_empty()) else {
                    client.out.tail().extend(nbd::answer(header.handle, nbd::INVALID)); // unsupported or empty
                    continue;
                };
                let failure = header.failure(self.size.load(Ordering::Acquire));
                if header.trims && self.ignore_discards {
                    client
                        .out
                        .tail()
                        .extend(nbd::answer(header.handle, if failure == nbd::INVALID { failure } else { 0 }));
                    continue;
                }
                (client.in_flight, client.memory_cost) =
                    (client.in_flight + 1, client.memory_cost + header.memory_cost());
                self.next += 1;
                self.requests.insert(self.next, PendingRequest::new(number, &header, failure));
                if matches!(op, Op::Write { what, .. } if what != WriteKind::Data) {
                    begin(self.next, op, &header, &mut zeroing);
                    self.zeroing.extend(zeroing.drain(..));
                    continue;
                }
                client.partial = begin(self.next, op, &header, segments);
                if client.partial.is_some() {
                    break;
                }
            }
            if client.partial.is_some() {
                continue;
            }
            client.stalled = !client.has_room();
            if !more || client.stalled {
                return Ok(());
            }
            more = client.inbox.fill(&mut client.stream)?;
        }
    }

    /// Completes a segment, and its request if it was the last one.
    pub fn complete(&mut self, segment: Segment, ok: bool) {
        if matches!(segment.op, Op::Write { what, .. } if what != WriteKind::Data) {
            self.zeroing_in_flight = self.zeroing_in_flight.saturating_sub(1);
        }
        let Some(parent) = self.requests.get_mut(&segment.parent) else { return };
        parent.failed |= !ok || (parent.reads && segment.bytes.is_none());
        if parent.reads {
            parent.segments[segment.place] = segment.bytes;
        }
        parent.left -= 1;
        if parent.left > 0 {
            return;
        }
        let Some(parent) = self.requests.remove(&segment.parent) else { return };
        let Some(client) = self.open.get_mut(&parent.client) else { return };
        (client.in_flight, client.memory_cost) = (client.in_flight - 1, client.memory_cost - parent.memory_cost);
        // An error reply has no payload. The client would parse one as the next reply.
        client.out.tail().extend(nbd::answer(parent.handle, if parent.failed { parent.failure } else { 0 }));
        if !parent.failed {
            parent.segments.into_iter().flatten().for_each(|bytes| client.out.share(bytes));
        }
    }

    /// Sends queued replies and updates each client's poll interest.
    pub fn flush(&mut self, poll: &Poll) {
        self.open.retain(|number, client| {
            let wants = |client: &Client| Interest {
                reads: client.has_room() || client.partial.is_some(),
                writes: !client.out.is_empty(),
            };
            let flushed = client.out.flush(&mut client.stream).and_then(|()| {
                let wants = wants(client);
                if wants != client.interest {
                    client.interest = wants;
                    poll.change(&client.stream, *number, wants)?;
                }
                Ok(())
            });
            flushed.is_ok() // drop disconnected clients
        });
    }
}

impl PendingRequest {
    fn new(client: u64, header: &RequestHeader, failure: u32) -> PendingRequest {
        let (reads, count) = (header.op == Some(Op::Read), header.segments().len());
        let segments = if reads { vec![None; count] } else { Vec::new() };
        let (handle, memory_cost) = (header.handle, header.memory_cost());
        PendingRequest { client, handle, memory_cost, reads, left: count, failed: false, failure, segments }
    }
}

/// Appends the segments of a request without payload, or returns the state for receiving the payload.
fn begin(parent: u64, op: Op, header: &RequestHeader, segments: &mut Vec<Segment>) -> Option<PartialWrite> {
    let ranges = header.segments();
    if header.data() > 0 {
        let buffer = Buffer::for_overwrite(usize::try_from(ranges[0].len).expect("segments are small"));
        return Some(PartialWrite { parent, op, segments: ranges, place: 0, buffer, filled: 0 });
    }
    let segment = |(place, range)| Segment { op, range, bytes: None, parent, place };
    segments.extend(ranges.into_iter().enumerate().map(segment));
    None
}

/// Reads more of a write's payload. Returns whether it is complete.
fn fill(
    partial: &mut PartialWrite,
    inbox: &mut RecvBuffer,
    stream: &mut UnixStream,
    segments: &mut Vec<Segment>,
) -> io::Result<bool> {
    loop {
        let place = &mut partial.buffer.bytes_mut()[partial.filled..];
        let length = if inbox.rest().is_empty() {
            // Read the remainder directly into the buffer, avoiding a copy.
            let Some(length) = read_some(stream, place)? else { return Ok(false) };
            length
        } else {
            let length = place.len().min(inbox.rest().len());
            place[..length].copy_from_slice(&inbox.rest()[..length]);
            inbox.skip(length);
            length
        };
        partial.filled += length;
        if partial.filled < partial.buffer.bytes().len() {
            continue;
        }
        let next = partial.segments.get(partial.place + 1);
        let fresh =
            Buffer::for_overwrite(next.map_or(0, |range| usize::try_from(range.len).expect("segments are small")));
        let bytes = std::mem::replace(&mut partial.buffer, fresh);
        let (range, place) = (partial.segments[partial.place], partial.place);
        let (op, parent) = (partial.op, partial.parent);
        segments.push(Segment { op, range, bytes: Some(Shared::new(bytes)), parent, place });
        if next.is_none() {
            return Ok(true);
        }
        (partial.place, partial.filled) = (partial.place + 1, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    const NUMBER: u64 = 7;
    /// Spans several segments, the last one partial.
    const LONG: u32 = 5 * (nbd::SEGMENT_LEN as u32) / 2 + 512;

    fn request(kind: u16, handle: u64, at: u64, length: u32, data: &[u8]) -> Vec<u8> {
        let head =
            [nbd::REQUEST_MAGIC.to_be_bytes().as_slice(), &[0, 0], &kind.to_be_bytes(), &handle.to_be_bytes()].concat();
        [head.as_slice(), &at.to_be_bytes(), &length.to_be_bytes(), data].concat()
    }

    struct Fixture {
        clients: Clients,
        poll: Poll,
        theirs: UnixStream,
        segments: Vec<Segment>,
    }

    impl Fixture {
        fn new() -> Fixture {
            let (theirs, ours) = UnixStream::pair().unwrap();
            let (poll, ..) = Poll::new::<()>().unwrap();
            let mut clients = Clients::new(Arc::new(AtomicU64::new(1 << 30)));
            clients.add(NUMBER, ours, &poll).unwrap();
            Fixture { clients, poll, theirs, segments: Vec::new() }
        }

        fn send(&mut self, bytes: &[u8]) {
            self.theirs.write_all(bytes).unwrap();
            self.clients.read(NUMBER, &mut self.segments);
        }

        fn receive(&mut self, length: usize) -> Vec<u8> {
            self.clients.flush(&self.poll);
            let mut bytes = vec![0; length];
            self.theirs.read_exact(&mut bytes).unwrap();
            bytes
        }
    }

    #[test]
    fn fragmented_request_is_reassembled_and_answered_after_its_last_segment() {
        let mut fixture = Fixture::new();
        let data: Vec<u8> = (0..LONG).map(|at| at.to_le_bytes()[1]).collect();
        let header = [request(1, 1, 4096, LONG, &data), request(3, 2, 0, 0, &[])].concat();
        for part in header.chunks(70_001) {
            fixture.send(part);
        }
        let ranges: Vec<(u64, u64)> =
            fixture.segments.iter().map(|segment| (segment.range.at, segment.range.len)).collect();
        let flush = fixture.segments.pop().unwrap();
        assert_eq!((flush.op, ranges.last()), (Op::Flush, Some(&(0, 0))));
        assert_eq!(ranges[..ranges.len() - 1].iter().map(|(_, len)| len).sum::<u64>(), u64::from(LONG));
        let came: Vec<u8> =
            fixture.segments.iter().flat_map(|segment| segment.bytes.as_ref().unwrap().bytes().to_vec()).collect();
        assert!(came == data && ranges.len() > 2);
        fixture.clients.complete(flush, true);
        assert_eq!(fixture.receive(16), nbd::answer(2, 0), "replies follow completion order");
        let segments = std::mem::take(&mut fixture.segments);
        for (n, segment) in segments.into_iter().enumerate() {
            fixture.clients.complete(segment, n != 0);
        }
        assert_eq!(fixture.receive(16), nbd::answer(1, nbd::FAILED), "one segment failed");
    }

    #[test]
    fn read_returns_segments_in_order_or_an_error_without_payload() {
        for missing in [false, true] {
            let mut fixture = Fixture::new();
            let length = LONG;
            fixture.send(&request(0, 9, 0, length, &[]));
            let mut expected = nbd::answer(9, if missing { nbd::FAILED } else { 0 }).to_vec();
            let segments = std::mem::take(&mut fixture.segments);
            assert!(segments.len() > 2);
            for segment in &segments {
                let bytes = vec![u8::try_from(segment.place).unwrap(); usize::try_from(segment.range.len).unwrap()];
                expected.extend(bytes.iter().filter(|_| !missing));
            }
            for mut segment in segments.into_iter().rev() {
                let bytes = vec![u8::try_from(segment.place).unwrap(); usize::try_from(segment.range.len).unwrap()];
                segment.bytes = (!missing || segment.place != 1).then(|| Shared::new(Buffer::from(bytes.as_slice())));
                fixture.clients.complete(segment, true);
            }
            let mut received = fixture.receive(16);
            let theirs = fixture.theirs.try_clone().unwrap();
            theirs.set_nonblocking(true).unwrap();
            while received.len() < expected.len() {
                fixture.clients.flush(&fixture.poll);
                let mut part = vec![0; 100_000];
                let length = fixture.theirs.read(&mut part).unwrap();
                received.extend(&part[..length]);
            }
            assert!(received == expected);
            assert!(fixture.theirs.read(&mut [0]).is_err(), "no trailing bytes");
        }
    }

    #[test]
    fn client_is_throttled_at_the_queue_depth_and_resumes() {
        let mut fixture = Fixture::new();
        for handle in 0..DEPTH as u64 + 10 {
            fixture.send(&request(0, handle, 0, 512, &[]));
        }
        assert_eq!(fixture.segments.len(), DEPTH);
        fixture.clients.flush(&fixture.poll);
        assert!(fixture.clients.resumable().is_empty());
        for mut segment in fixture.segments.drain(..5).collect::<Vec<_>>() {
            segment.bytes = Some(Shared::new(Buffer::for_overwrite(512)));
            fixture.clients.complete(segment, true);
        }
        assert_eq!(fixture.clients.resumable(), [NUMBER]);
        fixture.clients.read(NUMBER, &mut fixture.segments);
        assert_eq!(fixture.segments.len(), DEPTH);
    }

    #[test]
    fn client_that_reads_no_replies_is_throttled() {
        let mut fixture = Fixture::new();
        let mut answered = 0_u64;
        for handle in 0..200 {
            fixture.send(&request(0, handle, 0, 1 << 20, &[]));
            for mut segment in std::mem::take(&mut fixture.segments) {
                segment.bytes = Some(Shared::new(Buffer::for_overwrite(1 << 20)));
                fixture.clients.complete(segment, true);
                answered += 1;
            }
            fixture.clients.flush(&fixture.poll);
        }
        let limit = BYTES_MAX >> 20;
        assert!((limit - 4..limit + 6).contains(&answered), "{answered} MiB are buffered");
        assert!(fixture.clients.resumable().is_empty());
        fixture.theirs.set_nonblocking(true).unwrap();
        while fixture.clients.resumable().is_empty() {
            assert!(fixture.theirs.read(&mut vec![0; 1 << 20]).unwrap() > 0);
            fixture.clients.flush(&fixture.poll);
        }
        fixture.clients.read(NUMBER, &mut fixture.segments);
        assert!(!fixture.segments.is_empty(), "the client resumes after reading");
    }

    #[test]
    fn discard_is_ignored_unless_all_replicas_support_it() {
        let mut fixture = Fixture::new();
        fixture.clients.ignore_discards = true;
        fixture.send(&[request(4, 1, 0, 4096, &[]), request(4, 2, 1 << 30, 4096, &[])].concat());
        assert!(fixture.segments.is_empty());
        assert_eq!(fixture.receive(32), [nbd::answer(1, 0), nbd::answer(2, nbd::INVALID)].concat());
        fixture.send(&request(6, 3, 0, 4096, &[]));
        assert_eq!(fixture.segments.len(), 1, "write-zeroes is still executed");
    }

    #[test]
    fn large_discard_is_paced_and_cancelled_on_disconnect() {
        let mut fixture = Fixture::new();
        fixture.clients.size.store(1 << 40, Ordering::Release);
        fixture.send(&request(4, 3, 1 << 30, u32::MAX - 511, &[]));
        fixture.send(&request(0, 4, 0, 512, &[]));
        assert_eq!(fixture.segments.pop().unwrap().op, Op::Read, "others are not kept waiting");
        let mut discarded = 0;
        while discarded < u64::from(u32::MAX - 511) {
            assert!((1..=MAX_ZEROING_SEGMENTS).contains(&fixture.segments.len()));
            let segment = fixture.segments.remove(0);
            assert_eq!((segment.range.at, segment.bytes.is_none()), ((1 << 30) + discarded, true));
            discarded += segment.range.len;
            fixture.clients.complete(segment, true);
            for number in fixture.clients.resumable() {
                fixture.clients.read(number, &mut fixture.segments);
            }
        }
        assert_eq!(fixture.receive(16), nbd::answer(3, 0));
        fixture.send(&request(4, 5, 0, 1 << 30, &[]));
        fixture.clients.open.clear(); // the client disconnects
        let last = fixture.segments.pop().unwrap();
        fixture.clients.complete(last, true);
        let begun = fixture.segments.len();
        fixture.clients.read(NUMBER, &mut fixture.segments);
        assert_eq!((fixture.segments.len(), fixture.clients.zeroing.len()), (begun, 0), "no further segment starts");
    }

    #[test]
    fn invalid_requests_are_rejected() {
        let mut fixture = Fixture::new();
        fixture.send(&request(99, 1, 0, 512, &[]));
        fixture.send(&request(1, 2, 0, 0, &[]));
        assert!(fixture.segments.is_empty());
        assert_eq!(fixture.receive(32), [nbd::answer(1, nbd::INVALID), nbd::answer(2, nbd::INVALID)].concat());
        fixture.send(&request(1, 3, 1 << 30, 512, &[7; 512]));
        let past = fixture.segments.pop().unwrap();
        fixture.clients.complete(past, false);
        assert_eq!(fixture.receive(16), nbd::answer(3, nbd::NO_SPACE), "past the end");
        fixture.send(&[7; HEADER_LEN]);
        assert!(fixture.clients.open.is_empty());
        let mut fixture = Fixture::new();
        fixture.send(&request(1, 1, 0, nbd::DATA_MAX + 1, &[]));
        assert!(fixture.clients.open.is_empty() && fixture.segments.is_empty());
        let (theirs, ours) = UnixStream::pair().unwrap();
        for number in 0..CONNECTIONS_MAX as u64 {
            fixture.clients.add(number + 10, ours.try_clone().unwrap(), &fixture.poll).unwrap();
        }
        assert!(fixture.clients.add(99, theirs, &fixture.poll).is_err());
    }
}
