//! Tests of starting the successor's gate before the lease arrives.

use super::fixture::*;
use crate::ballot::Ballot;
use crate::lease::view::LeaseView;
use crate::lease::{
    CLAIM_TIMEOUT, Command, Event, GateOutcome, Input, Lease, PhaseName, Request, RequestOutcome,
};
use crate::message::{FromVoter, LiveLease, Pause, PeerMessage, SendTime};
use crate::timetable::Timetable;
use crate::voter::Voter;
use crate::{Epoch, NodeId};
use std::time::Duration;

/// A is primary in epoch 1 and fully started. The test acts as the services and the gates.
fn slow_to_stop() -> VirtualCluster {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster
}

/// `from` announces a handover to `to`.
fn send_hello(cluster: &mut VirtualCluster, from: NodeId, epoch: u64, to: Option<NodeId>) {
    let sent = SendTime {
        boot: from.0,
        at: cluster.now.boot,
    };
    let (holding, pause) = (Some(Epoch(epoch)), Pause::default());
    let message = PeerMessage::Hello {
        ready: None,
        holding,
        yielding: to,
        pause,
        sent,
    };
    cluster.input(B, Input::Peer { from, message });
}

fn prepared(cluster: &VirtualCluster, node: NodeId) -> usize {
    cluster
        .commands
        .iter()
        .filter(|(who, _, command)| *who == node && *command == Command::PrestartRole)
        .count()
}

fn forgotten(cluster: &VirtualCluster, node: NodeId) -> bool {
    cluster
        .commands
        .iter()
        .any(|(who, _, command)| *who == node && *command == Command::CancelPrestart)
}

/// Acts as systemd and the gate: stops the standby role, then requests the lease.
fn gate_comes(cluster: &mut VirtualCluster, node: NodeId) {
    cluster.input(node, Input::Standby(false));
    cluster.input(node, Input::GateWaiting(true));
    cluster.input(
        node,
        Input::Request(Request {
            id: 40,
            to: None,
            ask: true,
        }),
    );
}

#[test]
fn the_successors_gate_waits_when_the_lease_comes() {
    let mut cluster = slow_to_stop();
    cluster.ask(A, Some(B));
    assert_eq!(prepared(&cluster, B), 1, "while the role stops at A");
    cluster.input(B, Input::Standby(false));
    cluster.run(500);
    assert!(
        cluster.status(A).peers[0].ready,
        "it still reports ready, between its standby role and its gate"
    );
    gate_comes(&mut cluster, B);
    assert!(cluster.status(B).expects && cluster.status(A).peers[0].ready);
    cluster.run(3 * 1200);
    assert_eq!(
        (cluster.primary_node(), cluster.phase(A)),
        (None, PhaseName::Yielding),
        "however long that takes"
    );
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(5);
    assert_eq!(
        (cluster.primary_node(), cluster.status(B).epoch),
        (Some(B), Epoch(2))
    );
    assert!(
        cluster
            .answers
            .iter()
            .any(|(node, _, verdict)| (*node, *verdict) == (B, RequestOutcome::Held(Epoch(2))))
    );
    assert!(!cluster.status(B).expects && !forgotten(&cluster, B));
}

#[test]
fn the_target_is_the_successor_wherever_the_switchover_was_requested() {
    for asked_on in [A, B] {
        let mut cluster = slow_to_stop();
        assert!(!cluster.leases[&B].is_successor());
        cluster.ask(asked_on, Some(B));
        assert!(cluster.leases[&B].is_successor());
        gate_comes(&mut cluster, B);
        cluster.run(3 * 1200);
        assert!(cluster.leases[&B].is_successor() && !cluster.leases[&A].is_successor());

        cluster.stop(A, GateOutcome::Stopped);
        cluster.run(5);
        assert_eq!(cluster.primary_node(), Some(B));
        assert!(!cluster.leases[&B].is_successor());
    }
}

fn has_asked(cluster: &VirtualCluster) -> bool {
    let mut all = cluster.commands.iter();
    all.any(|(.., command)| {
        matches!(
            command,
            Command::ToPeer {
                message: PeerMessage::Ask { .. },
                ..
            }
        )
    })
}

