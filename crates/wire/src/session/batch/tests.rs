//! The number of datagrams for many groups, and their encoding.

use super::super::tests::{A, B, exchange, ms, pair};
use super::*;
use crate::reachability::{Message, Observation};
use crate::{
    CandidateReport, DATAGRAM_MAX, FrameBody, GroupReport, ResourceMessage, ResyncReport, decode,
};
use hotspare_core::message::ToVoter;
use hotspare_core::rng::Rng;
use hotspare_core::{Epoch, GroupId, Incarnation};
use proptest::collection::vec;
use proptest::prelude::*;

/// Starts node B, which connects to `sender`.
fn connect(sender: &mut Endpoint) -> Endpoint {
    let (_, mut receiver) = pair();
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
fn reports_share_datagrams() {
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

    let mut receiver = connect(&mut sender);
    let received = deliver(&mut sender, &mut receiver, batch);
    assert_eq!(received.len(), 2);
    assert_eq!(received.concat(), frames);
}

#[test]
fn every_renewal_travels_with_its_voter_list_and_resources() {
    let frames = renewals(100);
    let batch = Batch {
        head: &[Frame::voters(5)],
        messages: &frames,
        reports: &[],
    };

    let (mut sender, _) = pair();
    let mut receiver = connect(&mut sender);
    let mut received = deliver(&mut sender, &mut receiver, batch);
    assert_eq!(received.len(), 4);
    for datagram in &mut received {
        assert_eq!(datagram.remove(0), Frame::voters(5));
        assert!(datagram.len().is_multiple_of(2));
    }
    assert_eq!(received.concat(), frames);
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
