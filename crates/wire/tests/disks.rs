//! Pins the formats of the register and the heartbeat disk, which every later release must be able to read.

mod common;

use common::hex;
use hotspare_core::id::fnv1a;
use hotspare_core::joining::JoinStage;
use hotspare_core::voter::Register;
use hotspare_core::{Ballot, Epoch, InSyncSet, Incarnation, LeaseRecord, NodeId, NodeSet};
use hotspare_wire::disk::{
    BLOCK, DiskHeartbeat, PoisonPill, beat_block, decode_disk_beat, decode_pill, decode_slot_table,
    encode_disk_beat, encode_pill, encode_slot_table,
};
use hotspare_wire::register::{SLOT, StoredRegister, read, slot};
use std::time::Duration;

fn kept() -> StoredRegister {
    let value = LeaseRecord::lease_term(Epoch(5), NodeId(6), Incarnation { boot: 7, nonce: 8 });
    let insync = NodeSet::from_nodes([NodeId(11), NodeId(12)]).unwrap();
    let value = LeaseRecord {
        copies: InSyncSet {
            generation: 9,
            rev: 10,
            insync,
        },
        ..value
    };
    let promised = Ballot {
        counter: 1,
        node: NodeId(2),
        nonce: 3,
    };
    let register = Register {
        promised,
        accepted: Some((
            Ballot {
                counter: 4,
                ..promised
            },
            value,
        )),
    };
    StoredRegister {
        register,
        boot: 13,
        lease: Duration::from_nanos(14),
        stage: JoinStage::Joined,
        era: 15,
        voters: None,
    }
}

#[test]
fn register_format() {
    let empty = StoredRegister {
        register: Register::default(),
        stage: JoinStage::Fresh,
        ..kept()
    };
    let number = |numbers: &[u64]| {
        numbers
            .iter()
            .map(|number| format!("{number:016x}"))
            .collect::<String>()
    };
    let (promised, accepted) = (number(&[1, 2, 3]), number(&[4, 2, 3, 5, 6, 7, 8, 9, 10]));
    for (sequence, kept, stage, length, state) in [
        (
            20,
            empty,
            "00",
            "0023",
            format!("{}0000", number(&[0, 0, 0])),
        ),
        (
            21,
            kept(),
            "02",
            "007c",
            format!("{promised}01{accepted}02{}00", number(&[11, 12])),
        ),
    ] {
        let head = format!(
            "686f74737072656700000003{}{length}{stage}0000000f",
            number(&[77, sequence, 13, 14])
        );
        let wanted = format!("{head}000000000000000010{state}");
        let (place, bytes) = slot(sequence, 77, &kept);
        assert_eq!(
            place,
            usize::from(sequence == 21) * SLOT,
            "the slots alternate"
        );
        let end = wanted.len() / 2;
        assert_eq!(hex(&bytes[..end]), wanted);
        assert_eq!(bytes[end..end + 8], fnv1a(&bytes[..end]).to_be_bytes());
        assert!(bytes[end + 8..512].iter().all(|byte| *byte == 0) && bytes[..512] == bytes[512..]);
        assert_eq!(read(&[bytes, bytes].concat(), 77), Ok((sequence, kept)));
        // The voter list follows, where a stored register may have zeros.
        let kept = StoredRegister {
            voters: Some(16),
            ..kept
        };
        let later = slot(sequence, 77, &kept).1;
        assert_eq!(
            (&later[..end + 8], hex(&later[end + 8..end + 16])),
            (&bytes[..end + 8], "0000000000000010".into())
        );
        assert_eq!(
            later[end + 16..end + 24],
            fnv1a(&later[..end + 16]).to_be_bytes()
        );
        assert_eq!(read(&[later, later].concat(), 77), Ok((sequence, kept)));
    }
}

#[test]
fn torn_register_keeps_its_voter_list() {
    let old = StoredRegister {
        register: Register::default(),
        voters: Some(16),
        ..kept()
    };
    let new = StoredRegister {
        voters: Some(16),
        ..kept()
    };
    let before = [slot(20, 77, &old).1, slot(21, 77, &old).1].concat();
    for cut in 0..=SLOT {
        let mut torn = before.clone();
        torn[..cut].copy_from_slice(&slot(22, 77, &new).1[..cut]);
        let found = read(&torn, 77).unwrap();
        assert!(
            found == (21, old) || found == (22, new),
            "torn at {cut}: {found:?}"
        );
    }
}

#[test]
fn join_stage_encoding() {
    for (byte, stage) in [
        JoinStage::Fresh,
        JoinStage::Ready,
        JoinStage::Joined,
        JoinStage::Returning,
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(
            usize::from(slot(1, 77, &StoredRegister { stage, ..kept() }).1[46]),
            byte,
            "{stage:?}"
        );
    }
}

#[test]
fn heartbeat_disk_format() {
    let cluster = 0x0102;
    let nodes = [NodeId(5), NodeId(6)];
    let beat = DiskHeartbeat {
        node: NodeId(5),
        boot: 7,
        sequence: 8,
        config: 9,
        hears: vec![NodeId(6)],
    };
    let pill = PoisonPill {
        node: NodeId(5),
        boot: 7,
        by: NodeId(6),
    };
    let number = |number: u64| hex(&number.to_le_bytes());
    let [one, five, six, seven, eight, nine] = [cluster, 5, 6, 7, 8, 9].map(number);
    for (bytes, wanted, sum) in [
        (
            encode_slot_table(cluster, &nodes),
            format!("687370617265647301000000{one}0200{five}{six}"),
            "3fa3fd98",
        ),
        (
            encode_disk_beat(cluster, &beat),
            format!("687370617265627401000000{one}{five}{seven}{eight}{nine}0100{six}"),
            "7d5770ef",
        ),
        (
            encode_pill(cluster, pill),
            format!("687370617265706c01000000{one}{five}{seven}{six}"),
            "bcee31cd",
        ),
    ] {
        let end = wanted.len() / 2;
        assert_eq!(hex(&bytes[..end]), wanted);
        assert!(bytes.len() == BLOCK && bytes[end..BLOCK - 4].iter().all(|byte| *byte == 0));
        assert_eq!(hex(&bytes[BLOCK - 4..]), sum, "crc32c, little-endian");
    }
    assert_eq!(
        decode_slot_table(cluster, &encode_slot_table(cluster, &nodes)),
        Ok(nodes.to_vec())
    );
    assert_eq!(
        decode_disk_beat(cluster, &encode_disk_beat(cluster, &beat)),
        Ok(beat)
    );
    assert_eq!(decode_pill(cluster, &encode_pill(cluster, pill)), Ok(pill));
    assert_eq!([0, 1, 63].map(beat_block), [1, 3, 127]);
}
