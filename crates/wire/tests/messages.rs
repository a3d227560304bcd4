//! Pins the encoding of every message. Different releases communicate during an upgrade, so a failure here means that
//! the change needs a new version and a compatibility path.

mod common;

use common::bytes;
use hotspare_core::joining::JoinStage;
use hotspare_core::message::{
    FenceProof, FromVoter, Leave, LiveLease, Pause, PeerMessage, Refusal, SendTime,
    SwitchoverReply, ToVoter, VoterMessage,
};
use hotspare_core::voter::Register;
use hotspare_core::{
    Ballot, Epoch, GroupId, InSyncSet, Incarnation, LeaseRecord, NodeId, NodeSet, Timestamp,
};
use hotspare_wire::connections::{Connection, ConnectionRange, split_into_ranges};
use hotspare_wire::{
    CandidateCondition, DATAGRAM_MAX, FailureReport, Frame, FrameBody, GroupReport, Heartbeat,
    ResyncReport, StartMessage, StartProgress, StartState, TakeoverReport, decode, decode_beat,
    encode, encode_beat,
};
use std::net::Ipv6Addr;
use std::time::Duration;

fn ballot(counter: u64) -> Ballot {
    Ballot {
        counter,
        node: NodeId(counter + 1),
        nonce: counter + 2,
    }
}

fn incarnation_id(boot: u64) -> Incarnation {
    Incarnation {
        boot,
        nonce: boot + 1,
    }
}

fn value(epoch: u64) -> LeaseRecord {
    LeaseRecord::lease_term(Epoch(epoch), NodeId(epoch + 1), incarnation_id(epoch + 2))
}

fn with_copies(epoch: u64) -> LeaseRecord {
    let insync = NodeSet::from_nodes([NodeId(70), NodeId(71)]).unwrap();
    LeaseRecord {
        copies: InSyncSet {
            generation: 60,
            rev: 61,
            insync,
        },
        ..value(epoch)
    }
}

fn live() -> Option<LiveLease> {
    Some(LiveLease {
        holder: NodeId(80),
        epoch: Epoch(81),
        left: Duration::from_nanos(82),
    })
}

/// Returns the plaintext with one frame for group 9, whose `body` is of this `kind`.
fn bulk(body: &str, kind: u8) -> Vec<u8> {
    let record = [bytes(body), vec![0, kind]].concat();
    let length = u16::try_from(record.len()).unwrap().to_be_bytes();
    [
        bytes("18446744073709551615 x42 xbf 9"),
        length.into(),
        record,
    ]
    .concat()
}

/// Asserts that `fragments` decode to `frames`, and that those survive the bulk encoding, whose bodies are the same.
fn assert_decodes(fragments: &[u8], frames: &[Frame]) {
    assert_eq!(decode(fragments).as_deref(), Ok(frames));
    assert_eq!(decode(&encode(frames)).as_deref(), Ok(frames));
}

/// Asserts that each message encodes to, and decodes from, the given bytes.
fn pinned(messages: Vec<(&str, FrameBody)>) {
    for (text, body) in messages {
        let frames = vec![Frame {
            group: GroupId(9),
            body,
        }];
        let wanted = [bytes("9"), bytes(text)].concat();
        assert_eq!(encode(&frames), bulk(text, 255), "{text}: {frames:?}");
        assert_decodes(&wanted, &frames);
    }
}

#[test]
fn voter_requests() {
    let fenced = Some(FenceProof {
        node: NodeId(40),
        incarnation: incarnation_id(41),
    });
    pinned(vec![
        ("x01", FrameBody::ToVoter(ToVoter::Read)),
        (
            "x02 1 2 3 x00 x00",
            FrameBody::ToVoter(ToVoter::Prepare {
                ballot: ballot(1),
                park: false,
                fenced: None,
            }),
        ),
        (
            "x02 1 2 3 x01 x01 40 41 42",
            FrameBody::ToVoter(ToVoter::Prepare {
                ballot: ballot(1),
                park: true,
                fenced,
            }),
        ),
        (
            "x03 1 2 3 5 6 7 8 0",
            FrameBody::ToVoter(ToVoter::Accept {
                ballot: ballot(1),
                value: value(5),
            }),
        ),
        (
            "x03 1 2 3 5 6 7 8 60 61 x02 70 71",
            FrameBody::ToVoter(ToVoter::Accept {
                ballot: ballot(1),
                value: with_copies(5),
            }),
        ),
        (
            "x04 5 7 8 9",
            FrameBody::ToVoter(ToVoter::Renew {
                epoch: Epoch(5),
                incarnation: incarnation_id(7),
                round: 9,
            }),
        ),
        (
            "x05 5 7 8",
            FrameBody::ToVoter(ToVoter::Release {
                epoch: Epoch(5),
                incarnation: incarnation_id(7),
            }),
        ),
    ]);
}

