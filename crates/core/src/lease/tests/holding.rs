//! Tests of renewal, expiry and resuming after a restart (H2, H3, H6, H8).

use super::fixture::*;
use crate::lease::hold::Held;
use crate::lease::{
    CLAIM_TIMEOUT, Command, Event, GateOutcome, Input, Lease, LeaseConfig, LeaseTerm, PhaseName,
    ReplicaState, RequestOutcome, STOP_RETRY_INTERVAL, StopReason,
};
use crate::message::{FromVoter, Pause, PeerMessage, Refusal, SendTime, ToVoter};
use crate::voter::{Register, VolatileState, Voter};
use crate::{Epoch, Timetable};
use std::time::Duration;

fn renewals(cluster: &VirtualCluster) -> Vec<u64> {
    cluster.sent(A, |message| matches!(message, ToVoter::Renew { .. }))
}

#[test]
fn it_renews_every_sixth_of_the_lease_and_publishes_what_was_granted() {
    let cluster = VirtualCluster::led_by_a();
    assert_eq!(
        renewals(&cluster),
        Vec::from_iter((200..=2000).step_by(200))
    );
    let lease_term = cluster.published(A).unwrap();
    assert_eq!(
        (lease_term.sent, lease_term.lease, lease_term.held),
        (at(START + 2000), LEASE, true)
    );
    let left = cluster.status(A).left.unwrap();
    assert_eq!(left, Timetable::new(LEASE).holder_validity());
}

#[test]
fn without_answers_it_tries_on_the_grid_and_stops_believing_at_the_kill_deadline() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster.partitioned.insert(A);
    cluster.run(1000);
    let tries: Vec<u64> = renewals(&cluster)
        .into_iter()
        .filter(|ms| *ms > 2000)
        .map(|ms| ms - 2000)
        .collect();
    assert_eq!(tries, [200, 325, 450, 575, 700, 731, 762, 793]);
    assert_eq!(
        cluster.when(A, |event| matches!(event, Event::Lost { .. })),
        Some(2825)
    );
    let why = StopReason::NoMajority {
        answering: 3,
        voters: 3,
    };
    assert!(cluster.reported(A).contains(&Event::Lost {
        epoch: Epoch(1),
        why
    }));
    assert_eq!(cluster.phase(A), PhaseName::Lost, "until the proof");
    assert!(!cluster.published(A).unwrap().held);
    cluster.stop(A, GateOutcome::Expired);
    assert!(cluster.reported(A).contains(&Event::Released {
        epoch: Epoch(1),
        why: StopReason::GateExpired
    }));
    assert_eq!(cluster.phase(A), PhaseName::Watching);
}

/// One wake-up and one datagram serve all groups of a node.
#[test]
fn all_leases_of_a_node_are_renewed_together_whenever_they_were_won() {
    let value =
        crate::LeaseRecord::lease_term(Epoch(1), A, crate::Incarnation { boot: 1, nonce: 1 });
    let renewed_at = |won| {
        Held::new(
            LeaseTerm {
                value,
                sent: at(won),
                lease: LEASE,
                held: true,
                may_suspend: false,
            },
            at(won),
        )
        .wake_at(at(won), None, false)
    };
    for won in [1400, 1401, 1550, 1587] {
        assert_eq!(renewed_at(won), at(1600).boot, "won at {won}");
    }
}

/// NTP trims the boot clock and not the raw one: by that one the turn would come a moment too early, and then once more.
#[test]
fn a_renewal_has_one_turn_also_where_the_clocks_differ() {
    let value =
        crate::LeaseRecord::lease_term(Epoch(1), A, crate::Incarnation { boot: 1, nonce: 1 });
    let early = crate::Timestamp {
        boot: at(1599).boot,
        raw: at(1601).raw,
    };
    let held = Held::new(
        LeaseTerm {
            value,
            sent: early,
            lease: LEASE,
            held: true,
            may_suspend: false,
        },
        early,
    );
    assert_eq!(held.wake_at(early, None, false), at(1800).boot);
}

#[test]
fn a_slewed_boot_clock_does_not_delay_a_renewal() {
    let mut cluster = VirtualCluster::led_by_a();
    let slewed = crate::Timestamp {
        boot: cluster.now.boot + 1,
        ..cluster.now.plus(LEASE * 3 / 8)
    };
    let commands = cluster
        .leases
        .get_mut(&A)
        .unwrap()
        .handle(slewed, Input::Tick);
    assert!(commands.iter().any(|command| matches!(
        command,
        Command::ToVoter {
            message: ToVoter::Renew { .. },
            ..
        }
    )));
}

