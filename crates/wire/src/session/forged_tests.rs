//! Replayed, modified and forged packets cause no message loss.

use super::tests::{A, B, exchange, ms, pair};
use super::*;

/// Sends `message` from `a` to `b`, replaying `tape` to both after each handshake step and delivering their responses.
fn amid_replays(
    now: Duration,
    a: &mut Endpoint,
    b: &mut Endpoint,
    message: &[u8],
    tape: &[Vec<u8>],
) -> Vec<Vec<u8>> {
    let mut air: VecDeque<_> = a
        .send(now, B, message.to_vec())
        .into_iter()
        .map(|bytes| (B, bytes))
        .collect();
    let mut arrived = Vec::new();
    while let Some((to, datagram)) = air.pop_front() {
        let received = if to == A {
            a.receive(now, &datagram)
        } else {
            b.receive(now, &datagram)
        };
        arrived.extend(received.message.map(|(_, bytes)| bytes));
        air.extend(received.send);
        for old in tape.iter().filter(|_| datagram[1] != 3) {
            for (_, answer) in [a.receive(now, old), b.receive(now, old)]
                .into_iter()
                .flat_map(|received| received.send)
            {
                assert_eq!(
                    a.receive(now, &answer),
                    ReceiveResult::default(),
                    "responses to replayed initiations are ignored"
                );
            }
        }
    }
    arrived
}

/// Records the handshakes of 1000 s of traffic. Data packets are omitted because they expire.
fn recorded(a: &mut Endpoint, b: &mut Endpoint) -> Vec<Vec<u8>> {
    let mut tape = Vec::new();
    for second in 0..1000 {
        exchange(Duration::from_secs(second), a, b, B, b"tick", &mut tape);
        exchange(Duration::from_secs(second), b, a, A, b"tock", &mut tape);
    }
    tape.retain(|datagram| datagram[1] != 3);
    assert!(tape.len() > 2 * inbound::INBOUND_MAX, "{}", tape.len());
    tape
}

#[test]
fn replays_during_rekeying_lose_no_message() {
    let (mut a, mut b) = pair();
    let tape = recorded(&mut a, &mut b);
    for second in 1000..1130 {
        let now = Duration::from_secs(second);
        // There are no replies, so every message starts a handshake.
        assert_eq!(
            amid_replays(now, &mut a, &mut b, b"tick", &tape),
            [b"tick"],
            "second {second}"
        );
    }
    assert!(a.sessions() <= SESSIONS_MAX && b.sessions() <= SESSIONS_MAX);
}

#[test]
fn a_node_whose_clock_was_set_back_reconnects_immediately() {
    let (mut a, mut b) = pair();
    a.set_epoch(Duration::from_secs(2_000_000_000));
    let tape = recorded(&mut a, &mut b);
    let mut a = pair().0; // Restart with the clock at 1970.
    let now = Duration::from_secs(1001);
    for datagram in &tape {
        b.receive(now, datagram);
    }
    assert_eq!(
        exchange(now, &mut a, &mut b, B, b"back", &mut Vec::new()),
        [b"back"]
    );
    for second in 1002..1130 {
        let now = Duration::from_secs(second);
        // The replayed initiations have later timestamps, but a few of them do not evict the real one.
        assert_eq!(
            amid_replays(now, &mut a, &mut b, b"tick", &tape[tape.len() - 8..]),
            [b"tick"],
            "second {second}"
        );
    }
}

#[test]
fn a_forged_response_does_not_abort_the_handshake() {
    let (mut a, mut b) = pair();
    let first = a.send(ms(0), B, b"hello".to_vec());
    let (_, answer) = b.receive(ms(0), &first[0]).send.remove(0);
    for length in 0..answer.len() {
        let mut forged = answer[..length].to_vec();
        assert_eq!(a.receive(ms(0), &forged), ReceiveResult::default());
        // The response is random, so a constant filler would sometimes restore it.
        forged.extend(answer[length..].iter().map(|byte| !byte));
        assert_eq!(a.receive(ms(0), &forged), ReceiveResult::default());
    }
    let payload = a.receive(ms(1), &answer).send;
    assert_eq!(
        b.receive(ms(1), &payload[0].1).message,
        Some((A, b"hello".to_vec()))
    );
}

