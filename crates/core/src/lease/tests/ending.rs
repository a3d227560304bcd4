//! Tests of handover, release and backoff (H5, H9).

use super::fixture::*;
use crate::lease::{
    BACKOFF_MAX, Command, Event, GateOutcome, Input, PhaseName, RequestOutcome, StopReason,
};
use crate::message::{FromVoter, Pause, PeerMessage, ToVoter};
use crate::placement::GroupPlacement;
use crate::{Epoch, LeaseRecord};
use std::time::Duration;

fn releases(cluster: &VirtualCluster) -> Vec<u64> {
    cluster.sent(A, |message| matches!(message, ToVoter::Release { .. }))
}

#[test]
fn stopped_role_is_handed_over_or_released_with_retransmission() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(10);
    assert_eq!(cluster.primary_node(), Some(B));
    assert!(cluster.reported(A).contains(&Event::HandedOver {
        epoch: Epoch(2),
        to: B,
        why: StopReason::Stopped
    }));
    assert_eq!(releases(&cluster), []);
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(B, Input::Standby(false));
    cluster.run(500);
    cluster.stop(A, GateOutcome::Died);
    cluster.run(500);
    assert!(cluster.reported(A).contains(&Event::Released {
        epoch: Epoch(1),
        why: StopReason::GateDied
    }));
    assert_eq!(
        releases(&cluster),
        [2500, 2625, 2750],
        "a lost release costs a lease"
    );
}

#[test]
fn manual_stop_backs_off_for_hold_down() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(1000);
    cluster.partitioned.insert(B);
    cluster.run(1900); // B's lease has expired, and A is still backing off
    assert_eq!(cluster.primary_node().filter(|node| *node == A), None);
    cluster.run(400);
    assert_eq!(cluster.phase(A), PhaseName::Held);
}

#[test]
fn permanent_failures_back_off_exponentially() {
    let mut cluster = VirtualCluster::led_by_a();
    for span in [60, 120, 240, 480, 960, 1920, 3600, 3600] {
        let before = cluster.events.len();
        cluster.input(A, Input::GiveUp);
        cluster.run(10);
        let span = Duration::from_secs(span);
        let reported: Vec<Event> = cluster.events[before..]
            .iter()
            .filter(|(node, ..)| *node == A)
            .map(|(.., it)| *it)
            .collect();
        assert!(
            reported.contains(&Event::BackoffStarted { span }),
            "{span:?}: {reported:?}"
        );
        assert_eq!(cluster.primary_node(), Some(B));
        cluster.ask(A, None);
        cluster.run(1000);
        assert_eq!(cluster.primary_node(), Some(A));
    }
    assert_eq!(BACKOFF_MAX, Duration::from_secs(3600));
    cluster.run(61_000); // after a minute of service, the next failure counts as a new one
    cluster.input(A, Input::GiveUp);
    assert_eq!(
        cluster.status(A).backoff_left,
        Some(Duration::from_secs(60))
    );
}

#[test]
fn backoff_expires() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(A, Input::GiveUp);
    cluster.run(59_000);
    assert!(!cluster.status(B).peers[0].ready);
    cluster.run(1500);
    assert!(cluster.status(B).peers[0].ready);
    assert_eq!(cluster.primary_node(), Some(B), "there is no failback");
}

#[test]
fn group_without_successor_stays_down_and_reports_it() {
    let mut cluster = VirtualCluster::new(&[A], &[A], |_| {});
    cluster.run(500);
    cluster.input(A, Input::GiveUp);
    cluster.run(1000);
    assert!(
        cluster
            .reported(A)
            .contains(&Event::NoSuccessor { epoch: Epoch(1) })
    );
    assert_eq!(cluster.primary_node(), None);
}

#[test]
fn failures_before_claim_or_during_stop_are_ignored() {
    let mut cluster = VirtualCluster::without_gates(&[A, B]);
    cluster.run(100);
    cluster.input(A, Input::GiveUp);
    assert_eq!(cluster.phase(A), PhaseName::Held);
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster.ask(A, None);
    cluster.input(A, Input::GiveUp);
    assert_eq!(cluster.status(A).backoff_left, None);
}

