//! R1, R8, R9, R10: completion of requests.

use super::*;

#[test]
fn a_write_completes_when_both_replicas_have_it() {
    for slow in [A, B] {
        let mut desk = Desk::both();
        desk.held.insert(slow);
        desk.ask(write(1));
        assert_eq!(desk.completed, [], "{slow:?} is stalled");
        desk.release(slow);
        assert_eq!(desk.completed, [(1, true)]);
    }
}

#[test]
fn a_flush_completes_when_both_disks_have_flushed() {
    for slow in [A, B] {
        let mut desk = Desk::both();
        desk.ask(write(1));
        desk.tasks.clear();
        desk.held.insert(slow);
        desk.ask(flush(2));
        assert_eq!(desk.completed, [(1, true)]);
        desk.release(slow);
        assert_eq!(desk.completed, [(1, true), (2, true)]);
        let flushed: BTreeSet<NodeId> =
            desk.tasks.iter().filter(|(_, task)| *task == Task::Flush).map(|(node, _)| *node).collect();
        assert_eq!(flushed, BTreeSet::from([A, B]));
    }
}

#[test]
fn write_type_and_fua_are_replicated() {
    let mut desk = Desk::both();
    for (tag, what, durable) in [(1, What::Data, true), (2, What::Discard, false), (3, What::Zeroes, true)] {
        desk.tasks.clear();
        desk.ask(Request { tag, op: Op::Write { what, durable }, range: range(8192, 1024) });
        let same = |task: &Task| matches!(task, Task::Write { what: w, durable: d, .. } if (*w, *d) == (what, durable));
        assert_eq!(desk.tasks.iter().filter(|(_, task)| same(task)).count(), 2, "{what:?}");
    }
    assert_eq!(desk.completed, [(1, true), (2, true), (3, true)]);
}

#[test]
fn only_overlapping_writes_are_serialised() {
    let mut desk = Desk::both();
    desk.held.insert(A);
    desk.ask(write(1));
    desk.ask(Request { range: range(6144, 4096), ..write(2) });
    desk.ask(Request { range: range(65536, 512), ..write(3) });
    let begun = |desk: &Desk| desk.sent.iter().filter(|message| matches!(message, ToReplica::Write { .. })).count();
    assert_eq!(begun(&desk), 2, "the first and the third");
    desk.release(A);
    assert_eq!(begun(&desk), 3);
    desk.completed.sort_unstable();
    assert_eq!(desk.completed, [(1, true), (2, true), (3, true)]);
}

#[test]
fn the_intent_is_durable_before_the_write_is_issued() {
    let mut desk = Desk::both();
    desk.failing.insert(A);
    desk.copies.get_mut(&A).unwrap().handle(desk.now, Input::Tick);
    let commands = desk.copies.get_mut(&A).unwrap().handle(desk.now, Input::Request(write(1)));
    let [Command::Meta { id, .. }] = commands[..] else { panic!("expected only the intent, got {commands:?}") };
    let commands = desk.copies.get_mut(&A).unwrap().handle(desk.now, Input::Done { id, ok: false });
    let again = commands.iter().find_map(|command| match command {
        Command::Meta { id, .. } => Some(*id),
        _ => None,
    });
    assert!(commands.contains(&Command::Journal(Event::MetaFailed)) && commands.len() == 2, "{commands:?}");
    let commands = desk.copies.get_mut(&A).unwrap().handle(desk.now, Input::Done { id: again.unwrap(), ok: true });
    let [Command::Meta { id, at: 0 | 4096, .. }] = commands[..] else {
        panic!("expected a superblock write, got {} commands", commands.len())
    };
    let commands = desk.copies.get_mut(&A).unwrap().handle(desk.now, Input::Done { id, ok: true });
    assert!(matches!(commands[..], [Command::ToReplica { .. }, Command::Disk { .. }, ..]), "{commands:?}");
}