#[test]
fn the_shortest_lease_of_the_majority_counts() {
    let mut cluster = VirtualCluster::led_by_a();
    let shorter = Duration::from_millis(600);
    cluster.partitioned.extend(VOTERS);
    cluster.run(400);
    let sent = *renewals(&cluster).last().unwrap();
    let round = at(START + sent).boot;
    for (voter, lease) in [(VOTERS[0], LEASE), (VOTERS[1], shorter)] {
        let message = FromVoter::Renewed {
            round,
            lease,
            granted: true,
            promised: crate::Ballot::default(),
            credit: false,
        };
        cluster.input(
            A,
            Input::Voter {
                from: voter,
                message,
            },
        );
    }
    let lease_term = cluster.published(A).unwrap();
    assert_eq!(
        (lease_term.sent, lease_term.lease),
        (at(START + sent), shorter)
    );
}

#[test]
fn a_shorter_lease_that_is_over_before_it_begins_does_not_end_a_longer_one() {
    let (long, short) = (Duration::from_secs(60), Duration::from_millis(500));
    let value =
        crate::LeaseRecord::lease_term(Epoch(1), A, crate::Incarnation { boot: 1, nonce: 1 });
    let mut held = Held::new(
        LeaseTerm {
            value,
            sent: at(0),
            lease: long,
            held: true,
            may_suspend: false,
        },
        at(0),
    );
    held.renewed(at(5400), at(5000), short);
    assert_eq!(
        (held.lease_term.sent, held.lease_term.lease),
        (at(0), long),
        "the answers took longer than the first step of it"
    );
    held.renewed(at(10_100), at(10_000), short);
    assert_eq!(
        (held.lease_term.sent, held.lease_term.lease),
        (at(10_000), short),
        "the shorter lease is active"
    );
    held.renewed(at(10_600), at(10_200), short);
    assert_eq!(
        held.lease_term.sent,
        at(10_200),
        "late, and later than what there was"
    );
    let mut held = Held::new(
        LeaseTerm {
            value,
            sent: at(0),
            lease: LEASE,
            held: true,
            may_suspend: false,
        },
        at(0),
    );
    held.renewed(at(820), at(100), short);
    assert_eq!(
        held.lease_term.sent,
        at(0),
        "both are late, and of the shorter one nothing is left"
    );
}

#[test]
fn an_answer_of_another_round_or_of_one_voter_twice_counts_for_nothing() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.partitioned.extend(VOTERS);
    cluster.run(400);
    let known = cluster.published(A).unwrap();
    let round = at(START + renewals(&cluster).last().unwrap()).boot;
    let renewed = |round| FromVoter::Renewed {
        round,
        lease: LEASE,
        granted: true,
        promised: crate::Ballot::default(),
        credit: false,
    };
    for (from, round) in [
        (VOTERS[0], round),
        (VOTERS[0], round),
        (VOTERS[1], round - 1),
        (A, round),
    ] {
        cluster.input(
            A,
            Input::Voter {
                from,
                message: renewed(round),
            },
        );
    }
    assert_eq!(cluster.published(A), Some(known));
}

#[test]
fn a_term_that_no_gate_claims_is_given_back_in_time() {
    let mut cluster = VirtualCluster::without_gates(&[A, B]);
    cluster.run(14_990);
    assert_eq!(cluster.primary_node(), Some(A));
    cluster.run(400);
    let given = cluster
        .when(A, |event| {
            matches!(
                event,
                Event::Released {
                    why: StopReason::Unclaimed,
                    ..
                }
            )
        })
        .unwrap();
    assert_eq!(given, u64::try_from(CLAIM_TIMEOUT.as_millis()).unwrap());
    assert!(cluster.reported(A).contains(&Event::BackoffStarted {
        span: Duration::from_secs(60)
    }));
    assert_eq!(cluster.primary_node(), Some(B));
}

#[test]
fn ignores_foreign_claim_and_repeated_role_up() {
    let mut cluster = VirtualCluster::without_gates(&[A]);
    cluster.run(100);
    let incarnation_id = cluster.status(A).lease_term.unwrap().incarnation;
    let other = crate::Incarnation {
        nonce: incarnation_id.nonce + 1,
        ..incarnation_id
    };
    cluster.input(A, Input::Claimed(other));
    cluster.input(A, Input::RoleUp(other));
    assert!(!cluster.status(A).claimed && !cluster.status(A).role_up);
    cluster.input(A, Input::Claimed(incarnation_id));
    cluster.run(50);
    cluster.input(A, Input::RoleUp(incarnation_id));
    cluster.input(A, Input::RoleUp(incarnation_id));
    let up = Event::RoleUp {
        epoch: Epoch(1),
        took: Duration::from_millis(150),
    };
    assert_eq!(
        cluster
            .reported(A)
            .iter()
            .filter(|event| **event == up)
            .count(),
        1
    );
    cluster.input(
        A,
        Input::StopProof {
            incarnation: other,
            how: GateOutcome::Died,
        },
    );
    assert_eq!(
        cluster.phase(A),
        PhaseName::Held,
        "the proof of another incarnation proves nothing"
    );
}

