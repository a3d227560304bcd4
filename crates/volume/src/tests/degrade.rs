//! R2, R5, D3, D4: losing and regaining a replica.

use super::*;
use crate::volume::Role;

fn set(nodes: &[NodeId]) -> NodeSet {
    NodeSet::from_nodes(nodes.iter().copied()).unwrap()
}

/// Returns a primary that continues without its disconnected standby.
fn degraded() -> Harness {
    let mut harness = Harness::both();
    harness.disconnect();
    harness.run(2200);
    harness.sets(1, &[A], &[A]);
    harness
}

#[test]
fn writes_are_suspended_until_the_voters_remove_a_lost_replica() {
    let mut harness = Harness::both();
    harness.submit(write(1));
    harness.disconnect();
    harness.submit(write(2));
    harness.submit(read(3));
    assert_eq!(harness.completed, [(1, true), (3, true)], "reads continue");
    assert_eq!(harness.last_event(A), Some(Event::Frozen { peer: B }));
    harness.run(1900);
    assert_eq!(harness.requested_sets, [], "B is within its grace period");
    harness.run(200);
    assert_eq!(harness.requested_sets, [set(&[A])]);
    harness.sets(1, &[A, B], &[A, B]);
    assert_eq!(
        harness.completed.len(),
        2,
        "the request is not confirmed yet"
    );
    harness.run(1100);
    assert_eq!(
        harness.requested_sets,
        [set(&[A]), set(&[A])],
        "the request is retried"
    );
    harness.sets(1, &[A], &[A]);
    assert_eq!(harness.completed, [(1, true), (3, true), (2, true)]);
    assert!(harness.happened(|event| *event == Event::Dropped { peer: B }));
    assert!(harness.happened(|event| matches!(event, Event::Thawed { .. })));
}

#[test]
fn the_grace_period_begins_again_after_a_suspension() {
    let mut harness = Harness::both();
    harness.disconnect();
    harness.input(A, Input::SuspendCompletions(true));
    harness.run(30_000);
    harness.input(A, Input::SuspendCompletions(false));
    harness.run(11_900);
    assert_eq!(harness.requested_sets, []);
    harness.run(200);
    assert_eq!(harness.requested_sets, [set(&[A])]);
}

#[test]
fn a_replica_that_returns_in_time_stays_in_the_set() {
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.submit(write(1));
    harness.disconnect();
    harness.stalled_tasks.clear(); // The write never reached B's disk.
    harness.stalled.clear();
    harness.submit(flush(2));
    harness.run(1000);
    harness.restart(B, harness.image(B));
    harness.differing.insert((B, 0));
    assert_eq!(harness.completed, []);
    harness.connect();
    harness.completed.sort_unstable();
    assert_eq!(harness.completed, [(1, true), (2, true)]);
    assert_eq!(harness.requested_sets, []);
    let copied = harness
        .sent
        .iter()
        .filter(|message| matches!(message, ToReplica::Copy { .. }))
        .count();
    assert_eq!(copied, 1, "only the missed block is copied");
}

#[test]
fn matching_blocks_are_skipped_and_mismatches_reduce_comparisons() {
    let mut harness = Harness::new(
        replica(A, B, |_| {}),
        replica(B, A, |block| {
            (block.generation, block.consistent) = (0, false)
        }),
    );
    let blocks = SIZE / 65536;
    harness
        .differing
        .extend((20..40).map(|block| (B, block * 65536)));
    harness.promote(A, 1);
    harness.sets(1, &[A], &[A]);
    harness.connect();
    harness.run(200);
    assert!(harness.copies[&A].is_joined(B) && harness.copies[&B].status().consistent);
    let count = |like: fn(&ToReplica) -> bool| {
        harness.sent.iter().filter(|message| like(message)).count() as u64
    };
    let (sent, asked) = (
        count(|message| matches!(message, ToReplica::Copy { .. })),
        count(|message| matches!(message, ToReplica::Check { .. })),
    );
    assert!(
        sent >= 20 && sent < blocks - 20,
        "{sent} of {blocks} blocks were sent, and 20 differ"
    );
    assert!(asked < blocks - 10, "{asked} blocks were compared");
    let differing = |at: u64| {
        harness
            .sent
            .iter()
            .any(|message| matches!(message, ToReplica::Copy { range, .. } if range.at == at))
    };
    assert!((20..40).all(|block| differing(block * 65536)));
}

