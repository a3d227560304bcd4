//! Counts the disk operations that writes to unmarked extents cost (R4, R11).
//!
//! Both disks work in rounds. A round completes everything that was in flight when it began, so the number of rounds is
//! the number of serial operations.

use super::*;
use hotspare_core::rng::Rng;

const LARGE: u64 = 200 << 30;

/// The number of rounds, and the operations of each kind on A and on B.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Cost {
    rounds: u64,
    pages: [u64; 2],
    superblocks: [u64; 2],
    flushes: [u64; 2],
}

fn large_pair() -> Harness {
    let large = |me, other| replica_with_capacity(me, other, LARGE, |block| block.size = LARGE);
    let mut harness = Harness::new(large(A, B), large(B, A));
    harness.connect();
    harness.promote(A, 1);
    harness.sets(1, &[A, B], &[A, B]);
    harness.collected = Some(Vec::new());
    harness
}

/// Runs one round, and returns the number of operations on the busier disk.
fn run_round(harness: &mut Harness, cost: &mut Cost) -> u32 {
    let mut operations = [0; 2];
    cost.rounds += 1;
    for (node, command) in harness.collected.replace(Vec::new()).unwrap() {
        let disk = usize::from(node == B);
        operations[disk] += 1;
        let id = match command {
            Command::Meta { id, at, .. } if at < 2 * layout::METADATA_BLOCK as u64 => {
                cost.superblocks[disk] += 1;
                id
            }
            Command::Meta { id, .. } => {
                cost.pages[disk] += 1;
                id
            }
            Command::Disk { id, task } => {
                cost.flushes[disk] += u64::from(task == DiskTask::Flush);
                id
            }
            other => unreachable!("{other:?} is not collected"),
        };
        harness.input(node, Input::Done { id, ok: true });
    }
    operations[0].max(operations[1])
}

/// Returns the cost of a request until its completion.
fn cost_of(harness: &mut Harness, request: Request) -> Cost {
    let mut cost = Cost::default();
    harness.submit(request);
    while !harness.completed.contains(&(request.tag, true)) {
        assert!(run_round(harness, &mut cost) > 0, "the request is stuck");
    }
    cost
}

fn cost(rounds: u64, pages: u64, superblocks: u64, flushes: u64) -> Cost {
    Cost {
        rounds,
        pages: [pages; 2],
        superblocks: [superblocks; 2],
        flushes: [flushes; 2],
    }
}

fn fua(tag: u64) -> Request {
    let op = Op::Write {
        what: WriteKind::Data,
        durable: true,
    };
    Request { op, ..write(tag) }
}

/// Writes to random blocks for 20 s, and returns the number of writes and their cost. A round takes 1 ms, or longer if
/// it would exceed 3,000 operations per second.
fn write_randomly(depth: u64) -> (u64, Cost) {
    let mut harness = large_pair();
    let mut rng = Rng::new(1);
    let mut cost = Cost::default();
    let mut submitted = 0;
    let mut next_tick = harness.now;
    let end = harness.now + Duration::from_secs(20);
    while harness.now < end {
        while submitted < harness.completed.len() as u64 + depth {
            submitted += 1;
            let range = range(rng.below(LARGE / 4096) * 4096, 4096);
            harness.submit(Request {
                range,
                ..write(submitted)
            });
        }
        let operations = run_round(&mut harness, &mut cost);
        harness.now += Duration::from_secs(1) * operations.max(3) / 3000;
        if harness.now >= next_tick {
            next_tick = harness.now + Duration::from_millis(50);
            harness.input(A, Input::Tick);
            harness.input(B, Input::Tick);
        }
    }
    let at_risk = harness.copies[&A].status().crash_resync_bytes >> 20;
    let writes = harness.completed.len() as u64;
    println!("depth {depth}: {writes} writes, {cost:?}, {at_risk} MiB to compare after a crash");
    (writes, cost)
}

#[test]
fn the_cost_of_a_cold_write() {
    let mut harness = large_pair();
    assert_eq!(cost_of(&mut harness, write(1)), cost(2, 1, 0, 0));
    assert_eq!(cost_of(&mut harness, flush(2)), cost(1, 0, 1, 1));
    assert_eq!(cost_of(&mut harness, write(3)), cost(1, 0, 0, 0), "hot");
    assert_eq!(cost_of(&mut large_pair(), fua(1)), cost(2, 1, 1, 0));
}

#[test]
fn durable_data_waits_for_a_superblock_that_follows_its_intent() {
    for node in [A, B] {
        for requests in [&[write(1), flush(2)][..], &[fua(2)], &[write(1), fua(2)]] {
            let mut harness = Harness::both();
            harness.metadata = Some((node, Vec::new()));
            let stalled =
                |harness: &mut Harness| harness.metadata.as_mut().unwrap().1.pop().unwrap();
            harness.submit(requests[0]);
            let id = stalled(&mut harness);
            let before = harness.copies[&node].mark();
            harness.input(node, Input::Done { id, ok: true });
            requests[1..].iter().for_each(|it| harness.submit(*it));
            for ok in [false, true] {
                assert!(!harness.completed.iter().any(|(tag, _)| *tag == 2));
                let id = stalled(&mut harness);
                harness.input(node, Input::Done { id, ok });
            }
            assert_eq!(harness.completed.last(), Some(&(2, true)));
            assert!(harness.copies[&node].mark() > before);
        }
    }
}

#[test]
fn a_fua_write_to_a_hot_extent_does_not_wait_for_the_intents_of_others() {
    let mut harness = large_pair();
    cost_of(&mut harness, fua(1));
    let range = range(8 << 20, 4096);
    cost_of(&mut harness, Request { range, ..write(2) });
    assert_eq!(cost_of(&mut harness, fua(3)), cost(1, 0, 0, 0));
}

#[test]
fn a_peer_of_an_older_release_sets_its_intent_when_the_write_arrives() {
    let mut harness = large_pair();
    harness.collected = None;
    harness.accepts_intents = false;
    harness.connect();
    harness.collected = Some(Vec::new());
    assert_eq!(cost_of(&mut harness, write(1)).rounds, 3);
    assert!(
        !harness
            .sent
            .iter()
            .any(|it| matches!(it, ToReplica::Intent { .. }))
    );
}

#[test]
fn an_intent_without_a_write_cools_and_an_invalid_one_is_ignored() {
    let mut harness = Harness::both();
    let at_risk = |harness: &Harness| harness.copies[&B].status().crash_resync_bytes;
    for (range, expected) in [
        (range(0, 0), 0),
        (range(SIZE, 512), 0),
        (range(0, 512), SIZE),
    ] {
        let message = ToReplica::Intent { range };
        let session = harness.session;
        harness.input(
            B,
            Input::FromPrimary {
                peer: A,
                session,
                message,
                bytes: 0,
            },
        );
        assert_eq!(at_risk(&harness), expected);
    }
    harness.run(6100);
    assert_eq!(at_risk(&harness), 0);
}

#[test]
fn the_cost_of_scattered_writes() {
    for (depth, metadata_percent) in [(1, 120), (32, 50)] {
        let (writes, cost) = write_randomly(depth);
        for disk in 0..2 {
            assert!(100 * (cost.pages[disk] + cost.superblocks[disk]) <= metadata_percent * writes);
        }
    }
}