#[test]
fn cancelled_handover_sends_no_request() {
    for gate_is_there in [true, false] {
        let mut cluster = slow_to_stop();
        send_hello(&mut cluster, A, 1, Some(B));
        if gate_is_there {
            gate_comes(&mut cluster, B);
        }
        cluster.run(700); // its next hello omits it
        if !gate_is_there {
            assert!(forgotten(&cluster, B), "no gate needs to be started");
            gate_comes(&mut cluster, B); // it was on its way
        }
        assert_eq!(
            cluster
                .last_answer()
                .map(|(node, _, verdict)| (node, verdict)),
            Some((B, RequestOutcome::Lost))
        );
        assert!(
            cluster.primary_node() == Some(A) && !has_asked(&cluster),
            "H9: only an operator's request starts a handover"
        );
        cluster.input(B, Input::Standby(true));
        cluster.input(B, Input::Standby(false));
        cluster.input(B, Input::GateWaiting(true));
        cluster.input(
            B,
            Input::Request(Request {
                id: 41,
                to: None,
                ask: true,
            }),
        );
        assert!(has_asked(&cluster), "an operator's gate does");
    }
}

#[test]
fn gate_that_was_started_early_sends_no_request_after_a_restart() {
    let mut cluster = slow_to_stop();
    send_hello(&mut cluster, A, 1, Some(B));
    assert!(cluster.leases[&B].has_prestart());
    let mut restarted = Lease::new(config(B, &[A, B]), cluster.now, B.0, 99);
    restarted.cancel_previous_prestart();
    cluster.leases.insert(B, restarted);
    cluster.run(100);
    gate_comes(&mut cluster, B);
    assert_eq!(
        cluster
            .last_answer()
            .map(|(node, _, verdict)| (node, verdict)),
        Some((B, RequestOutcome::Lost))
    );
    assert!(!has_asked(&cluster) && !cluster.leases[&B].has_prestart());
}

#[test]
fn ignores_announcement_of_other_epoch_or_node() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(2000);
    cluster.gates = false;
    for (from, epoch) in [(A, 0), (A, 2), (C, 1)] {
        send_hello(&mut cluster, from, epoch, Some(B));
        assert_eq!(prepared(&cluster, B), 0, "{from:?} {epoch}");
    }
    cluster.input(B, Input::Pause(true));
    send_hello(&mut cluster, A, 1, Some(B));
    assert_eq!(prepared(&cluster, B), 0, "it takes nothing by itself");
}

#[test]
fn a_gate_that_does_not_come_is_not_waited_for() {
    let mut cluster = slow_to_stop();
    cluster.ask(A, Some(B));
    cluster.input(B, Input::Standby(false));
    cluster.run(u64::try_from(CLAIM_TIMEOUT.as_millis()).unwrap() + 10);
    assert!(forgotten(&cluster, B) && !cluster.status(B).expects);
    cluster.run(1000);
    assert!(!cluster.status(A).peers[0].ready, "neither role is there");
}

#[test]
fn an_announced_gate_stops_when_a_third_node_is_primary() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(2000);
    cluster.gates = false;
    cluster.ask(A, Some(B));
    gate_comes(&mut cluster, B);
    cluster.partitioned.insert(B);
    cluster.run(1500); // B has been unreachable for a lease: A names C instead
    cluster.gates = true;
    cluster.stop(A, GateOutcome::Stopped);
    cluster.partitioned.clear();
    cluster.run(500);
    assert_eq!(cluster.primary_node(), Some(C));
    assert_eq!(
        cluster
            .last_answer()
            .map(|(node, _, verdict)| (node, verdict)),
        Some((B, RequestOutcome::Lost))
    );
    let refused = cluster
        .reported(B)
        .iter()
        .any(|event| matches!(event, Event::RequestRefused { .. }));
    assert!(!refused, "no operator requested it");
}

#[test]
fn holder_death_during_handover_fails_over() {
    for paused in [false, true] {
        let mut cluster = slow_to_stop();
        cluster.ask(A, Some(B));
        gate_comes(&mut cluster, B);
        cluster.partitioned.insert(A);
        if paused {
            cluster.input(B, Input::Pause(true));
        }
        cluster.run(3000);
        assert_eq!(
            cluster.phase(B) == PhaseName::Held,
            !paused,
            "an announcement is not a request: a pause holds"
        );
        assert!(
            !paused || !cluster.status(B).expects,
            "and the gate is stopped"
        );
    }
}