#[test]
fn role_that_stops_during_start_is_a_failure() {
    let mut cluster = VirtualCluster::without_gates(&[A, B]);
    cluster.run(100);
    let incarnation_id = cluster.status(A).lease_term.unwrap().incarnation;
    cluster.input(A, Input::Claimed(incarnation_id));
    cluster.stop(A, GateOutcome::Stopped);
    assert!(cluster.reported(A).contains(&Event::BackoffStarted {
        span: Duration::from_secs(60)
    }));
}

#[test]
fn failback_waits_for_hold_down_after_preferred_node_is_ready() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| config.failback = true);
    cluster.run(500);
    cluster.stop(A, GateOutcome::Stopped); // A backs off for 3 s
    cluster.run(3100);
    assert_eq!(cluster.primary_node(), Some(B));
    cluster.run(2700);
    assert_eq!(
        cluster.primary_node(),
        Some(B),
        "A has been ready for less than 3 s"
    );
    cluster.run(900);
    assert_eq!(cluster.primary_node(), Some(A));
    assert!(cluster.reported(B).contains(&Event::Yielding {
        epoch: Epoch(2),
        to: Some(A),
        why: StopReason::Failback { to: A }
    }));
    cluster.run(20_000);
    assert_eq!(
        cluster.primary_node(),
        Some(A),
        "there is no failback from the preferred node"
    );
}

#[test]
fn a_working_primary_does_not_move_to_a_node_that_has_missed_a_hello() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.run(4000);
    cluster.partitioned.insert(B);
    cluster.run(700);
    cluster.input(
        A,
        Input::Place(GroupPlacement {
            order: vec![A, B],
            better: vec![B],
        }),
    );
    assert_eq!(
        cluster.when(A, |event| matches!(event, Event::Yielding { .. })),
        None
    );
    cluster.partitioned.clear();
    cluster.run(1500);
    assert_eq!(cluster.primary_node(), Some(B));
}

#[test]
fn a_stopped_group_runs_nowhere_until_it_is_started() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(B, Input::Stop(true));
    cluster.run(10_000);
    assert_eq!(cluster.primary_node(), None);
    assert!(cluster.reported(A).contains(&Event::Stopped(true)));

    for input in [Input::Pause(true), Input::Pause(false)] {
        cluster.input(A, input);
        cluster.run(10_000);
        assert_eq!(cluster.primary_node(), None);
    }
    assert_eq!(cluster.ask(B, None), [RequestOutcome::NotReady(B)]);

    cluster.input(B, Input::Pause(true));
    cluster.input(B, Input::Stop(false));
    cluster.run(10_000);
    assert_eq!(
        cluster.primary_node(),
        Some(A),
        "the last primary needs no resume"
    );
}

#[test]
fn pause_propagates_and_prevents_failover() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(B, Input::Pause(true));
    cluster.run(500);
    assert!(cluster.status(A).paused && cluster.reported(A).contains(&Event::Paused));
    let kept = Command::PersistPause(Pause {
        version: 1,
        on: true,
        is_stopped: false,
    });
    assert!([A, B].iter().all(|node| {
        cluster
            .commands
            .iter()
            .any(|(who, _, it)| who == node && *it == kept)
    }));
    let old = PeerMessage::Hello {
        ready: None,
        holding: None,
        yielding: None,
        pause: Pause {
            version: 1,
            on: false,
            is_stopped: false,
        },
        sent: Default::default(),
    };
    cluster.input(
        A,
        Input::Peer {
            from: B,
            message: old,
        },
    );
    assert!(
        cluster.status(A).paused,
        "a pause with the same version is ignored"
    );
    cluster.input(A, Input::GiveUp);
    assert!(
        cluster
            .reported(A)
            .contains(&Event::FailedWhilePaused { epoch: Epoch(1) })
    );
    assert_eq!(cluster.phase(A), PhaseName::Held);
    cluster.partitioned.insert(A);
    cluster.run(10_000);
    assert_eq!(
        (cluster.primary_node(), cluster.phase(B)),
        (None, PhaseName::Watching)
    );
    cluster.ask(B, None);
    cluster.run(100);
    assert_eq!(cluster.primary_node(), Some(B), "a switchover still works");
    cluster.input(B, Input::Pause(false));
    assert!(
        cluster
            .commands
            .contains(&(B, cluster.ms(), Command::CheckFailedUnits))
    );
}

