//! Tests of fencing targets, timing and proofs (F1, F2, F6).

use super::fixture::*;
use crate::NodeId;
use crate::ballot::Ballot;
use crate::copies::NodeSet;
use crate::lease::{Command, Event, FenceConfig, Input, Lease, LeaseConfig};
use crate::message::{FenceProof, ToVoter};
use crate::timetable::Timetable;
use std::time::Duration;

fn all() -> NodeSet {
    NodeSet::from_nodes([A, B, C]).unwrap()
}

fn armed(config: &mut LeaseConfig) {
    let delay = Duration::from_millis(if config.me == A { 0 } else { 100 });
    config.fence = Some(FenceConfig {
        silence: Duration::from_millis(600),
        delay,
        votes: false,
        devices: all(),
    });
}

fn led_by_a() -> VirtualCluster {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], armed);
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(A));
    cluster
}

/// Returns the fence actions and their times.
fn fence_actions(cluster: &VirtualCluster) -> Vec<(u64, FenceProof)> {
    let all = cluster
        .commands
        .iter()
        .filter_map(|(_, ms, command)| match command {
            Command::Fence(target) => Some((*ms, *target)),
            _ => None,
        });
    all.collect()
}

fn power_cut(cluster: &mut VirtualCluster) -> FenceProof {
    let incarnation = cluster.status(A).lease_term.unwrap().incarnation;
    lose(cluster, A);
    FenceProof {
        node: A,
        incarnation,
    }
}

/// A machine without power.
fn lose(cluster: &mut VirtualCluster, node: NodeId) {
    cluster.partitioned.insert(node);
    cluster.leases.remove(&node);
}

#[test]
fn f1_a_proof_ends_the_wait_for_the_lease() {
    let mut cluster = led_by_a();
    let incarnation_id = power_cut(&mut cluster);
    cluster.run(850);
    let fired = fence_actions(&cluster);
    assert_eq!(
        fired.iter().map(|(_, target)| *target).collect::<Vec<_>>(),
        [incarnation_id],
        "once"
    );
    assert!(
        (2600..2850).contains(&fired[0].0),
        "after its silence and half a lease: {fired:?}"
    );
    assert_eq!(cluster.primary_node(), None);
    cluster.input(
        B,
        Input::FenceEnded {
            target: incarnation_id,
            proven: true,
        },
    );
    cluster.run(20);
    assert_eq!(
        cluster.primary_node(),
        Some(B),
        "the lease would have run for 350 ms more"
    );
}

#[test]
fn f1_a_proof_also_helps_if_the_holder_has_just_outbid_the_standby() {
    // The standby's ballot ages, so the power fails at each point of a lease.
    for offset in (0..1200).step_by(100) {
        let mut cluster = led_by_a();
        cluster.run(offset);
        let refresh = ToVoter::Prepare {
            ballot: Ballot {
                counter: 100,
                node: A,
                nonce: 0,
            },
            park: false,
            fenced: None,
        };
        let witness = cluster.voters.get_mut(&VOTERS[2]).unwrap();
        witness.handle(cluster.now, A, refresh);
        let target = power_cut(&mut cluster);
        cluster.partitioned.insert(VOTERS[0]);

        cluster.run(750);
        assert_eq!(fence_actions(&cluster).len(), 1);
        assert_eq!(cluster.primary_node(), None);
        let proven = true;
        cluster.input(B, Input::FenceEnded { target, proven });
        cluster.run(20);
        assert_eq!(cluster.primary_node(), Some(B), "after {offset} ms");
    }
}

#[test]
fn fencing_does_not_wait_for_the_next_poll() {
    let mut cluster = led_by_a();
    power_cut(&mut cluster);
    cluster.run(850);
    let is_punctual = |event: &Event| matches!(event, Event::FenceStarted { silent, .. } if silent.as_millis() <= 710);
    assert!(
        cluster.when(B, is_punctual).is_some(),
        "{:?}",
        cluster.reported(B)
    );
}