#[test]
fn a_removed_replica_rejoins_after_resync_and_flush() {
    let mut harness = Harness::both();
    harness.disconnect();
    harness.run(2400); // until a turn in which a busy volume is resynced
    harness.sets(1, &[A], &[A]);
    harness.submit(write(1));
    harness.submit(Request {
        range: range(1 << 20, 65536 * 3),
        ..write(2)
    });
    assert_eq!(harness.completed.len(), 2);
    harness.requested_sets.clear();
    harness.stalled.insert(B);
    harness.connect();
    assert!(
        !harness.copies[&B].status().consistent,
        "the resync target is inconsistent"
    );
    assert_eq!(harness.requested_sets, []);
    harness.submit(write(3));
    assert_eq!(
        harness.completed.last(),
        Some(&(3, true)),
        "B is not in sync yet"
    );
    harness.release(B);
    assert!(harness.copies[&B].status().consistent && harness.copies[&A].is_joined(B));
    assert_eq!(harness.requested_sets, [set(&[A, B])]);
    harness.stalled.insert(B);
    harness.submit(write(4));
    assert_eq!(
        harness.completed.last(),
        Some(&(3, true)),
        "writes wait for B as soon as it is requested (D4)"
    );
    harness.release(B);
    assert_eq!(harness.completed.last(), Some(&(4, true)));
    assert_eq!(
        harness.copies[&A].status().peers[0].2,
        65536,
        "only the write that is not flushed yet is marked"
    );
    harness.run(1200);
    assert_eq!(
        harness.copies[&A].status().peers[0].2,
        0,
        "the periodic flush clears the bit"
    );
    assert_eq!(
        harness.copies[&B].status().peers[0].2,
        0,
        "B clears its bit too"
    );
}

#[test]
fn a_resync_rests_during_the_applications_turn_and_continues_once_they_are_idle() {
    let mut harness = degraded();
    harness.submit(write(1));
    harness.connect();
    assert!(!harness.copies[&A].is_joined(B));
    harness.run(100);
    assert!(harness.copies[&A].is_joined(B));
}

#[test]
fn a_slow_request_keeps_the_volume_in_use_unless_it_waits_for_the_resync() {
    for (is_standby_required, depth) in [(false, 1), (true, 8)] {
        let mut harness = Harness::both();
        harness.stalled.insert(A);
        harness.submit(read(1));
        harness.stalled.remove(&A);
        harness.disconnect();
        if !is_standby_required {
            harness.run(2200);
            harness.sets(1, &[A], &[A]);
        }
        harness.run(100);
        let Role::Primary(primary) = &harness.copies[&A].role else {
            panic!("A is primary");
        };
        assert_eq!(primary.background_depth(harness.now, 8).max(1), depth);
    }
}

#[test]
fn a_slow_resync_throttles_a_burst_of_writes_and_finishes() {
    let mut harness = degraded();
    harness.submit(Request {
        range: range(SIZE / 2, SIZE / 2),
        ..write(0)
    });
    harness
        .differing
        .extend((0..64).map(|block| (B, block * 65536)));
    harness.stalled.insert(B);
    harness.connect();
    for tag in 1..=100 {
        harness.submit(Request {
            range: range((tag % 2) << 20, 1 << 20),
            ..write(tag)
        });
    }
    assert!(harness.completed.len() < 10, "the writers are slowed");

    while !harness.copies[&A].resync_remaining().is_empty() {
        // The link delivers in order, and only data takes time.
        let (node, id, task) = harness.stalled_tasks.pop_front().expect("B has work");
        if matches!(task, DiskTask::Write { .. }) {
            harness.run(300);
        }
        let done = harness.done(node, id, task);
        harness.input(node, done);
    }
    assert!(harness.connected);
    let copied_during_burst = harness.completed.len() < 50;
    assert!(copied_during_burst, "{} writes", harness.completed.len());
    harness.release(B);
    assert!(harness.copies[&A].is_joined(B));
    assert_eq!(harness.completed.len(), 101);
}

#[test]
fn a_slow_resync_throttles_discards() {
    let mut harness = degraded();
    harness.submit(write(0));
    harness.stalled.insert(B);
    harness.connect();
    let op = Op::Write {
        what: WriteKind::Discard,
        durable: false,
    };
    for tag in 1..=100 {
        let range = range(0, SIZE);
        harness.submit(Request { tag, op, range });
    }
    assert_eq!(harness.completed.len(), 1 + 8);

    harness.release(B);
    assert_eq!(harness.completed.len(), 101);
}

#[test]
fn an_unresponsive_replica_is_disconnected() {
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.submit(write(1));
    harness.run(1000);
    assert_eq!(
        harness.copies[&A].status().waits_for,
        Some((B, Duration::from_secs(1)))
    );
    harness.run(1100);
    assert!(harness.happened(|event| *event == Event::TooSlow { peer: B }));
    assert_eq!(
        harness.requested_sets,
        [set(&[A])],
        "a silent link failure costs only one grace period"
    );
    assert!(!harness.connected);
    harness.run(2100);
    assert_eq!(harness.requested_sets.first(), Some(&set(&[A])));
}

#[test]
fn a_takeover_does_not_wait_long_for_the_former_primary() {
    let mut harness = Harness::new(replica(A, B, |_| {}), replica(B, A, |_| {}));
    harness.promote(B, 2);
    harness.sets(2, &[A, B], &[A, B]);
    assert!(!harness.copies[&B].status().serving);
    harness.run(300);
    assert_eq!(harness.requested_sets, [set(&[B])]);
    harness.sets(2, &[B], &[B]);
    assert!(harness.copies[&B].status().serving);
}

