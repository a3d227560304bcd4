//! Saving a replica's own version before it is overwritten (R14).

use super::*;

fn saves(harness: &Harness) -> Vec<(NodeId, u64)> {
    let save = |(node, task): &(NodeId, DiskTask)| match task {
        DiskTask::Save { range, .. } => Some((*node, range.at)),
        _ => None,
    };
    harness.tasks.iter().filter_map(save).collect()
}

/// Returns a pair in which A is the only in-sync replica.
fn alone() -> Harness {
    let mut harness = Harness::both();
    harness.disconnect();
    harness.run(2100);
    harness.sets(1, &[A], &[A]);
    harness
}

/// Makes B primary without A, whose first block differs.
fn take_over(harness: &mut Harness) {
    harness.disconnect();
    harness.input(A, Input::Demote);
    harness.promote(B, 2);
    harness.sets(2, &[B], &[B]);
    harness.input(B, Input::Request(write(9)));
    harness.differing.insert((A, 0));
    harness.tasks.clear();
}

#[test]
fn a_diverged_primary_is_not_overwritten_until_it_is_saved() {
    let mut harness = alone();
    harness.submit(write(1));
    take_over(&mut harness);
    harness.restart(A, harness.image(A));
    harness.disk_is_full = true;
    harness.connect();
    assert_eq!(saves(&harness), [(A, 0)]);
    assert!(!harness.connected);
    assert!(
        !harness
            .tasks
            .iter()
            .any(|(_, task)| matches!(task, DiskTask::Write { .. }))
    );

    harness.disk_is_full = false;
    harness.connect();
    assert!(harness.copies[&B].is_joined(A));
    harness.input(B, Input::Request(write(10)));
    assert_eq!(saves(&harness), [(A, 0), (A, 0)]);
}

#[test]
fn an_ordinary_failover_saves_nothing() {
    let mut harness = alone();
    harness.submit(write(1));
    harness.connect();
    harness.run(1200);
    harness.sets(1, &[A, B], &[A, B]);
    harness.disconnect();
    harness.submit(write(2));
    take_over(&mut harness);
    harness.connect();
    assert!(harness.copies[&B].is_joined(A));
    assert_eq!(saves(&harness), []);
}

#[test]
fn the_first_write_without_a_peer_waits_for_the_superblock() {
    let mut harness = Harness::both();
    harness.submit(write(1));
    harness.disconnect();
    harness.run(2100);
    harness.sets(1, &[A], &[A]);
    harness.metadata = Some((A, Vec::new()));
    harness.submit(write(2));
    assert_eq!(harness.completed, [(1, true)]);

    for id in harness.metadata.take().unwrap().1 {
        harness.input(A, Input::Done { id, ok: true });
    }
    assert_eq!(harness.completed, [(1, true), (2, true)]);
}

#[test]
fn verification_resyncs_only_what_the_standby_has_saved() {
    for (disk_is_full, marked) in [(false, 1 << 3), (true, 0)] {
        let mut harness = Harness::both();
        harness.disk_is_full = disk_is_full;
        harness.differing.insert((B, 3 * 65536));
        harness.input(A, Input::Verify);
        assert_eq!(saves(&harness), [(B, 3 * 65536)]);
        assert_eq!(harness.copies[&A].marked(B, 0), marked);
        assert!(harness.happened(|event| matches!(event, Event::Verified { missed, .. } if missed.contains(B) == disk_is_full)));
    }
}
