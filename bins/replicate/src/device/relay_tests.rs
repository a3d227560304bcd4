use super::*;
use crate::device::request::WRITE;
use crate::device::session::MAX_PENDING_BYTES;
use crate::net::lending;
use crate::net::nbd::{DATA_MAX, HEADER_LEN};
use std::io::{Read, Write};
use std::sync::mpsc::channel;
use std::thread::JoinHandle;
use std::time::Instant;

const DISCONNECT: u16 = 2;

fn request(kind: u16, handle: u64, length: u32, data: &[u8]) -> Vec<u8> {
    nbd::testing::request(kind, handle, 0, length, data)
}

fn reply(handle: u64, error: u32, data: &[u8]) -> Vec<u8> {
    [
        REPLY_MAGIC.to_be_bytes().as_slice(),
        &error.to_be_bytes(),
        &handle.to_be_bytes(),
        data,
    ]
    .concat()
}

fn receive(stream: &mut UnixStream, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).unwrap();
    bytes
}

struct Fixture {
    client: UnixStream,
    sender: EventSender<RelayCommand>,
    lost: Receiver<()>,
    open: Arc<AtomicUsize>,
    ended: JoinHandle<io::Result<()>>,
}

impl Fixture {
    /// Connects another client.
    fn client(&self, device: bool) -> UnixStream {
        let (client, ours) = UnixStream::pair().unwrap();
        self.open.fetch_add(1, Ordering::AcqRel);
        self.sender
            .send(RelayCommand::Socket {
                socket: ours,
                device,
            })
            .unwrap();
        client
    }

    fn engine(&self) -> FakeEngine {
        let (engine, theirs) = UnixStream::pair().unwrap();
        self.sender.send(RelayCommand::Engine(theirs)).unwrap();
        FakeEngine(engine)
    }

    /// Connects an engine that borrows the clients. Returns its end of the channel and `count` connections.
    fn borrow(&self, count: usize) -> (UnixStream, Vec<Connection>) {
        let ((channel, theirs), mut connections) = (UnixStream::pair().unwrap(), Vec::new());
        self.sender.send(RelayCommand::Lend(theirs)).unwrap();
        while connections.len() < count {
            connections.extend(lending::borrow(&channel).unwrap());
        }
        (channel, connections)
    }

    fn revoke(&self) -> usize {
        let (count, counted) = channel();
        self.sender.send(RelayCommand::Revoke(count)).unwrap();
        counted.recv().unwrap()
    }

    /// Waits until the relay thread has updated the client count to `count`.
    fn wait_until_open(&self, count: usize) {
        let since = Instant::now();
        while self.open.load(Ordering::Acquire) != count {
            assert!(
                since.elapsed() < Duration::from_secs(10),
                "{:?} are open",
                self.open
            );
            std::thread::yield_now();
        }
    }
}

/// Starts a relay whose `client` plays the kernel device.
fn fixture() -> Fixture {
    let (lost_sender, lost) = channel();
    let open = Arc::new(AtomicUsize::new(0));
    let (mut relay, sender) = Relay::new(lost_sender, open.clone()).unwrap();
    let ended = std::thread::spawn(move || relay.run());
    let (unused, _) = UnixStream::pair().unwrap();
    let mut fixture = Fixture {
        client: unused,
        sender,
        lost,
        open,
        ended,
    };
    fixture.client = fixture.client(true);
    fixture
}

struct FakeEngine(UnixStream);

impl FakeEngine {
    /// Receives `request` and returns the handle that the relay assigned.
    fn receive(&mut self, request: &[u8]) -> u64 {
        let mut last_seen = receive(&mut self.0, request.len());
        let number = handle(last_seen.first_chunk::<HEADER_LEN>().unwrap());
        set_handle(
            last_seen.first_chunk_mut::<HEADER_LEN>().unwrap(),
            handle(request.first_chunk::<HEADER_LEN>().unwrap()),
        );
        assert!(last_seen == request, "only the handle may differ");
        number
    }

    fn send(&mut self, answer: &[u8]) {
        self.0.write_all(answer).unwrap();
    }
}

