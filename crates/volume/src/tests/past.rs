//! Replicas that were restored from a snapshot or an image.

use super::*;
use crate::history::ReplicaProgress;

fn set(nodes: &[NodeId]) -> NodeSet {
    NodeSet::from_nodes(nodes.iter().copied()).unwrap()
}

/// Writes data and waits until both replicas know that it is durable.
fn work(harness: &mut Harness) {
    harness.submit(write(harness.completed.len() as u64 + 1));
    harness.submit(flush(harness.completed.len() as u64 + 1));
    harness.run(3000);
}

#[test]
fn a_restored_standby_is_fully_compared_before_it_is_promotable() {
    let mut harness = Harness::both();
    work(&mut harness);
    let image = harness.image(B);
    work(&mut harness);
    harness.disconnect();
    harness.restart(B, harness.image(B));
    harness.connect();
    assert!(
        harness.copies[&A].is_joined(B),
        "a plain restart is not a rollback"
    );
    harness.disconnect();
    harness.restart(B, image);
    harness.differing.insert((B, 7 * 65536)); // A block differs without being dirty.
    harness.sent.clear();
    harness.connect();
    assert!(harness.happened(|event| *event == Event::RolledBack { by: A }));
    assert_eq!(harness.copies[&B].promotability(), (false, false));
    harness.run(100);
    assert_eq!(
        harness.requested_sets,
        [set(&[A])],
        "B gets no grace period"
    );
    harness.sets(1, &[A], &[A]);
    harness.run(1000);
    let looked_at = harness
        .sent
        .iter()
        .filter(|message| matches!(message, ToReplica::Check { .. }))
        .count();
    assert_eq!(looked_at as u64, SIZE / 65536, "every block is compared");
    let copied = |message: &&ToReplica| matches!(message, ToReplica::Copy { range, .. } if range.at == 7 * 65536);
    assert_eq!(harness.sent.iter().filter(copied).count(), 1);
    assert!(harness.copies[&A].is_joined(B) && harness.copies[&B].promotability().1);
}

#[test]
fn a_standby_that_is_restored_with_its_memory_is_fully_compared() {
    let mut harness = Harness::both();
    work(&mut harness);
    let snapshot = harness.copies[&B].clone();
    work(&mut harness);
    work(&mut harness);
    harness.disconnect();
    harness.copies.insert(B, snapshot);
    harness.connect();
    assert!(harness.happened(|event| *event == Event::RolledBack { by: A }));
    assert_eq!(harness.copies[&B].promotability(), (false, false));
    harness.copies.get_mut(&B).unwrap().skip_to(1000); // Its sequence number passes the primary's mark again.
    harness.run(100);
    harness.sets(1, &[A], &[A]);
    harness.run(1000);
    assert!(harness.happened(|event| matches!(event, Event::ResyncBegins { bytes: SIZE, .. })));
    assert!(harness.copies[&A].is_joined(B) && harness.copies[&B].full_resync_pages.is_none());
}

/// Restores B with its memory, and promotes it in epoch 2 before it has reconnected to A.
fn promote_after_memory_restore() -> Harness {
    let mut harness = Harness::both();
    work(&mut harness);
    let snapshot = harness.copies[&B].clone();
    (0..3).for_each(|_| work(&mut harness));
    harness.disconnect();
    harness.input(A, Input::Demote);
    harness.copies.insert(B, snapshot);
    harness.promote(B, 2);
    harness.connect();
    harness.sets(2, &[A, B], &[A, B]);
    harness
}

#[test]
fn a_primary_that_was_restored_with_its_memory_steps_down() {
    let harness = promote_after_memory_restore();
    assert!(harness.happened(|event| *event == Event::RolledBack { by: A }));
    let status = harness.copies[&B].status();
    assert!(status.shut_down && !status.serving && !status.consistent);
    assert!(
        harness.copies[&A].promotability().1,
        "the peer is still promotable"
    );
}

#[test]
fn a_connected_peer_without_heartbeats_exposes_a_restored_primary_before_it_is_dropped() {
    let mut harness = Harness::both();
    work(&mut harness);
    let image = harness.image(B);
    (0..3).for_each(|_| work(&mut harness));
    harness.disconnect();
    harness.input(A, Input::Demote);
    harness.restart(B, image);
    harness.connect();
    harness.input(B, Input::Unreachable(set(&[A])));
    harness.promote(B, 2);
    harness.sets(2, &[A, B], &[A, B]);
    harness.run(300);
    assert!(harness.happened(|event| *event == Event::RolledBack { by: A }));
    assert!(
        !harness.requested_sets.contains(&set(&[B])),
        "the only current replica stays in the in-sync set"
    );
}

#[test]
fn a_detected_rollback_causes_a_full_comparison_even_if_the_history_has_caught_up() {
    let mut harness = promote_after_memory_restore();
    harness.input(B, Input::Demote);
    harness.copies.get_mut(&B).unwrap().skip_to(1000);
    harness.events.clear();
    harness.promote(A, 3);
    harness.sets(3, &[A], &[A]);
    harness.run(2000);
    assert!(harness.happened(|event| matches!(event, Event::ResyncBegins { bytes: SIZE, .. })));
    assert!(harness.copies[&A].is_joined(B));
}