#[test]
fn a_stop_that_was_undone_is_asked_for_again() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster.input(A, Input::GiveUp);
    cluster.run(5000);
    let asked = cluster
        .commands
        .iter()
        .filter(|(node, _, command)| *node == A && *command == Command::StartStandby);
    let asked: Vec<u64> = asked.map(|(_, ms, _)| ms - 2000).collect();
    let every = u64::try_from(STOP_RETRY_INTERVAL.as_millis()).unwrap();
    assert_eq!(asked.len(), 3);
    assert!(
        asked[0] == 0 && (every..every + 400).contains(&asked[1]),
        "{asked:?}"
    );
}

#[test]
fn a_later_epoch_anywhere_ends_it_and_an_earlier_one_does_not() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    let hello = |epoch| PeerMessage::Hello {
        ready: None,
        holding: Some(Epoch(epoch)),
        yielding: None,
        pause: Pause::default(),
        sent: SendTime::default(),
    };
    cluster.input(
        A,
        Input::Peer {
            from: B,
            message: hello(0),
        },
    );
    assert_eq!(cluster.phase(A), PhaseName::Held);
    cluster.input(
        A,
        Input::Peer {
            from: C,
            message: hello(9),
        },
    );
    assert_eq!(cluster.phase(A), PhaseName::Held, "C is no candidate here");
    cluster.input(
        A,
        Input::Peer {
            from: B,
            message: hello(2),
        },
    );
    assert!(cluster.reported(A).contains(&Event::Lost {
        epoch: Epoch(1),
        why: StopReason::Deposed { by: B }
    }));
}

/// B has a different voter list, whose empty register shows no primary.
#[test]
fn does_not_bid_against_primary_with_other_voters() {
    let own = |config: &mut LeaseConfig| {
        if config.me == B {
            (config.voters, config.boot_grace) = (vec![B], Duration::ZERO);
        }
    };
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], own);
    cluster.run(10_000);
    assert_eq!(
        (cluster.phase(A), cluster.acquired(B)),
        (PhaseName::Held, None)
    );
    // A partitioned node cannot detect this. Once it is reachable again, one of the two stops.
    cluster.drop_peer_messages = true;
    cluster.run(10_000);
    assert_eq!(
        (cluster.phase(A), cluster.phase(B)),
        (PhaseName::Held, PhaseName::Held)
    );
    cluster.drop_peer_messages = false;
    cluster.run(10_000);
    let leading = [A, B]
        .into_iter()
        .filter(|node| cluster.phase(*node) == PhaseName::Held);
    assert_eq!(leading.count(), 1);
}

/// The same, and B starts while A is primary: it waits for a message from A.
#[test]
fn waits_for_hellos_at_startup() {
    let mut cluster =
        VirtualCluster::new(&[B, A], &[A], |config| config.boot_grace = Duration::ZERO);
    cluster.run(5_000);
    assert_eq!(cluster.phase(A), PhaseName::Held);
    let own = LeaseConfig {
        voters: vec![B],
        ..config(B, &[B, A])
    };
    cluster.leases.insert(B, Lease::new(own, cluster.now, 7, 7));
    cluster.input(B, Input::Standby(true));
    cluster.run(10_000);
    assert_eq!(
        (cluster.phase(A), cluster.acquired(B)),
        (PhaseName::Held, None)
    );
    cluster.partitioned.insert(A);
    cluster.run(5_000);
    assert_eq!(
        cluster.phase(B),
        PhaseName::Held,
        "it reaches no other node"
    );
}

#[test]
fn a_voter_that_was_promised_to_another_is_brought_back() {
    let mut cluster = VirtualCluster::led_by_a();
    // It restarts without its memory and without waiting, and the parked bid of B gets its promise.
    let register = *cluster.voters[&VOTERS[0]].register();
    let voter = Voter::new(
        vec![A, B],
        Timetable::new(LEASE),
        register,
        VolatileState::default(),
        None,
    );
    cluster.voters.insert(VOTERS[0], voter);
    cluster.partitioned.insert(A);
    cluster.run(250);
    cluster.partitioned.clear();
    cluster.run(1500);
    assert!(
        cluster
            .reported(A)
            .contains(&Event::Refreshed { epoch: Epoch(1) })
    );
    assert_eq!(cluster.primary_node(), Some(A));
    let back = cluster.voters[&VOTERS[0]].register();
    assert_eq!(
        back.accepted
            .map(|(ballot, value)| (ballot.node, value.epoch)),
        Some((A, Epoch(1)))
    );
}

