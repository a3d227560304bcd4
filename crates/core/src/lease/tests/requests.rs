//! Tests of operator requests (H9).

use super::fixture::*;
use crate::lease::{Event, GateOutcome, Input, PhaseName, Request, RequestOutcome, StopReason};
use crate::message::{PeerMessage, SwitchoverReply};
use crate::{Epoch, NodeId};
use std::time::Duration;

fn asked_by(node: NodeId, to: NodeId, how: &VirtualCluster) -> bool {
    how.reported(node)
        .iter()
        .any(|event| matches!(event, Event::Yielding { why: StopReason::Asked { to: asked }, .. } if *asked == to))
}

#[test]
fn switchover_picks_best_standby_without_waiting_for_expiry() {
    let mut cluster = VirtualCluster::led_by_a();
    assert_eq!(cluster.ask(A, None), [RequestOutcome::HandedTo(B)]);
    cluster.run(5);
    assert_eq!(
        (cluster.primary_node(), cluster.acquired(B)),
        (Some(B), Some(2000))
    );
    assert!(asked_by(A, B, &cluster));
    let handed = Event::HandedOver {
        epoch: Epoch(2),
        to: B,
        why: StopReason::Asked { to: B },
    };
    assert!(cluster.reported(A).contains(&handed));
    assert_eq!(
        cluster.status(A).backoff_left,
        None,
        "a switchover starts no backoff"
    );
    assert_eq!(
        cluster.ask(A, None),
        [RequestOutcome::Held(Epoch(3))],
        "A requests the lease back from B"
    );
}

#[test]
fn request_is_forwarded_to_holder() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(1000);
    assert_eq!(
        cluster.ask(C, Some(B)),
        [],
        "a third node can request a switchover, and is answered later"
    );
    cluster.run(1000);
    assert_eq!(
        cluster
            .last_answer()
            .map(|(node, _, verdict)| (node, verdict)),
        Some((C, RequestOutcome::HandedTo(B)))
    );
    assert_eq!(cluster.ask(C, None), [RequestOutcome::Held(Epoch(3))]);
    cluster.run(1000);
    assert_eq!(cluster.primary_node(), Some(C));
    assert_eq!(
        cluster.ask(C, Some(C)),
        [RequestOutcome::Held(Epoch(3))],
        "C is already primary"
    );
}

#[test]
fn refused_request_reports_reason() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(B, Input::Standby(false));
    cluster.run(500 + LEASE.as_millis() as u64);
    assert_eq!(cluster.ask(A, None), [RequestOutcome::NoSuccessor]);
    assert_eq!(cluster.ask(A, Some(B)), [RequestOutcome::NotReady(B)]);
    assert_eq!(cluster.ask(B, None), [RequestOutcome::NotStandby]);
    assert!(cluster.reported(A).contains(&Event::RequestRefused {
        verdict: RequestOutcome::NotReady(B)
    }));
    assert_eq!(cluster.primary_node(), Some(A), "the primary is unchanged");
}

/// A standby withdraws its readiness for a moment when a deployment restarts its daemon.
#[test]
fn holder_awaits_a_standby_that_has_just_withdrawn() {
    for (to, returns, expected) in [
        (None, true, RequestOutcome::HandedTo(B)),
        (Some(B), true, RequestOutcome::HandedTo(B)),
        (None, false, RequestOutcome::NoSuccessor),
        (Some(B), false, RequestOutcome::NotReady(B)),
    ] {
        let mut cluster = VirtualCluster::led_by_a();
        cluster.input(B, Input::Standby(false));
        cluster.run(100);
        assert_eq!(cluster.ask(A, to), []);
        cluster.run(300);
        assert_eq!(cluster.phase(A), PhaseName::Held, "it keeps serving");

        cluster.input(B, Input::Standby(returns));
        cluster.run(LEASE.as_millis() as u64);
        let verdict = cluster.last_answer().map(|(.., verdict)| verdict);
        assert_eq!(verdict, Some(expected));
    }
}