#[test]
fn a_request_and_the_gate_that_is_started_for_it_get_one_answer() {
    let mut cluster = slow_to_stop();
    cluster.ask(B, None);
    assert_eq!(prepared(&cluster, B), 1);
    gate_comes(&mut cluster, B);
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(5);
    let held = cluster
        .answers
        .iter()
        .filter(|(node, _, verdict)| (*node, *verdict) == (B, RequestOutcome::Held(Epoch(2))));
    assert_eq!(held.count(), 2);

    let mut cluster = slow_to_stop();
    cluster.ask(A, Some(B));
    gate_comes(&mut cluster, B);
    assert_eq!(
        cluster.ask(B, None),
        [],
        "an operator who asks for what is under way waits with the gate"
    );
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(5);
    let held = cluster
        .answers
        .iter()
        .filter(|(node, _, verdict)| (*node, *verdict) == (B, RequestOutcome::Held(Epoch(2))));
    assert_eq!(held.count(), 2);
}

#[test]
fn withdrawal_cancels_only_that_request() {
    let mut cluster = slow_to_stop();
    cluster.ask(B, None);
    gate_comes(&mut cluster, B);
    cluster.leases.get_mut(&B).unwrap().withdraw(7);
    assert!(
        cluster.status(B).expects,
        "the caller is gone, the gate waits on"
    );
    cluster.leases.get_mut(&B).unwrap().withdraw(40);
    assert!(!cluster.status(B).expects && cluster.leases[&B].pending.is_none());

    let mut cluster = slow_to_stop();
    cluster.ask(B, None);
    gate_comes(&mut cluster, B);
    cluster.leases.get_mut(&B).unwrap().withdraw(40);
    assert!(
        cluster.leases[&B].pending.is_some(),
        "the gate is gone, the request remains"
    );
}

#[test]
fn a_role_that_is_stopped_by_hand_is_announced_to_the_next_once() {
    let mut cluster = slow_to_stop();
    cluster.input(A, Input::Standby(true));
    assert_eq!(prepared(&cluster, B), 1);
    gate_comes(&mut cluster, B);
    cluster.input(A, Input::Standby(false)); // an operator restarted it
    cluster.run(700);
    assert_eq!(
        cluster
            .last_answer()
            .map(|(node, _, verdict)| (node, verdict)),
        Some((B, RequestOutcome::Lost))
    );
    cluster.input(B, Input::Standby(true));
    cluster.input(A, Input::Standby(true));
    cluster.run(700);
    assert_eq!(
        prepared(&cluster, B),
        1,
        "a gate that could not be started is not started again and again"
    );
}

#[test]
fn an_operator_who_waits_for_a_stop_that_is_undone_asks_the_holder() {
    let mut cluster = slow_to_stop();
    cluster.input(A, Input::Standby(true));
    gate_comes(&mut cluster, B);
    assert_eq!(cluster.ask(B, None), []);
    cluster.input(A, Input::Standby(false));
    cluster.run(700);
    assert!(has_asked(&cluster));
}

#[test]
fn predecessor_does_not_see_lease_as_free() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |_| {});
    cluster.run(100); // what it read before it was primary is still recent
    cluster.events.clear();
    cluster.ask(A, Some(B));
    cluster.run(100);
    assert_eq!(cluster.primary_node(), Some(B));
    assert!(
        !cluster
            .reported(A)
            .iter()
            .any(|event| matches!(event, Event::BidStarted { .. })),
        "{:?}",
        cluster.reported(A)
    );
}

/// Lets time pass until a gate is started at `node`, or two leases.
fn until_prepared(cluster: &mut VirtualCluster, node: NodeId) {
    for _ in 0..480 {
        if prepared(cluster, node) > 0 {
            break;
        }
        cluster.run(5);
    }
    assert_eq!(prepared(cluster, node), 1);
}

