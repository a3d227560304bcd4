//! A volume with a single replica.

use super::*;
use crate::geometry::BLOCK;

fn only_copy() -> Volume {
    let block = Superblock {
        volume: 7,
        node: A,
        peers: [NodeId::default(); PEERS_MAX],
        size: SIZE,
        block: BLOCK,
        generation: 0,
        min_epoch: Epoch(0),
        consistent: true,
        history: History::default(),
        sectors: None,
    };
    let bits = DirtyBitmaps::new(block.geometry(SIZE), 0, |_, _| {
        unreachable!("it has no pages")
    });
    Volume::new(config(Vec::new()), Duration::ZERO, (1, block), bits)
}

#[test]
fn a_single_replica_serves_verifies_and_quiesces() {
    let mut harness = Harness::new(only_copy(), replica(B, A, |_| {}));
    assert_eq!(harness.copies[&A].status().crash_resync_bytes, 0);
    harness.input(
        A,
        Input::Promote {
            epoch: Epoch(1),
            generation: GENERATION,
            alone: true,
            noted: Checkpoint::default(),
        },
    );
    harness.sets(1, &[A], &[A]);
    assert!(harness.copies[&A].status().serving);
    harness.submit(write(1));
    harness.submit(flush(2));
    harness.submit(read(3));
    assert_eq!(harness.completed, [(1, true), (2, true), (3, true)]);
    harness.input(A, Input::Verify);
    let missed = NodeSet::default();
    assert!(harness.happened(|event| *event
        == Event::Verified {
            compared: 0,
            differ: 0,
            missed
        }));
    harness.run(6000); // Let the extents cool.
    harness.input(A, Input::Quiesce);
    harness.run(200);
    assert!(harness.copies[&A].is_quiesced());
}

#[test]
fn a_new_replica_only_covers_checkpoints_from_before_its_creation() {
    let is_promoted = |made: Checkpoint, alone| {
        let mut new = only_copy();
        new.superblock.history.checkpoint = made;
        let mut harness = Harness::new(new, replica(B, A, |_| {}));
        harness.input(
            A,
            Input::Promote {
                epoch: Epoch(6),
                generation: GENERATION,
                alone,
                noted: Checkpoint::at(Epoch(5), 3),
            },
        );
        harness.copies[&A].status().primary == Some(Epoch(6))
    };
    assert!(
        is_promoted(Checkpoint::last_of(Epoch(5)), true),
        "a volume that is added to an existing group"
    );
    assert!(
        !is_promoted(Checkpoint::last_of(Epoch(5)), false),
        "the others have data"
    );
    assert!(
        !is_promoted(Checkpoint::last_of(Epoch(4)), true),
        "an image from before the first promotion"
    );
    assert!(
        !is_promoted(Checkpoint::default(), true),
        "an image from before the cluster existed"
    );
}

#[test]
fn a_volume_that_is_added_after_a_quorum_override_can_be_promoted_again() {
    let forced = Epoch(1 << 32);
    let noted = Checkpoint::at(forced, 1_000_000);
    let mut new = only_copy();
    new.superblock.history.checkpoint = Checkpoint::last_of(forced);
    let mut harness = Harness::new(new, replica(B, A, |_| {}));
    for epoch in [forced.next(), forced.next().next()] {
        harness.input(
            A,
            Input::Promote {
                epoch,
                generation: GENERATION,
                alone: true,
                noted,
            },
        );
        assert_eq!(harness.copies[&A].status().primary, Some(epoch));
    }
}
