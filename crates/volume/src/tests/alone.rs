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
        whole: true,
        past: Past::default(),
        sectors: None,
    };
    let bits = Bits::new(block.geometry(SIZE), 0, |_, _| unreachable!("it has no pages"));
    Volume::new(config(Vec::new()), Duration::ZERO, (1, block), bits)
}

#[test]
fn a_single_replica_serves_verifies_and_quiesces() {
    let mut desk = Desk::new(only_copy(), copy(B, A, |_| {}));
    assert_eq!(desk.copies[&A].status().after_a_crash, 0);
    desk.input(A, Input::Promote { epoch: Epoch(1), generation: GENERATION, alone: true, noted: Noted::default() });
    desk.sets(1, &[A], &[A]);
    assert!(desk.copies[&A].status().serving);
    desk.ask(write(1));
    desk.ask(flush(2));
    desk.ask(read(3));
    assert_eq!(desk.completed, [(1, true), (2, true), (3, true)]);
    desk.input(A, Input::Verify);
    let missed = NodeSet::default();
    assert!(desk.happened(|event| *event == Event::Verified { compared: 0, differ: 0, missed }));
    desk.run(6000); // Let the extents cool.
    desk.input(A, Input::Rest);
    desk.run(200);
    assert!(desk.copies[&A].is_at_rest());
}

#[test]
fn a_new_replica_only_covers_checkpoints_from_before_its_creation() {
    let leads = |made: Noted, alone| {
        let mut new = only_copy();
        new.block.past.noted = made;
        let mut desk = Desk::new(new, copy(B, A, |_| {}));
        desk.input(A, Input::Promote { epoch: Epoch(6), generation: GENERATION, alone, noted: Noted::at(Epoch(5), 3) });
        desk.copies[&A].status().primary == Some(Epoch(6))
    };
    assert!(leads(Noted::last_of(Epoch(5)), true), "a volume that is added to an existing group");
    assert!(!leads(Noted::last_of(Epoch(5)), false), "the others have data");
    assert!(!leads(Noted::last_of(Epoch(4)), true), "an image from before the first promotion");
    assert!(!leads(Noted::default(), true), "an image from before the cluster existed");
}
