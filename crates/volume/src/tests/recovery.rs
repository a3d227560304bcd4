//! R13: the resync of an intact pair.

use super::*;
use crate::recovery::WRITES_MAX;

const BLOCK: u64 = 65536;
/// The number of blocks in the volume's only extent.
const ALL: u64 = 64;

fn write_block(block: u64) -> Request {
    Request {
        range: range(block * BLOCK, 4096),
        ..write(block)
    }
}

/// Returns a pair that has completed writes to blocks 1 to 3, and has not flushed them.
fn busy() -> Harness {
    let mut harness = Harness::both();
    harness.run(100);
    (1..=3).for_each(|block| harness.submit(write_block(block)));
    harness
}

/// Starts a write to block 9 that stays incomplete on `node`.
fn stall_write(harness: &mut Harness, node: NodeId) {
    harness.stalled.insert(node);
    harness.submit(write_block(9));
}

/// Kills the engine of `node` and starts another, which finds the extent hot. `change` edits the stored superblock.
fn crash_with(harness: &mut Harness, node: NodeId, change: impl Fn(&mut (u64, Superblock))) {
    let record = harness.records.remove(&node).unwrap_or_default();
    let mut image = harness.image(node);
    change(&mut image);
    let old = &harness.copies[&node];
    let config = VolumeConfig {
        incarnation: old.config.incarnation + 1,
        ..old.config.clone()
    };
    let mut volume = Volume::new(
        config,
        harness.now,
        image,
        DirtyBitmaps::new(old.shape, 1, |_, _| None),
    );
    volume.recover(&record);
    harness.copies.insert(node, volume);
    harness.stalled.remove(&node);
    harness.stalled_tasks.retain(|(of, ..)| *of != node);
    harness.disconnect();
    harness.input(node, Input::Tick);
}

fn crash(harness: &mut Harness, node: NodeId) {
    crash_with(harness, node, |_| {});
}

/// Reconnects with A as primary in `epoch`, and returns the number of blocks in the resync.
fn resync(harness: &mut Harness, epoch: u64) -> u64 {
    harness.events.clear();
    harness.connect();
    harness.promote(A, epoch);
    harness.sets(epoch, &[A, B], &[A, B]);
    let blocks = |(_, event): &(NodeId, Event)| match event {
        Event::ResyncBegins { blocks, .. } => Some(*blocks),
        _ => None,
    };
    harness.events.iter().find_map(blocks).expect("a resync")
}

#[test]
fn only_incomplete_writes_are_resynced_after_a_crash() {
    for crashed in [&[A][..], &[B], &[A, B]] {
        let mut harness = busy();
        stall_write(&mut harness, crashed[0]);
        harness.differing.insert((B, 9 * BLOCK));
        crashed.iter().for_each(|node| crash(&mut harness, *node));
        assert_eq!(resync(&mut harness, 1), 1, "{crashed:?}");
        let copies = |message: &ToReplica| matches!(message, ToReplica::Copy { range, .. } if range.at == 9 * BLOCK);
        assert!(harness.sent.iter().any(copies) && harness.copies[&A].is_joined(B));
    }
}

#[test]
fn skipped_blocks_stay_dirty_until_both_sides_have_flushed() {
    let mut harness = busy();
    crash(&mut harness, A);
    harness.stalled.insert(A);
    assert_eq!(resync(&mut harness, 1), 0);
    assert_eq!(
        (
            harness.copies[&A].marked(B, 0),
            harness.copies[&B].marked(A, 0)
        ),
        (u64::MAX, 0b1110)
    );
    harness.release(A);
    assert_eq!(
        (
            harness.copies[&A].marked(B, 0),
            harness.copies[&B].marked(A, 0)
        ),
        (0, 0)
    );
}

#[test]
fn a_flush_with_an_unknown_outcome_adds_the_unflushed_writes() {
    let fua = Request {
        op: Op::Write {
            what: WriteKind::Data,
            durable: true,
        },
        ..write_block(3)
    };
    for (node, request) in [(A, flush(7)), (B, flush(7)), (A, fua), (B, fua)] {
        let mut harness = busy();
        harness.stalled.insert(node);
        harness.submit(request);
        crash(&mut harness, node);
        assert_eq!(resync(&mut harness, 1), 3, "{node:?} {request:?}");
    }
}

/// Crashes the primary during a flush and a write to block 0, and repeats the flush after the resync.
fn repeat_flush(differing_blocks: &[u64]) -> Harness {
    let mut harness = busy();
    harness.stalled.insert(A);
    harness.submit(flush(7));
    harness.submit(write_block(0));
    crash(&mut harness, A);
    harness
        .differing
        .extend(differing_blocks.iter().map(|block| (A, block * BLOCK)));
    resync(&mut harness, 1);
    harness.submit(flush(7));
    harness
}

