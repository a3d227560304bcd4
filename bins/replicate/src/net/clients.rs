//! The engine's NBD clients after the handshake. Requests are split into segments and answered when all segments have
//! completed. Everything runs in the engine's loop.

use crate::buffer::{Buffer, Shared};
use crate::net::nbd::{self, Asked, CONNECTIONS_MAX, HEAD, bad};
use crate::net::sockets::{Inbox, Outbox, Poll, read_some};
use hotspare_volume::{Op, Range, What};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Per-client limits on in-flight requests and bytes. Reading pauses above them.
const DEPTH: usize = 256;
const BYTES_MAX: u64 = crate::memlock::UNDER_WAY as u64;

/// Limit on in-flight discard and write-zeroes segments. One request can cover gigabytes. Submitting it all at once
/// would starve other I/O and trip the disk timeout.
const BARE_MAX: usize = 8;

/// A segment of a request.
pub struct Piece {
    pub op: Op,
    pub range: Range,
    /// The data to write, or the data that was read.
    pub bytes: Option<Shared>,
    whole: u64,
    place: usize,
}

/// A request whose segments are in flight.
struct Whole {
    client: u64,
    handle: u64,
    weight: u64,
    reads: bool,
    left: usize,
    failed: bool,
    /// The error code to report on failure.
    failure: u32,
    pieces: Vec<Option<Shared>>,
}

/// A write whose payload is still arriving.
struct Filling {
    whole: u64,
    op: Op,
    pieces: Vec<Range>,
    place: usize,
    buffer: Buffer,
    filled: usize,
}

struct Client {
    stream: UnixStream,
    inbox: Inbox,
    filling: Option<Filling>,
    out: Outbox,
    under_way: usize,
    weight: u64,
    /// Reading was paused by backpressure, so input may be buffered.
    stalled: bool,
    /// The events currently polled for.
    interest: (bool, bool),
}

impl Client {
    fn has_room(&self) -> bool {
        // Unsent replies count too, so that a client that does not read them is throttled.
        self.under_way < DEPTH && self.weight + (self.out.waiting() as u64) < BYTES_MAX
    }
}

