//! R3, R6, D6, D7: acceptance of promotions and sessions.

use super::*;
use crate::SectorSizes;
use crate::history::Incarnations;

fn hello(epoch: u64) -> ToReplica {
    let mut starts = Incarnations::default();
    starts.enter(100 + A.0); // the incarnation that B knows
    ToReplica::Hello {
        volume: 7,
        size: SIZE,
        epoch: Epoch(epoch),
        generation: GENERATION,
        terms: SessionMode::Member,
        known: HistoryMark::default(),
        starts,
        sectors: None,
    }
}

/// Returns B's replies to `message` in a new session with A.
fn answer(b: Volume, message: ToReplica) -> Vec<ToPrimary> {
    let mut harness = Harness::new(replica(A, B, |_| {}), b);
    harness.input(
        B,
        Input::Connected {
            peer: A,
            session: 9,
            accepts_intents: true,
        },
    );
    let mut reported = Vec::new();
    let mut inputs = VecDeque::from([Input::FromPrimary {
        peer: A,
        session: 9,
        message,
        bytes: 0,
    }]);
    while let Some(input) = inputs.pop_front() {
        for command in harness
            .copies
            .get_mut(&B)
            .unwrap()
            .handle(harness.now, input)
        {
            match command {
                Command::ToPrimary { message, .. } => reported.push(message),
                Command::Meta { id, .. } | Command::Disk { id, .. } => {
                    inputs.push_back(Input::Done { id, ok: true })
                }
                _ => {}
            }
        }
    }
    reported
}

fn refused(why: SessionRefusal) -> Vec<ToPrimary> {
    vec![ToPrimary::Refused { why }]
}

#[test]
fn invalid_sessions_are_refused() {
    let b = |change: fn(&mut Superblock)| replica(B, A, change);
    assert!(matches!(
        answer(b(|_| {}), hello(1))[..],
        [ToPrimary::Welcome { .. }]
    ));
    assert_eq!(
        answer(b(|block| block.min_epoch = Epoch(2)), hello(1)),
        refused(SessionRefusal::LaterEpoch(Epoch(2)))
    );
    assert!(matches!(
        answer(b(|block| block.min_epoch = Epoch(1)), hello(1))[..],
        [ToPrimary::Welcome { .. }]
    ));
    assert_eq!(
        answer(b(|block| block.generation = 5), hello(1)),
        refused(SessionRefusal::OtherGeneration(5))
    );
    assert_eq!(
        answer(b(|block| block.volume = 8), hello(1)),
        refused(SessionRefusal::OtherVolume)
    );
    let small = replica_with_capacity(B, A, SIZE / 2, |block| block.size = SIZE / 2);
    assert_eq!(
        answer(small, hello(1)),
        refused(SessionRefusal::NoCapacity(SIZE / 2))
    );
    assert_eq!(
        answer(b(|block| block.consistent = false), hello(1)),
        refused(SessionRefusal::Inconsistent)
    );
    assert_eq!(
        answer(b(|block| block.generation = 0), hello(1)),
        refused(SessionRefusal::OtherGeneration(0)),
        "an in-sync replica has lost its data"
    );
    let stranger = ToReplica::Hello {
        volume: 7,
        size: SIZE,
        epoch: Epoch(1),
        generation: GENERATION,
        terms: SessionMode::Resync,
        known: HistoryMark::default(),
        starts: Incarnations::default(),
        sectors: None,
    };
    let mut blank = answer(
        b(|block| (block.generation, block.consistent) = (0, false)),
        stranger,
    );
    assert!(
        matches!(blank.pop(), Some(ToPrimary::Welcome { differs, .. }) if differs[0] == u64::MAX),
        "a new replica is fully dirty"
    );
    assert!(
        answer(b(|_| {}), ToReplica::Flush { flush: 1 }).is_empty(),
        "before hello"
    );
}