#[test]
fn pending_requests_are_replayed_in_order_and_answered_once() {
    let mut fixture = fixture();
    let mut first = fixture.engine();
    let header = [
        request(WRITE, 1, 3, b"one"),
        request(READ, 2, 4, b""),
        request(WRITE, 3, 5, b"three"),
    ];
    let numbers = header.each_ref().map(|one| {
        fixture.client.write_all(one).unwrap();
        first.receive(one)
    });
    first.send(&reply(numbers[0], 0, b""));
    assert_eq!(receive(&mut fixture.client, 16), reply(1, 0, b""));
    first.send(&reply(numbers[1], 0, b"ha")); // the engine dies in mid-reply
    drop(first);
    fixture.lost.recv().unwrap();
    let mut second = fixture.engine();
    assert_eq!(
        [second.receive(&header[1]), second.receive(&header[2])],
        numbers[1..]
    );
    second.send(&[reply(numbers[2], 0, b""), reply(numbers[1], 0, b"read")].concat());
    assert_eq!(
        receive(&mut fixture.client, 36),
        [reply(3, 0, b""), reply(2, 0, b"read")].concat()
    );
    fixture.client.write_all(&header[0]).unwrap(); // the handle is free again
    second.receive(&header[0]);
}

#[test]
fn replay_preserves_the_order_across_clients() {
    let mut fixture = fixture();
    let mut others = [fixture.client(false), fixture.client(false)];
    let mut first = fixture.engine();
    let mut header = Vec::new();
    // Handles are per client and may collide.
    for (n, word) in [b"aa", b"bb", b"cc", b"dd", b"ee", b"ff", b"gg"]
        .iter()
        .enumerate()
    {
        let one = request(WRITE, n as u64 / 3, 2, *word);
        let client = if n % 3 == 0 {
            &mut fixture.client
        } else {
            &mut others[n % 3 - 1]
        };
        client.write_all(&one).unwrap();
        header.push((n, first.receive(&one), one));
    }
    let (_, number, _) = header.remove(2);
    first.send(&reply(number, 0, b""));
    assert_eq!(receive(&mut others[1], 16), reply(0, 0, b""));
    drop(first);
    fixture.lost.recv().unwrap();
    let [second, third] = others; // the third disconnects, but its write may already have been applied
    drop(third);
    let mut again = fixture.engine();
    for (_, number, one) in &header {
        assert_eq!(again.receive(one), *number);
    }
    for (_, number, _) in header.iter().rev() {
        again.send(&reply(*number, 0, b""));
    }
    assert_eq!(
        receive(&mut fixture.client, 48),
        [2, 1, 0].map(|handle| reply(handle, 0, b"")).concat()
    );
    let mut second = second;
    assert_eq!(
        receive(&mut second, 32),
        [1, 0].map(|handle| reply(handle, 0, b"")).concat()
    );
    fixture.wait_until_open(2);
}

#[test]
fn disconnected_client_is_counted_until_its_requests_complete() {
    let fixture = fixture();
    let mut client = fixture.client(false);
    let one = request(WRITE, 1, 2, b"hi");
    client.write_all(&one).unwrap();
    let mut engine = fixture.engine();
    let number = engine.receive(&one);
    drop(client);
    let mut other = fixture.client(false);
    other.write_all(&one).unwrap();
    let next = engine.receive(&one);
    engine.send(&reply(next, 0, b""));
    assert_eq!(receive(&mut other, 16), reply(1, 0, b""));
    assert_eq!(
        fixture.open.load(Ordering::Acquire),
        3,
        "the device, the disconnected client and the new one"
    );
    engine.send(&reply(number, 0, b""));
    fixture.wait_until_open(2);
}

#[test]
fn requests_wait_for_an_engine() {
    let mut fixture = fixture();
    let one = request(WRITE, 9, 2, b"hi");
    fixture.client.write_all(&one).unwrap();
    fixture.engine().receive(&one);
}