#[test]
fn starting_or_yielding_holder_is_busy() {
    let mut cluster = VirtualCluster::without_gates(&[A, B]);
    cluster.run(500);
    assert_eq!(
        cluster.ask(A, Some(B)),
        [RequestOutcome::HolderBusy(A)],
        "its role is starting"
    );
    assert_eq!(cluster.ask(B, None), [RequestOutcome::HolderBusy(A)]);
    let incarnation_id = cluster.status(A).lease_term.unwrap().incarnation;
    cluster.input(A, Input::Claimed(incarnation_id));
    cluster.input(A, Input::RoleUp(incarnation_id));
    assert_eq!(cluster.ask(A, Some(B)), []);
    assert_eq!(cluster.phase(A), PhaseName::Yielding);
    assert_eq!(
        cluster.ask(A, Some(B)),
        [RequestOutcome::Superseded, RequestOutcome::HolderBusy(A)]
    );
    cluster.input(A, Input::Abandoned);
    assert_eq!(cluster.ask(A, Some(A)), [RequestOutcome::Stopping]);
}

#[test]
fn repeated_request_is_granted_and_conflicting_one_is_busy() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(1000);
    cluster.gates = false;
    let asks = |cluster: &mut VirtualCluster, from, to| {
        let before = cluster.commands.len();
        cluster.input(
            A,
            Input::Peer {
                from,
                message: PeerMessage::Ask { request: 5, to },
            },
        );
        cluster.commands[before..]
            .iter()
            .find_map(|(node, _, command)| match command {
                crate::lease::Command::ToPeer {
                    message: PeerMessage::Answer { verdict, .. },
                    ..
                } if *node == A => Some(*verdict),
                _ => None,
            })
    };
    assert_eq!(
        asks(&mut cluster, B, NodeId(9)),
        Some(SwitchoverReply::NotReady)
    );
    assert_eq!(asks(&mut cluster, B, B), Some(SwitchoverReply::Granted));
    assert_eq!(asks(&mut cluster, B, B), Some(SwitchoverReply::Granted));
    assert_eq!(asks(&mut cluster, C, C), Some(SwitchoverReply::Busy));
    assert_eq!(asks(&mut cluster, NodeId(9), C), None, "it is no candidate");
    let before = cluster.commands.len();
    cluster.input(
        B,
        Input::Peer {
            from: C,
            message: PeerMessage::Ask { request: 5, to: C },
        },
    );
    let refused = crate::lease::Command::ToPeer {
        to: C,
        message: PeerMessage::Answer {
            request: 5,
            verdict: SwitchoverReply::NotHolder,
        },
    };
    assert!(
        cluster.commands[before..]
            .iter()
            .any(|(_, _, command)| *command == refused)
    );
}

/// Runs `prepare`, makes a request on B and returns the verdict and its delay.
fn answered(prepare: impl Fn(&mut VirtualCluster), ms: u64) -> Option<(u64, RequestOutcome)> {
    let mut cluster = VirtualCluster::led_by_a();
    prepare(&mut cluster);
    let began = cluster.ms();
    cluster.ask(B, None);
    cluster.run(ms);
    cluster
        .last_answer()
        .map(|(_, at, verdict)| (at - began, verdict))
}

#[test]
fn stalled_request_times_out() {
    let alone = answered(
        |cluster| {
            cluster
                .partitioned
                .extend([A, VOTERS[0], VOTERS[1], VOTERS[2]])
        },
        5000,
    )
    .unwrap();
    assert_eq!(
        alone.1,
        RequestOutcome::NoQuorum {
            answering: 0,
            voters: 3
        }
    );
    assert!(
        (1200..1500).contains(&alone.0),
        "a lease after it was made: {} ms",
        alone.0
    );
    // The holder renews and does not answer: its process is stopped, or it cannot be reached.
    let mute = |cluster: &mut VirtualCluster| {
        cluster.leases.get_mut(&A).unwrap().config.candidates = vec![A];
    };
    let silent = answered(mute, 5000).unwrap();
    assert_eq!(silent.1, RequestOutcome::HolderSilent(A));
    assert!(
        (2400..2700).contains(&silent.0),
        "two leases: {} ms",
        silent.0
    );
    // The holder has agreed and keeps renewing, but is no longer reachable.
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster.ask(B, None);
    cluster.drop_peer_messages = true;
    cluster.run(119_000);
    assert_eq!(cluster.last_answer(), None);
    cluster.run(3000);
    assert_eq!(cluster.last_answer().unwrap().2, RequestOutcome::TimedOut);
}