#[test]
fn invalid_requests_fail() {
    let mut desk = Desk::both();
    for (tag, wrong) in [
        (1, range(1, 512)),
        (2, range(0, 100)),
        (3, range(SIZE, 512)),
        (4, range(0, 0)),
        (5, range(u64::MAX - 511, 1024)),
    ] {
        desk.ask(Request { range: wrong, ..write(tag) });
    }
    assert_eq!(desk.completed, [1, 2, 3, 4, 5].map(|tag| (tag, false)));
    desk.completed.clear();
    desk.input(B, Input::Request(read(9)));
    assert_eq!(desk.completed, [(9, false)], "a standby serves no requests");
}

#[test]
fn completions_are_held_until_the_lease_is_renewed() {
    let mut desk = Desk::both();
    desk.input(A, Input::SuspendCompletions(true));
    desk.ask(write(1));
    desk.ask(read(2));
    desk.ask(flush(3));
    assert_eq!(desk.completed, []);
    desk.input(A, Input::SuspendCompletions(false));
    desk.completed.sort_unstable();
    assert_eq!(desk.completed, [(1, true), (2, true), (3, true)]);
}

#[test]
fn revocation_fails_all_requests_permanently() {
    let mut desk = Desk::both();
    desk.held.extend([A, B]);
    desk.ask(write(1)); // In flight.
    desk.ask(write(2)); // Blocked by the first write.
    desk.ask(flush(3));
    desk.ask(read(4));
    desk.input(A, Input::SuspendCompletions(true));
    desk.input(A, Input::Revoke);
    desk.completed.sort_unstable();
    assert_eq!(desk.completed, [1, 2, 3, 4].map(|tag| (tag, false)));
    desk.completed.clear();
    desk.release(A);
    desk.release(B);
    desk.input(A, Input::SuspendCompletions(false));
    desk.ask(read(5));
    assert_eq!(desk.completed, [(5, false)], "late completions are not reported");
    assert!(desk.happened(|event| *event == Event::Sealed { requests: 4 }));
    desk.input(A, Input::Demote);
    assert_eq!(desk.last_event(A), Some(Event::Demoted { epoch: Epoch(1) }));
    assert_eq!(desk.copies[&A].status().primary, None);
}

#[test]
fn a_disk_error_ends_the_term_unless_it_is_the_last_replica() {
    let mut desk = Desk::both();
    desk.ask(write(1)); // Make the extent hot, so that no metadata write follows.
    desk.failing.insert(A);
    desk.ask(write(2));
    assert_eq!(desk.completed, [(1, true), (2, false)]);
    assert!(desk.happened(|event| *event == Event::DiskFailed) && desk.copies[&A].status().sealed);

    let mut alone = Desk::new(copy(A, B, |_| {}), copy(B, A, |_| {}));
    alone.promote(A, 1);
    alone.sets(1, &[A], &[A]);
    alone.ask(write(1));
    alone.failing.insert(A);
    alone.ask(read(2));
    alone.failing.clear();
    alone.ask(read(3));
    assert_eq!(alone.completed, [(1, true), (2, false), (3, true)], "the last replica only fails the affected request");
}

#[test]
fn reads_never_return_data_that_a_failover_could_lose() {
    let read = |tag| Request { range: range(6144, 512), ..read(tag) };
    let mut desk = Desk::both();
    desk.held.insert(B);
    desk.ask(write(1)); // Only the local disk has it.
    desk.ask(read(2));
    desk.ask(self::read(3));
    assert_eq!(desk.completed, [(3, true)], "a read that overlaps no write completes");
    let reads =
        |desk: &Desk| desk.tasks.iter().filter(|(_, task)| matches!(task, Task::Read { tag: Some(2), .. })).count();
    assert_eq!(reads(&desk), 0, "the read waits for the earlier write");
    desk.release(B);
    assert_eq!((desk.completed.as_slice(), reads(&desk)), ([(3, true), (1, true), (2, true)].as_slice(), 1));

    // A read may have seen a write that arrived while it was in flight.
    let mut desk = Desk::both();
    desk.held.insert(A);
    desk.ask(read(1));
    desk.held.insert(B);
    desk.ask(write(2));
    desk.release(A);
    assert_eq!(desk.completed, []);
    desk.ask(read(3));
    desk.input(A, Input::Revoke);
    desk.completed.sort_unstable();
    assert_eq!(desk.completed, [1, 2, 3].map(|tag| (tag, false)));
    desk.release(B);
    assert_eq!(desk.completed.len(), 3);
}