#[test]
fn only_primary_checks_for_failed_units_after_pause() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B], |_| {});
    cluster.run(1000);
    for on in [true, false] {
        cluster.input(A, Input::Pause(on));
        cluster.run(500);
    }
    let checks = cluster
        .commands
        .iter()
        .filter(|(.., command)| *command == Command::CheckFailedUnits);
    assert_eq!(checks.map(|(node, ..)| *node).collect::<Vec<_>>(), [A]);
}

#[test]
fn handover_skips_successor_that_became_unreachable() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(1000);
    cluster.gates = false;
    cluster.ask(A, Some(B));
    cluster.partitioned.insert(B);
    cluster.run(1500); // B has been unreachable for a lease
    cluster.gates = true;
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(100);
    assert_eq!(cluster.primary_node(), Some(C));
}

#[test]
fn handover_without_quorum_ends_when_lease_expires() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.partitioned.extend([VOTERS[0], VOTERS[1]]);
    cluster.stop(A, GateOutcome::Stopped);
    assert_eq!(cluster.phase(A), PhaseName::HandingOver);
    cluster.run(1190);
    assert_eq!(cluster.phase(A), PhaseName::HandingOver);
    cluster.run(20);
    assert_eq!(cluster.phase(A), PhaseName::Watching);
    assert!(cluster.reported(A).contains(&Event::Released {
        epoch: Epoch(1),
        why: StopReason::Stopped
    }));
}

#[test]
fn handover_ignores_promises_for_other_ballots() {
    let mut cluster = VirtualCluster::led_by_a();
    let value = cluster.status(A).lease_term.unwrap();
    cluster.partitioned.extend(VOTERS);
    cluster.stop(A, GateOutcome::Stopped);
    let old = crate::Ballot {
        counter: 1,
        node: A,
        nonce: 0,
    };
    for from in VOTERS {
        let message = FromVoter::Promise {
            ballot: old,
            accepted: Some((old, value)),
            credit: false,
        };
        cluster.input(A, Input::Voter { from, message });
    }
    cluster.run(300);
    assert_eq!(
        cluster.sent(A, |message| matches!(
            message,
            ToVoter::Accept {
                value: LeaseRecord { holder: B, .. },
                ..
            }
        )),
        []
    );
}

/// A has named B, and B learns of it while all other nodes are unreachable.
fn named_and_alone() -> (VirtualCluster, LeaseRecord) {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster.partitioned.insert(B);
    cluster.stop(A, GateOutcome::Stopped); // names B, based on its last hello
    let named = cluster.voters[&VOTERS[0]]
        .register()
        .accepted
        .map(|(_, value)| value);
    let Some(value @ LeaseRecord { holder: B, .. }) = named else {
        panic!("{named:?}")
    };
    cluster.partitioned = VOTERS.into();
    (cluster, value)
}

fn handed(
    LeaseRecord {
        epoch, incarnation, ..
    }: LeaseRecord,
) -> Input {
    Input::Peer {
        from: A,
        message: PeerMessage::Handed { epoch, incarnation },
    }
}

#[test]
fn successor_retries_once_per_step_for_one_lease() {
    let (mut cluster, value) = named_and_alone();
    cluster.input(B, handed(value));
    cluster.run(1190);
    assert_eq!(cluster.phase(B), PhaseName::Confirming);
    let asked = cluster.sent(B, |message| matches!(message, ToVoter::Renew { .. }));
    assert_eq!(
        asked,
        (0..10).map(|step| 2000 + 125 * step).collect::<Vec<_>>()
    );
    cluster.run(20);
    assert_eq!(cluster.phase(B), PhaseName::Watching);
}