#[test]
fn voter_loss_and_return_are_logged_once() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.partitioned.insert(VOTERS[2]);
    cluster.run(2000);
    cluster.partitioned.clear();
    cluster.run(1000);
    let (voter, voters) = (VOTERS[2], 3);
    let mine = cluster.reported(A).into_iter().filter(|event| {
        matches!(
            event,
            Event::VoterUnreachable { .. } | Event::VoterBack { .. }
        )
    });
    let wanted = [
        Event::VoterUnreachable {
            voter,
            answering: 2,
            voters,
        },
        Event::VoterBack {
            voter,
            answering: 3,
            voters,
        },
    ];
    assert_eq!(mine.collect::<Vec<_>>(), wanted);
    let silent = cluster
        .when(A, |event| matches!(event, Event::VoterUnreachable { .. }))
        .unwrap();
    assert!(
        (3200..3700).contains(&silent),
        "a lease after its last answer: {silent}"
    );
    assert!(cluster.status(A).quorum);
    cluster.partitioned.extend([VOTERS[0], VOTERS[1]]);
    cluster.run(2500);
    assert!(
        !cluster.status(A).quorum
            && cluster
                .status(A)
                .voters
                .iter()
                .filter(|voter| voter.answering)
                .count()
                == 1
    );
}

/// A client that starts anew at `ms` after `lease_term` was published.
fn restarted(lease_term: LeaseTerm, ms: u64, emptied: bool) -> (Lease, Vec<Command>) {
    let mut lease = Lease::new(config(A, &[A, B]), at(ms), A.0, 99).readopt(lease_term, emptied);
    let commands = lease.handle(at(ms), Input::Tick);
    (lease, commands)
}

#[test]
fn restart_resumes_only_a_running_term() {
    let lease_term = VirtualCluster::led_by_a().published(A).unwrap();
    let (lease, commands) = restarted(lease_term, START + 2824, false);
    assert_eq!(lease.status().phase, PhaseName::Held);
    assert!(lease.status().claimed && lease.status().role_up);
    assert!(commands.contains(&Command::Journal(Event::Readopted { epoch: Epoch(1) })));
    assert!(commands.contains(&Command::CheckFailedUnits));
    let over = |commands: &[Command]| {
        commands.contains(&Command::Publish(LeaseTerm {
            held: false,
            ..lease_term
        }))
    };
    let (lease, commands) = restarted(lease_term, START + 2825, false);
    assert_eq!(
        lease.status().phase,
        PhaseName::Lost,
        "the kill deadline has passed"
    );
    assert!(over(&commands));
    let (lease, commands) = restarted(lease_term, START + 2100, true);
    assert_eq!(
        lease.status().phase,
        PhaseName::Watching,
        "its gate has proven that nothing runs"
    );
    assert!(over(&commands));
    assert!(commands.iter().any(|command| matches!(
        command,
        Command::ToVoter {
            message: ToVoter::Release { .. },
            ..
        }
    )));
    let (lease, _) = restarted(
        LeaseTerm {
            held: false,
            ..lease_term
        },
        START + 2100,
        false,
    );
    assert_eq!(lease.status().phase, PhaseName::Lost);
}

#[test]
fn an_abandoned_term_is_not_renewed() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster.input(A, Input::Abandoned);
    assert_eq!(cluster.phase(A), PhaseName::Lost);
    let before = renewals(&cluster).len();
    cluster.run(3000);
    assert_eq!(renewals(&cluster).len(), before);
}

