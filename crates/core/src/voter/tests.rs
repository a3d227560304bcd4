//! The voter's rules, one test each, named for the rule of docs/internals/protocol.md.

mod fencing;

use super::*;
use std::time::Duration;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const STRANGER: NodeId = NodeId(9);
const INCARNATION: Incarnation = Incarnation { boot: 7, nonce: 7 };

fn at(ms: u64) -> Timestamp {
    Timestamp::default().plus(Duration::from_millis(ms))
}

fn ballot(counter: u64, node: NodeId) -> Ballot {
    Ballot {
        counter,
        node,
        nonce: 0,
    }
}

fn value(epoch: u64, holder: NodeId) -> LeaseRecord {
    LeaseRecord::lease_term(Epoch(epoch), holder, INCARNATION)
}

fn fresh() -> Voter {
    let table = Timetable::new(Duration::from_secs(1));
    Voter::new(
        vec![A, B],
        table,
        Register::default(),
        VolatileState::default(),
        None,
    )
}

/// A voter whose group is held by A in epoch 1, granted at 0 ms.
fn held_by_a() -> Voter {
    let mut voter = fresh();
    voter.handle(
        at(0),
        A,
        ToVoter::Prepare {
            ballot: ballot(1, A),
            park: false,
            fenced: None,
        },
    );
    voter.handle(
        at(0),
        A,
        ToVoter::Accept {
            ballot: ballot(1, A),
            value: value(1, A),
        },
    );
    voter
}

/// The same voter in quarantine until 1100 ms.
fn rebooted_after_granting_a() -> Voter {
    let (table, register) = (
        Timetable::new(Duration::from_secs(1)),
        *held_by_a().register(),
    );
    Voter::new(
        vec![A, B],
        table,
        register,
        VolatileState::default(),
        Some(at(1100)),
    )
}

fn answer(commands: &[VoterCommand]) -> FromVoter {
    match commands.last() {
        Some(VoterCommand::Reply { message, .. }) => *message,
        other => panic!("no reply in {other:?}"),
    }
}

fn refusal(commands: &[VoterCommand]) -> Refusal {
    match answer(commands) {
        FromVoter::Refused { why, .. } => why,
        other => panic!("not refused: {other:?}"),
    }
}

fn renewed(voter: &mut Voter, now: Timestamp, from: NodeId, epoch: u64) -> bool {
    let message = ToVoter::Renew {
        epoch: Epoch(epoch),
        incarnation: INCARNATION,
        round: 1,
    };
    match answer(&voter.handle(now, from, message)) {
        FromVoter::Renewed { granted, .. } => granted,
        other => panic!("not a renewal: {other:?}"),
    }
}

#[test]
fn v1_a_live_lease_gates_other_nodes_and_not_its_holder() {
    let mut voter = held_by_a();
    let from_b = voter.handle(
        at(999),
        B,
        ToVoter::Prepare {
            ballot: ballot(2, B),
            park: false,
            fenced: None,
        },
    );
    assert_eq!(refusal(&from_b), Refusal::LeaseLive);
    let from_a = voter.handle(
        at(999),
        A,
        ToVoter::Prepare {
            ballot: ballot(2, A),
            park: false,
            fenced: None,
        },
    );
    assert!(matches!(answer(&from_a), FromVoter::Promise { .. }));
}