#[test]
fn voter_replies() {
    let accepted = Some((ballot(11), value(5)));
    let state = |accepted, live, peer_voter| FromVoter::State {
        promised: ballot(1),
        accepted,
        live,
        peer_voter,
    };
    let (lease, promised) = (Duration::from_nanos(90), ballot(21));
    pinned(vec![
        (
            "x10 1 2 3 x00 x00",
            FrameBody::FromVoter(state(None, None, None)),
        ),
        (
            "x10 1 2 3 x01 11 12 13 5 6 7 8 0 x01 80 81 82",
            FrameBody::FromVoter(state(accepted, live(), None)),
        ),
        (
            "x15 1 2 3 x00 x00 99",
            FrameBody::FromVoter(state(None, None, Some(99))),
        ),
        (
            "x11 1 2 3 x00 x00",
            FrameBody::FromVoter(FromVoter::Promise {
                ballot: ballot(1),
                accepted: None,
                credit: false,
            }),
        ),
        (
            "x11 1 2 3 x01 11 12 13 5 6 7 8 0 x01",
            FrameBody::FromVoter(FromVoter::Promise {
                ballot: ballot(1),
                accepted,
                credit: true,
            }),
        ),
        (
            "x13 1 2 3 90 x01",
            FrameBody::FromVoter(FromVoter::Accepted {
                ballot: ballot(1),
                lease,
                credit: true,
            }),
        ),
        (
            "x14 9 90 x01 21 22 23 x00",
            FrameBody::FromVoter(FromVoter::Renewed {
                round: 9,
                lease,
                granted: true,
                promised,
                credit: false,
            }),
        ),
    ]);
}

#[test]
fn voter_refusals() {
    let refused = |why, live| {
        FrameBody::FromVoter(FromVoter::Refused {
            ballot: ballot(1),
            promised: ballot(21),
            why,
            live,
        })
    };
    pinned(vec![
        (
            "x12 1 2 3 21 22 23 x00 x01 80 81 82",
            refused(Refusal::LeaseLive, live()),
        ),
        ("x12 1 2 3 21 22 23 x01 x00", refused(Refusal::Parked, None)),
        (
            "x12 1 2 3 21 22 23 x02 x00",
            refused(Refusal::Evicted, None),
        ),
        (
            "x12 1 2 3 21 22 23 x03 x00",
            refused(Refusal::Quarantine, None),
        ),
        (
            "x12 1 2 3 21 22 23 x04 x00",
            refused(Refusal::HigherBallot, None),
        ),
        (
            "x12 1 2 3 21 22 23 x05 x00",
            refused(Refusal::NotCandidate, None),
        ),
        (
            "x12 1 2 3 21 22 23 x06 x00",
            refused(Refusal::OtherVoters, None),
        ),
    ]);
}