#[test]
fn the_session_index_cannot_be_modified_in_transit() {
    let (mut a, mut b) = pair();
    let mut first = a.send(ms(0), B, b"hello".to_vec()).remove(0);
    first[11] ^= 1;
    let end = first.len() - 16;
    let tag = initiation_mac(&b.public, &first[..end]); // Anyone with the configuration can do this.
    first[end..].copy_from_slice(&tag);
    let (_, mut answer) = b.receive(ms(0), &first).send.remove(0);
    answer[6] ^= 1;
    let payload = a.receive(ms(1), &answer).send;
    assert_eq!(
        b.receive(ms(1), &payload[0].1).message,
        Some((A, b"hello".to_vec()))
    );
    assert_eq!(
        exchange(ms(2), &mut b, &mut a, A, b"hello to you", &mut Vec::new()),
        [b"hello to you"]
    );
}

#[test]
fn a_delayed_packet_does_not_revive_its_session() {
    let (mut a, mut b) = pair();
    let first = a.send(ms(0), B, b"held up".to_vec());
    let (_, answer) = b.receive(ms(0), &first[0]).send.remove(0);
    let (_, held_up) = a.receive(ms(0), &answer).send.remove(0);
    // The rest of that session is lost too, so the sender rekeys twice.
    a.send(ms(10), B, b"lost".to_vec());
    let again = a.send(ms(500), B, b"lost".to_vec()).remove(1);
    let (_, answer) = b.receive(ms(500), &again).send.remove(0);
    let (_, used) = a.receive(ms(500), &answer).send.remove(0);
    b.receive(ms(500), &used);
    for second in 1..70 {
        exchange(
            Duration::from_secs(second),
            &mut a,
            &mut b,
            B,
            b"tick",
            &mut Vec::new(),
        );
    }
    let now = Duration::from_secs(70);
    assert_eq!(
        b.receive(now, &held_up).message,
        Some((A, b"held up".to_vec())),
        "the late packet is still authentic"
    );
    assert_eq!(
        exchange(now, &mut b, &mut a, A, b"tock", &mut Vec::new()),
        [b"tock"]
    );
}

/// Returns introductions without an index, without a version, and of a version that is too old.
fn outdated_introductions() -> [Vec<u8>; 3] {
    let with_version = [&[0; 20][..], &[0, 0, 0, 6, 0, 9], &[1]].concat();
    [Vec::new(), vec![0; 4], with_version]
}

#[test]
fn an_initiation_of_an_outdated_peer_is_refused() {
    for introduction in outdated_introductions() {
        let (a, mut b) = pair();
        let prologue = a.prologue();
        let builder = a.builder(&prologue).remote_public_key(&b.public).unwrap();
        let mut state = builder.build_initiator().unwrap();
        let mut noise = [0; 256];
        let payload = [&[0; 8], introduction.as_slice()].concat();
        let length = state.write_message(&payload, &mut noise).unwrap();
        let head = [
            &[1, 1],
            a.cluster.tag.as_slice(),
            &[Service::Lease as u8],
            &[0; 4],
        ]
        .concat();
        let mut first = [&head, &noise[..length]].concat();
        first.extend(initiation_mac(&b.public, &first));
        assert_eq!(b.receive(ms(0), &first), ReceiveResult::outdated(A));
        assert_eq!(b.sessions(), 0);
    }
}

#[test]
fn a_response_of_an_outdated_peer_is_refused_until_it_is_upgraded() {
    for introduction in outdated_introductions() {
        let (mut a, mut b) = pair();
        let first = a.send(ms(0), B, b"request".to_vec()).remove(0);
        let prologue = b.prologue();
        let mut state = b.builder(&prologue).build_responder().unwrap();
        let mut noise = [0; 256];
        state
            .read_message(&first[15..first.len() - 16], &mut noise)
            .unwrap();
        let length = state.write_message(&introduction, &mut noise).unwrap();
        let answer = [&[1, 2], &first[11..15], &[0; 4], &noise[..length]].concat();
        assert_eq!(a.receive(ms(0), &answer), ReceiveResult::outdated(B));
        assert_eq!((a.sessions(), a.last_seen(B)), (0, None));

        let delivered = exchange(ms(1), &mut a, &mut b, B, b"again", &mut Vec::new());
        assert_eq!(delivered, [&b"request"[..], b"again"]);
    }
}