#[derive(Default)]
pub struct Clients {
    open: BTreeMap<u64, Client>,
    wholes: HashMap<u64, Whole>,
    next: u64,
    /// Size of the volume, in bytes.
    size: Arc<AtomicU64>,
    /// Whether discards are acknowledged without being executed.
    pub keeps: bool,
    /// Queued discard and write-zeroes segments.
    bare: VecDeque<Piece>,
    bare_under_way: usize,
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
            return Err(bad(format!("too many NBD connections (limit {CONNECTIONS_MAX})")));
        }
        stream.set_nonblocking(true)?;
        poll.add(&stream, number)?;
        let (inbox, out) = (Inbox::new(), Outbox::default());
        let (filling, interest) = (None, (true, false));
        let client = Client { stream, inbox, filling, out, under_way: 0, weight: 0, stalled: false, interest };
        self.open.insert(number, client);
        Ok(())
    }

    /// Disconnects all clients.
    pub fn hang_up(&mut self) {
        self.open.clear();
        self.wholes.clear();
        self.bare.clear();
        self.bare_under_way = 0;
    }

    /// Reads the requests of client `number` and appends their segments.
    pub fn read(&mut self, number: u64, pieces: &mut Vec<Piece>) {
        if let Err(error) = self.take_in(number, pieces) {
            if error.kind() != io::ErrorKind::UnexpectedEof {
                tracing::info!("NBD connection closed: {error}");
            }
            self.open.remove(&number);
        }
        while self.bare_under_way < BARE_MAX
            && let Some(piece) = self.bare.pop_front()
        {
            // A disconnected client's request must not overwrite what others have written since.
            if self.wholes.get(&piece.whole).is_some_and(|whole| self.open.contains_key(&whole.client)) {
                self.bare_under_way += 1;
                pieces.push(piece);
            }
        }
    }

    /// Lists the throttled clients that can resume. Includes an arbitrary client if queued zeroing can continue.
    pub fn hungry(&self) -> Vec<u64> {
        let waits = |client: &Client| client.stalled && client.has_room();
        let goes_on = !self.bare.is_empty() && self.bare_under_way < BARE_MAX;
        let hungry = self.open.iter().enumerate().filter(|(at, (_, client))| waits(client) || (goes_on && *at == 0));
        hungry.map(|(_, (number, _))| *number).collect()
    }

    fn take_in(&mut self, number: u64, pieces: &mut Vec<Piece>) -> io::Result<()> {
        let Some(client) = self.open.get_mut(&number) else { return Ok(()) };
        let (mut more, mut bare) = (true, Vec::new());
        client.stalled = false;
        loop {
            if let Some(filling) = &mut client.filling {
                if !fill(filling, &mut client.inbox, &mut client.stream, pieces)? {
                    return Ok(());
                }
                client.filling = None;
            }
            while let Some(head) = client.inbox.rest().first_chunk::<HEAD>().filter(|_| client.has_room()) {
                let asked = nbd::asked(head)?.ok_or(io::ErrorKind::UnexpectedEof)?;
                client.inbox.skip(HEAD);
                let Some(op) = asked.op.filter(|_| !asked.pieces().is_empty()) else {
                    client.out.end().extend(nbd::answer(asked.handle, nbd::INVALID)); // unsupported or empty
                    continue;
                };
                let failure = asked.failure(self.size.load(Ordering::Acquire));
                if asked.trims && self.keeps {
                    client
                        .out
                        .end()
                        .extend(nbd::answer(asked.handle, if failure == nbd::INVALID { failure } else { 0 }));
                    continue;
                }
                (client.under_way, client.weight) = (client.under_way + 1, client.weight + asked.weight());
                self.next += 1;
                self.wholes.insert(self.next, Whole::new(number, &asked, failure));
                if matches!(op, Op::Write { what, .. } if what != What::Data) {
                    begin(self.next, (op, &asked), &mut bare);
                    self.bare.extend(bare.drain(..));
                    continue;
                }
                client.filling = begin(self.next, (op, &asked), pieces);
                if client.filling.is_some() {
                    break;
                }
            }
            if client.filling.is_some() {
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
    pub fn complete(&mut self, piece: Piece, ok: bool) {
        if matches!(piece.op, Op::Write { what, .. } if what != What::Data) {
            self.bare_under_way = self.bare_under_way.saturating_sub(1);
        }
        let Some(whole) = self.wholes.get_mut(&piece.whole) else { return };
        whole.failed |= !ok || (whole.reads && piece.bytes.is_none());
        if whole.reads {
            whole.pieces[piece.place] = piece.bytes;
        }
        whole.left -= 1;
        if whole.left > 0 {
            return;
        }
        let Some(whole) = self.wholes.remove(&piece.whole) else { return };
        let Some(client) = self.open.get_mut(&whole.client) else { return };
        (client.under_way, client.weight) = (client.under_way - 1, client.weight - whole.weight);
        // An error reply has no payload. The client would parse one as the next reply.
        client.out.end().extend(nbd::answer(whole.handle, if whole.failed { whole.failure } else { 0 }));
        if !whole.failed {
            whole.pieces.into_iter().flatten().for_each(|bytes| client.out.share(bytes));
        }
    }

    /// Sends queued replies and updates each client's poll interest.
    pub fn flush(&mut self, poll: &Poll) {
        self.open.retain(|number, client| {
            let wants = |client: &Client| (client.has_room() || client.filling.is_some(), !client.out.is_empty());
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

impl Whole {
    fn new(client: u64, asked: &Asked, failure: u32) -> Whole {
        let (reads, count) = (asked.op == Some(Op::Read), asked.pieces().len());
        let pieces = if reads { vec![None; count] } else { Vec::new() };
        let (handle, weight) = (asked.handle, asked.weight());
        Whole { client, handle, weight, reads, left: count, failed: false, failure, pieces }
    }
}

/// Appends the segments of a request without payload, or returns the state for receiving the payload.
fn begin(whole: u64, (op, asked): (Op, &Asked), pieces: &mut Vec<Piece>) -> Option<Filling> {
    let ranges = asked.pieces();
    if asked.data() > 0 {
        let buffer = Buffer::room(usize::try_from(ranges[0].len).expect("segments are small"));
        return Some(Filling { whole, op, pieces: ranges, place: 0, buffer, filled: 0 });
    }
    let piece = |(place, range)| Piece { op, range, bytes: None, whole, place };
    pieces.extend(ranges.into_iter().enumerate().map(piece));
    None
}

/// Reads more of a write's payload. Returns whether it is complete.
fn fill(
    filling: &mut Filling,
    inbox: &mut Inbox,
    stream: &mut UnixStream,
    pieces: &mut Vec<Piece>,
) -> io::Result<bool> {
    loop {
        let place = &mut filling.buffer.bytes_mut()[filling.filled..];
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
        filling.filled += length;
        if filling.filled < filling.buffer.bytes().len() {
            continue;
        }
        let next = filling.pieces.get(filling.place + 1);
        let fresh = Buffer::room(next.map_or(0, |range| usize::try_from(range.len).expect("segments are small")));
        let bytes = std::mem::replace(&mut filling.buffer, fresh);
        let (range, place) = (filling.pieces[filling.place], filling.place);
        let (op, whole) = (filling.op, filling.whole);
        pieces.push(Piece { op, range, bytes: Some(Shared::new(bytes)), whole, place });
        if next.is_none() {
            return Ok(true);
        }
        (filling.place, filling.filled) = (filling.place + 1, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    const NUMBER: u64 = 7;
    /// Spans several segments, the last one partial.
    const LONG: u32 = 5 * (nbd::PIECE as u32) / 2 + 512;

    fn request(kind: u16, handle: u64, (at, length): (u64, u32), data: &[u8]) -> Vec<u8> {
        let head =
            [nbd::REQUEST.to_be_bytes().as_slice(), &[0, 0], &kind.to_be_bytes(), &handle.to_be_bytes()].concat();
        [head.as_slice(), &at.to_be_bytes(), &length.to_be_bytes(), data].concat()
    }

    struct Bench {
        clients: Clients,
        poll: Poll,
        theirs: UnixStream,
        pieces: Vec<Piece>,
    }

    impl Bench {
        fn new() -> Bench {
            let (theirs, ours) = UnixStream::pair().unwrap();
            let (poll, ..) = Poll::new::<()>().unwrap();
            let mut clients = Clients::new(Arc::new(AtomicU64::new(1 << 30)));
            clients.add(NUMBER, ours, &poll).unwrap();
            Bench { clients, poll, theirs, pieces: Vec::new() }
        }

        fn ask(&mut self, bytes: &[u8]) {
            self.theirs.write_all(bytes).unwrap();
            self.clients.read(NUMBER, &mut self.pieces);
        }

        fn hear(&mut self, length: usize) -> Vec<u8> {
            self.clients.flush(&self.poll);
            let mut bytes = vec![0; length];
            self.theirs.read_exact(&mut bytes).unwrap();
            bytes
        }
    }

    #[test]
    fn fragmented_request_is_reassembled_and_answered_after_its_last_segment() {
        let mut bench = Bench::new();
        let data: Vec<u8> = (0..LONG).map(|at| at.to_le_bytes()[1]).collect();
        let asked = [request(1, 1, (4096, LONG), &data), request(3, 2, (0, 0), &[])].concat();
        for part in asked.chunks(70_001) {
            bench.ask(part);
        }
        let ranges: Vec<(u64, u64)> = bench.pieces.iter().map(|piece| (piece.range.at, piece.range.len)).collect();
        let flush = bench.pieces.pop().unwrap();
        assert_eq!((flush.op, ranges.last()), (Op::Flush, Some(&(0, 0))));
        assert_eq!(ranges[..ranges.len() - 1].iter().map(|(_, len)| len).sum::<u64>(), u64::from(LONG));
        let came: Vec<u8> =
            bench.pieces.iter().flat_map(|piece| piece.bytes.as_ref().unwrap().bytes().to_vec()).collect();
        assert!(came == data && ranges.len() > 2);
        bench.clients.complete(flush, true);
        assert_eq!(bench.hear(16), nbd::answer(2, 0), "replies follow completion order");
        let pieces = std::mem::take(&mut bench.pieces);
        for (n, piece) in pieces.into_iter().enumerate() {
            bench.clients.complete(piece, n != 0);
        }
        assert_eq!(bench.hear(16), nbd::answer(1, nbd::FAILED), "one segment failed");
    }

    #[test]
    fn read_returns_segments_in_order_or_an_error_without_payload() {
        for missing in [false, true] {
            let mut bench = Bench::new();
            let length = LONG;
            bench.ask(&request(0, 9, (0, length), &[]));
            let mut expected = nbd::answer(9, if missing { nbd::FAILED } else { 0 }).to_vec();
            let pieces = std::mem::take(&mut bench.pieces);
            assert!(pieces.len() > 2);
            for piece in &pieces {
                let bytes = vec![u8::try_from(piece.place).unwrap(); usize::try_from(piece.range.len).unwrap()];
                expected.extend(bytes.iter().filter(|_| !missing));
            }
            for mut piece in pieces.into_iter().rev() {
                let bytes = vec![u8::try_from(piece.place).unwrap(); usize::try_from(piece.range.len).unwrap()];
                piece.bytes = (!missing || piece.place != 1).then(|| Shared::new(Buffer::from(bytes.as_slice())));
                bench.clients.complete(piece, true);
            }
            let mut said = bench.hear(16);
            let theirs = bench.theirs.try_clone().unwrap();
            theirs.set_nonblocking(true).unwrap();
            while said.len() < expected.len() {
                bench.clients.flush(&bench.poll);
                let mut part = vec![0; 100_000];
                let length = bench.theirs.read(&mut part).unwrap();
                said.extend(&part[..length]);
            }
            assert!(said == expected);
            assert!(bench.theirs.read(&mut [0]).is_err(), "no trailing bytes");
        }
    }

    #[test]
    fn client_is_throttled_at_the_queue_depth_and_resumes() {
        let mut bench = Bench::new();
        for handle in 0..DEPTH as u64 + 10 {
            bench.ask(&request(0, handle, (0, 512), &[]));
        }
        assert_eq!(bench.pieces.len(), DEPTH);
        bench.clients.flush(&bench.poll);
        assert!(bench.clients.hungry().is_empty());
        for mut piece in bench.pieces.drain(..5).collect::<Vec<_>>() {
            piece.bytes = Some(Shared::new(Buffer::room(512)));
            bench.clients.complete(piece, true);
        }
        assert_eq!(bench.clients.hungry(), [NUMBER]);
        bench.clients.read(NUMBER, &mut bench.pieces);
        assert_eq!(bench.pieces.len(), DEPTH);
    }

    #[test]
    fn client_that_reads_no_replies_is_throttled() {
        let mut bench = Bench::new();
        let mut answered = 0_u64;
        for handle in 0..200 {
            bench.ask(&request(0, handle, (0, 1 << 20), &[]));
            for mut piece in std::mem::take(&mut bench.pieces) {
                piece.bytes = Some(Shared::new(Buffer::room(1 << 20)));
                bench.clients.complete(piece, true);
                answered += 1;
            }
            bench.clients.flush(&bench.poll);
        }
        let most = BYTES_MAX >> 20;
        assert!((most - 4..most + 6).contains(&answered), "{answered} MiB are buffered");
        assert!(bench.clients.hungry().is_empty());
        bench.theirs.set_nonblocking(true).unwrap();
        while bench.clients.hungry().is_empty() {
            assert!(bench.theirs.read(&mut vec![0; 1 << 20]).unwrap() > 0);
            bench.clients.flush(&bench.poll);
        }
        bench.clients.read(NUMBER, &mut bench.pieces);
        assert!(!bench.pieces.is_empty(), "the client resumes after reading");
    }

    #[test]
    fn discard_is_ignored_unless_all_replicas_support_it() {
        let mut bench = Bench::new();
        bench.clients.keeps = true;
        bench.ask(&[request(4, 1, (0, 4096), &[]), request(4, 2, (1 << 30, 4096), &[])].concat());
        assert!(bench.pieces.is_empty());
        assert_eq!(bench.hear(32), [nbd::answer(1, 0), nbd::answer(2, nbd::INVALID)].concat());
        bench.ask(&request(6, 3, (0, 4096), &[]));
        assert_eq!(bench.pieces.len(), 1, "write-zeroes is still executed");
    }

    #[test]
    fn large_discard_is_paced_and_cancelled_on_disconnect() {
        let mut bench = Bench::new();
        bench.clients.size.store(1 << 40, Ordering::Release);
        bench.ask(&request(4, 3, (1 << 30, u32::MAX - 511), &[]));
        bench.ask(&request(0, 4, (0, 512), &[]));
        assert_eq!(bench.pieces.pop().unwrap().op, Op::Read, "others are not kept waiting");
        let mut discarded = 0;
        while discarded < u64::from(u32::MAX - 511) {
            assert!((1..=BARE_MAX).contains(&bench.pieces.len()));
            let piece = bench.pieces.remove(0);
            assert_eq!((piece.range.at, piece.bytes.is_none()), ((1 << 30) + discarded, true));
            discarded += piece.range.len;
            bench.clients.complete(piece, true);
            for number in bench.clients.hungry() {
                bench.clients.read(number, &mut bench.pieces);
            }
        }
        assert_eq!(bench.hear(16), nbd::answer(3, 0));
        bench.ask(&request(4, 5, (0, 1 << 30), &[]));
        bench.clients.open.clear(); // the client disconnects
        let last = bench.pieces.pop().unwrap();
        bench.clients.complete(last, true);
        let begun = bench.pieces.len();
        bench.clients.read(NUMBER, &mut bench.pieces);
        assert_eq!((bench.pieces.len(), bench.clients.bare.len()), (begun, 0), "no further segment starts");
    }

    #[test]
    fn invalid_requests_are_rejected() {
        let mut bench = Bench::new();
        bench.ask(&request(99, 1, (0, 512), &[]));
        bench.ask(&request(1, 2, (0, 0), &[]));
        assert!(bench.pieces.is_empty());
        assert_eq!(bench.hear(32), [nbd::answer(1, nbd::INVALID), nbd::answer(2, nbd::INVALID)].concat());
        bench.ask(&request(1, 3, (1 << 30, 512), &[7; 512]));
        let past = bench.pieces.pop().unwrap();
        bench.clients.complete(past, false);
        assert_eq!(bench.hear(16), nbd::answer(3, nbd::NO_SPACE), "past the end");
        bench.ask(&[7; HEAD]);
        assert!(bench.clients.open.is_empty());
        let mut bench = Bench::new();
        bench.ask(&request(1, 1, (0, nbd::DATA_MAX + 1), &[]));
        assert!(bench.clients.open.is_empty() && bench.pieces.is_empty());
        let (theirs, ours) = UnixStream::pair().unwrap();
        for number in 0..CONNECTIONS_MAX as u64 {
            bench.clients.add(number + 10, ours.try_clone().unwrap(), &bench.poll).unwrap();
        }
        assert!(bench.clients.add(99, theirs, &bench.poll).is_err());
    }
}