#[test]
fn messages_between_lease_clients() {
    let hello = |on: bool| PeerMessage::Hello {
        ready: on.then(|| incarnation_id(1)),
        holding: on.then_some(Epoch(5)),
        yielding: on.then_some(NodeId(6)),
        pause: Pause {
            version: 7,
            on,
            is_stopped: false,
        },
        sent: SendTime { boot: 8, at: 9 },
    };
    let answer = |verdict| {
        FrameBody::Peer(PeerMessage::Answer {
            request: 4,
            verdict,
        })
    };
    pinned(vec![
        ("x20 x00 x00 x00 7 x00 8 9", FrameBody::Peer(hello(false))),
        (
            "x20 x01 1 2 x01 5 x01 6 7 x01 8 9",
            FrameBody::Peer(hello(true)),
        ),
        (
            "x21 4 6",
            FrameBody::Peer(PeerMessage::Ask {
                request: 4,
                to: NodeId(6),
            }),
        ),
        ("x22 4 x00", answer(SwitchoverReply::Granted)),
        ("x22 4 x01", answer(SwitchoverReply::Busy)),
        ("x22 4 x02", answer(SwitchoverReply::NotHolder)),
        ("x22 4 x03", answer(SwitchoverReply::NotReady)),
        (
            "x23 5 7 8",
            FrameBody::Peer(PeerMessage::Handed {
                epoch: Epoch(5),
                incarnation: incarnation_id(7),
            }),
        ),
    ]);
}

#[test]
fn stages_of_a_shutdown() {
    pinned(vec![
        ("x50 x00", FrameBody::Leave(Leave::Soon)),
        ("x50 x01", FrameBody::Leave(Leave::Now)),
    ]);
}

#[test]
fn start_progress() {
    let reported = |state, units: &str| {
        FrameBody::Start(StartMessage::Progress(StartProgress {
            epoch: Epoch(5),
            state,
            units: units.into(),
        }))
    };
    pinned(vec![
        ("x40", FrameBody::Start(StartMessage::Query)),
        ("x41 5 x00 x00", reported(StartState::Starting, "")),
        ("x41 5 x01 x00", reported(StartState::Up, "")),
        ("x41 5 x02 x02 x64 x62", reported(StartState::Failed, "db")),
    ]);
    let long = Frame {
        group: GroupId(9),
        body: reported(StartState::Failed, &"\u{e4}".repeat(200)),
    };
    let cut = Frame {
        group: GroupId(9),
        body: reported(StartState::Failed, &"\u{e4}".repeat(127)),
    };
    assert_eq!(decode(&encode(&[long])), Ok(vec![cut]));
}

#[test]
fn messages_between_voters() {
    let register = Register {
        promised: ballot(1),
        accepted: None,
    };
    let full = Register {
        accepted: Some((ballot(11), value(5))),
        ..register
    };
    let recalled = |stage, register| {
        FrameBody::PeerVoter(VoterMessage::Recalled {
            round: 4,
            stage,
            register,
            boot: 6,
        })
    };
    pinned(vec![
        (
            "x30 4 6",
            FrameBody::PeerVoter(VoterMessage::Recall { round: 4, boot: 6 }),
        ),
        (
            "x31 4 x00 1 2 3 x00 6",
            recalled(JoinStage::Fresh, register),
        ),
        (
            "x31 4 x01 1 2 3 x00 6",
            recalled(JoinStage::Ready, register),
        ),
        (
            "x31 4 x02 1 2 3 x01 11 12 13 5 6 7 8 0 6",
            recalled(JoinStage::Joined, full),
        ),
        (
            "x31 4 x03 1 2 3 x00 6",
            recalled(JoinStage::Returning, register),
        ),
    ]);
}

#[test]
fn voter_list() {
    let frames = vec![Frame::voters(7)];
    assert_decodes(&bytes("18446744073709551615 x21 7 0"), &frames);
}

#[test]
fn heartbeats() {
    let sent = Timestamp { boot: 5, raw: 6 };
    let beat = Heartbeat {
        link: 1,
        sequence: 4,
        hears_you: false,
        sent,
        echo: None,
        config: 7,
    };
    let echo = Some((Timestamp { boot: 8, raw: 9 }, Duration::from_nanos(10)));
    for (text, beat) in [
        ("x01 4 x00 5 6 x00 7", beat),
        (
            "x02 4 x01 5 6 x01 8 9 10 7",
            Heartbeat {
                link: 2,
                hears_you: true,
                echo,
                ..beat
            },
        ),
    ] {
        assert_eq!(encode_beat(&beat), bytes(text));
        assert_eq!(decode_beat(&bytes(text)), Ok(beat));
    }
}