#[test]
fn v1b_outdated_promises_do_not_replace_a_renewed_lease() {
    let [mut first, mut second, mut third] = [held_by_a(), held_by_a(), held_by_a()];
    let prepare = |counter, node| ToVoter::Prepare {
        ballot: ballot(counter, node),
        park: false,
        fenced: None,
    };
    assert!(renewed(&mut second, at(300), A, 1) && renewed(&mut third, at(300), A, 1));
    // The first voter has missed that renewal and promises B. A wins it back.
    assert!(matches!(
        answer(&first.handle(at(1000), B, prepare(2, B))),
        FromVoter::Promise { .. }
    ));
    first.handle(at(1010), A, prepare(3, A));
    assert!(renewed(&mut first, at(1020), A, 1) && renewed(&mut second, at(1020), A, 1));
    // B completes a majority of promises while A's lease is valid.
    assert!(matches!(
        answer(&third.handle(at(1300), B, prepare(2, B))),
        FromVoter::Promise { .. }
    ));
    let accept = ToVoter::Accept {
        ballot: ballot(2, B),
        value: value(2, B),
    };
    assert!(matches!(
        answer(&third.handle(at(1310), B, accept)),
        FromVoter::Accepted { .. }
    ));
    assert_eq!(
        refusal(&first.handle(at(1310), B, accept)),
        Refusal::HigherBallot
    );
    assert_eq!(
        refusal(&second.handle(at(1310), B, accept)),
        Refusal::LeaseLive
    );
    assert!(
        matches!(
            answer(&second.handle(at(2020), B, accept)),
            FromVoter::Accepted { .. }
        ),
        "the lease has expired"
    );
}

#[test]
fn v1b_a_quarantined_voter_accepts_only_from_the_recorded_holder() {
    let mut voter = rebooted_after_granting_a();
    let successor = |node| ToVoter::Accept {
        ballot: ballot(2, node),
        value: value(2, B),
    };
    assert_eq!(
        refusal(&voter.handle(at(500), B, successor(B))),
        Refusal::Quarantine
    );
    assert!(matches!(
        answer(&voter.handle(at(500), A, successor(A))),
        FromVoter::Accepted { .. }
    ));
}

/// An accept skips the check of V1b for a ballot that the voter has promised, so a transfer must not create that promise.
#[test]
fn c4_a_transferred_promise_does_not_replace_a_valid_lease() {
    let reports = [Register {
        promised: ballot(2, B),
        ..*held_by_a().register()
    }];
    let accept = ToVoter::Accept {
        ballot: ballot(2, B),
        value: value(2, B),
    };
    for mut voter in [held_by_a(), rebooted_after_granting_a()] {
        assert!(voter.merge(at(500), &reports));
        assert_eq!(
            refusal(&voter.handle(at(510), B, accept)),
            Refusal::HigherBallot
        );
    }
    let mut voter = held_by_a();
    assert!(voter.merge(at(1000), &reports), "the lease has expired");
    assert!(matches!(
        answer(&voter.handle(at(1010), B, accept)),
        FromVoter::Accepted { .. }
    ));
}

#[test]
fn c4_a_transferred_value_does_not_replace_a_valid_lease() {
    let proposed = |by| Register {
        promised: ballot(5, by),
        accepted: Some((ballot(5, by), value(2, B))),
    };
    let mut voter = held_by_a();
    assert!(!voter.merge(at(500), &[proposed(B)]));
    assert_eq!(voter.register().accepted, held_by_a().register().accepted);
    assert!(
        voter.register().promised > ballot(5, B) && !renewed(&mut voter, at(510), A, 1),
        "A must propose again"
    );

    let mut voter = rebooted_after_granting_a();
    assert!(!voter.merge(at(500), &[proposed(B)]));
    assert!(
        voter.merge(at(1100), &[proposed(B)]),
        "the quarantine has ended"
    );
    assert_eq!(*voter.register(), proposed(B));

    assert!(
        held_by_a().merge(at(500), &[proposed(A)]),
        "the holder itself has handed over"
    );
}

#[test]
fn v1_parked_is_answered_at_the_very_end_of_the_lease() {
    let mut voter = held_by_a();
    let parked = voter.handle(
        at(700),
        B,
        ToVoter::Prepare {
            ballot: ballot(2, B),
            park: true,
            fenced: None,
        },
    );
    assert_eq!(refusal(&parked), Refusal::Parked);
    assert_eq!(voter.wake_at(at(700)), Some(at(1000).boot));
    assert_eq!(voter.tick(at(999)), vec![]);
    let commands = voter.tick(at(1000));
    assert!(
        matches!(commands[0], VoterCommand::Persist(_)),
        "a promise is durable before it is given"
    );
    assert!(matches!(answer(&commands), FromVoter::Promise { .. }));
}