#[test]
fn a_restored_primary_is_detected_by_its_peer_and_steps_down() {
    let mut harness = Harness::both();
    work(&mut harness);
    let image = harness.image(A);
    work(&mut harness);
    harness.disconnect();
    harness.restart(A, image);
    harness.promote(A, 2);
    harness.connect();
    harness.sets(2, &[A, B], &[A, B]);
    assert!(harness.happened(|event| *event == Event::RolledBack { by: B }));
    let a = harness.copies[&A].status();
    assert!(a.shut_down && !a.serving && !a.consistent);
    assert!(
        harness.copies[&B].promotability().1,
        "the peer is still promotable"
    );
}

#[test]
fn a_lone_restored_replica_is_detected_by_the_checkpoint() {
    let mut harness = Harness::both();
    let image = harness.image(A);
    let first = harness.noted;
    assert!(first > Checkpoint::default() && first.steps_in(Epoch(2)) == 0);
    harness.run(70_000);
    let noted = harness.noted;
    assert!(noted > first, "checkpoints advance without writes");
    harness.disconnect();
    let good = harness.image(A);
    harness.restart(A, image);
    let epoch = Epoch(2);
    let promote = |noted| Input::Promote {
        epoch,
        generation: GENERATION,
        alone: false,
        noted,
    };
    harness.input(A, promote(noted));
    assert_eq!(
        harness.last_event(A),
        Some(Event::PromotionRefused {
            epoch,
            why: PromotionError::RolledBack
        })
    );
    let (_, block) = harness.image(A);
    assert!(
        !block.consistent && block.history.restored,
        "the rollback is recorded"
    );
    harness.input(A, promote(Checkpoint::default()));
    assert_eq!(
        harness.last_event(A),
        Some(Event::PromotionRefused {
            epoch,
            why: PromotionError::RolledBack
        }),
        "the refusal persists"
    );
    harness.restart(A, good);
    harness.input(A, promote(noted));
    assert_eq!(harness.copies[&A].status().primary, Some(epoch));
}

#[test]
fn checkpoints_keep_their_pace_after_a_restart_of_the_engine() {
    let mut harness = Harness::both();
    let epoch = Epoch(1);
    let mut image = harness.image(A);
    image.1.history.checkpoint = Checkpoint::at(epoch, 1_000_000);
    harness.disconnect();
    harness.restart(A, image);
    harness.connect();
    harness.promote(A, 1);
    harness.sets(1, &[A, B], &[A, B]);
    harness.run(70_000);
    assert!(
        harness.noted.steps_in(epoch) >= 1_000_050,
        "{:?}",
        harness.noted
    );
}

#[test]
fn a_checkpoint_waits_for_every_replica() {
    let mut harness = Harness::both();
    let first = harness.noted;
    harness.metadata = Some((B, Vec::new()));
    harness.input(A, Input::Checkpoint);
    harness.run(1200);
    assert_eq!(harness.noted, first);
    assert!(!harness.copies[&A].is_checkpoint_complete());
    let (_, stalled_tasks) = harness.metadata.take().expect("set above");
    stalled_tasks
        .into_iter()
        .for_each(|id| harness.input(B, Input::Done { id, ok: true }));
    assert!(harness.noted > first && harness.copies[&A].is_checkpoint_complete());
}

/// Stored metadata may have no history, which must not look like a rollback.
#[test]
fn replicas_without_a_stored_history_replicate() {
    let mut harness = Harness::both();
    work(&mut harness);
    harness.disconnect();
    let mut image = harness.image(B);
    image.1.history = History::default();
    harness.restart(B, image);
    harness.copies.get_mut(&A).unwrap().superblock.history.known = Default::default();
    harness.connect();
    assert!(harness.copies[&A].is_joined(B));
    assert!(!harness.happened(|event| matches!(event, Event::RolledBack { .. })));
    assert_ne!(
        ReplicaProgress::default(),
        harness.copies[&B].replica_progress()
    );
}

#[test]
fn an_image_from_before_an_upgrade_does_not_cover_its_own_term() {
    for (has_seen, is_promoted) in [(1, false), (2, true)] {
        let mut harness = Harness::both();
        let mut image = harness.image(A);
        (image.1.history, image.1.min_epoch) = (History::default(), Epoch(has_seen));
        harness.run(70_000);
        harness.disconnect();
        harness.restart(A, image);
        harness.input(
            A,
            Input::Promote {
                epoch: Epoch(3),
                generation: GENERATION,
                alone: false,
                noted: harness.noted,
            },
        );
        assert_eq!(harness.copies[&A].status().primary.is_some(), is_promoted);
    }
}

#[test]
fn the_sequence_advances_while_an_extent_is_hot() {
    let mut harness = Harness::both();
    harness.submit(write(1));
    harness.run(3000);
    let before = harness.copies[&A].mark();
    harness.run(1100);
    assert!(harness.copies[&A].mark() > before);
}

#[test]
fn a_superblock_from_before_the_peers_mark_allows_no_clear() {
    let mut harness = Harness::both();
    harness.submit(write(1));
    harness.run(3000);
    harness.submit(write(2));
    harness.metadata = Some((A, Vec::new()));
    harness.input(A, Input::Checkpoint);
    let id = harness.metadata.as_ref().unwrap().1[0];
    harness.submit(flush(3));
    harness.input(A, Input::Done { id, ok: true });
    assert!(harness.copies[&A].bits.has_deferred_clears());
}