#[test]
fn a_last_resort_fences_only_if_no_standby_is_eligible() {
    for (candidates, expected) in [(&[A, B][..], B), (&[A, B, C], C)] {
        let mut cluster = VirtualCluster::new(candidates, candidates, armed);
        cluster.run(2000);
        cluster.input(B, Input::Uplink(false));
        power_cut(&mut cluster);
        cluster.run(850);
        let is_fence = |event: &Event| matches!(event, Event::FenceStarted { .. });
        for node in [B, C] {
            assert_eq!(cluster.when(node, is_fence).is_some(), node == expected);
        }
    }
}

#[test]
fn failed_fence_action_is_retried_after_one_lease() {
    let mut cluster = led_by_a();
    let incarnation_id = power_cut(&mut cluster);
    cluster.run(850);
    assert_eq!(fence_actions(&cluster).len(), 1);
    cluster.input(
        B,
        Input::FenceEnded {
            target: incarnation_id,
            proven: false,
        },
    );
    cluster.run(100);
    assert_eq!(cluster.primary_node(), None);
    cluster.run(600);
    assert_eq!(
        cluster.primary_node(),
        Some(B),
        "by the end of the lease, as ever"
    );
    assert_eq!(fence_actions(&cluster).len(), 1, "no node is left to fence");
    cluster.input(
        B,
        Input::FenceEnded {
            target: incarnation_id,
            proven: true,
        },
    ); // nobody asked
    cluster.run(100);
    assert_eq!(cluster.primary_node(), Some(B));
}

#[test]
fn renewing_holder_is_never_fenced() {
    let mut cluster = led_by_a();
    cluster.commands.clear();
    let peers: Vec<_> = cluster.leases.keys().copied().collect();
    assert_eq!(peers, [A, B]);
    cluster.drop_peer_messages = true; // the candidates reach only the voters
    cluster.run(10_000);
    assert_eq!(
        (fence_actions(&cluster), cluster.primary_node()),
        (Vec::new(), Some(A))
    );
}

#[test]
fn f2_ineligible_node_does_not_fence() {
    for forbid in [Input::Standby(false), Input::Pause(true)] {
        let mut cluster = led_by_a();
        cluster.input(B, forbid.clone());
        power_cut(&mut cluster);
        cluster.run(5000);
        assert_eq!(fence_actions(&cluster), [], "{forbid:?}");
    }
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        armed(config);
        config.data = Some(crate::lease::ReplicaState {
            is_initial: config.me == A,
            promotable: true,
        });
    });
    cluster.run(2000);
    power_cut(&mut cluster);
    cluster.run(5000);
    assert_eq!(
        (fence_actions(&cluster), cluster.primary_node()),
        (Vec::new(), None),
        "B has no whole copy"
    );
}

#[test]
fn f2_node_without_device_is_not_fenced() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        armed(config);
        config.fence.as_mut().unwrap().devices = NodeSet::only(B);
    });
    cluster.run(2000);
    power_cut(&mut cluster);
    cluster.run(5000);
    assert_eq!(
        (fence_actions(&cluster), cluster.primary_node()),
        (Vec::new(), Some(B)),
        "by the end of its lease"
    );
}

/// An operator powers off the holder before any node has detected a failure.
#[test]
fn f1_proof_covers_incarnation_known_at_start() {
    let mut cluster = led_by_a();
    let incarnation_id = cluster
        .status(A)
        .lease_term
        .map(|value| FenceProof {
            node: A,
            incarnation: value.incarnation,
        })
        .unwrap();
    cluster.input(B, Input::FenceBegins { node: A });
    assert_eq!(cluster.leases[&B].fence_target(), Some(incarnation_id));
    lose(&mut cluster, A);
    cluster.run(100);
    cluster.input(
        B,
        Input::FenceEnded {
            target: incarnation_id,
            proven: true,
        },
    );
    cluster.run(20);
    assert_eq!(
        (cluster.primary_node(), fence_actions(&cluster).len()),
        (Some(B), 0),
        "most of the lease would have run still"
    );
    // The target is not the holder, so there is nothing to prove.
    cluster.input(B, Input::FenceBegins { node: C });
    assert_eq!(cluster.leases[&B].fence_target(), None);
}