#[test]
fn invalid_promotions_are_refused() {
    let refusal = |change: fn(&mut Superblock)| {
        let mut harness = Harness::new(replica(A, B, change), replica(B, A, |_| {}));
        harness.promote(A, 3);
        match harness.last_event(A) {
            Some(Event::PromotionRefused { why, .. }) => Some(why),
            _ => None,
        }
    };
    assert_eq!(refusal(|_| {}), None);
    assert_eq!(
        refusal(|block| block.consistent = false),
        Some(PromotionError::Inconsistent)
    );
    assert_eq!(
        refusal(|block| block.min_epoch = Epoch(4)),
        Some(PromotionError::LaterEpoch(Epoch(4)))
    );
    assert_eq!(
        refusal(|block| block.generation = 5),
        Some(PromotionError::OtherGeneration(5))
    );
    assert_eq!(
        refusal(|block| block.generation = 0),
        Some(PromotionError::OtherGeneration(0)),
        "a new replica has replaced one with data"
    );
    assert_eq!(
        refusal(|block| (block.generation, block.consistent) = (0, false)),
        Some(PromotionError::OtherGeneration(0))
    );
}

#[test]
fn newly_created_data_is_promoted_alone_and_never_overwritten() {
    let mut harness = Harness::new(
        replica(A, B, |block| block.generation = 0),
        replica(B, A, |block| block.generation = 0),
    );
    assert_eq!(harness.copies[&A].promotability(), (true, true));
    harness.connect();
    harness.input(
        A,
        Input::Promote {
            epoch: Epoch(1),
            generation: GENERATION,
            alone: true,
            noted: Checkpoint::default(),
        },
    );
    assert_eq!(harness.copies[&A].status().generation, GENERATION);
    harness.sets(1, &[A], &[A]);
    harness.run(100);
    assert!(harness.copies[&A].status().serving);
    let refused = Event::Refused {
        peer: B,
        why: SessionRefusal::OtherGeneration(0),
    };
    assert!(
        harness.happened(|event| *event == refused),
        "B was also created with its own data"
    );
    assert_eq!(
        harness.copies[&B].promotability(),
        (true, true),
        "B's data is untouched"
    );
}

#[test]
fn a_primary_stops_on_seeing_a_later_epoch() {
    let mut harness = Harness::both();
    harness.disconnect();
    harness.promote(B, 2);
    harness.sets(2, &[A, B], &[A, B]);
    harness.submit(write(1));
    harness.connect();
    assert!(harness.happened(|event| *event == Event::Deposed { by: Epoch(2) }));
    assert_eq!(harness.completed, [(1, false)]);
    harness.run(600);
    assert!(
        !harness.copies[&B].is_joined(A),
        "A has not been demoted yet"
    );
    harness.input(A, Input::Demote);
    harness.run(600);
    assert!(harness.copies[&B].is_joined(A), "the retry succeeds");
}

#[test]
fn a_session_waits_for_the_writes_of_the_previous_one() {
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.submit(write(1));
    harness.disconnect();
    harness.connect();
    assert!(!harness.copies[&A].is_joined(B) && harness.completed.is_empty());
    harness.release(B);
    assert!(harness.copies[&A].is_joined(B));
    assert_eq!(harness.completed, [(1, true)]);
}

#[test]
fn unknown_nodes_and_old_sessions_are_ignored() {
    let mut harness = Harness::both();
    harness.stalled.insert(B);
    harness.submit(write(1));
    let (session, message) = (harness.session - 1, ToPrimary::Wrote { number: 1 });
    harness.input(
        A,
        Input::FromReplica {
            peer: B,
            session,
            message: message.clone(),
        },
    );
    harness.input(
        A,
        Input::FromReplica {
            peer: NodeId(99),
            session: harness.session,
            message,
        },
    );
    assert_eq!(harness.completed, []);
    let commands = harness.copies.get_mut(&A).unwrap().handle(
        harness.now,
        Input::Connected {
            peer: NodeId(99),
            session: 50,
            accepts_intents: true,
        },
    );
    assert_eq!(
        commands,
        [Command::Close {
            peer: NodeId(99),
            session: 50
        }]
    );
}

