//! R2, R5, D3, D4: losing and regaining a replica.

use super::*;

fn set(nodes: &[NodeId]) -> NodeSet {
    NodeSet::of(nodes.iter().copied()).unwrap()
}

#[test]
fn writes_are_suspended_until_the_voters_remove_a_lost_replica() {
    let mut desk = Desk::both();
    desk.ask(write(1));
    desk.disconnect();
    desk.ask(write(2));
    desk.ask(read(3));
    assert_eq!(desk.completed, [(1, true), (3, true)], "reads continue");
    assert_eq!(desk.last_event(A), Some(Event::Frozen { peer: B }));
    desk.run(1900);
    assert_eq!(desk.wants, [], "B is within its grace period");
    desk.run(200);
    assert_eq!(desk.wants, [set(&[A])]);
    desk.sets(1, &[A, B], &[A, B]);
    assert_eq!(desk.completed.len(), 2, "the request is not confirmed yet");
    desk.run(1100);
    assert_eq!(desk.wants, [set(&[A]), set(&[A])], "the request is retried");
    desk.sets(1, &[A], &[A]);
    assert_eq!(desk.completed, [(1, true), (3, true), (2, true)]);
    assert!(desk.happened(|event| *event == Event::Dropped { peer: B }));
    assert!(desk.happened(|event| matches!(event, Event::Thawed { .. })));
}

#[test]
fn a_replica_that_returns_in_time_stays_in_the_set() {
    let mut desk = Desk::both();
    desk.held.insert(B);
    desk.ask(write(1));
    desk.disconnect();
    desk.kept.clear(); // The write never reached B's disk.
    desk.held.clear();
    desk.ask(flush(2));
    desk.run(1000);
    desk.restart(B, desk.image(B));
    desk.odd.insert((B, 0));
    desk.connect();
    assert_eq!(desk.completed, [(1, true), (2, true)]);
    assert_eq!(desk.wants, []);
    let copied = desk.sent.iter().filter(|message| matches!(message, ToReplica::Copy { .. })).count();
    assert_eq!(copied, 1, "only the missed block is copied");
}

#[test]
fn matching_blocks_are_skipped_and_mismatches_reduce_comparisons() {
    let mut desk = Desk::new(copy(A, B, |_| {}), copy(B, A, |block| (block.generation, block.whole) = (0, false)));
    let blocks = SIZE / 65536;
    desk.odd.extend((20..40).map(|block| (B, block * 65536)));
    desk.promote(A, 1);
    desk.sets(1, &[A], &[A]);
    desk.connect();
    desk.run(200);
    assert!(desk.copies[&A].is_joined(B) && desk.copies[&B].status().whole);
    let count = |like: fn(&ToReplica) -> bool| desk.sent.iter().filter(|message| like(message)).count() as u64;
    let (sent, asked) = (
        count(|message| matches!(message, ToReplica::Copy { .. })),
        count(|message| matches!(message, ToReplica::Check { .. })),
    );
    assert!(sent >= 20 && sent < blocks - 20, "{sent} of {blocks} blocks were sent, and 20 differ");
    assert!(asked < blocks - 10, "{asked} blocks were compared");
    let odd =
        |at: u64| desk.sent.iter().any(|message| matches!(message, ToReplica::Copy { range, .. } if range.at == at));
    assert!((20..40).all(|block| odd(block * 65536)));
}