#[test]
fn f2_released_lease_needs_no_fencing() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        armed(config);
        config.voters = vec![A, B, VOTERS[0]];
    });
    cluster.run(2000);
    cluster.input(B, Input::Standby(false));
    cluster.stop(A, crate::lease::GateOutcome::Stopped);
    lose(&mut cluster, A);
    cluster.run(3000);
    cluster.input(B, Input::Standby(true));
    cluster.run(100);
    assert_eq!(
        (fence_actions(&cluster), cluster.primary_node()),
        (Vec::new(), Some(B))
    );
}

#[test]
fn f6_the_less_preferred_waits_longer() {
    let candidates = [A, B, C];
    let mut cluster = VirtualCluster::new(&candidates, &candidates, |config| {
        let delay = Duration::from_millis(150 * (config.me.0 - 1));
        config.fence = Some(FenceConfig {
            silence: Duration::from_millis(600),
            delay,
            votes: false,
            devices: all(),
        });
    });
    cluster.run(2000);
    power_cut(&mut cluster);
    cluster.run(1050);
    let all = cluster
        .commands
        .iter()
        .filter(|(.., command)| matches!(command, Command::Fence(_)));
    let times: Vec<_> = all.map(|(who, ms, _)| (*who, *ms)).collect();
    assert!(
        matches!(times[..], [(B, first), (C, second)] if second >= first + 100),
        "{times:?}"
    );
    // The node that has the proof takes over, even if it is not the preferred one.
    let target = fence_actions(&cluster)[0].1;
    cluster.input(
        C,
        Input::FenceEnded {
            target,
            proven: true,
        },
    );
    cluster.run(20);
    assert_eq!(cluster.primary_node(), Some(C));
}

/// Two nodes, two votes, and a power switch each (F3).
fn two() -> VirtualCluster {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        config.voters = vec![A, B];
        let delay = Duration::from_millis(if config.me == A { 0 } else { 100 });
        config.fence = Some(FenceConfig {
            silence: Duration::from_millis(200),
            delay,
            votes: true,
            devices: all(),
        });
    });
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(A));
    cluster
}

/// Starts one group of a fence pair for each of `primaries`, `offset` ms apart, and then removes the peer of `survivor`.
/// Returns after how many milliseconds the survivor starts to fence.
fn time_to_fence(primaries: &[NodeId], offset: u64, survivor: NodeId) -> u64 {
    let other = |node| if node == A { B } else { A };
    let mut groups = Vec::new();
    for (primary, n) in primaries.iter().zip(1..) {
        let mut group = VirtualCluster::new(&[*primary, other(*primary)], &[A, B], |config| {
            config.voters = vec![A, B];
            config.fence = Some(FenceConfig {
                silence: Timetable::new(LEASE).pair_silence(),
                delay: Duration::ZERO,
                votes: true,
                devices: all(),
            });
        });
        group.run(2000 + n * offset);
        assert_eq!(group.primary_node(), Some(*primary));
        lose(&mut group, other(survivor));
        groups.push(group);
    }

    let has_started = |_: &u64| {
        let leases = groups
            .iter_mut()
            .map(|it| it.leases.get_mut(&survivor).unwrap());
        Lease::order_fencing(&mut Vec::from_iter(leases));
        for group in &mut groups {
            group.run(1);
        }
        groups.iter().any(|it| !fence_actions(it).is_empty())
    };
    (1..10_000).find(has_started).unwrap()
}