#[test]
fn status_reports() {
    let reported = |report| {
        vec![Frame {
            group: GroupId(9),
            body: FrameBody::Report(Box::new(report)),
        }]
    };
    let piece = |text: &str| [bytes("18446744073709551614 x21"), bytes(text)].concat();
    let short = reported(GroupReport {
        condition: CandidateCondition::Primary,
        voters: 5,
        ..GroupReport::default()
    });
    let wanted = [
        piece("x0017 9 x03 x00 x00000000"),
        piece("x0000000500 x00 x00 x000000000000000000"),
    ]
    .concat();
    assert_decodes(&wanted, &short);
    let catching_up = Some(ResyncReport {
        node: NodeId(7),
        percent: 72,
        left: None,
    });
    let grown = reported(GroupReport {
        condition: CandidateCondition::Primary,
        voters: 5,
        catching_up,
        ..GroupReport::default()
    });
    assert_decodes(
        &[wanted, piece("x000c 7 x48 x00 x00000000")].concat(),
        &grown,
    );
    let second = Duration::from_secs(1);
    let full = reported(GroupReport {
        condition: CandidateCondition::Ready,
        paused: true,
        voters: u64::MAX,
        state: "stands by".into(),
        failed: Some(FailureReport {
            what: "db.service".into(),
            ago: second,
            retry: second * 2,
        }),
        moved: Some(TakeoverReport {
            from: NodeId(7),
            ago: second,
            out: second / 2,
        }),
        catching_up: Some(ResyncReport {
            node: NodeId(7),
            percent: 72,
            left: Some(second * 14),
        }),
    });
    assert_eq!(decode(&encode(&full)), Ok(full));
    let long = GroupReport {
        state: "\u{e4}".repeat(200),
        ..GroupReport::default()
    };
    assert!(
        encode(&reported(long)).len() < 500,
        "it fits into a datagram"
    );
    assert!(decode(&piece("xffff 9 x03 x00 x00000000")).is_err());
}

#[test]
fn connection_lists() {
    let reported = |behind, is_last, connections| {
        vec![Frame {
            group: GroupId(9),
            body: FrameBody::Connections(ConnectionRange {
                after: behind,
                is_last,
                connections,
            }),
        }]
    };
    let piece = |text: &str| [bytes("18446744073709551613 x21"), bytes(text)].concat();
    let v4 =
        |port: u16| -> Connection { (([192, 0, 2, 10], 80).into(), ([192, 0, 2, 3], port).into()) };
    let v6: Connection = (
        (Ipv6Addr::LOCALHOST, 80).into(),
        (Ipv6Addr::from(2), 1).into(),
    );
    let (none, one) = (
        reported(None, true, vec![]),
        reported(Some(v4(1)), false, vec![v4(2)]),
    );
    assert_decodes(&piece("x000c 9 x00 x01 x00000000"), &none);
    let wanted = [
        "x0026 9 x0104c000020a",
        "x0050c000020300010004c000020a0050",
        "xc0000203000200000000000000000000",
    ];
    assert_decodes(&wanted.map(piece).concat(), &one);
    let all: Vec<Connection> = (1..=200).map(v4).chain([v6]).collect();
    let cut = split_into_ranges(&all);
    assert_eq!(
        cut.iter()
            .flat_map(|stretch| stretch.connections.clone())
            .collect::<Vec<_>>(),
        all
    );
    let cut = cut.into_iter().map(|stretch| {
        vec![Frame {
            group: GroupId(9),
            body: FrameBody::Connections(stretch),
        }]
    });
    for frames in [none, one, reported(Some(v4(2)), true, vec![v6])]
        .into_iter()
        .chain(cut)
    {
        let written = encode(&frames);
        assert!(written.len() + 64 <= DATAGRAM_MAX, "{}", written.len());
        assert_eq!(decode(&written), Ok(frames));
    }
    for garbled in [
        reported(None, false, vec![]),
        reported(None, true, vec![v4(2), v4(1)]),
        reported(None, true, vec![v4(1), v4(1)]),
        reported(Some(v4(1)), false, vec![v4(1)]),
    ] {
        assert!(decode(&encode(&garbled)).is_err(), "{garbled:?}");
    }
    assert!(
        decode(&piece("x000d 9 x00 x01 x05000000")).is_err(),
        "unknown address family"
    );
}