#[test]
fn a_removed_replica_rejoins_after_resync_and_flush() {
    let mut desk = Desk::both();
    desk.disconnect();
    desk.run(2200);
    desk.sets(1, &[A], &[A]);
    desk.ask(write(1));
    desk.ask(Request { range: range(1 << 20, 65536 * 3), ..write(2) });
    assert_eq!(desk.completed.len(), 2);
    desk.wants.clear();
    desk.held.insert(B);
    desk.connect();
    assert!(!desk.copies[&B].status().whole, "the resync target is inconsistent");
    assert_eq!(desk.wants, []);
    desk.ask(write(3));
    assert_eq!(desk.completed.last(), Some(&(3, true)), "B is not in sync yet");
    desk.release(B);
    assert!(desk.copies[&B].status().whole && desk.copies[&A].is_joined(B));
    assert_eq!(desk.wants, [set(&[A, B])]);
    desk.held.insert(B);
    desk.ask(write(4));
    assert_eq!(desk.completed.last(), Some(&(3, true)), "writes wait for B as soon as it is requested (D4)");
    desk.release(B);
    assert_eq!(desk.completed.last(), Some(&(4, true)));
    assert_eq!(desk.copies[&A].status().peers[0].2, 65536, "only the write that is not flushed yet is marked");
    desk.run(1200);
    assert_eq!(desk.copies[&A].status().peers[0].2, 0, "the periodic flush clears the bit");
    assert_eq!(desk.copies[&B].status().peers[0].2, 0, "B clears its bit too");
}

#[test]
fn an_unresponsive_replica_is_disconnected() {
    let mut desk = Desk::both();
    desk.held.insert(B);
    desk.ask(write(1));
    desk.run(1000);
    assert_eq!(desk.copies[&A].status().waits_for, Some((B, Duration::from_secs(1))));
    desk.run(1100);
    assert!(desk.happened(|event| *event == Event::TooSlow { peer: B }));
    assert_eq!(desk.wants, [set(&[A])], "a silent link failure costs only one grace period");
    assert!(!desk.connected);
    desk.run(2100);
    assert_eq!(desk.wants.first(), Some(&set(&[A])));
}

#[test]
fn a_takeover_does_not_wait_long_for_the_former_primary() {
    let mut desk = Desk::new(copy(A, B, |_| {}), copy(B, A, |_| {}));
    desk.promote(B, 2);
    desk.sets(2, &[A, B], &[A, B]);
    assert!(!desk.copies[&B].status().serving);
    desk.run(300);
    assert_eq!(desk.wants, [set(&[B])]);
    desk.sets(2, &[B], &[B]);
    assert!(desk.copies[&B].status().serving);
}

#[test]
fn a_hung_disk_ends_the_term_unless_it_is_the_last_replica() {
    let mut desk = Desk::both();
    desk.held.insert(A);
    desk.ask(write(1));
    desk.run(4900);
    assert!(!desk.copies[&A].status().sealed && desk.copies[&A].worth().1);
    desk.run(200);
    assert!(desk.happened(|event| matches!(event, Event::DiskHangs { sealed: true, .. })));
    assert_eq!(desk.completed, [(1, false)]);
    assert!(!desk.copies[&A].worth().1, "a hung replica is not promotable");
    desk.release(A);
    assert!(desk.copies[&A].worth().1);

    let mut alone = Desk::both();
    alone.disconnect();
    alone.sets(1, &[A], &[A]);
    alone.held.insert(A);
    alone.ask(write(1));
    alone.run(6000);
    assert!(alone.happened(|event| matches!(event, Event::DiskHangs { sealed: false, .. })));
    alone.release(A);
    alone.run(200);
    assert_eq!(alone.completed, [(1, true)]);
}

/// D4: a removal can directly follow an addition, and the voters may process both.
#[test]
fn a_withdrawn_request_applies_until_it_is_processed() {
    let mut desk = Desk::both();
    desk.disconnect();
    desk.run(2100);
    desk.sets(1, &[A], &[A]);
    desk.connect();
    desk.run(200);
    assert_eq!(desk.wants, [set(&[A]), set(&[A, B])], "B is up to date again");
    desk.disconnect();
    desk.run(2100);
    assert_eq!(desk.wants.last(), Some(&set(&[A])));
    desk.ask(write(1));
    let said = |wish| Input::AckSet { epoch: Epoch(1), wish, acks: set(&[A]), chosen: set(&[A]) };
    let [.., before, joins, leaves] = desk.wishes[..] else { panic!("expected at least three requests") };
    assert_eq!(desk.wants[desk.wants.len() - 2], set(&[A, B]));
    desk.input(A, said(before));
    assert!(desk.completed.is_empty(), "both requests are still in flight");
    desk.input(A, said(joins));
    assert!(leaves > joins);
    assert_eq!(desk.completed, [(1, true)]);
}