#[test]
fn ineligible_successor_releases_the_lease() {
    let (mut cluster, value) = named_and_alone();
    cluster.partitioned.clear();
    cluster.local_input(B, Input::Standby(false));
    cluster.input(B, handed(value));
    cluster.run(100);
    assert!(cluster.reported(B).contains(&Event::Released {
        epoch: Epoch(2),
        why: StopReason::NoLongerStandby
    }));
}

#[test]
fn phase_one_runs_while_the_services_stop_and_the_hand_over_is_one_round() {
    for wait in [50, 2000] {
        let mut cluster = VirtualCluster::led_by_a();
        cluster.gates = false;
        cluster.ask(A, None);
        cluster.run(wait);
        let before = cluster.commands.len();
        cluster.stop(A, GateOutcome::Stopped);
        let sent: Vec<&ToVoter> = (cluster.commands[before..].iter())
            .filter_map(|(node, _, command)| match command {
                Command::ToVoter { to, message } if *node == A && *to == VOTERS[0] => Some(message),
                _ => None,
            })
            .collect();
        assert!(
            matches!(
                sent[0],
                ToVoter::Accept {
                    value: LeaseRecord { holder: B, .. },
                    ..
                }
            ),
            "after {wait} ms: {sent:?}"
        );
    }
}

#[test]
fn the_proof_of_another_incarnation_releases_nothing() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    let incarnation_id = cluster.status(A).lease_term.unwrap().incarnation;
    cluster.input(A, Input::Abandoned);
    let other = crate::Incarnation {
        nonce: incarnation_id.nonce + 1,
        ..incarnation_id
    };
    cluster.input(
        A,
        Input::StopProof {
            incarnation: other,
            how: GateOutcome::Died,
        },
    );
    assert_eq!(
        (cluster.phase(A), releases(&cluster)),
        (PhaseName::Lost, Vec::new())
    );
    cluster.input(
        A,
        Input::StopProof {
            incarnation: incarnation_id,
            how: GateOutcome::Died,
        },
    );
    assert_eq!(
        (cluster.phase(A), releases(&cluster)),
        (PhaseName::Watching, vec![2000])
    );
}

#[test]
fn a_pause_drops_a_bid_and_not_a_request() {
    let mut cluster = VirtualCluster::led_by_a();
    assert_eq!(cluster.phase(B), PhaseName::Bidding);
    cluster.input(B, Input::Pause(true));
    assert_eq!(cluster.phase(B), PhaseName::Watching);
    cluster.input(B, Input::Pause(false));
    cluster.run(300);
    cluster.input(
        B,
        Input::Request(crate::lease::Request {
            id: 1,
            to: None,
            ask: false,
        }),
    );
    assert_eq!(cluster.phase(B), PhaseName::Bidding);
    cluster.input(B, Input::Pause(true));
    assert_eq!(cluster.phase(B), PhaseName::Bidding, "a request is open");
}

#[test]
fn a_proof_of_another_incarnation_ends_nothing() {
    let mut cluster = VirtualCluster::led_by_a();
    let stranger = crate::Incarnation {
        boot: A.0,
        nonce: 1,
    };
    cluster.input(
        A,
        Input::StopProof {
            incarnation: stranger,
            how: GateOutcome::Died,
        },
    );
    cluster.run(2000);
    assert_eq!(
        (cluster.primary_node(), cluster.published(A).unwrap().held),
        (Some(A), true)
    );
}

#[test]
fn without_failback_nothing_moves_back() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |_| {});
    cluster.run(1000);
    cluster.ask(A, Some(B));
    cluster.run(60_000);
    assert_eq!(
        (
            cluster.primary_node(),
            cluster.status(B).lease_term.map(|value| value.epoch)
        ),
        (Some(B), Some(Epoch(2)))
    );
}

