//! A quiesced daemon restarts without a resync.

use super::*;

/// Returns the number of blocks in the latest resync.
fn to_copy(harness: &Harness) -> Option<u64> {
    harness
        .events
        .iter()
        .rev()
        .find_map(|(_, event)| match event {
            Event::ResyncBegins { blocks, .. } => Some(*blocks),
            _ => None,
        })
}

fn other(tag: u64) -> Request {
    Request {
        range: range(1 << 20, 4096),
        ..write(tag)
    }
}

#[test]
fn a_standby_restarts_without_a_resync() {
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.submit(write(1));
    harness.input(B, Input::Quiesce);
    harness.submit(other(2));
    assert_eq!(
        (
            harness.completed.len(),
            harness.connected,
            harness.copies[&B].is_quiesced()
        ),
        (0, true, false)
    );
    harness.release(B);
    assert_eq!(
        harness.completed,
        [(1, true)],
        "pending writes complete and new ones are held"
    );
    assert!(harness.copies[&B].is_quiesced() && !harness.connected);
    harness.connect();
    assert!(
        !harness.copies[&A].is_joined(B),
        "a quiesced daemon accepts no session"
    );
    harness.disconnect();
    harness.restart(B, harness.image(B));
    harness.connect();
    assert_eq!(
        (to_copy(&harness), &harness.completed[..]),
        (Some(0), &[(1, true), (2, true)][..])
    );
    assert_eq!(harness.requested_sets, [], "the in-sync set is unchanged");
}

#[test]
fn a_primary_quiesces_with_clean_bitmaps() {
    let mut harness = Harness::both();
    harness.submit(write(1));
    assert_ne!(harness.copies[&A].marked(B, 0), 0);
    harness.stalled.insert(A);
    harness.submit(other(2));
    harness.input(A, Input::Quiesce);
    harness.submit(write(3));
    assert!(!harness.copies[&A].is_quiesced());
    while harness.stalled.contains(&A) || !harness.stalled_tasks.is_empty() {
        harness.release(A);
    }
    assert_eq!(
        harness.completed,
        [(1, true), (2, true)],
        "held requests are left to the next daemon"
    );
    assert!(harness.copies[&A].is_quiesced());
    assert_eq!(
        [
            harness.copies[&A].marked(B, 0),
            harness.copies[&B].marked(A, 0)
        ],
        [0, 0]
    );
}

#[test]
fn quiescing_a_stalled_standby_times_out() {
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.submit(write(1));
    harness.input(B, Input::Quiesce);
    harness.run(400);
    assert!(harness.connected);
    harness.run(200);
    assert!(!harness.connected && !harness.copies[&B].is_quiesced());
    harness.stalled_tasks.clear();
    harness.stalled.clear();
    harness.restart(B, harness.image(B));
    harness.differing.insert((B, 0));
    harness.connect();
    assert_eq!(
        (to_copy(&harness), &harness.completed[..]),
        (Some(1), &[(1, true)][..]),
        "the unconfirmed block is resynced"
    );
}
