use super::*;
use crate::net::nbd::HEADER_LEN;
use crate::net::nbd::testing::request;
use crate::net::request_log;
use std::io::{Read, Write};

/// The token of the first client.
const NUMBER: u64 = FIRST_TOKEN + 1;
/// Spans several segments, the last one partial.
const LONG: u32 = 5 * (nbd::SEGMENT_LEN as u32) / 2 + 512;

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
        assert_eq!(clients.add(ours, &poll).unwrap(), NUMBER);
        Fixture {
            clients,
            poll,
            theirs,
            segments: Vec::new(),
        }
    }

    fn send(&mut self, bytes: &[u8]) {
        self.theirs.write_all(bytes).unwrap();
        self.clients.read(NUMBER, &self.poll, &mut self.segments);
    }

    fn receive(&mut self, length: usize) -> Vec<u8> {
        self.clients.flush();
        let mut bytes = vec![0; length];
        self.theirs.read_exact(&mut bytes).unwrap();
        bytes
    }
}

#[test]
fn fragmented_request_is_reassembled_and_answered_after_its_last_segment() {
    let mut fixture = Fixture::new();
    let length = LONG - nbd::SEGMENT_LEN as u32; // leaves room for the flush
    let data: Vec<u8> = (0..length).map(|at| at.to_le_bytes()[1]).collect();
    let header = [request(1, 1, 4096, length, &data), request(3, 2, 0, 0, &[])].concat();
    for part in header.chunks(70_001) {
        fixture.send(part);
    }
    let ranges: Vec<(u64, u64)> = fixture
        .segments
        .iter()
        .map(|segment| (segment.range.at, segment.range.len))
        .collect();
    let flush = fixture.segments.pop().unwrap();
    assert_eq!((flush.op, ranges.last()), (Op::Flush, Some(&(0, 0))));
    assert_eq!(
        ranges[..ranges.len() - 1]
            .iter()
            .map(|(_, len)| len)
            .sum::<u64>(),
        u64::from(length)
    );
    let came: Vec<u8> = fixture
        .segments
        .iter()
        .flat_map(|segment| segment.bytes.as_ref().unwrap().bytes().to_vec())
        .collect();
    assert!(came == data && ranges.len() > 2);
    fixture.clients.complete(flush, true);
    assert_eq!(
        fixture.receive(16),
        nbd::answer(2, 0),
        "replies follow completion order"
    );
    let segments = std::mem::take(&mut fixture.segments);
    for (n, segment) in segments.into_iter().enumerate() {
        fixture.clients.complete(segment, n != 0);
    }
    assert_eq!(
        fixture.receive(16),
        nbd::answer(1, nbd::FAILED),
        "one segment failed"
    );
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
            let bytes = vec![
                u8::try_from(segment.place).unwrap();
                usize::try_from(segment.range.len).unwrap()
            ];
            expected.extend(bytes.iter().filter(|_| !missing));
        }
        for mut segment in segments.into_iter().rev() {
            let bytes = vec![
                u8::try_from(segment.place).unwrap();
                usize::try_from(segment.range.len).unwrap()
            ];
            segment.bytes = (!missing || segment.place != 1)
                .then(|| Shared::new(Buffer::from(bytes.as_slice())));
            fixture.clients.complete(segment, true);
        }
        let mut received = fixture.receive(16);
        let theirs = fixture.theirs.try_clone().unwrap();
        theirs.set_nonblocking(true).unwrap();
        while received.len() < expected.len() {
            fixture.clients.flush();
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
    fixture.clients.flush();
    assert!(fixture.clients.resumable().is_empty());
    for mut segment in fixture.segments.drain(..5).collect::<Vec<_>>() {
        segment.bytes = Some(Shared::new(Buffer::for_overwrite(512)));
        fixture.clients.complete(segment, true);
    }
    assert_eq!(fixture.clients.resumable(), [NUMBER]);
    fixture
        .clients
        .read(NUMBER, &fixture.poll, &mut fixture.segments);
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
        fixture.clients.flush();
    }
    let limit = BYTES_MAX >> 20;
    assert!(
        (limit - 4..limit + 6).contains(&answered),
        "{answered} MiB are buffered"
    );
    assert!(fixture.clients.resumable().is_empty());
    fixture.theirs.set_nonblocking(true).unwrap();
    while fixture.clients.resumable().is_empty() {
        assert!(fixture.theirs.read(&mut vec![0; 1 << 20]).unwrap() > 0);
        fixture.clients.flush();
    }
    fixture
        .clients
        .read(NUMBER, &fixture.poll, &mut fixture.segments);
    assert!(
        !fixture.segments.is_empty(),
        "the client resumes after reading"
    );
}

#[test]
fn discard_is_ignored_unless_all_replicas_support_it() {
    let mut fixture = Fixture::new();
    fixture.clients.ignore_discards = true;
    fixture.send(
        &[
            request(4, 1, 0, 4096, &[]),
            request(4, 2, 1 << 30, 4096, &[]),
        ]
        .concat(),
    );
    assert!(fixture.segments.is_empty());
    assert_eq!(
        fixture.receive(32),
        [nbd::answer(1, 0), nbd::answer(2, nbd::INVALID)].concat()
    );
    fixture.send(&request(6, 3, 0, 4096, &[]));
    assert_eq!(fixture.segments.len(), 1, "write-zeroes is still executed");
}