#[test]
fn backoff_ends_when_successor_dies() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(A, Input::GiveUp);
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(B));
    cluster.partitioned.insert(B);
    cluster.run(2000);
    assert_eq!(cluster.phase(A), PhaseName::Held, "not after a minute");
    assert!(
        cluster
            .reported(A)
            .contains(&Event::BackoffCancelled { successor: B })
    );
    cluster.input(A, Input::GiveUp);
    cluster.run(100_000);
    assert_eq!(
        cluster.phase(A),
        PhaseName::Watching,
        "a second failure doubles the backoff"
    );
}

#[test]
fn backoff_continues_when_successor_also_failed() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(A, Input::GiveUp);
    cluster.run(2000);
    cluster.input(B, Input::GiveUp);
    cluster.run(50_000);
    assert_eq!(cluster.primary_node(), None);
    assert!(
        cluster
            .reported(B)
            .contains(&Event::NoSuccessor { epoch: Epoch(2) })
    );
}

#[test]
fn backoff_continues_while_another_node_is_ready() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(2000);
    cluster.input(A, Input::GiveUp);
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(B));
    cluster.partitioned.insert(B);
    cluster.run(2000);
    assert_eq!(cluster.phase(C), PhaseName::Held);
    assert!(
        !cluster
            .reported(A)
            .contains(&Event::BackoffCancelled { successor: B })
    );
}

/// Simulates a service that stops slowly. The test acts as the gate.
fn paused_during_switchover(late: u64) -> VirtualCluster {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster.input(A, Input::Pause(true));
    cluster.run(late);
    cluster.ask(A, None);
    cluster.run(5000);
    assert_eq!(
        cluster.phase(A),
        PhaseName::Yielding,
        "asked {late} ms after the pause"
    );
    cluster
}

#[test]
fn pause_does_not_block_switchover() {
    for late in [0, 50, 300, 10_000] {
        let mut cluster = paused_during_switchover(late);
        cluster.gates = true;
        cluster.stop(A, GateOutcome::Stopped);
        cluster.run(500);
        assert_eq!(
            cluster.primary_node(),
            Some(B),
            "asked {late} ms after the pause"
        );
        assert_eq!(
            cluster
                .last_answer()
                .map(|(node, _, verdict)| (node, verdict)),
            Some((A, RequestOutcome::HandedTo(B)))
        );
        assert!(cluster.status(B).paused);
    }
}

#[test]
fn paused_switchover_to_dead_node_is_answered() {
    let mut cluster = paused_during_switchover(300);
    cluster.partitioned.insert(B);
    cluster.run(2000);
    cluster.gates = true;
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(10_000);
    assert_eq!(
        cluster
            .last_answer()
            .map(|(node, _, verdict)| (node, verdict)),
        Some((A, RequestOutcome::NotReady(B)))
    );
}

#[test]
fn no_backoff_exceeds_a_minute_while_nobody_serves() {
    let mut cluster = VirtualCluster::led_by_a();
    let lease = cluster.leases.get_mut(&B).unwrap();
    (0..4).for_each(|_| lease.back_off_after_failure());
    for (is_served, seconds) in [(false, 60), (true, 480), (false, 60)] {
        lease.note_served(is_served);
        assert_eq!(
            lease.status().backoff_left,
            Some(Duration::from_secs(seconds))
        );
    }

    cluster.run(61_000);
    assert!(cluster.status(A).peers[0].ready);
    cluster.leases.get_mut(&B).unwrap().note_served(true);
    assert_eq!(cluster.status(B).backoff_left, None);
}

#[test]
fn no_failback_to_a_node_whose_unit_was_faulty() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| config.failback = true);
    cluster.run(2000);
    cluster.input(A, Input::GiveUp);
    for (faulty, primary) in [(vec![A], B), (vec![], A)] {
        cluster.leases.get_mut(&B).unwrap().note_faulty(faulty);
        cluster.run(90_000);
        assert_eq!(cluster.primary_node(), Some(primary));
    }
}