#[test]
fn f6_one_node_of_a_pair_has_finished_fencing_before_the_other_starts() {
    let lease = u64::try_from(LEASE.as_millis()).unwrap();
    let device = u64::try_from(Timetable::new(LEASE).step().as_millis()).unwrap() * 2;
    for primaries in [&[A][..], &[A, B], &[A, B, B]] {
        for offset in (0..lease / 3).step_by(17) {
            let [first, second] = [A, B].map(|node| time_to_fence(primaries, offset, node));
            let case = format!("{primaries:?} at {offset}: {first} and {second} ms");
            assert!(first + device < second, "{case}");
            assert!(second + device < lease * 11 / 8, "over budget: {case}");
        }
    }
}

#[test]
fn f3_one_of_two_is_primary_alone_when_the_other_is_proven_to_be_off_and_not_before() {
    let mut cluster = two();
    let incarnation_id = power_cut(&mut cluster);
    cluster.run(10_000);
    assert_eq!(cluster.primary_node(), None, "one vote of two");
    assert_eq!(
        fence_actions(&cluster).first().map(|(_, target)| *target),
        Some(incarnation_id)
    );
    cluster.input(
        B,
        Input::FenceEnded {
            target: incarnation_id,
            proven: true,
        },
    );
    cluster.run(10_000);
    assert_eq!(cluster.primary_node(), Some(B), "and it renews");
    assert_eq!(fence_actions(&cluster).len(), 1);
    assert!(cluster.voters[&B].memory().credit);
    assert!(
        cluster.leases[&B].status().quorum,
        "what a voter says counts for both"
    );
}

#[test]
fn f3_fenced_peer_is_fenced_again_only_after_returning() {
    let mut cluster = two();
    lose(&mut cluster, B);
    cluster.run(600);
    let target = fence_actions(&cluster)[0].1;
    cluster.gates = false;
    cluster.input(
        A,
        Input::FenceEnded {
            target,
            proven: true,
        },
    );
    cluster.stop(A, crate::lease::GateOutcome::Stopped); // in the very moment
    cluster.gates = true;
    cluster.run(6000);
    assert_eq!(
        (cluster.primary_node(), fence_actions(&cluster).len()),
        (Some(A), 1),
        "its voter speaks for both"
    );
    cluster.voters.get_mut(&A).unwrap().peer_returned(77);
    cluster.run(3000);
    let again = fence_actions(&cluster);
    assert_eq!(
        (again.len(), again[1].1.incarnation.boot),
        (2, 77),
        "it voted again, and is gone again"
    );
}

/// H2: what a majority accepts it also grants, so a value that is proposed again is as good as a renewal.
#[test]
fn f3_what_is_agreed_on_with_a_proof_renews_the_lease() {
    let mut cluster = two();
    lose(&mut cluster, B);
    cluster.run(470);
    let before = cluster.published(A).unwrap().sent;
    cluster.input(
        A,
        Input::FenceEnded {
            target: fence_actions(&cluster)[0].1,
            proven: true,
        },
    );
    assert!(
        cluster
            .published(A)
            .unwrap()
            .sent
            .any_past(before.plus(LEASE / 3)),
        "and not only with the next round"
    );
}

/// It boots faster than the next renewal comes.
#[test]
fn f3_one_that_has_just_come_back_is_given_time_to_speak() {
    let mut cluster = two();
    lose(&mut cluster, B);
    cluster.run(470);
    let target = fence_actions(&cluster)[0].1;
    cluster.input(
        A,
        Input::FenceEnded {
            target,
            proven: true,
        },
    );
    cluster.voters.get_mut(&A).unwrap().peer_returned(77);
    cluster.run(190);
    assert_eq!(fence_actions(&cluster).len(), 1, "its voter has been heard");
}

