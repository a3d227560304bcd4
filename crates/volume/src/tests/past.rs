//! Replicas that were restored from a snapshot or an image.

use super::*;
use crate::past::{Stand, Starts};

fn set(nodes: &[NodeId]) -> NodeSet {
    NodeSet::of(nodes.iter().copied()).unwrap()
}

/// Writes data and waits until both replicas know that it is durable.
fn work(desk: &mut Desk) {
    desk.ask(write(desk.completed.len() as u64 + 1));
    desk.ask(flush(desk.completed.len() as u64 + 1));
    desk.run(3000);
}

#[test]
fn a_restored_standby_is_fully_compared_before_it_is_promotable() {
    let mut desk = Desk::both();
    work(&mut desk);
    let image = desk.image(B);
    work(&mut desk);
    desk.disconnect();
    desk.restart(B, desk.image(B));
    desk.connect();
    assert!(desk.copies[&A].is_joined(B), "a plain restart is not a rollback");
    desk.disconnect();
    desk.restart(B, image);
    desk.odd.insert((B, 7 * 65536)); // A block differs without being dirty.
    desk.sent.clear();
    desk.connect();
    assert!(desk.happened(|event| *event == Event::WentBack { by: A }));
    assert_eq!(desk.copies[&B].worth(), (false, false));
    desk.run(100);
    assert_eq!(desk.wants, [set(&[A])], "B gets no grace period");
    desk.sets(1, &[A], &[A]);
    desk.run(1000);
    let looked_at = desk.sent.iter().filter(|message| matches!(message, ToReplica::Check { .. })).count();
    assert_eq!(looked_at as u64, SIZE / 65536, "every block is compared");
    let copied = |message: &&ToReplica| matches!(message, ToReplica::Copy { range, .. } if range.at == 7 * 65536);
    assert_eq!(desk.sent.iter().filter(copied).count(), 1);
    assert!(desk.copies[&A].is_joined(B) && desk.copies[&B].worth().1);
}

#[test]
fn a_restored_primary_is_detected_by_its_peer_and_steps_down() {
    let mut desk = Desk::both();
    work(&mut desk);
    let image = desk.image(A);
    work(&mut desk);
    desk.disconnect();
    desk.restart(A, image);
    desk.promote(A, 2);
    desk.connect();
    desk.sets(2, &[A, B], &[A, B]);
    assert!(desk.happened(|event| *event == Event::WentBack { by: B }));
    let a = desk.copies[&A].status();
    assert!(a.sealed && !a.serving && !a.whole);
    assert!(desk.copies[&B].worth().1, "the peer is still promotable");
}

#[test]
fn a_lone_restored_replica_is_detected_by_the_checkpoint() {
    let mut desk = Desk::both();
    let image = desk.image(A);
    let first = desk.noted;
    assert!(first > Noted::default() && first.steps_in(Epoch(2)) == 0);
    desk.run(70_000);
    let noted = desk.noted;
    assert!(noted > first, "checkpoints advance without writes");
    desk.disconnect();
    let good = desk.image(A);
    desk.restart(A, image);
    let epoch = Epoch(2);
    let promote = |noted| Input::Promote { epoch, generation: GENERATION, alone: false, noted };
    desk.input(A, promote(noted));
    assert_eq!(desk.last_event(A), Some(Event::PromotionRefused { epoch, why: Unfit::WentBack }));
    let (_, block) = desk.image(A);
    assert!(!block.whole && block.past.restored, "the rollback is recorded");
    desk.input(A, promote(Noted::default()));
    assert_eq!(
        desk.last_event(A),
        Some(Event::PromotionRefused { epoch, why: Unfit::WentBack }),
        "the refusal persists"
    );
    desk.restart(A, good);
    desk.input(A, promote(noted));
    assert_eq!(desk.copies[&A].status().primary, Some(epoch));
}

#[test]
fn a_checkpoint_waits_for_every_replica() {
    let mut desk = Desk::both();
    let first = desk.noted;
    desk.metadata = Some((B, Vec::new()));
    desk.input(A, Input::Note);
    desk.run(1200);
    assert_eq!(desk.noted, first);
    assert!(!desk.copies[&A].is_noted());
    let (_, kept) = desk.metadata.take().expect("set above");
    kept.into_iter().for_each(|id| desk.input(B, Input::Done { id, ok: true }));
    assert!(desk.noted > first && desk.copies[&A].is_noted());
}

/// A peer of the first release neither receives nor sends history.
#[test]
fn a_peer_without_history_support_still_replicates() {
    let mut desk = Desk::both();
    work(&mut desk);
    desk.disconnect();
    desk.counts = false;
    let mut image = desk.image(B);
    image.1.past = Past::default();
    desk.restart(B, image);
    desk.sent.clear();
    desk.connect();
    assert!(desk.copies[&A].is_joined(B));
    work(&mut desk);
    for message in &desk.sent {
        match message {
            ToReplica::Hello { known, starts, .. } => {
                assert_eq!((*known, *starts), (Mark::default(), Starts::default()))
            }
            ToReplica::Join { durable, .. } | ToReplica::Durable(durable) => {
                assert!(
                    durable.nodes.iter().all(|(.., mark)| *mark == Mark::default())
                        && durable.noted == Noted::default()
                );
            }
            _ => {}
        }
    }
    let noted = desk.noted;
    desk.run(70_000);
    assert_eq!(desk.noted, noted, "the peer cannot confirm checkpoints");
    // After its upgrade, the old marks must not cause a false rollback.
    desk.disconnect();
    desk.counts = true;
    let mut image = desk.image(B);
    image.1.past = Past::default();
    desk.restart(B, image);
    desk.connect();
    assert!(desk.copies[&A].is_joined(B) && !desk.happened(|event| matches!(event, Event::WentBack { .. })));
    assert_ne!(Stand::default(), desk.copies[&B].stand());
}

#[test]
fn a_write_waits_for_the_superblock_that_follows_its_intent() {
    let mut desk = Desk::both();
    desk.tasks.clear();
    desk.metadata = Some((A, Vec::new()));
    desk.ask(write(1));
    let wrote = |desk: &Desk| desk.tasks.iter().any(|(node, task)| *node == A && matches!(task, Task::Write { .. }));
    let mut orders = 0;
    while let Some(id) = desk.metadata.as_mut().and_then(|(_, kept)| (!kept.is_empty()).then(|| kept.remove(0))) {
        assert!(!wrote(&desk), "a rollback to this state would be undetectable");
        orders += 1;
        desk.input(A, Input::Done { id, ok: true });
    }
    assert!(wrote(&desk) && orders >= 2, "the page, then the superblock: {orders}");
}

#[test]
fn an_image_from_before_an_upgrade_does_not_cover_its_own_term() {
    for (heard_of, leads) in [(1, false), (2, true)] {
        let mut desk = Desk::both();
        let mut image = desk.image(A);
        (image.1.past, image.1.min_epoch) = (Past::default(), Epoch(heard_of));
        desk.run(70_000);
        desk.disconnect();
        desk.restart(A, image);
        desk.input(A, Input::Promote { epoch: Epoch(3), generation: GENERATION, alone: false, noted: desk.noted });
        assert_eq!(desk.copies[&A].status().primary.is_some(), leads);
    }
}