#[test]
fn a_takeover_drops_an_unreachable_peer_at_once_and_takes_it_back() {
    let mut harness = Harness::new(replica(A, B, |_| {}), replica(B, A, |_| {}));
    harness.input(A, Input::Unreachable(set(&[B])));
    harness.promote(A, 2);
    harness.sets(2, &[A, B], &[A, B]);
    assert_eq!(harness.requested_sets, [set(&[A])]);
    assert!(
        !harness.copies[&A].status().serving,
        "the voters have not confirmed the request"
    );
    harness.sets(2, &[A], &[A]);
    assert!(harness.copies[&A].status().serving);
    harness.connect();
    harness.run(200);
    assert!(harness.copies[&A].is_joined(B));
}

#[test]
fn a_takeover_waits_only_briefly_for_an_unreachable_peer_whose_connection_is_open() {
    let mut harness = Harness::new(replica(A, B, |_| {}), replica(B, A, |_| {}));
    harness.connect();
    harness.connected = false; // B has lost power, and the connection has not timed out yet.
    harness.input(A, Input::Unreachable(set(&[B])));
    harness.promote(A, 2);
    harness.sets(2, &[A, B], &[A, B]);
    assert!(harness.requested_sets.is_empty());
    harness.run(100);
    assert_eq!(harness.requested_sets, [set(&[A])]);
}

#[test]
fn a_hung_disk_ends_the_term_unless_it_is_the_last_replica() {
    let mut harness = Harness::both();
    harness.stalled.insert(A);
    harness.submit(write(1));
    harness.run(4900);
    assert!(!harness.copies[&A].status().shut_down && harness.copies[&A].promotability().1);
    harness.run(200);
    assert!(harness.happened(|event| matches!(event, Event::DiskHangs { sealed: true, .. })));
    assert_eq!(harness.completed, [(1, false)]);
    assert!(
        !harness.copies[&A].promotability().1,
        "a hung replica is not promotable"
    );
    harness.release(A);
    assert!(harness.copies[&A].promotability().1);

    let mut alone = Harness::both();
    alone.disconnect();
    alone.sets(1, &[A], &[A]);
    alone.stalled.insert(A);
    alone.submit(write(1));
    alone.run(6000);
    assert!(alone.happened(|event| matches!(event, Event::DiskHangs { sealed: false, .. })));
    alone.release(A);
    alone.run(200);
    assert_eq!(alone.completed, [(1, true)]);
}

/// D4: a removal can directly follow an addition, and the voters may process both.
#[test]
fn a_withdrawn_request_applies_until_it_is_processed() {
    let mut harness = Harness::both();
    harness.disconnect();
    harness.run(2100);
    harness.sets(1, &[A], &[A]);
    harness.connect();
    harness.run(200);
    assert_eq!(
        harness.requested_sets,
        [set(&[A]), set(&[A, B])],
        "B is up to date again"
    );
    harness.disconnect();
    harness.run(2100);
    assert_eq!(harness.requested_sets.last(), Some(&set(&[A])));
    harness.submit(write(1));
    let reported = |set_request| Input::AckSet {
        epoch: Epoch(1),
        set_request,
        acks: set(&[A]),
        chosen: set(&[A]),
    };
    let [.., before, joins, leaves] = harness.request_numbers[..] else {
        panic!("expected at least three requests")
    };
    assert_eq!(
        harness.requested_sets[harness.requested_sets.len() - 2],
        set(&[A, B])
    );
    harness.input(A, reported(before));
    assert!(
        harness.completed.is_empty(),
        "both requests are still in flight"
    );
    harness.input(A, reported(joins));
    assert!(leaves > joins);
    assert_eq!(harness.completed, [(1, true)]);
}

#[test]
fn a_replica_that_works_off_a_backlog_is_not_overdue() {
    use crate::primary::{Peer, PeerState};
    let (at, grace) = (Duration::from_secs, Duration::from_secs(2));
    let mut peer = Peer::new(at(0), false);
    peer.step = PeerState::Joined;
    (1..=3).for_each(|number| peer.record_write(number, at(10), 4096));
    peer.record_write(4, at(11), 4096);
    peer.record_ack(4, at(11));
    assert!(peer.is_overdue(at(12), grace), "older writes are stuck");
    peer.record_ack(1, at(12));
    assert!(!peer.is_overdue(at(13), grace));
    assert!(peer.is_overdue(at(14), grace), "progress has stopped");
    peer.record_ack(2, at(29));
    assert!(peer.is_overdue(at(30), grace), "the total wait is bounded");
}

#[test]
fn a_checkpoint_request_is_withdrawn_after_another_volume_has_removed_the_replica() {
    let mut harness = Harness::both();
    harness.run(17_000);
    assert!(harness.noted > Checkpoint::default() && harness.requested_sets.is_empty());
    harness.disconnect();
    harness.run(1900);
    // The lease client keeps B in the acknowledgement set for as long as the last request names it.
    harness.sets(1, &[A, B], &[A]);
    harness.run(300);
    assert_eq!(harness.requested_sets, [set(&[A])]);
}