#[test]
fn large_discard_is_paced_and_cancelled_on_disconnect() {
    let mut fixture = Fixture::new();
    fixture.clients.size.store(1 << 40, Ordering::Release);
    fixture.send(&request(4, 3, 1 << 30, u32::MAX - 511, &[]));
    fixture.send(&request(0, 4, 0, 512, &[]));
    assert_eq!(
        fixture.segments.pop().unwrap().op,
        Op::Read,
        "others are not kept waiting"
    );
    let mut discarded = 0;
    while discarded < u64::from(u32::MAX - 511) {
        assert!((1..=MAX_ZEROING_SEGMENTS).contains(&fixture.segments.len()));
        let segment = fixture.segments.remove(0);
        assert_eq!(
            (segment.range.at, segment.bytes.is_none()),
            ((1 << 30) + discarded, true)
        );
        discarded += segment.range.len;
        let progress = fixture.clients.zeroed_bytes;
        fixture.clients.complete(segment, true);
        assert!(fixture.clients.zeroed_bytes > progress);
        for number in fixture.clients.resumable() {
            fixture
                .clients
                .read(number, &fixture.poll, &mut fixture.segments);
        }
    }
    assert_eq!(fixture.receive(16), nbd::answer(3, 0));
    fixture.send(&request(4, 5, 0, 1 << 30, &[]));
    fixture.clients.open.clear(); // the client disconnects
    let last = fixture.segments.pop().unwrap();
    fixture.clients.complete(last, true);
    let begun = fixture.segments.len();
    fixture
        .clients
        .read(NUMBER, &fixture.poll, &mut fixture.segments);
    assert_eq!(
        (fixture.segments.len(), fixture.clients.zeroing.len()),
        (begun, 0),
        "no further segment starts"
    );
}

#[test]
fn invalid_requests_are_rejected() {
    let mut fixture = Fixture::new();
    fixture.send(&request(99, 1, 0, 512, &[]));
    fixture.send(&request(1, 2, 0, 0, &[]));
    assert!(fixture.segments.is_empty());
    assert_eq!(
        fixture.receive(32),
        [nbd::answer(1, nbd::INVALID), nbd::answer(2, nbd::INVALID)].concat()
    );
    fixture.send(&request(1, 3, (1 << 30) - 512, 1024, &[7; 1024]));
    assert!(fixture.segments.is_empty(), "no part of it is written");
    assert_eq!(
        fixture.receive(16),
        nbd::answer(3, nbd::NO_SPACE),
        "past the end"
    );
    fixture.send(&[7; HEADER_LEN]);
    fixture.clients.flush();
    assert!(fixture.clients.open.is_empty());
    let mut fixture = Fixture::new();
    fixture.send(&request(1, 1, 0, nbd::DATA_MAX + 1, &[]));
    fixture.clients.flush();
    assert!(fixture.clients.open.is_empty() && fixture.segments.is_empty());
    let (theirs, ours) = UnixStream::pair().unwrap();
    for _ in 0..CONNECTIONS_MAX {
        fixture
            .clients
            .add(ours.try_clone().unwrap(), &fixture.poll)
            .unwrap();
    }
    assert!(fixture.clients.add(theirs, &fixture.poll).is_err());
}

#[test]
fn lent_clients_resume_with_their_writes_first_and_outlive_the_engine() {
    let mut fixture = Fixture::new();
    let (channel, engine_end) = UnixStream::pair().unwrap();
    let [(mut reader, first), (mut writer, second)] = [(); 2].map(|()| UnixStream::pair().unwrap());
    let logs = [(); 2].map(|()| request_log::create().unwrap());
    reader.write_all(&request(0, 1, 0, 512, &[])).unwrap();
    writer.write_all(&request(1, 2, 0, 512, &[7; 512])).unwrap();
    let mut borrow = |channel: &UnixStream, engine_end| {
        fixture.clients.disconnect_all();
        fixture
            .clients
            .add_lender(engine_end, &fixture.poll)
            .unwrap();
        lending::lend(channel, [&first, &second].into_iter().zip(&logs), None).unwrap();
        let (token, mut segments) = (fixture.clients.lender.as_ref().unwrap().0, Vec::new());
        fixture.clients.read(token, &fixture.poll, &mut segments);
        assert_eq!(
            segments
                .iter()
                .map(|segment| segment.op == Op::Read)
                .collect::<Vec<_>>(),
            [false, true]
        );
        segments
    };
    borrow(&channel, engine_end);
    let (next_channel, engine_end) = UnixStream::pair().unwrap();
    let write = borrow(&next_channel, engine_end).remove(0);
    assert_eq!(
        (&channel).read(&mut [0]).unwrap(),
        0,
        "the first channel has ended"
    );
    assert_eq!(write.bytes.as_ref().unwrap().bytes(), [7; 512]);
    fixture.clients.complete(write, true);
    fixture.clients.flush();
    assert_eq!(nbd::read_array(&mut writer).unwrap(), nbd::answer(2, 0));
}

#[test]
fn disconnected_client_counts_until_its_requests_complete() {
    let mut fixture = Fixture::new();
    fixture.send(&[request(1, 1, 0, 512, &[7; 512]), request(2, 2, 0, 0, &[])].concat());
    fixture.clients.flush();
    assert_eq!(
        (
            fixture.clients.open.len(),
            fixture.theirs.read(&mut [0]).unwrap()
        ),
        (1, 0)
    );
    fixture.clients.complete(fixture.segments.remove(0), true);
    fixture.clients.flush();
    assert!(fixture.clients.open.is_empty());
}