#[test]
fn a_repeated_flush_fails_if_completed_writes_were_lost() {
    let harness = repeat_flush(&[0, 2, 3]);
    assert_eq!(harness.completed.last(), Some(&(7, false)));
    assert!(harness.happened(|event| *event == Event::DiskFailed));
    assert!(harness.copies[&B].status().consistent);
    let overwrites =
        |message: &ToReplica| matches!(message, ToReplica::Copy { range, .. } if range.at > 0);
    assert!(!harness.sent.iter().any(overwrites));
}

#[test]
fn a_repeated_flush_succeeds_if_only_incomplete_writes_differ() {
    assert_eq!(repeat_flush(&[0]).completed.last(), Some(&(7, true)));
}

#[test]
fn a_missing_or_stale_record_causes_a_full_comparison() {
    for node in [A, B] {
        let mut harness = busy();
        harness.records.remove(&node);
        crash(&mut harness, node);
        assert_eq!(resync(&mut harness, 1), ALL, "a reboot");

        let mut harness = busy();
        crash_with(&mut harness, node, |(sequence, _)| *sequence += 1);
        assert_eq!(
            resync(&mut harness, 1),
            ALL,
            "another program wrote the superblock"
        );

        let mut harness = busy();
        crash_with(&mut harness, node, |(_, block)| {
            _ = block.history.starts.enter(77)
        });
        assert_eq!(resync(&mut harness, 1), ALL, "another engine ran");

        let mut harness = busy();
        crash(&mut harness, node);
        crash(&mut harness, node);
        assert_eq!(resync(&mut harness, 1), ALL, "a second crash");
    }
    let mut harness = busy();
    harness.now += Duration::from_millis(2001);
    crash(&mut harness, A);
    assert_eq!(resync(&mut harness, 1), ALL, "a late restart");
}

#[test]
fn a_disk_error_causes_a_full_comparison() {
    let mut harness = busy();
    harness.stalled.insert(B); // Only the flush fails, and not the superblock that it requires.
    harness.submit(flush(7));
    harness.failing.insert(B);
    harness.release(B);
    harness.failing.clear();
    crash(&mut harness, B);
    assert_eq!(resync(&mut harness, 1), ALL);
}

#[test]
fn a_new_epoch_causes_a_full_comparison() {
    let mut harness = busy();
    crash(&mut harness, A);
    assert_eq!(resync(&mut harness, 2), ALL);
}

#[test]
fn an_interrupted_resync_is_repeated_in_full() {
    let mut harness = busy();
    stall_write(&mut harness, B);
    crash(&mut harness, B);
    harness.stalled.insert(B);
    assert_eq!(resync(&mut harness, 1), 1);
    crash(&mut harness, B);
    assert_eq!(resync(&mut harness, 1), ALL);
}

#[test]
fn more_writes_than_the_record_holds_cause_a_full_comparison() {
    let mut harness = busy();
    stall_write(&mut harness, B);
    harness.stalled.clear();
    for tag in 100..100 + WRITES_MAX as u64 {
        harness.submit(write(tag));
    }
    harness.run(100);
    crash(&mut harness, A);
    harness.release(B);
    assert_eq!(resync(&mut harness, 1), ALL);
}

#[test]
fn a_pair_is_intact_only_after_both_sides_have_flushed() {
    let mut harness = busy();
    crash(&mut harness, A);
    harness.stalled.insert(A);
    assert_eq!(resync(&mut harness, 1), 0);
    assert!(harness.copies[&A].is_joined(B));
    harness.disconnect();
    assert_eq!(resync(&mut harness, 1), ALL);
}

/// Reconnects with a backlog of `blocks` writes, of which B then completes one in every `pace_ms`. Returns the whole
/// seconds after which A gives up on B, if it does.
fn seconds_until_removal(blocks: u64, pace_ms: u64, is_intact: bool) -> Option<u64> {
    let mut harness = busy();
    harness.connected = false; // The backlog is lost with the connection.
    for block in 10..10 + blocks {
        harness.submit(write_block(block));
        harness.differing.insert((B, block * BLOCK));
    }
    if !is_intact {
        harness.restart(B, harness.image(B));
    }
    harness.stalled.insert(B);
    harness.connect();

    let began = harness.now;
    while let Some((node, id, task)) = harness.stalled_tasks.pop_front() {
        if matches!(task, DiskTask::Write { .. }) {
            harness.run(pace_ms);
        }
        if !harness.requested_sets.is_empty() {
            return Some(harness.now.saturating_sub(began).as_secs());
        }
        let done = harness.done(node, id, task);
        harness.input(node, done);
    }
    assert_eq!(harness.completed.len() as u64, 3 + blocks);
    None
}

#[test]
fn a_backlog_gets_the_same_time_after_a_change_of_link() {
    assert_eq!(seconds_until_removal(30, 200, true), None);
    assert_eq!(seconds_until_removal(50, 500, true), Some(20));
    assert_eq!(seconds_until_removal(30, 2500, true), Some(2));
    assert_eq!(seconds_until_removal(30, 200, false), Some(2));
}