/// The remaining voter can only have forgotten a lease of the fenced node.
#[test]
fn f3_a_proof_ends_what_a_voter_that_was_off_may_owe() {
    let mut cluster = two();
    let incarnation_id = power_cut(&mut cluster);
    let (register, table) = (*cluster.voters[&B].register(), crate::Timetable::new(LEASE));
    let until = cluster.now.plus(table.quarantine() * 5);
    let voter = crate::voter::Voter::new(
        vec![A, B],
        table,
        register,
        crate::voter::VolatileState::default(),
        Some(until),
    );
    cluster
        .voters
        .insert(B, voter.with_fence_vote(A, Some(A.0)));
    cluster.run(700);
    cluster.input(
        B,
        Input::FenceEnded {
            target: fence_actions(&cluster)[0].1,
            proven: false,
        },
    );
    cluster.run(1500); // by now no node reports A as the primary
    let target = fence_actions(&cluster)[1].1;
    assert_eq!(target, incarnation_id);
    cluster.input(
        B,
        Input::FenceEnded {
            target,
            proven: true,
        },
    );
    cluster.run(20);
    assert!(
        cluster.primary_node() == Some(B) && !cluster.now.any_past(until),
        "it need not wait for that"
    );
}

#[test]
fn f3_holder_fences_peer_voter_before_expiry() {
    for proven in [true, false] {
        let mut cluster = two();
        lose(&mut cluster, B);
        cluster.run(600);
        let fired = fence_actions(&cluster);
        let [(when, target)] = fired[..] else {
            panic!("{fired:?}")
        };
        assert!((2450..2550).contains(&when), "at its second retry: {when}");
        assert_eq!((target.node, target.incarnation.boot), (B, B.0));
        cluster.gates = false;
        cluster.input(A, Input::FenceEnded { target, proven });
        cluster.run(5000);
        assert_eq!(cluster.primary_node(), proven.then_some(A));
        assert!(
            !proven || fence_actions(&cluster).len() == 1,
            "it is off: {:?}",
            fence_actions(&cluster)
        );
    }
}

#[test]
fn f3_missing_peer_is_fenced_without_a_holder() {
    let mut cluster = two();
    lose(&mut cluster, B);
    cluster.run(600);
    let target = fence_actions(&cluster)[0].1;
    cluster.gates = false;
    cluster.input(
        A,
        Input::FenceEnded {
            target,
            proven: false,
        },
    );
    cluster.run(600);
    cluster.stop(A, crate::lease::GateOutcome::Expired);
    cluster.gates = true;
    cluster.run(3000);
    assert_eq!(cluster.primary_node(), None);
    let again = fence_actions(&cluster);
    assert_eq!(
        again
            .iter()
            .map(|(_, fence_action)| *fence_action)
            .collect::<Vec<_>>(),
        [target, target]
    );
    cluster.input(
        A,
        Input::FenceEnded {
            target,
            proven: true,
        },
    );
    cluster.run(5000);
    assert_eq!(
        (cluster.primary_node(), fence_actions(&cluster).len()),
        (Some(A), 2)
    );
}

/// Two nodes were off; they vote again, and the primary dies before its lease client has reached the peer.
#[test]
fn f3_the_boot_that_a_proof_names_is_known_by_the_voter() {
    let mut cluster = VirtualCluster::new(&[A, B], &[B], |config| {
        config.voters = vec![A, B];
        let delay = Duration::ZERO;
        config.fence = Some(FenceConfig {
            silence: Duration::from_millis(200),
            delay,
            votes: true,
            devices: all(),
        });
        config.boot_grace = Duration::from_millis(300);
    });
    cluster.partitioned.insert(A);
    cluster.run(2000);
    let target = fence_actions(&cluster)[0].1;
    assert_eq!(
        (target.node, target.incarnation.boot),
        (A, A.0),
        "A's lease client never spoke"
    );
    cluster.input(
        B,
        Input::FenceEnded {
            target,
            proven: true,
        },
    );
    cluster.run(100);
    assert_eq!(cluster.primary_node(), Some(B));
}