#[test]
fn v1_parked_is_forgotten_when_its_sender_stops_repeating_it() {
    let mut voter = held_by_a();
    voter.handle(
        at(100),
        B,
        ToVoter::Prepare {
            ballot: ballot(2, B),
            park: true,
            fenced: None,
        },
    );
    assert_eq!(voter.tick(at(1000)), vec![]);
}

#[test]
fn v1_parked_request_is_evicted_only_by_another_node() {
    let mut voter = held_by_a();
    let bid = |counter, node| ToVoter::Prepare {
        ballot: ballot(counter, node),
        park: true,
        fenced: None,
    };
    voter.handle(at(100), B, bid(2, B));
    assert_eq!(
        voter.handle(at(200), B, bid(2, B)).len(),
        1,
        "its own repetition evicts nobody"
    );
    let c = NodeId(9);
    voter.candidates.push(c);
    let commands = voter.handle(at(300), c, bid(3, c));
    let reported: Vec<_> = commands
        .iter()
        .map(|command| match command {
            VoterCommand::Reply {
                to,
                message: FromVoter::Refused { why, .. },
            } => (*to, *why),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(reported, [(c, Refusal::Parked), (B, Refusal::Evicted)]);
}

#[test]
fn v3_a_promise_that_was_given_is_not_written_again() {
    let mut voter = fresh();
    let prepare = ToVoter::Prepare {
        ballot: ballot(2, A),
        park: false,
        fenced: None,
    };
    assert_eq!(voter.handle(at(0), A, prepare).len(), 2);
    assert!(matches!(
        voter.handle(at(0), A, prepare)[..],
        [VoterCommand::Reply { .. }]
    ));
}

#[test]
fn v1_release_answers_what_is_parked_at_once() {
    let mut voter = held_by_a();
    voter.handle(
        at(100),
        B,
        ToVoter::Prepare {
            ballot: ballot(2, B),
            park: true,
            fenced: None,
        },
    );
    let commands = voter.handle(
        at(200),
        A,
        ToVoter::Release {
            epoch: Epoch(1),
            incarnation: INCARNATION,
        },
    );
    assert!(matches!(answer(&commands), FromVoter::Promise { .. }));
}

#[test]
fn v2_quarantine_lets_only_the_recorded_holder_through() {
    let register = *held_by_a().register();
    let table = Timetable::new(Duration::from_secs(1));
    let mut voter = Voter::new(
        vec![A, B],
        table,
        register,
        VolatileState::default(),
        Some(at(1100)),
    );
    let from_b = voter.handle(
        at(500),
        B,
        ToVoter::Prepare {
            ballot: ballot(2, B),
            park: false,
            fenced: None,
        },
    );
    assert_eq!(refusal(&from_b), Refusal::Quarantine);
    assert!(renewed(&mut voter, at(500), A, 1));
    let mut voter = Voter::new(
        vec![A, B],
        table,
        register,
        VolatileState::default(),
        Some(at(1100)),
    );
    let late = voter.handle(
        at(1100),
        B,
        ToVoter::Prepare {
            ballot: ballot(2, B),
            park: false,
            fenced: None,
        },
    );
    assert!(matches!(answer(&late), FromVoter::Promise { .. }));
}

#[test]
fn forced_waits_for_leases_of_others_and_lets_not_even_the_recorded_holder_through() {
    let table = Timetable::new(Duration::from_secs(1));
    let memory = VolatileState {
        forced: Some(at(1100)),
        ..VolatileState::default()
    };
    // A voter that has accepted nothing owes nothing itself; what others have granted runs all the same.
    for register in [Register::default(), *held_by_a().register()] {
        let mut voter = Voter::new(vec![A, B], table, register, memory, None);
        assert!(voter.in_quarantine(at(1099)));
        let early = voter.handle(
            at(1099),
            A,
            ToVoter::Prepare {
                ballot: ballot(2, A),
                park: false,
                fenced: None,
            },
        );
        assert_eq!(refusal(&early), Refusal::Quarantine);
        voter.handle(
            at(1099),
            A,
            ToVoter::Release {
                epoch: Epoch(1),
                incarnation: INCARNATION,
            },
        );
        assert!(
            voter.in_quarantine(at(1099)),
            "the end of one's own lease says nothing of others"
        );
        let late = voter.handle(
            at(1100),
            A,
            ToVoter::Prepare {
                ballot: ballot(2, A),
                park: false,
                fenced: None,
            },
        );
        assert!(matches!(answer(&late), FromVoter::Promise { .. }));
    }
}

#[test]
fn v3_promise_and_value_are_persisted_before_the_answer_and_a_renewal_is_not() {
    let mut voter = fresh();
    let promise = voter.handle(
        at(0),
        A,
        ToVoter::Prepare {
            ballot: ballot(1, A),
            park: false,
            fenced: None,
        },
    );
    assert!(matches!(
        promise[..],
        [VoterCommand::Persist(_), VoterCommand::Reply { .. }]
    ));
    let accepted = voter.handle(
        at(0),
        A,
        ToVoter::Accept {
            ballot: ballot(1, A),
            value: value(1, A),
        },
    );
    let [
        VoterCommand::Persist(_),
        VoterCommand::Remember(_),
        VoterCommand::Reply { .. },
    ] = accepted[..]
    else {
        panic!("{accepted:?}")
    };
    let renewed = voter.handle(
        at(10),
        A,
        ToVoter::Renew {
            epoch: Epoch(1),
            incarnation: INCARNATION,
            round: 1,
        },
    );
    assert!(
        matches!(
            renewed[..],
            [VoterCommand::Remember(_), VoterCommand::Reply { .. }]
        ),
        "{renewed:?}"
    );
}

#[test]
fn v3_a_lower_ballot_is_refused_in_both_phases() {
    let mut voter = fresh();
    voter.handle(
        at(0),
        B,
        ToVoter::Prepare {
            ballot: ballot(5, B),
            park: false,
            fenced: None,
        },
    );
    let low = voter.handle(
        at(0),
        A,
        ToVoter::Prepare {
            ballot: ballot(4, A),
            park: false,
            fenced: None,
        },
    );
    assert_eq!(refusal(&low), Refusal::HigherBallot);
    let low = voter.handle(
        at(0),
        A,
        ToVoter::Accept {
            ballot: ballot(4, A),
            value: value(1, A),
        },
    );
    assert_eq!(refusal(&low), Refusal::HigherBallot);
}

#[test]
fn v4_a_promise_to_another_node_ends_renewals_and_one_to_the_holder_does_not() {
    let mut voter = held_by_a();
    voter.handle(
        at(100),
        A,
        ToVoter::Prepare {
            ballot: ballot(2, A),
            park: false,
            fenced: None,
        },
    );
    assert!(renewed(&mut voter, at(110), A, 1));
    let expired = at(2000);
    voter.handle(
        expired,
        B,
        ToVoter::Prepare {
            ballot: ballot(3, B),
            park: false,
            fenced: None,
        },
    );
    assert!(!renewed(&mut voter, expired, A, 1));
}

#[test]
fn v4_only_the_recorded_incarnation_renews() {
    let mut voter = held_by_a();
    assert!(!renewed(&mut voter, at(10), B, 1));
    assert!(!renewed(&mut voter, at(10), A, 2));
    let other_incarnation = Incarnation { boot: 8, nonce: 7 };
    let commands = voter.handle(
        at(10),
        A,
        ToVoter::Renew {
            epoch: Epoch(1),
            incarnation: other_incarnation,
            round: 1,
        },
    );
    assert!(matches!(
        answer(&commands),
        FromVoter::Renewed { granted: false, .. }
    ));
}

#[test]
fn a_released_lease_is_not_revived_by_a_late_datagram() {
    let mut voter = held_by_a();
    voter.handle(
        at(100),
        A,
        ToVoter::Release {
            epoch: Epoch(1),
            incarnation: INCARNATION,
        },
    );
    assert!(!renewed(&mut voter, at(110), A, 1));
    voter.handle(
        at(120),
        A,
        ToVoter::Accept {
            ballot: ballot(1, A),
            value: value(1, A),
        },
    );
    assert_eq!(voter.live(at(120)), None);
}

#[test]
fn rejects_foreign_ballots_and_non_candidates() {
    let mut voter = fresh();
    let forged = voter.handle(
        at(0),
        B,
        ToVoter::Prepare {
            ballot: ballot(1, A),
            park: false,
            fenced: None,
        },
    );
    assert_eq!(refusal(&forged), Refusal::NotCandidate);
    let stranger = voter.handle(
        at(0),
        STRANGER,
        ToVoter::Prepare {
            ballot: ballot(1, STRANGER),
            park: true,
            fenced: None,
        },
    );
    assert_eq!(refusal(&stranger), Refusal::NotCandidate);
    let mut held = held_by_a();
    assert!(
        held.handle(
            at(1),
            B,
            ToVoter::Release {
                epoch: Epoch(1),
                incarnation: INCARNATION
            }
        )
        .is_empty()
    );
    assert!(held.live(at(1)).is_some());
}

#[test]
fn a_suspended_voter_does_not_shorten_its_promise() {
    let mut voter = held_by_a();
    let woken = Timestamp {
        boot: at(5000).boot,
        raw: at(100).raw,
    };
    let from_b = voter.handle(
        woken,
        B,
        ToVoter::Prepare {
            ballot: ballot(2, B),
            park: false,
            fenced: None,
        },
    );
    assert_eq!(refusal(&from_b), Refusal::LeaseLive);
}

#[test]
fn v7_a_shorter_lease_of_a_new_configuration_does_not_shorten_a_promise() {
    let before = held_by_a();
    let table = Timetable::new(Duration::from_millis(500));
    let mut voter = Voter::new(
        vec![A, B],
        table,
        *before.register(),
        *before.memory(),
        None,
    );
    assert!(renewed(&mut voter, at(300), A, 1));
    assert!(
        voter.has_longer_grant(at(300)),
        "what a register keeps for a power cut says so too"
    );
    let bid = |voter: &mut Voter, now| {
        let bid = ToVoter::Prepare {
            ballot: ballot(2, B),
            park: false,
            fenced: None,
        };
        answer(&voter.handle(at(now), B, bid))
    };
    assert!(matches!(
        bid(&mut voter.clone(), 900),
        FromVoter::Refused {
            why: Refusal::LeaseLive,
            ..
        }
    ));
    assert!(
        matches!(bid(&mut voter.clone(), 1000), FromVoter::Promise { .. }),
        "nor does it lengthen one"
    );
    assert!(renewed(&mut voter, at(600), A, 1));
    assert!(!voter.has_longer_grant(at(600)));
    assert!(matches!(
        bid(&mut voter.clone(), 1099),
        FromVoter::Refused {
            why: Refusal::LeaseLive,
            ..
        }
    ));
    assert!(matches!(bid(&mut voter, 1100), FromVoter::Promise { .. }));
}

/// A node can abandon a bid and then confirm an earlier handover, while the bid's accept is still in flight.
#[test]
fn v7_a_delayed_bid_of_the_holder_does_not_shorten_its_lease() {
    let before = held_by_a();
    let table = Timetable::new(Duration::from_millis(500));
    let mut voter = Voter::new(
        vec![A, B],
        table,
        *before.register(),
        *before.memory(),
        None,
    );
    let abandoned = LeaseRecord::lease_term(
        Epoch(3),
        A,
        Incarnation {
            nonce: 8,
            ..INCARNATION
        },
    );
    let reply = voter.handle(
        at(100),
        A,
        ToVoter::Accept {
            ballot: ballot(3, A),
            value: abandoned,
        },
    );
    assert!(matches!(answer(&reply), FromVoter::Accepted { .. }));
    let bid = ToVoter::Prepare {
        ballot: ballot(4, B),
        park: false,
        fenced: None,
    };
    assert_eq!(refusal(&voter.handle(at(999), B, bid)), Refusal::LeaseLive);
    assert!(matches!(
        answer(&voter.handle(at(1000), B, bid)),
        FromVoter::Promise { .. }
    ));
}

#[test]
fn a_change_of_the_replicas_is_the_same_term() {
    let mut voter = held_by_a();
    let copies = crate::InSyncSet {
        generation: 1,
        rev: 1,
        insync: crate::NodeSet::only(A),
    };
    voter.handle(
        at(100),
        A,
        ToVoter::Prepare {
            ballot: ballot(2, A),
            park: false,
            fenced: None,
        },
    );
    voter.handle(
        at(100),
        A,
        ToVoter::Accept {
            ballot: ballot(2, A),
            value: LeaseRecord {
                copies,
                ..value(1, A)
            },
        },
    );
    assert!(renewed(&mut voter, at(200), A, 1));
    voter.handle(
        at(300),
        A,
        ToVoter::Release {
            epoch: Epoch(1),
            incarnation: INCARNATION,
        },
    );
    voter.handle(
        at(310),
        A,
        ToVoter::Accept {
            ballot: ballot(2, A),
            value: LeaseRecord {
                copies,
                ..value(1, A)
            },
        },
    );
    assert_eq!(
        voter.live(at(310)),
        None,
        "a late copy of the change revives nothing"
    );
}

#[test]
fn release_ends_quarantine() {
    let register = *held_by_a().register();
    let table = Timetable::new(Duration::from_secs(1));
    let mut voter = Voter::new(
        vec![A, B],
        table,
        register,
        VolatileState::default(),
        Some(at(5000)),
    );
    let bid = ToVoter::Prepare {
        ballot: ballot(2, B),
        park: false,
        fenced: None,
    };
    assert_eq!(refusal(&voter.handle(at(100), B, bid)), Refusal::Quarantine);
    voter.handle(
        at(110),
        A,
        ToVoter::Release {
            epoch: Epoch(1),
            incarnation: INCARNATION,
        },
    );
    assert!(matches!(
        answer(&voter.handle(at(120), B, bid)),
        FromVoter::Promise { .. }
    ));
}

#[test]
fn v9_another_boot_waits_for_the_lease_unless_it_is_known_to_be_a_reboot() {
    let accepts = |voter: &mut Voter, ms, boot, standing| {
        let ballot = Ballot {
            counter: boot,
            node: A,
            nonce: 0,
        };
        let value = LeaseRecord::lease_term(Epoch(boot), A, Incarnation { boot, nonce: 1 });
        voter.handle_from(
            at(ms),
            A,
            standing,
            ToVoter::Prepare {
                ballot,
                park: false,
                fenced: None,
            },
        );
        voter.handle_from(at(ms), A, standing, ToVoter::Accept { ballot, value });
        voter.register().accepted == Some((ballot, value))
    };
    let table = Timetable::new(std::time::Duration::from_secs(1));
    let mut granting = Voter::new(
        vec![A, B],
        table,
        Register::default(),
        VolatileState::default(),
        None,
    );
    assert!(accepts(&mut granting, 0, 1, Standing::Unverified));
    let restarted = Voter::new(
        vec![A, B],
        table,
        *granting.register(),
        VolatileState::default(),
        Some(at(1100)),
    );
    for mut voter in [granting, restarted] {
        assert!(!accepts(&mut voter, 500, 2, Standing::Unverified));
        assert!(accepts(&mut voter.clone(), 500, 2, Standing::Sole));
        assert!(accepts(&mut voter, 1200, 2, Standing::Unverified));
    }
}
