//! R1, R8, R9, R10: completion of requests.

use super::*;

#[test]
fn a_write_completes_when_both_replicas_have_it() {
    for slow in [A, B] {
        let mut harness = Harness::both();
        harness.stalled.insert(slow);
        harness.submit(write(1));
        assert_eq!(harness.completed, [], "{slow:?} is stalled");
        harness.release(slow);
        assert_eq!(harness.completed, [(1, true)]);
    }
}

#[test]
fn a_flush_completes_when_both_disks_have_flushed() {
    for slow in [A, B] {
        let mut harness = Harness::both();
        harness.submit(write(1));
        harness.tasks.clear();
        harness.stalled.insert(slow);
        harness.submit(flush(2));
        assert_eq!(harness.completed, [(1, true)]);
        harness.release(slow);
        assert_eq!(harness.completed, [(1, true), (2, true)]);
        let flushed: BTreeSet<NodeId> = harness
            .tasks
            .iter()
            .filter(|(_, task)| *task == DiskTask::Flush)
            .map(|(node, _)| *node)
            .collect();
        assert_eq!(flushed, BTreeSet::from([A, B]));
    }
}

#[test]
fn repeated_commits_take_one_round_trip() {
    let mut harness = Harness::both();
    [write(1), flush(2)]
        .into_iter()
        .for_each(|request| harness.submit(request));
    harness.tasks.clear();
    [write(3), flush(4)]
        .into_iter()
        .for_each(|request| harness.submit(request));
    let is_fua =
        |(_, task): &(NodeId, DiskTask)| matches!(task, DiskTask::Write { durable: true, .. });
    assert!(
        harness.tasks.len() == 2 && harness.tasks.iter().all(is_fua),
        "{:?}",
        harness.tasks
    );
    assert_eq!(harness.completed.last(), Some(&(4, true)));

    [write(5), write(6)]
        .into_iter()
        .for_each(|request| harness.submit(request));
    harness.stalled.insert(B);
    [flush(7), flush(8)]
        .into_iter()
        .for_each(|request| harness.submit(request));
    assert_eq!(
        harness.completed.last(),
        Some(&(6, true)),
        "the second write is still in B's cache"
    );
}

#[test]
fn write_type_and_fua_are_replicated() {
    let mut harness = Harness::both();
    for (tag, what, durable) in [
        (1, WriteKind::Data, true),
        (2, WriteKind::Discard, false),
        (3, WriteKind::Zeroes, true),
    ] {
        harness.tasks.clear();
        harness.submit(Request {
            tag,
            op: Op::Write { what, durable },
            range: range(8192, 1024),
        });
        let same = |task: &DiskTask| matches!(task, DiskTask::Write { what: w, durable: d, .. } if (*w, *d) == (what, durable));
        assert_eq!(
            harness.tasks.iter().filter(|(_, task)| same(task)).count(),
            2,
            "{what:?}"
        );
    }
    assert_eq!(harness.completed, [(1, true), (2, true), (3, true)]);
}

#[test]
fn only_overlapping_writes_are_serialised() {
    let mut harness = Harness::both();
    harness.stalled.insert(A);
    harness.submit(write(1));
    harness.submit(Request {
        range: range(6144, 4096),
        ..write(2)
    });
    harness.submit(Request {
        range: range(65536, 512),
        ..write(3)
    });
    let begun = |harness: &Harness| {
        harness
            .sent
            .iter()
            .filter(|message| matches!(message, ToReplica::Write { .. }))
            .count()
    };
    assert_eq!(begun(&harness), 2, "the first and the third");
    harness.release(A);
    assert_eq!(begun(&harness), 3);
    harness.completed.sort_unstable();
    assert_eq!(harness.completed, [(1, true), (2, true), (3, true)]);
}

#[test]
fn the_intent_is_durable_before_the_write_is_issued() {
    let mut harness = Harness::both();
    harness.failing.insert(A);
    let mut handle = |input| {
        let mut commands = harness
            .copies
            .get_mut(&A)
            .unwrap()
            .handle(harness.now, input);
        commands.retain(|command| !matches!(command, Command::Record { .. }));
        commands
    };
    handle(Input::Tick);
    let commands = handle(Input::Request(write(1)));
    let [
        Command::ToReplica {
            message: ToReplica::Intent { .. },
            ..
        },
        Command::Meta { id, .. },
    ] = commands[..]
    else {
        panic!("expected only the intent, got {} commands", commands.len())
    };
    let commands = handle(Input::Done { id, ok: false });
    let again = commands.iter().find_map(|command| match command {
        Command::Meta { id, .. } => Some(*id),
        _ => None,
    });
    assert!(
        commands.contains(&Command::Journal(Event::MetaFailed)) && commands.len() == 2,
        "{commands:?}"
    );
    let commands = handle(Input::Done {
        id: again.unwrap(),
        ok: true,
    });
    assert!(
        matches!(
            commands[..],
            [Command::ToReplica { .. }, Command::Disk { .. }, ..]
        ),
        "{commands:?}"
    );
}