#[test]
fn a_cancelled_promotion_does_not_complete_later() {
    for end in [Input::Demote, Input::Revoke] {
        let mut volume = replica(A, B, |_| {});
        let now = Duration::from_secs(1);
        let asked = volume.handle(
            now,
            Input::Promote {
                epoch: Epoch(1),
                generation: GENERATION,
                alone: false,
                noted: Checkpoint::default(),
            },
        );
        let saves = asked.iter().filter_map(|command| match command {
            Command::Meta { id, .. } => Some(*id),
            _ => None,
        });
        volume.handle(now, end);
        for id in saves {
            volume.handle(now, Input::Done { id, ok: true });
        }
        volume.handle(now + Duration::from_secs(1), Input::Tick);
        let status = volume.status();
        assert_eq!((status.primary, status.min_epoch), (None, Epoch(1)));
    }
}

#[test]
fn sector_sizes_are_learned_and_never_erased() {
    let (large, small) = (SectorSizes::new(4096, 4096), SectorSizes::new(512, 512));
    for (reported, had, has) in [
        (large, None, large),
        (small, large, small),
        (None, large, large),
        (None, None, None),
    ] {
        let mut harness = Harness::new(
            replica(A, B, |block| block.sectors = reported),
            replica(B, A, |block| block.sectors = had),
        );
        harness.connect();
        harness.promote(A, 1);
        harness.sets(1, &[A, B], &[A, B]);
        assert!(harness.copies[&A].is_joined(B));
        assert_eq!(harness.copies[&B].sectors(), has.unwrap_or_default());
    }
}

#[test]
fn discarded_blocks_are_not_resynced() {
    let blank = replica(B, A, |block| {
        (block.generation, block.consistent) = (0, false)
    });
    let mut harness = Harness::new(replica(A, B, |_| {}), blank);
    harness.promote(A, 1);
    harness.sets(1, &[A], &[A]);
    harness.stalled.insert(B);
    harness.input(A, Input::Request(read(1))); // an active client limits the resync to one block at a time
    harness.connect();
    let op = Op::Write {
        what: WriteKind::Discard,
        durable: false,
    };
    harness.submit(Request {
        tag: 2,
        op,
        range: range(0, SIZE),
    });
    assert_eq!(harness.completed, [(1, true), (2, true)]);

    // B finishes the first block, but not the discard.
    let (_, id, task) = harness.stalled_tasks.pop_front().unwrap();
    assert!(matches!(task, DiskTask::Digest { .. }), "{task:?}");
    harness.input(B, harness.done(B, id, task));
    assert!(
        matches!(harness.sent.last(), Some(ToReplica::Write { .. })),
        "the resync has ended too early"
    );

    harness.release(B);
    assert!(harness.copies[&A].is_joined(B));
    let resynced = harness
        .sent
        .iter()
        .filter(|sent| matches!(sent, ToReplica::Check { .. } | ToReplica::Copy { .. }));
    assert_eq!(resynced.count(), 1);
}

#[test]
fn only_the_resync_of_an_inconsistent_replica_discards_zeros() {
    for is_removed in [false, true] {
        let mut harness = Harness::both();
        harness.submit(write(1));
        harness.disconnect();
        if is_removed {
            harness.run(2100);
            harness.sets(1, &[A], &[A]);
        }
        harness.restart(B, harness.image(B));
        harness.differing.insert((B, 0));
        harness.tasks.clear();
        harness.connect();
        harness.submit(write(2));
        let writes = harness.tasks.iter().filter_map(|task| match task {
            (B, DiskTask::Write { sparse, .. }) => Some(*sparse),
            _ => None,
        });
        assert_eq!(Vec::from_iter(writes), [is_removed, false]);
    }
}