fn left(cluster: &VirtualCluster, node: NodeId) -> Duration {
    match cluster.leases[&node].lease_view() {
        LeaseView::Live(live) => live.left,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_gate_waits_when_the_lease_of_a_dead_holder_ends() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(2000);
    cluster.gates = false;
    cluster.partitioned.insert(A);
    until_prepared(&mut cluster, B);
    let left = left(&cluster, B);
    assert!(
        left < LEASE - crate::timetable::Timetable::new(LEASE).kill() && left > LEASE / 8,
        "past the kill step, and early enough to be of use: {left:?}"
    );
    gate_comes(&mut cluster, B);
    cluster.run(350);
    assert_eq!(
        (cluster.primary_node(), cluster.status(B).epoch),
        (Some(B), Epoch(2))
    );
    assert!(
        cluster
            .answers
            .iter()
            .any(|(node, _, verdict)| (*node, *verdict) == (B, RequestOutcome::Held(Epoch(2))))
    );
    assert!(!cluster.status(B).expects && !forgotten(&cluster, B));
    assert_eq!(prepared(&cluster, C), 0, "it is not its turn");
}

#[test]
fn promise_counts_as_a_read() {
    let mut cluster = slow_to_stop();
    // The holder dies before it has refreshed a returning voter, which promises while the other refuses.
    cluster.voters.insert(
        VOTERS[2],
        Voter::new(
            vec![A, B],
            Timetable::new(LEASE),
            Default::default(),
            Default::default(),
            None,
        ),
    );
    cluster.partitioned.extend([A, VOTERS[0]]);
    until_prepared(&mut cluster, B);
    assert!(left(&cluster, B) > LEASE / 8, "early enough to be of use");
}

#[test]
fn where_user_units_run_in_the_standby_role_the_end_is_waited_for() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| config.prepares = false);
    cluster.run(2000);
    cluster.partitioned.insert(A);
    cluster.run(2400);
    assert_eq!(
        (prepared(&cluster, B), cluster.primary_node()),
        (0, Some(B))
    );
}

#[test]
fn a_gate_goes_again_when_the_holder_has_renewed_after_all() {
    for gate_is_there in [true, false] {
        let mut cluster = slow_to_stop();
        cluster.partitioned.insert(A);
        until_prepared(&mut cluster, B);
        if gate_is_there {
            gate_comes(&mut cluster, B);
        }
        // The message was delayed, and the holder itself is unreachable.
        let live = Some(LiveLease {
            holder: A,
            epoch: Epoch(1),
            left: LEASE * 5 / 6,
        });
        let message = FromVoter::State {
            promised: Ballot::default(),
            accepted: None,
            live,
            peer_voter: None,
        };
        for from in VOTERS {
            cluster.input(B, Input::Voter { from, message });
        }
        assert_eq!(
            forgotten(&cluster, B),
            !gate_is_there,
            "no gate needs to be started"
        );
        if !gate_is_there {
            gate_comes(&mut cluster, B); // it was on its way
        }
        assert_eq!(
            cluster
                .last_answer()
                .map(|(node, _, verdict)| (node, verdict)),
            Some((B, RequestOutcome::Lost))
        );
        assert!(
            !cluster.status(B).expects && !has_asked(&cluster),
            "no operator requested it"
        );
    }
}

#[test]
fn an_operators_gate_is_there_already_when_the_lease_of_a_dead_holder_ends() {
    let mut cluster = slow_to_stop();
    cluster.partitioned.insert(A);
    gate_comes(&mut cluster, B);
    cluster.run(1500); // and no timer fires without end
    assert_eq!(
        (cluster.primary_node(), prepared(&cluster, B)),
        (Some(B), 0)
    );
}

#[test]
fn missed_renewals_are_logged_once() {
    for prepares in [true, false] {
        let mut cluster =
            VirtualCluster::new(&[A, B], &[A, B], |config| config.prepares = prepares);
        cluster.run(30_000);
        let cut = cluster.ms();
        cluster.partitioned.insert(A);
        cluster.run(5000);
        let reported: Vec<_> = cluster
            .events
            .iter()
            .filter(|(.., event)| matches!(event, Event::Suspects { .. }))
            .collect();
        let [(B, at, Event::Suspects { holder: A, .. })] = reported.as_slice() else {
            panic!("{reported:?}")
        };
        assert!(cut < *at && Some(*at) < cluster.acquired(B));
    }
}