#[test]
fn free_lease_does_not_satisfy_request_for_absent_node() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A], |config| config.automatic = false);
    cluster.run(1000);
    cluster.ask(A, Some(B));
    cluster.run(3000);
    let (node, ms, verdict) = cluster.last_answer().unwrap();
    assert_eq!((node, verdict), (A, RequestOutcome::NotReady(B)));
    assert!(
        (2200..2700).contains(&ms),
        "a lease after it was made: {ms}"
    );
}

#[test]
fn passive_request_waits_for_free_lease_and_can_be_withdrawn() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(
        B,
        Input::Request(Request {
            id: 3,
            to: None,
            ask: false,
        }),
    );
    cluster.run(200_000);
    assert_eq!(
        (cluster.primary_node(), cluster.last_answer()),
        (Some(A), None),
        "the request has no timeout"
    );
    cluster.stop(A, GateOutcome::Stopped);
    cluster.run(100);
    assert_eq!(
        cluster
            .last_answer()
            .map(|(node, _, verdict)| (node, verdict)),
        Some((B, RequestOutcome::Held(Epoch(2))))
    );
    cluster.input(
        A,
        Input::Request(Request {
            id: 4,
            to: None,
            ask: false,
        }),
    );
    cluster.leases.get_mut(&A).unwrap().withdraw(3);
    assert!(
        cluster.leases[&A].pending.is_some(),
        "the ID belongs to another request"
    );
    cluster.leases.get_mut(&A).unwrap().withdraw(4);
    assert!(cluster.leases[&A].pending.is_none());
}

#[test]
fn request_ends_backoff() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(A, Input::GiveUp);
    cluster.run(1000);
    assert_eq!(cluster.primary_node(), Some(B));
    assert!(
        cluster
            .status(A)
            .backoff_left
            .is_some_and(|left| left > Duration::from_secs(58))
    );
    assert!(
        !cluster.status(B).peers[0].ready,
        "a node that is backing off is not ready"
    );
    assert_eq!(cluster.ask(A, None), [RequestOutcome::Held(Epoch(3))]);
    assert_eq!(cluster.status(A).backoff_left, None);
}

#[test]
fn lease_loss_during_request_is_reported() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.gates = false;
    cluster.ask(B, None);
    assert_eq!(cluster.phase(A), PhaseName::Yielding);
    cluster.input(A, Input::Abandoned);
    assert_eq!(
        cluster
            .last_answer()
            .map(|(node, _, verdict)| (node, verdict)),
        Some((B, RequestOutcome::Lost))
    );
}

#[test]
fn takeover_by_third_node_fails_only_granted_request() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(1000);
    cluster.gates = false;
    cluster.ask(C, None);
    cluster.partitioned.insert(C);
    cluster.run(1500); // C has been unreachable for a lease: A names B instead
    cluster.gates = true;
    cluster.stop(A, GateOutcome::Stopped);
    cluster.partitioned.clear();
    cluster.run(500);
    assert_eq!(cluster.primary_node(), Some(B));
    assert_eq!(
        cluster
            .last_answer()
            .map(|(node, _, verdict)| (node, verdict)),
        Some((C, RequestOutcome::Lost))
    );
    cluster.partitioned.insert(B); // the holder that C sends its request to
    cluster.input(
        C,
        Input::Request(Request {
            id: 9,
            to: None,
            ask: true,
        }),
    );
    let answer = PeerMessage::Answer {
        request: 9,
        verdict: SwitchoverReply::NotHolder,
    };
    cluster.input(
        C,
        Input::Peer {
            from: A,
            message: answer,
        },
    );
    assert!(
        cluster.leases[&C].pending.is_some(),
        "it asks the current holder"
    );
    let unrelated = PeerMessage::Answer {
        request: 8,
        verdict: SwitchoverReply::Busy,
    };
    cluster.input(
        C,
        Input::Peer {
            from: A,
            message: unrelated,
        },
    );
    assert!(
        cluster.leases[&C].pending.is_some(),
        "the answer to another request"
    );
    let busy = PeerMessage::Answer {
        request: 9,
        verdict: SwitchoverReply::Busy,
    };
    cluster.input(
        C,
        Input::Peer {
            from: B,
            message: busy,
        },
    );
    assert_eq!(
        cluster.last_answer().map(|(.., verdict)| verdict),
        Some(RequestOutcome::HolderBusy(B))
    );
}

