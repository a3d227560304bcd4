//! Online resize.

use super::*;

const ROOM: u64 = SIZE * 3;

/// Both replicas have spare capacity, B less than the primary A.
fn with_spare_capacity() -> Harness {
    let mut harness = Harness::new(
        replica_with_capacity(A, B, ROOM, |_| {}),
        replica_with_capacity(B, A, SIZE * 2, |_| {}),
    );
    harness.connect();
    harness.promote(A, 1);
    harness.sets(1, &[A, B], &[A, B]);
    harness
}

fn beyond(tag: u64) -> Request {
    Request {
        range: range(SIZE, 4096),
        ..write(tag)
    }
}

#[test]
fn the_volume_grows_to_the_smallest_capacity_over_zeroed_space() {
    let mut harness = with_spare_capacity();
    harness.submit(beyond(1));
    assert_eq!(harness.completed, [(1, false)], "not yet");
    harness.tasks.clear();
    harness.stalled.insert(B);
    harness.input(A, Input::Grow);
    assert!(harness.happened(|event| *event
        == Event::GrowthBegins {
            from: SIZE,
            to: SIZE * 2
        }));
    while !harness.stalled_tasks.is_empty() {
        harness.release(B);
        harness.stalled.insert(B);
    }
    assert!(harness.happened(|event| *event == Event::Grown { size: SIZE * 2 }));
    let zeroed = |of: NodeId| -> u64 {
        let discards = harness.tasks.iter().filter_map(|(node, task)| match task {
            DiskTask::Write {
                what: WriteKind::Discard,
                range,
                ..
            } if *node == of => Some(range.len),
            _ => None,
        });
        discards.sum()
    };
    assert_eq!((zeroed(A), zeroed(B)), (SIZE, SIZE));
    assert_eq!(
        [A, B].map(|node| harness.copies[&node].status().size),
        [SIZE * 2; 2]
    );
    harness.stalled.clear();
    harness.submit(beyond(2));
    assert_eq!(harness.completed.last(), Some(&(2, true)));
    assert!(
        harness.completed.iter().all(|(tag, _)| *tag <= 2),
        "internal requests are not reported"
    );
    harness.input(A, Input::Grow);
    assert_eq!(
        harness.last_event(A),
        Some(Event::NotGrown {
            why: ResizeError::NoCapacity(B)
        })
    );
}

#[test]
fn a_disconnect_aborts_the_resize_before_the_size_changes() {
    let mut harness = with_spare_capacity();
    harness.stalled.insert(B);
    harness.input(A, Input::Grow);
    harness.submit(beyond(1));
    harness.disconnect();
    harness.run(100);
    assert!(harness.happened(|event| *event
        == Event::NotGrown {
            why: ResizeError::Missing(B)
        }));
    assert_eq!(
        (
            harness.completed.as_slice(),
            harness.copies[&A].status().size
        ),
        ([(1, false)].as_slice(), SIZE)
    );
    harness.input(A, Input::Grow);
    assert_eq!(
        harness.last_event(A),
        Some(Event::NotGrown {
            why: ResizeError::Missing(B)
        })
    );
    harness.release(B);
    harness.connect();
    harness.run(200);
    assert!(
        harness.copies[&A].is_joined(B),
        "zeroed space beyond the end does not block the join"
    );
    assert!(
        harness.copies[&A].marked(B, 1) != 0,
        "the space stays dirty for the next resize"
    );
    assert_eq!(
        harness.copies[&A].status().peers,
        [(B, true, 0)],
        "the exposed range is clean"
    );
    harness.input(A, Input::Grow);
    assert_eq!(harness.last_event(A), Some(Event::Grown { size: SIZE * 2 }));
    harness.run(100);
    assert_eq!(harness.copies[&A].marked(B, 1), 0);
}

#[test]
fn the_last_partial_block_is_resynced_whole() {
    let uneven =
        |me, other, room| replica_with_capacity(me, other, room, |block| block.size = SIZE + 512);
    let mut harness = Harness::new(uneven(A, B, ROOM), uneven(B, A, SIZE * 2));
    harness.connect();
    harness.promote(A, 1);
    harness.sets(1, &[A, B], &[A, B]);
    harness.disconnect();
    harness.run(2500);
    harness.sets(1, &[A], &[A]);
    harness.submit(Request {
        range: range(SIZE, 512),
        ..write(1)
    });
    assert!(harness.copies[&A].marked(B, 1) != 0);
    harness.tasks.clear();
    harness.connect();
    harness.run(200);
    let whole = |(node, task): &(NodeId, DiskTask)| {
        *node == A
            && matches!(task, DiskTask::Digest { range } | DiskTask::Read { range, .. } if *range == self::range(SIZE, 65536))
    };
    assert!(harness.tasks.iter().any(whole), "{:?}", harness.tasks);
    harness.run(2000);
    assert_eq!(
        (
            harness.copies[&A].is_joined(B),
            harness.copies[&A].marked(B, 1)
        ),
        (true, 0)
    );
}

#[test]
fn a_former_candidate_does_not_block_the_resize() {
    let mut harness = with_spare_capacity();
    harness.disconnect();
    harness.copies.get_mut(&A).unwrap().config.others.clear();
    harness.run(2500);
    harness.sets(1, &[A], &[A]);
    harness.input(A, Input::Grow);
    assert_eq!(harness.last_event(A), Some(Event::Grown { size: ROOM }));
}

#[test]
fn a_standby_adopts_the_size_of_the_primary() {
    for (mine, room) in [(SIZE * 2, ROOM), (SIZE / 2, SIZE)] {
        let mut harness = Harness::new(
            replica(A, B, |_| {}),
            replica_with_capacity(B, A, room, |block| block.size = mine),
        );
        harness.connect();
        harness.promote(A, 1);
        harness.sets(1, &[A, B], &[A, B]);
        assert_eq!(harness.copies[&B].status().size, SIZE);
        assert!(harness.copies[&A].is_joined(B));
    }
    let mut harness = Harness::new(
        replica(A, B, |_| {}),
        replica_with_capacity(B, A, SIZE - 4096, |block| block.size = SIZE - 4096),
    );
    harness.connect();
    harness.promote(A, 1);
    harness.sets(1, &[A, B], &[A, B]);
    assert_eq!(
        harness.last_event(A),
        Some(Event::Refused {
            peer: B,
            why: SessionRefusal::NoCapacity(SIZE - 4096)
        })
    );
}

#[test]
fn only_an_active_primary_can_resize() {
    let mut harness = with_spare_capacity();
    harness.input(B, Input::Grow);
    assert_eq!(
        harness.last_event(B),
        Some(Event::NotGrown {
            why: ResizeError::NotPrimary
        })
    );
    harness.stalled.insert(B);
    harness.input(A, Input::Grow);
    harness.input(A, Input::Grow);
    assert_eq!(
        harness.last_event(A),
        Some(Event::NotGrown {
            why: ResizeError::InProgress
        })
    );
    harness.input(A, Input::Revoke);
    harness.release(B);
    assert!(
        !harness.happened(|event| matches!(event, Event::Grown { .. }))
            && harness.completed.is_empty()
    );
}