#[test]
fn a_refresh_that_a_majority_refuses_for_good_is_tried_again_with_a_higher_ballot() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.run(150);
    cluster.partitioned.extend(VOTERS);
    let stale = |cluster: &mut VirtualCluster| {
        cluster.run(300);
        let round = at(START + renewals(cluster).last().unwrap()).boot;
        let message = FromVoter::Renewed {
            round,
            lease: LEASE,
            granted: false,
            promised: crate::Ballot::default(),
            credit: false,
        };
        cluster.input(
            A,
            Input::Voter {
                from: VOTERS[0],
                message,
            },
        );
    };
    let ballots = |cluster: &VirtualCluster| {
        let prepared = cluster
            .commands
            .iter()
            .filter_map(|(node, _, command)| match command {
                Command::ToVoter {
                    to,
                    message: ToVoter::Prepare { ballot, .. },
                } if *node == A && *to == VOTERS[0] => Some(*ballot),
                _ => None,
            });
        let mut all: Vec<_> = prepared.collect();
        all.dedup();
        all
    };
    stale(&mut cluster);
    let first = *ballots(&cluster).last().unwrap();
    let refuse = |cluster: &mut VirtualCluster, why| {
        for from in [VOTERS[0], VOTERS[1]] {
            let promised = crate::Ballot {
                counter: 50,
                node: B,
                nonce: 0,
            };
            let message = FromVoter::Refused {
                ballot: first,
                promised,
                why,
                live: None,
            };
            cluster.input(A, Input::Voter { from, message });
        }
        cluster.run(350);
    };
    refuse(&mut cluster, Refusal::Quarantine);
    assert_eq!(ballots(&cluster).last(), Some(&first), "not yet is not no");
    refuse(&mut cluster, Refusal::HigherBallot);
    let next = *ballots(&cluster).last().unwrap();
    assert!(next.counter > 50, "{next:?}");
}

/// Makes every voter promise a high ballot of B, as the state transfer of a voter change can (C4).
fn promise_everywhere_to_b(cluster: &mut VirtualCluster, counter: u64) {
    for voter in VOTERS {
        let old = &cluster.voters[&voter];
        let register = Register {
            promised: crate::Ballot {
                counter,
                node: B,
                nonce: 0,
            },
            ..*old.register()
        };
        let new = Voter::new(
            vec![A, B],
            Timetable::new(LEASE),
            register,
            *old.memory(),
            None,
        );
        cluster.voters.insert(voter, new);
    }
}

fn restart_a(cluster: &mut VirtualCluster, config: LeaseConfig) {
    let mut lease_term = cluster.published(A).unwrap();
    lease_term.value.copies = crate::InSyncSet::default(); // the lease page does not store it
    let lease = Lease::new(config, cluster.now, A.0, 99).readopt(lease_term, false);
    cluster.leases.insert(A, lease);
    cluster.input(A, Input::Tick);
}

/// A deployment restarts the daemon, and a script may switch over right after it.
#[test]
fn restarted_holder_awaits_the_first_hello_before_refusing_a_switchover() {
    for to in [None, Some(B)] {
        for (is_ready, expected) in [
            (true, RequestOutcome::HandedTo(B)),
            (
                false,
                to.map_or(RequestOutcome::NoSuccessor, RequestOutcome::NotReady),
            ),
        ] {
            let mut cluster = VirtualCluster::led_by_a();
            cluster.input(B, Input::Standby(is_ready));
            cluster.run(50);
            restart_a(&mut cluster, config(A, &[A, B]));
            assert_eq!(cluster.ask(A, to), []);
            cluster.run(600);
            let verdict = cluster.last_answer().map(|(.., verdict)| verdict);
            assert_eq!(verdict, Some(expected));
        }
    }
}

/// Writes wait until the set is known. A restarted client's first ballot is always too low.
#[test]
fn restarted_holder_reads_the_in_sync_set_without_delay() {
    let data = Some(ReplicaState {
        is_initial: true,
        promotable: true,
    });
    let mut cluster = VirtualCluster::new(&[A], &[A], |config| config.data = data);
    cluster.run(2000);
    promise_everywhere_to_b(&mut cluster, 50);
    restart_a(
        &mut cluster,
        LeaseConfig {
            data,
            ..config(A, &[A])
        },
    );
    assert!(cluster.leases[&A].ack_set().is_some());
}

/// While a new lease duration is being distributed, the voters may grant less than the holder's configuration says.
#[test]
fn refresh_is_paced_by_the_granted_lease() {
    let mut cluster = VirtualCluster::led_by_a();
    restart_a(
        &mut cluster,
        LeaseConfig {
            timetable: Timetable::new(LEASE * 10),
            ..config(A, &[A, B])
        },
    );
    for counter in [50, 100] {
        promise_everywhere_to_b(&mut cluster, counter);
        cluster.run(800);
    }
    cluster.run(2000);
    assert_eq!(
        cluster.when(A, |event| matches!(event, Event::Lost { .. })),
        None
    );
}

#[test]
fn a_lock_that_is_given_back_may_be_had_again_at_once() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| config.automatic = false);
    cluster.run(100);
    cluster.ask(A, None);
    cluster.run(500);
    cluster.stop(A, GateOutcome::Stopped);
    assert_eq!(cluster.status(A).backoff_left, None);
    cluster.ask(A, None);
    cluster.run(1500);
    assert_eq!(cluster.primary_node(), Some(A));
}
