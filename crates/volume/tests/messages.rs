//! Pins the encoding of every replication message, because different releases communicate during an upgrade.

#[path = "../../wire/tests/common/mod.rs"]
mod common;

use common::bytes;
use hotspare_core::{Checkpoint, Epoch, NodeId};
use hotspare_volume::codec::{Message, decode, encode_to_primary, encode_to_replica};
use hotspare_volume::history::{HistoryMark, Incarnations, ReplicaProgress};
use hotspare_volume::{
    FlushProgress, Range, SectorSizes, SessionMode, SessionRefusal, ToPrimary, ToReplica, WriteKind,
};

const MARK: HistoryMark = HistoryMark {
    epoch: Epoch(5),
    number: 6,
    start: 7,
};

/// Prepends the length of the message, including its data.
fn with_length(text: &str, data: usize) -> Vec<u8> {
    let body = bytes(text);
    [
        u32::try_from(body.len() + data)
            .unwrap()
            .to_be_bytes()
            .as_slice(),
        &body,
    ]
    .concat()
}

#[test]
fn messages_from_the_primary() {
    let hello_with = |terms, known, starts, sectors| {
        let (volume, size, epoch, generation) = (1, 2, Epoch(3), 4);
        ToReplica::Hello {
            volume,
            size,
            epoch,
            generation,
            terms,
            known,
            starts,
            sectors,
        }
    };
    let hello = |terms| hello_with(terms, HistoryMark::default(), Incarnations::default(), None);
    let (known, mut starts) = (
        MARK,
        Incarnations {
            compared: Epoch(8),
            ..Incarnations::default()
        },
    );
    (starts.all[0], starts.all[7]) = ((9, 10), (11, 12));
    let range = Range { at: 4096, len: 5 };
    let write = |what, durable| ToReplica::Write {
        number: 1,
        what,
        range,
        durable,
    };
    let nodes = vec![
        (NodeId(5), 6, HistoryMark::default()),
        (NodeId(7), 8, HistoryMark::default()),
    ];
    let durable = FlushProgress {
        nodes,
        noted: Checkpoint::default(),
        size: 9,
    };
    let with_a_past = FlushProgress {
        nodes: vec![(NodeId(5), 6, MARK)],
        noted: Checkpoint::from_bits(13),
        size: 9,
    };
    let messages = [
        ("x01 1 2 3 4 x00", hello(SessionMode::Resync), ""),
        ("x01 1 2 3 4 x01", hello(SessionMode::Member), ""),
        ("x01 1 2 3 4 x02", hello(SessionMode::Asynchronous), ""),
        (
            "x0e 1 x00 4096 5 x00",
            write(WriteKind::Data, false),
            "hello",
        ),
        ("x0e 1 x01 4096 5 x01", write(WriteKind::Discard, true), ""),
        ("x0e 1 x02 4096 5 x00", write(WriteKind::Zeroes, false), ""),
        (
            "x0f 1 2 4096 5",
            ToReplica::Copy {
                copy: 1,
                last: 2,
                range,
            },
            "hello",
        ),
        ("x20 4096 5", ToReplica::Intent { range }, ""),
        ("x04 1", ToReplica::Flush { flush: 1 }, ""),
        (
            "x05 1 9 x02 5 6 7 8",
            ToReplica::Join {
                at: 1,
                durable: durable.clone(),
            },
            "",
        ),
        ("x06 9 x02 5 6 7 8", ToReplica::Durable(durable), ""),
        (
            "x07 1 4096 5 xabababababababababababababababababababababababababababababababab",
            ToReplica::Check {
                check: 1,
                range,
                digest: [0xab; 32],
            },
            "",
        ),
        ("x08 1", ToReplica::Grow { size: 1 }, ""),
        (
            "x09 1 2 3 4 x01 5 6 7 8 9 10 0 0 0 0 0 0 0 0 0 0 0 0 11 12",
            hello_with(SessionMode::Member, known, starts, None),
            "",
        ),
        (
            "x0c 1 2 3 4 x01 5 6 7 8 9 10 0 0 0 0 0 0 0 0 0 0 0 0 11 12 x090c",
            hello_with(
                SessionMode::Member,
                known,
                starts,
                SectorSizes::new(512, 4096),
            ),
            "",
        ),
        (
            "x0a 1 9 x01 5 6 5 6 7 13",
            ToReplica::Join {
                at: 1,
                durable: with_a_past.clone(),
            },
            "",
        ),
        (
            "x0b 9 x01 5 6 5 6 7 13",
            ToReplica::Durable(with_a_past),
            "",
        ),
    ];
    for (text, message, data) in messages {
        let wanted = with_length(text, data.len());
        assert_eq!(
            encode_to_replica(&message, data.as_bytes()),
            wanted,
            "{text}: {message:?}"
        );
        let whole = [&wanted[4..], data.as_bytes()].concat();
        assert_eq!(
            decode(&whole, 100),
            Ok(Message::ToReplica(message, data.as_bytes())),
            "{text}"
        );
    }
}

#[test]
fn messages_from_a_standby() {
    let refused = |why| ToPrimary::Refused { why };
    let replica_progress = ReplicaProgress {
        mark: MARK,
        checkpoint: Checkpoint::from_bits(13),
    };
    let messages = [
        (
            "x10 1 5 2 0 3 7",
            ToPrimary::Welcome {
                room: 1,
                differs: vec![0, 0, 7, 7, 7],
            },
        ),
        ("x11 x00 3", refused(SessionRefusal::LaterEpoch(Epoch(3)))),
        ("x11 x01 4", refused(SessionRefusal::OtherGeneration(4))),
        ("x11 x02 0", refused(SessionRefusal::OtherVolume)),
        ("x11 x03 0", refused(SessionRefusal::Inconsistent)),
        ("x11 x04 0", refused(SessionRefusal::Busy)),
        ("x11 x05 6", refused(SessionRefusal::NoCapacity(6))),
        ("x12 1", ToPrimary::Wrote { number: 1 }),
        ("x13 1", ToPrimary::Copied { copy: 1 }),
        (
            "x14 1",
            ToPrimary::Flushed {
                flush: 1,
                replica_progress: ReplicaProgress::default(),
            },
        ),
        (
            "x15",
            ToPrimary::Joined {
                replica_progress: ReplicaProgress::default(),
            },
        ),
        (
            "x16 1 x01",
            ToPrimary::Checked {
                check: 1,
                same: true,
            },
        ),
        ("x17 1", ToPrimary::Grown { size: 1 }),
        ("x18", ToPrimary::Restarting),
        ("x11 x06 0", refused(SessionRefusal::RolledBack)),
        ("x11 x07 0", refused(SessionRefusal::PrimaryRolledBack)),
        (
            "x19 1 5 6 7 13",
            ToPrimary::Flushed {
                flush: 1,
                replica_progress,
            },
        ),
        ("x1a 5 6 7 13", ToPrimary::Joined { replica_progress }),
        ("x1b x00", ToPrimary::Retained { all: false }),
        ("x1b x01", ToPrimary::Retained { all: true }),
    ];
    for (text, message) in messages {
        let wanted = with_length(text, 0);
        assert_eq!(encode_to_primary(&message), wanted, "{text}: {message:?}");
        assert_eq!(
            decode(&wanted[4..], 100),
            Ok(Message::ToPrimary(message)),
            "{text}"
        );
    }
}
