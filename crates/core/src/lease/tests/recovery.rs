//! Voters that die with an unchosen value, return from a snapshot, refuse a handover, or only seem to be missing.

use super::fixture::{A, B, LEASE, VOTERS};
use super::virtual_cluster::VirtualCluster;
use crate::lease::{Command, FenceConfig, GateOutcome, Input, Lease, PhaseName, ReplicaState};
use crate::message::{Pause, ToVoter};
use crate::voter::{Register, VolatileState, Voter};
use crate::{Ballot, Epoch, NodeSet, Timetable};

fn both_in_sync() -> VirtualCluster {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        config.data = Some(ReplicaState {
            is_initial: config.me == A,
            promotable: true,
        });
    });
    cluster.run(2000);
    cluster.input(A, Input::InSync(NodeSet::from_nodes([A, B]).unwrap()));
    cluster.run(2000);
    cluster
}

#[test]
fn d9_the_unchosen_value_of_a_dead_voter_does_not_block_the_failover() {
    let mut cluster = both_in_sync();
    let voter = cluster.voters.get_mut(&VOTERS[0]).unwrap();
    let (mut ballot, mut value) = voter.register().accepted.unwrap();
    ballot.counter += 1;
    value.copies.insync = NodeSet::only(A);
    voter.handle(cluster.now, A, ToVoter::Accept { ballot, value });
    cluster.run(400);
    cluster.partitioned.extend([A, VOTERS[0]]);
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(B));
}

#[test]
fn h8_the_holder_repairs_a_restored_voter() {
    let mut cluster = both_in_sync();
    let snapshot = *cluster.voters[&VOTERS[2]].register();
    cluster.input(A, Input::InSync(NodeSet::only(A)));
    cluster.run(1000);
    let restored = Voter::new(
        vec![A, B],
        Timetable::new(LEASE),
        snapshot,
        VolatileState::default(),
        None,
    );
    cluster.voters.insert(VOTERS[2], restored);
    cluster.run(500);
    assert_eq!(
        cluster.voters[&VOTERS[2]]
            .register()
            .accepted
            .unwrap()
            .1
            .copies
            .insync,
        NodeSet::only(A)
    );
}

#[test]
fn a_survivor_that_returns_after_a_quorum_override_does_not_bring_back_the_old_in_sync_set() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        config.epoch_floor = Epoch(1 << 32);
        config.data = Some(ReplicaState {
            is_initial: config.me == A,
            promotable: true,
        });
    });
    cluster.partitioned.insert(VOTERS[2]);
    cluster.run(4000);
    assert_eq!(cluster.primary_node(), Some(A));

    // The absent voter and the lost ones had chosen this value.
    let (_, mut value) = cluster.voters[&VOTERS[0]].register().accepted.unwrap();
    value.epoch = Epoch(7);
    value.holder = B;
    value.copies.insync = NodeSet::only(B);
    let ballot = Ballot {
        counter: 1000,
        node: B,
        nonce: 0,
    };
    let register = Register {
        promised: ballot,
        accepted: Some((ballot, value)),
    };
    let survivor = Voter::new(
        vec![A, B],
        Timetable::new(LEASE),
        register,
        VolatileState::default(),
        None,
    );
    cluster.voters.insert(VOTERS[2], survivor);
    cluster.partitioned = [VOTERS[0]].into();
    cluster.run(4000);
    assert_eq!(cluster.primary_node(), Some(A));
    assert_eq!(
        cluster.voters[&VOTERS[2]]
            .register()
            .accepted
            .unwrap()
            .1
            .copies
            .insync,
        NodeSet::only(A)
    );
}

#[test]
fn h12_a_term_from_before_a_quorum_override_is_not_reclaimed_with_replicated_data() {
    for (floor, primary) in [(0, Some(A)), (1 << 32, None)] {
        let mut cluster = both_in_sync();
        cluster.input(A, Input::Pause(true));
        cluster.partitioned.insert(A);
        cluster.run(3000);
        cluster.stop(A, GateOutcome::Expired);
        cluster.leases.get_mut(&A).unwrap().config.epoch_floor = Epoch(floor);
        cluster.partitioned.clear();
        cluster.run(3000);
        assert_eq!(cluster.primary_node(), primary);
        if primary.is_none() {
            cluster.ask(B, None);
            cluster.run(1000);
            assert_eq!(cluster.primary_node(), Some(B), "the operator chooses");
        }
    }
}

#[test]
fn a_pause_for_a_quorum_override_ends_only_with_a_later_resume() {
    let restart = |cluster: &mut VirtualCluster, node: crate::NodeId, pause: Pause| {
        let mut config = cluster.leases[&node].config.clone();
        config.epoch_floor = Epoch(1 << 32);
        cluster.leases.insert(
            node,
            Lease::new(config, cluster.now, node.0, 90 + node.0).with_pause(pause),
        );
    };
    // A was off when the operator resumed, and B is unreachable during the override.
    let outdated = Pause {
        version: 1,
        on: true,
        is_stopped: false,
    };
    let mut cluster = both_in_sync();
    restart(&mut cluster, A, outdated);
    restart(
        &mut cluster,
        B,
        Pause {
            version: 2,
            on: false,
            is_stopped: false,
        },
    );
    cluster.input(A, Input::Standby(true));
    cluster.input(B, Input::Standby(true));
    cluster.run(4000);
    assert!(cluster.status(A).paused && cluster.status(B).paused);
    assert_eq!(cluster.primary_node(), None);

    cluster.input(B, Input::Pause(false));
    restart(&mut cluster, A, outdated);
    cluster.input(A, Input::Standby(true));
    cluster.run(8000);
    assert!(!cluster.status(A).paused && !cluster.status(B).paused);
    assert!(cluster.primary_node().is_some());
}

#[test]
fn a_refused_handover_ballot_does_not_make_the_timer_spin() {
    let mut cluster = both_in_sync();
    cluster.gates = false;
    let ballot = Ballot {
        counter: 1000,
        node: A,
        nonce: 0,
    };
    for voter in cluster.voters.values_mut() {
        voter.handle(
            cluster.now,
            A,
            ToVoter::Prepare {
                ballot,
                park: false,
                fenced: None,
            },
        );
    }
    cluster.ask(A, Some(B));
    cluster.input(A, Input::InSync(NodeSet::only(A)));
    cluster.run(1000); // This panics if a timer spins.
    assert_eq!(cluster.phase(A), PhaseName::Yielding);
}

#[test]
fn f7_taking_an_idle_lock_does_not_fence_a_healthy_peer() {
    for idle in (2000..2400).step_by(30) {
        let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
            let devices = NodeSet::only(if config.me == A { B } else { A });
            config.automatic = false;
            config.voters = vec![A, B];
            config.fence = Some(FenceConfig {
                silence: LEASE / 4,
                delay: std::time::Duration::ZERO,
                votes: true,
                devices,
            });
        });
        cluster.run(idle);
        cluster.ask(A, None);
        cluster.run(500);
        assert_eq!(cluster.primary_node(), Some(A));
        assert!(
            !cluster
                .commands
                .iter()
                .any(|(.., command)| matches!(command, Command::Fence(_))),
            "after {idle} ms"
        );
    }
}
