//! The number of datagrams for many groups, and the choice of the encoding.

use super::super::tests::{A, B, exchange, ms, pair};
use super::*;
use crate::reachability::{Message, Observation};
use crate::{
    CandidateReport, DATAGRAM_MAX, FrameBody, GroupReport, ResourceMessage, ResyncReport,
    StartMessage, decode,
};
use hotspare_core::machines::Boot;
use hotspare_core::message::{PeerMessage, Pin, ToVoter};
use hotspare_core::rng::Rng;
use hotspare_core::{Epoch, GroupId, Incarnation};
use proptest::collection::vec;
use proptest::prelude::*;

/// Starts node B, which connects to `sender`. Without a boot, its handshake is that of 0.3.0.
fn connect(sender: &mut Endpoint, is_current: bool) -> Endpoint {
    let (_, mut receiver) = pair();
    if is_current {
        receiver.set_boot(Boot {
            id: 1,
            started: ms(0),
        });
    }
    exchange(ms(0), &mut receiver, sender, A, b"hello", &mut Vec::new());
    receiver
}

/// Returns the frames of each datagram. They are received in reverse order.
fn deliver(sender: &mut Endpoint, receiver: &mut Endpoint, batch: Batch) -> Vec<Vec<Frame>> {
    let mut received = Vec::new();
    for datagram in sender.send_batch(ms(0), B, batch).iter().rev() {
        assert!(datagram.len() <= DATAGRAM_MAX);
        let (_, plaintext) = receiver.receive(ms(0), datagram).message.unwrap();
        received.insert(0, decode(&plaintext).unwrap());
    }
    received
}

fn renewals(groups: u64) -> Vec<Frame> {
    let mut rng = Rng::new(1);
    let renewal = |n: u64| {
        let group = GroupId(rng.bits());
        let body = FrameBody::ToVoter(ToVoter::Renew {
            epoch: Epoch(1),
            incarnation: Incarnation {
                boot: 7,
                nonce: rng.bits(),
            },
            round: n * 3000,
        });
        [
            ResourceMessage::Covers(rng.bits()).frame(group),
            Frame { group, body },
        ]
    };
    (0..groups).flat_map(renewal).collect()
}

fn reports(groups: u64) -> Vec<Frame> {
    let bodies = [
        FrameBody::Candidate(Box::new(CandidateReport {
            primary: true,
            ..Default::default()
        })),
        FrameBody::Report(Box::new(GroupReport {
            state: "leads".into(),
            catching_up: Some(ResyncReport {
                node: B,
                percent: 5,
                left: None,
            }),
            ..Default::default()
        })),
        FrameBody::Reachability(Message::Observation(Observation::default())),
    ];
    (0..groups)
        .map(GroupId)
        .flat_map(|group| bodies.clone().map(|body| Frame { group, body }))
        .collect()
}

#[test]
fn reports_share_datagrams_until_the_peer_is_downgraded() {
    let (mut sender, _) = pair();
    let frames = reports(150);
    let batch = Batch {
        reports: &Vec::from_iter(&frames),
        ..Batch::default()
    };
    assert!(
        sender.send_batch(ms(0), B, batch).is_empty(),
        "reports open no session"
    );

    for (is_current, datagrams) in [(false, 450), (true, 2), (false, 450)] {
        let mut receiver = connect(&mut sender, is_current);
        let received = deliver(&mut sender, &mut receiver, batch);
        assert_eq!(received.len(), datagrams);
        assert_eq!(received.concat(), frames);
    }
}

#[test]
fn every_renewal_travels_with_its_voter_list_and_resources() {
    let frames = renewals(100);
    let batch = Batch {
        head: &[Frame::voters(5)],
        messages: &frames,
        reports: &[],
    };
    for (is_current, datagrams) in [(true, 4), (false, 17)] {
        let (mut sender, _) = pair();
        let mut receiver = connect(&mut sender, is_current);
        let mut received = deliver(&mut sender, &mut receiver, batch);
        assert_eq!(received.len(), datagrams);
        for datagram in &mut received {
            assert_eq!(datagram.remove(0), Frame::voters(5));
            assert!(datagram.len().is_multiple_of(2));
        }
        assert_eq!(received.concat(), frames);
    }
}

#[test]
fn an_older_release_loses_nothing_to_a_message_that_it_cannot_read() {
    let [ask, pin, query] = [
        FrameBody::Peer(PeerMessage::Ask { request: 1, to: B }),
        FrameBody::Peer(PeerMessage::Pin {
            pin: Pin::default(),
            wish: 0,
            effective: false,
        }),
        FrameBody::Start(StartMessage::Query),
    ]
    .map(|body| Frame {
        group: GroupId(1),
        body,
    });
    let frames = [ask.clone(), pin, query.clone()];

    assert_eq!(
        legacy::pack(&[], &frames, None),
        [ask, query].map(|frame| legacy::encode(&[frame]))
    );
    assert_eq!(
        legacy::pack(&[], &frames, Some(crate::Release([0, 4, 0]))).len(),
        3
    );
}

#[test]
fn the_handshake_of_0_4_0_selects_the_legacy_encoding() {
    let payload = [&[0; 16][..], &[0, 0, 0, 4, 0, 0], &[1]].concat();
    let reads_bulk = |bytes| super::super::Introduction::parse(ms(0), bytes).reads_bulk;
    assert!(reads_bulk(&payload) && !reads_bulk(&payload[..22]));
}

#[test]
fn the_bulk_encoding_is_fixed() {
    let frames = [(1, 7), (2, 7), (2, 9)].map(|(group, last)| Frame {
        group: GroupId(group),
        body: FrameBody::Footprint(vec![5, last]),
    });
    let entries: [&[u8]; 4] = [
        b"\xff\xff\xff\xff\xff\xff\xff\xff\x42",
        &[0xbf, 0, 0, 0, 0, 0, 0, 0, 1, 0, 4, 5, 7, 0, 59],
        &[0x80, 0, 0, 0, 0, 0, 0, 0, 2],
        &[0x40, 1, 1, 9, 0],
    ];
    assert_eq!(bulk::pack(&[], frames.chunks(1)), [entries.concat()]);
}

proptest! {
    #[test]
    fn similar_frames_of_any_length_round_trip(
        bodies in vec((0..3_u64, prop_oneof![vec(0..2_u8, 0..9), vec(0..2_u8, 252..256), vec(0..1_u8, 720)]), 0..40),
    ) {
        let frame = |(group, bytes)| Frame { group: GroupId(group), body: FrameBody::Footprint(bytes) };
        let frames: Vec<Frame> = bodies.into_iter().map(frame).collect();
        let datagrams = bulk::pack(&[], frames.chunks(1));
        prop_assert!(datagrams.iter().all(|it| it.len() <= crate::PLAINTEXT_MAX));
        prop_assert_eq!(datagrams.iter().flat_map(|it| decode(it).unwrap()).collect::<Vec<_>>(), frames);
    }
}

#[test]
fn a_damaged_plaintext_causes_no_panic() {
    let frames = [renewals(3), reports(2)].concat();
    let bytes = bulk::pack(&[], frames.chunks(1)).remove(0);
    for at in 0..bytes.len() {
        assert!(frames.starts_with(&decode(&bytes[..at]).unwrap_or_default()));
        let mut damaged = bytes.clone();
        for byte in 0..=255 {
            damaged[at] = byte;
            assert!(decode(&damaged).unwrap_or_default().len() <= bytes.len());
        }
    }
}