#[test]
fn reordered_hello_is_ignored() {
    use crate::message::{PeerMessage, SendTime};
    let mut cluster = VirtualCluster::led_by_a();
    let ready = |cluster: &VirtualCluster| cluster.status(A).peers[0].ready;
    assert!(ready(&cluster));
    let hello_from = |boot, at| {
        let sent = SendTime { boot, at };
        let message = PeerMessage::Hello {
            ready: None,
            holding: None,
            yielding: None,
            pause: Default::default(),
            sent,
        };
        Input::Peer { from: B, message }
    };
    cluster.input(A, hello_from(B.0, at(1500).boot));
    assert!(ready(&cluster), "a newer hello reported B as ready");
    cluster.input(A, hello_from(B.0 + 1, at(1).boot));
    assert!(
        !ready(&cluster),
        "a hello from another boot takes precedence"
    );
}

#[test]
fn one_voter_of_three_is_no_quorum() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.partitioned.extend([A, VOTERS[1], VOTERS[2]]);
    cluster.input(
        B,
        Input::Request(Request {
            id: 7,
            to: None,
            ask: true,
        }),
    );
    cluster.run(3000);
    assert_eq!(
        cluster.last_answer().map(|(.., verdict)| verdict),
        Some(RequestOutcome::NoQuorum {
            answering: 1,
            voters: 3
        })
    );
}

#[test]
fn successor_learns_of_handover_from_voters() {
    let mut cluster = VirtualCluster::new(&[A, B, C], &[A, B, C], |_| {});
    cluster.run(1000);
    cluster.drop_peer_messages = true; // C does not bid, because B has priority
    cluster.ask(A, Some(C));
    assert_eq!(cluster.primary_node(), None);
    cluster.run(LEASE.as_millis() as u64 / 4);
    assert_eq!(cluster.primary_node(), Some(C), "before C's turn to bid");
}

#[test]
fn switchovers_do_not_count_toward_failover_limit() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| config.moves_per_hour = 2);
    cluster.run(1000);
    for _ in 0..6 {
        cluster.ask(A, None);
        cluster.run(500);
    }
    assert_eq!(cluster.primary_node(), Some(A));
    cluster.partitioned.insert(A);
    cluster.leases.remove(&A);
    cluster.run(3000);
    assert_eq!(cluster.primary_node(), Some(B));
    assert!(!cluster.status(B).too_many_moves);
}

#[test]
fn role_with_hung_start_can_be_switched_over() {
    for asks in [A, B] {
        let mut cluster = VirtualCluster::without_gates(&[A, B]);
        cluster.run(500);
        cluster.input(
            A,
            Input::Claimed(cluster.status(A).lease_term.unwrap().incarnation),
        );
        assert_eq!(cluster.ask(asks, Some(B)), [RequestOutcome::HolderBusy(A)]);
        cluster.run(15_000);
        assert_eq!(
            cluster.phase(A),
            PhaseName::Held,
            "there is no automatic failover"
        );
        cluster.ask(asks, Some(B));
        assert_eq!(cluster.phase(A), PhaseName::Yielding);
    }
}
