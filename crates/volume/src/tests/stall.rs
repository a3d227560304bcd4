//! A disk that stalls causes a failover only if that helps.

use super::*;

fn has_given_up(harness: &Harness) -> bool {
    harness.copies[&A].status().shut_down
}

/// Returns a pair whose primary waits for its disk with one write.
fn stalled_primary() -> Harness {
    let mut harness = Harness::both();
    harness.stalled.insert(A);
    harness.submit(write(1));
    harness
}

fn release_metadata(harness: &mut Harness) {
    let (node, ids) = harness.metadata.take().unwrap();
    for id in ids {
        harness.input(node, Input::Done { id, ok: true });
    }
}

#[test]
fn writes_wait_while_no_node_may_take_over() {
    let mut harness = stalled_primary();
    harness.input(A, Input::MayFailOver(false));
    harness.run(600_000);
    assert!(harness.copies[&A].seeks_successor());
    let is_stall = |(_, event): &&(NodeId, Event)| matches!(event, Event::DiskHangs { .. });
    assert_eq!(harness.events.iter().filter(is_stall).count(), 1);

    harness.release(A);
    harness.run(100);
    assert_eq!(harness.completed, [(1, true)]);
    assert!(harness.requested_sets.is_empty() && !harness.copies[&A].seeks_successor());
}

#[test]
fn a_successor_that_appears_takes_over_after_a_timeout() {
    let mut harness = stalled_primary();
    harness.input(A, Input::MayFailOver(false));
    harness.run(60_000);
    harness.input(A, Input::MayFailOver(true));
    harness.run(4900);
    assert!(!has_given_up(&harness));
    harness.run(200);
    assert!(has_given_up(&harness));
}

#[test]
fn a_standby_that_stalls_too_is_no_successor() {
    for delay in [0, 1000, 4000] {
        let mut harness = Harness::both();
        harness.stalled.insert(A);
        harness.submit(read(1)); // The standby receives nothing that it could be late with.
        harness.run(delay);
        harness.metadata = Some((B, Vec::new()));
        harness.run(60_000);
        release_metadata(&mut harness);
        harness.run(3000);
        harness.release(A);
        assert_eq!(harness.completed, [(1, true)], "{delay}");
    }
}

#[test]
fn a_standby_whose_removal_is_not_recorded_yet_is_no_successor() {
    let mut harness = stalled_primary();
    harness.disconnect();
    harness.run(2100);
    assert_eq!(harness.requested_sets, [NodeSet::only(A)]);
    harness.run(60_000);
    assert!(!has_given_up(&harness));
}

#[test]
fn a_stall_that_blocks_no_request_gets_more_time() {
    for (request, limit) in [(write(100), 5000), (read(100), 65_000)] {
        let mut harness = Harness::both();
        harness.metadata = Some((A, Vec::new()));
        harness.input(A, Input::Checkpoint);
        for tag in 0..60 {
            harness.submit(read(tag));
            harness.run(1000);
        }
        assert!(!harness.copies[&A].promotability().1);

        harness.submit(request);
        harness.run(limit - 100);
        assert!(!has_given_up(&harness));
        harness.run(200);
        assert!(has_given_up(&harness));
    }
}

#[test]
fn a_disk_that_completes_other_writes_gets_ten_timeouts() {
    let mut harness = stalled_primary();
    harness.stalled.clear();
    for tag in 2..52 {
        assert!(harness.copies[&A].promotability().1 && !has_given_up(&harness));
        let range = range(tag * 4096, 4096);
        harness.submit(Request {
            range,
            ..write(tag)
        });
        harness.run(1000);
    }
    assert!(has_given_up(&harness));
}

/// Returns a pair whose standby has stopped completing anything, with a write of `len` bytes.
fn stalled_standby(len: u64) -> Harness {
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.submit(Request {
        range: range(0, len),
        ..write(1)
    });
    harness
}

fn is_dropped(harness: &Harness) -> bool {
    harness.happened(|event| *event == Event::TooSlow { peer: B })
}

#[test]
fn a_standby_under_load_gets_the_disk_timeout() {
    let mut harness = stalled_standby(2 << 20);
    harness.run(4700);
    assert!(!is_dropped(&harness));
    harness.run(400);
    assert!(is_dropped(&harness));

    let mut harness = stalled_standby(2 << 20);
    harness.run(4700);
    harness.release(B);
    harness.run(10_000);
    assert_eq!(harness.completed, [(1, true)]);
    assert!(!is_dropped(&harness));
}

#[test]
fn many_small_writes_are_a_load_too() {
    let mut harness = stalled_standby(4096);
    for tag in 2..=16 {
        let range = range(tag * 4096, 4096);
        harness.submit(Request {
            range,
            ..write(tag)
        });
    }
    harness.run(4700);
    assert!(!is_dropped(&harness));
}

#[test]
fn a_disk_that_works_for_other_programs_does_not_hang() {
    for (mut harness, node) in [(stalled_primary(), A), (stalled_standby(4096), B)] {
        for _ in 0..12 {
            harness.run(1000);
            harness.input(node, Input::DiskIsBusy);
        }
        assert!(!has_given_up(&harness) && !is_dropped(&harness));
        harness.run(5200);
        assert!(has_given_up(&harness) || is_dropped(&harness));
    }
}

#[test]
fn a_standby_that_is_silent_or_not_under_load_gets_only_the_grace_period() {
    for (len, is_connected) in [(4096, true), (2 << 20, false)] {
        let mut harness = stalled_standby(len);
        harness.connected = is_connected;
        harness.run(2100);
        assert!(is_dropped(&harness), "{len}");
    }
}

#[test]
fn a_resync_uses_long_requests_only_while_the_volume_is_idle() {
    for is_in_use in [false, true] {
        let size = 64 << 20;
        let resize = |block: &mut Superblock| block.size = size;
        let blank = |block: &mut Superblock| {
            (block.size, block.generation, block.consistent) = (size, 0, false);
        };
        let mut harness = Harness::new(
            replica_with_capacity(A, B, size, resize),
            replica_with_capacity(B, A, size, blank),
        );
        harness.promote(A, 1);
        harness.sets(1, &[A], &[A]);
        if is_in_use {
            harness.submit(read(1));
        }
        harness.connect();
        assert!(harness.copies[&A].is_joined(B));

        let lengths = harness.sent.iter().filter_map(|message| match message {
            ToReplica::Check { range, .. } | ToReplica::Copy { range, .. } => Some(range.len),
            _ => None,
        });
        let longest = if is_in_use { 64 << 10 } else { 512 << 10 };
        assert_eq!(
            (lengths.clone().max(), lengths.sum()),
            (Some(longest), size)
        );
    }
}