#[test]
fn revoked_relay_fails_all_requests_and_drops_late_replies() {
    let mut fixture = fixture();
    let mut other = fixture.client(false);
    let mut engine = fixture.engine();
    let header = [request(WRITE, 1, 2, b"hi"), request(READ, 2, 512, b"")];
    fixture.client.write_all(&header[0]).unwrap();
    let number = engine.receive(&header[0]);
    other.write_all(&header[1]).unwrap();
    engine.receive(&header[1]);
    assert_eq!(fixture.revoke(), 2);
    assert_eq!(receive(&mut fixture.client, 16), reply(1, 5, b""));
    assert_eq!(receive(&mut other, 16), reply(2, 5, b""));
    let _ = engine.0.write_all(&reply(number, 0, b""));
    fixture
        .client
        .write_all(&request(WRITE, 3, 2, b"ho"))
        .unwrap();
    assert_eq!(
        receive(&mut fixture.client, 16),
        reply(3, 5, b""),
        "the late reply is dropped"
    );
    let mut late = fixture.client(false);
    late.write_all(&header[0]).unwrap();
    assert_eq!(receive(&mut late, 16), reply(1, 5, b""));
    assert_eq!(fixture.revoke(), 0);
}

#[test]
fn backpressure_affects_only_the_busy_client() {
    let mut fixture = fixture();
    let (length, count) = (1 << 20, MAX_PENDING_BYTES as u64 >> 20);
    let asking = fixture.client.try_clone().unwrap();
    let data = vec![7; length];
    let one = move |handle| request(WRITE, handle, u32::try_from(length).unwrap(), &data);
    let all: Vec<Vec<u8>> = (0..count + 2).map(one).collect();
    let sent = all.clone();
    let header = std::thread::spawn(move || {
        sent.iter()
            .for_each(|one| (&asking).write_all(one).unwrap())
    });
    let mut engine = fixture.engine();
    let mut numbers: Vec<u64> = all[..usize::try_from(count).unwrap()]
        .iter()
        .map(|one| engine.receive(one))
        .collect();
    let mut other = fixture.client(false);
    let small = request(READ, 7, 3, b"");
    other.write_all(&small).unwrap();
    let number = engine.receive(&small); // the first client is at its limit
    engine.send(&reply(number, 0, b"yes"));
    assert_eq!(receive(&mut other, 19), reply(7, 0, b"yes"));
    for handle in 0..all.len() {
        engine.send(&reply(numbers[handle], 0, b""));
        assert_eq!(
            receive(&mut fixture.client, 16),
            reply(handle as u64, 0, b"")
        );
        if handle < 2 {
            numbers.push(engine.receive(&all[numbers.len()]));
        }
    }
    header.join().unwrap();
}

#[test]
fn client_that_reads_no_replies_does_not_block_others() {
    let mut fixture = fixture();
    let mut engine = fixture.engine();
    let (length, count) = (1 << 20, 2 * (MAX_PENDING_BYTES >> 20));
    let header: Vec<Vec<u8>> = (0..count)
        .map(|handle| request(READ, handle as u64, length, b""))
        .collect();
    let data = vec![7; length as usize];
    header
        .iter()
        .for_each(|one| fixture.client.write_all(one).unwrap());
    let mut answered = 0;
    let mut other = fixture.client(false);
    let small = request(READ, 7, 3, b"");
    other.write_all(&small).unwrap();
    // Answer the large reads until the small one arrives.
    loop {
        let mut head = receive(&mut engine.0, HEADER_LEN);
        let number = handle(head.first_chunk::<HEADER_LEN>().unwrap());
        set_handle(head.first_chunk_mut::<HEADER_LEN>().unwrap(), 7);
        if head == small {
            engine.send(&reply(number, 0, b"yes"));
            break;
        }
        engine.send(&reply(number, 0, &data));
        answered += 1;
    }
    assert_eq!(
        receive(&mut other, 19),
        reply(7, 0, b"yes"),
        "the other client is served"
    );
    assert!(answered <= 66, "{answered} MiB were buffered");
    let mut taken = 0;
    while taken < count {
        if taken < answered {
            assert!(
                receive(&mut fixture.client, REPLY_HEADER_LEN + length as usize)
                    == reply(taken as u64, 0, &data)
            );
            taken += 1;
        } else {
            let number = engine.receive(&header[answered]);
            engine.send(&reply(number, 0, &data));
            answered += 1;
        }
    }
}