#[test]
fn invalid_requests_fail() {
    let mut harness = Harness::both();
    for (tag, wrong) in [
        (1, range(1, 512)),
        (2, range(0, 100)),
        (3, range(SIZE, 512)),
        (4, range(0, 0)),
        (5, range(u64::MAX - 511, 1024)),
    ] {
        harness.submit(Request {
            range: wrong,
            ..write(tag)
        });
    }
    assert_eq!(harness.completed, [1, 2, 3, 4, 5].map(|tag| (tag, false)));
    harness.completed.clear();
    harness.input(B, Input::Request(read(9)));
    assert_eq!(
        harness.completed,
        [(9, false)],
        "a standby serves no requests"
    );
}

#[test]
fn completions_are_held_until_the_lease_is_renewed() {
    let mut harness = Harness::both();
    harness.input(A, Input::SuspendCompletions(true));
    harness.submit(write(1));
    harness.submit(read(2));
    harness.submit(flush(3));
    assert_eq!(harness.completed, []);
    harness.input(A, Input::SuspendCompletions(false));
    harness.completed.sort_unstable();
    assert_eq!(harness.completed, [(1, true), (2, true), (3, true)]);
}

#[test]
fn revocation_fails_all_requests_permanently() {
    let mut harness = Harness::both();
    harness.stalled.extend([A, B]);
    harness.submit(write(1)); // In flight.
    harness.submit(write(2)); // Blocked by the first write.
    harness.submit(flush(3));
    harness.submit(read(4));
    harness.input(A, Input::SuspendCompletions(true));
    harness.input(A, Input::Revoke);
    harness.completed.sort_unstable();
    assert_eq!(harness.completed, [1, 2, 3, 4].map(|tag| (tag, false)));
    harness.completed.clear();
    harness.release(A);
    harness.release(B);
    harness.input(A, Input::SuspendCompletions(false));
    harness.submit(read(5));
    assert_eq!(
        harness.completed,
        [(5, false)],
        "late completions are not reported"
    );
    assert!(harness.happened(|event| *event == Event::IoShutDown { requests: 4 }));
    harness.input(A, Input::Demote);
    assert_eq!(
        harness.last_event(A),
        Some(Event::Demoted { epoch: Epoch(1) })
    );
    assert_eq!(harness.copies[&A].status().primary, None);
}

#[test]
fn a_disk_error_ends_the_term_unless_it_is_the_last_replica() {
    let mut harness = Harness::both();
    harness.submit(write(1)); // Make the extent hot, so that no metadata write follows.
    harness.failing.insert(A);
    harness.submit(write(2));
    assert_eq!(harness.completed, [(1, true), (2, false)]);
    assert!(
        harness.happened(|event| *event == Event::DiskFailed)
            && harness.copies[&A].status().shut_down
    );

    let mut alone = Harness::new(replica(A, B, |_| {}), replica(B, A, |_| {}));
    alone.promote(A, 1);
    alone.sets(1, &[A], &[A]);
    alone.submit(write(1));
    alone.failing.insert(A);
    alone.submit(read(2));
    alone.failing.clear();
    alone.submit(read(3));
    assert_eq!(
        alone.completed,
        [(1, true), (2, false), (3, true)],
        "the last replica only fails the affected request"
    );
}

#[test]
fn reads_never_return_data_that_a_failover_could_lose() {
    let read = |tag| Request {
        range: range(6144, 512),
        ..read(tag)
    };
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.submit(write(1)); // Only the local disk has it.
    harness.submit(read(2));
    harness.submit(self::read(3));
    assert_eq!(
        harness.completed,
        [(3, true)],
        "a read that overlaps no write completes"
    );
    let reads = |harness: &Harness| {
        harness
            .tasks
            .iter()
            .filter(|(_, task)| matches!(task, DiskTask::Read { tag: Some(2), .. }))
            .count()
    };
    assert_eq!(reads(&harness), 0, "the read waits for the earlier write");
    harness.release(B);
    assert_eq!(
        (harness.completed.as_slice(), reads(&harness)),
        ([(3, true), (1, true), (2, true)].as_slice(), 1)
    );

    // A read may have seen a write that arrived while it was in flight.
    let mut harness = Harness::both();
    harness.stalled.insert(A);
    harness.submit(read(1));
    harness.stalled.insert(B);
    harness.submit(write(2));
    harness.release(A);
    assert_eq!(harness.completed, []);
    harness.submit(read(3));
    harness.input(A, Input::Revoke);
    harness.completed.sort_unstable();
    assert_eq!(harness.completed, [1, 2, 3].map(|tag| (tag, false)));
    harness.release(B);
    assert_eq!(harness.completed.len(), 3);
}
