//! Online resize.

use super::*;

const ROOM: u64 = SIZE * 3;

/// Both replicas have spare capacity, B less than the primary A.
fn roomy() -> Desk {
    let mut desk = Desk::new(copy_with_room(A, B, ROOM, |_| {}), copy_with_room(B, A, SIZE * 2, |_| {}));
    desk.connect();
    desk.promote(A, 1);
    desk.sets(1, &[A, B], &[A, B]);
    desk
}

fn beyond(tag: u64) -> Request {
    Request { range: range(SIZE, 4096), ..write(tag) }
}

#[test]
fn the_volume_grows_to_the_smallest_capacity_over_zeroed_space() {
    let mut desk = roomy();
    desk.ask(beyond(1));
    assert_eq!(desk.completed, [(1, false)], "not yet");
    desk.tasks.clear();
    desk.held.insert(B);
    desk.input(A, Input::Grow);
    assert!(desk.happened(|event| *event == Event::GrowthBegins { from: SIZE, to: SIZE * 2 }));
    while !desk.kept.is_empty() {
        desk.release(B);
        desk.held.insert(B);
    }
    assert!(desk.happened(|event| *event == Event::Grown { size: SIZE * 2 }));
    let zeroed = |of: NodeId| -> u64 {
        let discards = desk.tasks.iter().filter_map(|(node, task)| match task {
            Task::Write { what: What::Discard, range, .. } if *node == of => Some(range.len),
            _ => None,
        });
        discards.sum()
    };
    assert_eq!((zeroed(A), zeroed(B)), (SIZE, SIZE));
    assert_eq!([A, B].map(|node| desk.copies[&node].status().size), [SIZE * 2; 2]);
    desk.held.clear();
    desk.ask(beyond(2));
    assert_eq!(desk.completed.last(), Some(&(2, true)));
    assert!(desk.completed.iter().all(|(tag, _)| *tag <= 2), "internal requests are not reported");
    desk.input(A, Input::Grow);
    assert_eq!(desk.last_event(A), Some(Event::NotGrown { why: NoGrowth::NoRoom(B) }));
}

#[test]
fn a_disconnect_aborts_the_resize_before_the_size_changes() {
    let mut desk = roomy();
    desk.held.insert(B);
    desk.input(A, Input::Grow);
    desk.ask(beyond(1));
    desk.disconnect();
    desk.run(100);
    assert!(desk.happened(|event| *event == Event::NotGrown { why: NoGrowth::Missing(B) }));
    assert_eq!((desk.completed.as_slice(), desk.copies[&A].status().size), ([(1, false)].as_slice(), SIZE));
    desk.input(A, Input::Grow);
    assert_eq!(desk.last_event(A), Some(Event::NotGrown { why: NoGrowth::Missing(B) }));
    desk.release(B);
    desk.connect();
    desk.run(200);
    assert!(desk.copies[&A].is_joined(B), "zeroed space beyond the end does not block the join");
    assert!(desk.copies[&A].marked(B, 1) != 0, "the space stays dirty for the next resize");
    assert_eq!(desk.copies[&A].status().peers, [(B, true, 0)], "the exposed range is clean");
    desk.input(A, Input::Grow);
    assert_eq!(desk.last_event(A), Some(Event::Grown { size: SIZE * 2 }));
    desk.run(100);
    assert_eq!(desk.copies[&A].marked(B, 1), 0);
}

#[test]
fn the_last_partial_block_is_resynced_whole() {
    let uneven = |me, other, room| copy_with_room(me, other, room, |block| block.size = SIZE + 512);
    let mut desk = Desk::new(uneven(A, B, ROOM), uneven(B, A, SIZE * 2));
    desk.connect();
    desk.promote(A, 1);
    desk.sets(1, &[A, B], &[A, B]);
    desk.disconnect();
    desk.run(2500);
    desk.sets(1, &[A], &[A]);
    desk.ask(Request { range: range(SIZE, 512), ..write(1) });
    assert!(desk.copies[&A].marked(B, 1) != 0);
    desk.tasks.clear();
    desk.connect();
    desk.run(200);
    let whole = |(node, task): &(NodeId, Task)| {
        *node == A
            && matches!(task, Task::Digest { range } | Task::Read { range, .. } if *range == self::range(SIZE, 65536))
    };
    assert!(desk.tasks.iter().any(whole), "{:?}", desk.tasks);
    desk.run(2000);
    assert_eq!((desk.copies[&A].is_joined(B), desk.copies[&A].marked(B, 1)), (true, 0));
}

#[test]
fn a_former_candidate_does_not_block_the_resize() {
    let mut desk = roomy();
    desk.disconnect();
    desk.copies.get_mut(&A).unwrap().config.others.clear();
    desk.run(2500);
    desk.sets(1, &[A], &[A]);
    desk.input(A, Input::Grow);
    assert_eq!(desk.last_event(A), Some(Event::Grown { size: ROOM }));
}

#[test]
fn a_standby_adopts_the_size_of_the_primary() {
    for (mine, room) in [(SIZE * 2, ROOM), (SIZE / 2, SIZE)] {
        let mut desk = Desk::new(copy(A, B, |_| {}), copy_with_room(B, A, room, |block| block.size = mine));
        desk.connect();
        desk.promote(A, 1);
        desk.sets(1, &[A, B], &[A, B]);
        assert_eq!(desk.copies[&B].status().size, SIZE);
        assert!(desk.copies[&A].is_joined(B));
    }
    let mut desk = Desk::new(copy(A, B, |_| {}), copy_with_room(B, A, SIZE - 4096, |block| block.size = SIZE - 4096));
    desk.connect();
    desk.promote(A, 1);
    desk.sets(1, &[A, B], &[A, B]);
    assert_eq!(desk.last_event(A), Some(Event::Refused { peer: B, why: Refusal::NoRoom(SIZE - 4096) }));
}

#[test]
fn only_an_active_primary_can_resize() {
    let mut desk = roomy();
    desk.input(B, Input::Grow);
    assert_eq!(desk.last_event(B), Some(Event::NotGrown { why: NoGrowth::NotHere }));
    desk.held.insert(B);
    desk.input(A, Input::Grow);
    desk.input(A, Input::Grow);
    assert_eq!(desk.last_event(A), Some(Event::NotGrown { why: NoGrowth::UnderWay }));
    desk.input(A, Input::Revoke);
    desk.release(B);
    assert!(!desk.happened(|event| matches!(event, Event::Grown { .. })) && desk.completed.is_empty());
}