#[test]
fn large_replies_arrive_intact() {
    let mut fixture = fixture();
    let mut engine = fixture.engine();
    let data: Vec<u8> = (0..3 << 20).map(|at: u32| at.to_le_bytes()[1]).collect();
    let one = request(READ, 1, 3 << 20, b"");
    fixture.client.write_all(&one).unwrap();
    let number = engine.receive(&one);
    let (sent, answered) = (reply(number, 0, &data), reply(1, 0, &data));
    let answering = std::thread::spawn(move || engine.send(&sent));
    assert!(receive(&mut fixture.client, answered.len()) == answered);
    answering.join().unwrap();
}

#[test]
fn malformed_request_disconnects_only_its_client() {
    let mut fixture = fixture();
    let mut engine = fixture.engine();
    for bytes in [
        vec![7; HEADER_LEN],
        request(WRITE, 1, DATA_MAX + 1, b""),
        request(READ, 1, DATA_MAX + 1, b""), // would make the engine close the shared connection
        request(DISCONNECT, 1, 0, b""),
    ] {
        let mut client = fixture.client(false);
        client.write_all(&bytes).unwrap();
        assert_eq!(client.read(&mut [0]).unwrap(), 0, "{bytes:?}");
        fixture.wait_until_open(1);
    }
    let one = request(WRITE, 9, 2, b"hi");
    fixture.client.write_all(&one).unwrap();
    let number = engine.receive(&one);
    engine.send(&reply(number, 0, b""));
    assert_eq!(receive(&mut fixture.client, 16), reply(9, 0, b""));
}

#[test]
fn relay_exits_when_the_kernel_device_disconnects() {
    let fixture = fixture();
    let other = fixture.client(false);
    drop(other);
    fixture.wait_until_open(1);
    assert!(!fixture.ended.is_finished());
    drop(fixture.client);
    fixture.ended.join().unwrap().unwrap();
}

#[test]
fn relay_exits_on_an_engine_protocol_error() {
    let fixture = fixture();
    fixture.engine().send(&[7; REPLY_HEADER_LEN]);
    assert_eq!(
        fixture.ended.join().unwrap().unwrap_err().kind(),
        io::ErrorKind::InvalidData
    );
}

#[test]
fn lent_clients_pass_to_the_next_engine_and_to_the_relay() {
    let mut fixture = fixture();
    let mut other = fixture.client(false);
    let all = [
        request(WRITE, 1, 3, b"one"),
        request(READ, 2, 4, b""),
        request(WRITE, 3, 3, b"two"),
    ];
    fixture.client.write_all(&all[..2].concat()).unwrap();
    other.write_all(&all[2]).unwrap();
    let mut first = fixture.borrow(2);
    assert_eq!(first.1[0].next(true).unwrap().unwrap().payload, b"one");
    drop(first);
    fixture.lost.recv().unwrap();
    let mut second = fixture.borrow(2);
    let id = second.1[0].next(true).unwrap().unwrap().id;
    second.1[0].answer(id, 0, Vec::new()); // the engine dies before it sends the reply
    drop(second);
    fixture.lost.recv().unwrap();
    let mut earlier_release = fixture.engine();
    let numbers = [
        earlier_release.receive(&all[2]),
        earlier_release.receive(&all[1]),
    ];
    earlier_release.send(&[reply(numbers[0], 0, b""), reply(numbers[1], 0, b"read")].concat());
    assert_eq!(
        receive(&mut fixture.client, 36),
        [reply(1, 0, b""), reply(2, 0, b"read")].concat()
    );
    assert_eq!(receive(&mut other, 16), reply(3, 0, b""));
}

#[test]
fn revoking_disconnects_lent_clients_although_the_engine_hangs() {
    let mut fixture = fixture();
    let (_channel, mut connections) = fixture.borrow(1);
    fixture
        .client
        .write_all(&request(WRITE, 1, 2, b"hi"))
        .unwrap();
    let id = connections[0].next(true).unwrap().unwrap().id;
    fixture.revoke();
    connections[0].answer(id, 0, Vec::new());
    assert!(connections[0].flush().is_err());
    assert_eq!(
        fixture.client.read(&mut [0]).unwrap(),
        0,
        "the late reply does not arrive"
    );
}
