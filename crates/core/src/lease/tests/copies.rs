//! Tests of the in-sync set and its effect on eligibility (D0 to D5, D8).

use super::fixture::*;
use crate::lease::{Command, Input, LeaseConfig, PhaseName, ReplicaState, RequestOutcome};
use crate::message::ToVoter;
use crate::{Checkpoint, Epoch, InSyncSet, NodeId, NodeSet};

fn set(nodes: &[NodeId]) -> NodeSet {
    NodeSet::from_nodes(nodes.iter().copied()).unwrap()
}

/// Data that was created on A.
fn with_data(config: &mut LeaseConfig) {
    config.data = Some(ReplicaState {
        is_initial: config.me == A,
        promotable: true,
    });
}

fn led_by_a() -> VirtualCluster {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], with_data);
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(A));
    cluster
}

/// Returns the recorded set, as stored by the first voter.
fn recorded(cluster: &VirtualCluster) -> InSyncSet {
    cluster.voters[&VOTERS[0]]
        .register()
        .accepted
        .expect("something was chosen")
        .1
        .copies
}

fn ack_set(cluster: &VirtualCluster, node: NodeId) -> Option<NodeSet> {
    cluster.leases[&node].ack_set()
}

#[test]
fn d0_first_primary_has_the_initial_replica() {
    let mut cluster = VirtualCluster::new(&[A, B], &[B], with_data);
    cluster.run(20_000);
    assert_eq!(cluster.primary_node(), None, "B has no data");
    assert_eq!(cluster.ask(B, None), [RequestOutcome::NotReady(B)]);
    let cluster = led_by_a();
    let copies = recorded(&cluster);
    assert_eq!((copies.rev, copies.insync), (0, set(&[A])));
    assert_ne!(copies.generation, 0);
    assert_eq!(cluster.leases[&A].copies(), Some(copies));
    assert_eq!(
        (ack_set(&cluster, A), ack_set(&cluster, B)),
        (Some(set(&[A])), None)
    );
}

/// Applies a new configuration to a running lease client.
fn gets_data(cluster: &mut VirtualCluster, node: NodeId, born_here: bool) {
    cluster.leases.get_mut(&node).unwrap().config.data = Some(ReplicaState {
        is_initial: born_here,
        promotable: true,
    });
}

#[test]
fn d0_volume_added_to_running_group() {
    let mut cluster = VirtualCluster::led_by_a();
    gets_data(&mut cluster, A, true);
    gets_data(&mut cluster, B, false);
    cluster.run(2000);
    assert_eq!(
        (recorded(&cluster).insync, ack_set(&cluster, A)),
        (set(&[A]), Some(set(&[A])))
    );
    assert_eq!(
        cluster.ask(A, Some(B)),
        [RequestOutcome::NotReady(B)],
        "B has no data"
    );
    let generation = recorded(&cluster).generation;
    cluster.input(A, Input::InSync(set(&[A, B])));
    cluster.run(2000);
    assert_eq!(
        (recorded(&cluster).generation, recorded(&cluster).insync),
        (generation, set(&[A, B]))
    );
}

#[test]
fn d0_initial_replica_on_standby() {
    let mut cluster = VirtualCluster::led_by_a();
    gets_data(&mut cluster, A, false);
    gets_data(&mut cluster, B, true);
    cluster.run(1000);
    let asked = cluster
        .sent(A, |message| matches!(message, ToVoter::Prepare { .. }))
        .len();
    cluster.run(20_000);
    let again = cluster
        .sent(A, |message| matches!(message, ToVoter::Prepare { .. }))
        .len();
    assert_eq!(
        again, asked,
        "the voters have no in-sync set, and A stops querying them"
    );
    cluster.ask(A, Some(B));
    cluster.run(2000);
    assert_eq!(
        (cluster.primary_node(), ack_set(&cluster, B)),
        (Some(B), Some(set(&[B])))
    );
    assert_eq!(cluster.ask(B, Some(A)), [RequestOutcome::NotReady(A)]);
}

#[test]
fn h0_unpromotable_replica_does_not_become_primary() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        config.data = Some(ReplicaState {
            is_initial: config.me == A,
            promotable: false,
        })
    });
    cluster.run(20_000);
    assert_eq!(
        cluster.primary_node(),
        None,
        "its engine is not running yet"
    );
    cluster.input(
        A,
        Input::Data(ReplicaState {
            is_initial: true,
            promotable: true,
        }),
    );
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(A));
    let mut without = VirtualCluster::led_by_a();
    without.input(
        B,
        Input::Data(ReplicaState {
            is_initial: false,
            promotable: false,
        }),
    );
    assert!(
        without.leases[&B].status().standby,
        "a group without data has no such rule"
    );
    without.ask(A, Some(B));
    without.run(500);
    assert_eq!(without.primary_node(), Some(B));
}

#[test]
fn d4_writes_wait_for_joining_replica_before_vote() {
    let mut cluster = led_by_a();
    cluster.partitioned.extend(VOTERS);
    cluster.input(A, Input::InSync(set(&[A, B])));
    assert_eq!(ack_set(&cluster, A), Some(set(&[A, B])));
    assert_eq!(recorded(&cluster).insync, set(&[A]));
    cluster.partitioned.clear();
    cluster.run(300);
    assert_eq!(
        (recorded(&cluster).rev, recorded(&cluster).insync),
        (1, set(&[A, B]))
    );
    assert!(
        cluster
            .commands
            .iter()
            .any(|(.., command)| *command == Command::Copies(recorded(&cluster)))
    );
}

#[test]
fn d3_writes_wait_for_leaving_replica_until_vote() {
    let mut cluster = led_by_a();
    cluster.input(A, Input::InSync(set(&[A, B])));
    cluster.run(300);
    cluster.partitioned.extend(VOTERS);
    cluster.input(A, Input::InSync(set(&[A])));
    assert_eq!(
        ack_set(&cluster, A),
        Some(set(&[A, B])),
        "no voter has accepted it yet"
    );
    cluster.partitioned.clear();
    cluster.run(400);
    assert_eq!(
        (recorded(&cluster).rev, recorded(&cluster).insync),
        (2, set(&[A]))
    );
    assert_eq!(ack_set(&cluster, A), Some(set(&[A])));
}

#[test]
fn d1_ack_set_covers_change_with_unknown_outcome() {
    let mut cluster = led_by_a();
    cluster.input(A, Input::InSync(set(&[A, B]))); // both phases complete
    cluster.run(100);
    // The replies to the next accept are lost, so some voters may have accepted it.
    cluster.input(A, Input::InSync(set(&[A])));
    let before = cluster
        .sent(A, |message| matches!(message, ToVoter::Accept { .. }))
        .len();
    assert!(before >= 2);
    cluster.partitioned.extend(VOTERS);
    cluster.input(A, Input::InSync(set(&[A, B])));
    assert_eq!(ack_set(&cluster, A), Some(set(&[A, B])));
    cluster.partitioned.clear();
    cluster.run(600);
    assert_eq!(recorded(&cluster).insync, set(&[A, B]));
}

#[test]
fn unacknowledged_obsolete_change_is_reverted() {
    // B returns at every stage of the request, its timeout and its retry.
    for after in (0..1600).step_by(5) {
        let mut cluster = led_by_a();
        cluster.input(A, Input::InSync(set(&[A, B])));
        cluster.run(300);
        cluster.accepted_is_lost = true;
        cluster.input(A, Input::InSync(set(&[A])));
        cluster.run(after);
        assert_eq!(
            recorded(&cluster).insync,
            set(&[A]),
            "chosen, but the holder has not learned it"
        );
        assert_eq!(ack_set(&cluster, A), Some(set(&[A, B])));
        cluster.input(A, Input::InSync(set(&[A, B]))); // requests the last set that is known to be chosen
        cluster.accepted_is_lost = false;
        cluster.run(1800);
        assert_eq!(
            recorded(&cluster).insync,
            set(&[A, B]),
            "after {after} ms: otherwise B would never be eligible"
        );
    }
}

#[test]
fn d5_d8_only_in_sync_replica_takes_over_and_keeps_the_set() {
    let mut cluster = led_by_a();
    cluster.partitioned.insert(A);
    cluster.gates = false;
    cluster.run(5000);
    assert_eq!(cluster.primary_node(), None, "B lacks acknowledged writes");
    let mut cluster = led_by_a();
    cluster.input(A, Input::InSync(set(&[A, B])));
    cluster.run(300);
    let before = recorded(&cluster);
    cluster.partitioned.insert(A);
    cluster.leases.remove(&A);
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(B));
    assert_eq!(recorded(&cluster), InSyncSet { rev: 0, ..before });
    assert_eq!(
        ack_set(&cluster, B),
        Some(set(&[A, B])),
        "until B requests a smaller set"
    );
    cluster.input(B, Input::InSync(set(&[B])));
    cluster.run(300);
    assert_eq!(
        (recorded(&cluster).rev, ack_set(&cluster, B)),
        (1, Some(set(&[B])))
    );
}

/// The next primary must have reached the recorded checkpoint.
#[test]
fn checkpoint_carries_over_to_next_term() {
    let mut cluster = led_by_a();
    let noted = Checkpoint::at(Epoch(1), 7);
    cluster.input(A, Input::Noted(noted));
    cluster.input(A, Input::InSync(set(&[A, B])));
    cluster.run(300);
    assert_eq!(
        (recorded(&cluster).noted(), recorded(&cluster).insync),
        (noted, set(&[A, B]))
    );
    cluster.input(A, Input::Noted(Checkpoint::at(Epoch(1), 6)));
    cluster.run(300);
    assert_eq!(recorded(&cluster).noted(), noted, "an older one is ignored");
    cluster.partitioned.insert(A);
    cluster.leases.remove(&A);
    cluster.run(2000);
    assert_eq!(
        (
            cluster.primary_node(),
            cluster.leases[&B].copies().map(|copies| copies.noted())
        ),
        (Some(B), Some(noted))
    );
}

#[test]
fn handover_keeps_the_set_and_needs_in_sync_replica() {
    let mut cluster = led_by_a();
    assert_eq!(cluster.ask(A, Some(B)), [RequestOutcome::NotReady(B)]);
    cluster.input(A, Input::InSync(set(&[A, B])));
    cluster.run(800); // B learns of it
    cluster.ask(A, Some(B));
    cluster.run(300);
    assert_eq!(cluster.primary_node(), Some(B));
    assert_eq!(
        (recorded(&cluster).rev, recorded(&cluster).insync),
        (0, set(&[A, B]))
    );
    cluster.run(300);
    assert_eq!(
        ack_set(&cluster, B),
        Some(set(&[A, B])),
        "B reads the set from the voters, because the handover omits it"
    );
}

#[test]
fn invalid_set_is_not_proposed() {
    let mut cluster = led_by_a();
    for wrong in [set(&[B]), set(&[A, NodeId(77)]), NodeSet::default()] {
        cluster.input(A, Input::InSync(wrong));
        assert_eq!(ack_set(&cluster, A), Some(set(&[A])), "{wrong:?}");
    }
    let mut without = VirtualCluster::led_by_a();
    without.input(A, Input::InSync(set(&[A])));
    without.run(500);
    assert_eq!(
        (without.leases[&A].ack_set(), recorded(&without)),
        (None, InSyncSet::default())
    );
}

#[test]
fn d5_successor_that_falls_out_of_sync_during_handover_is_rejected() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], with_data);
    cluster.run(2000);
    cluster.input(A, Input::InSync(set(&[A, B])));
    cluster.run(800);
    cluster.partitioned.extend(VOTERS);
    cluster.ask(A, Some(B));
    assert_eq!(cluster.phase(A), PhaseName::HandingOver);
    // A change that A requested earlier, without a reply, was chosen after all.
    for voter in VOTERS {
        let (ballot, mut value) = cluster.voters[&voter].register().accepted.unwrap();
        value.copies.insync = set(&[A]);
        value.copies.rev += 1;
        cluster.voters.get_mut(&voter).unwrap().handle(
            cluster.now,
            A,
            ToVoter::Accept { ballot, value },
        );
    }
    cluster.partitioned.clear();
    cluster.run(300);
    assert_eq!(cluster.primary_node(), Some(A), "only A is in sync");
    assert_eq!(recorded(&cluster).insync, set(&[A]));
}

/// The only in-sync replica is lost, and an operator has chosen a replacement.
#[test]
fn only_the_forced_replica_replaces_discarded_data() {
    let mut cluster = led_by_a();
    let old = recorded(&cluster);
    cluster.partitioned.insert(A);
    cluster.run(5000);
    let incarnation_id = |config: &mut LeaseConfig, here: bool| {
        config.data = Some(ReplicaState {
            is_initial: here,
            promotable: true,
        });
        config.abandoned = Some((old.generation, here));
    };
    let start = |cluster: &mut VirtualCluster, node: NodeId, change: &dyn Fn(&mut LeaseConfig)| {
        let mut config = config(node, &[A, B]);
        change(&mut config);
        cluster
            .leases
            .insert(node, crate::lease::Lease::new(config, cluster.now, 77, 77));
        cluster.input(node, Input::Standby(true));
    };
    start(&mut cluster, B, &|config| with_data(config));
    cluster.run(20_000);
    assert_eq!(cluster.primary_node(), None, "B's replica is not in sync");
    // A returns, learns of the override and does not become primary, because its writes would be lost.
    cluster.partitioned.remove(&A);
    start(&mut cluster, A, &|config| incarnation_id(config, false));
    cluster.run(20_000);
    assert_eq!(cluster.primary_node(), None, "A's data was abandoned");
    assert!(!cluster.leases[&A].status().data.unwrap().counts);
    start(&mut cluster, B, &|config| incarnation_id(config, true));
    cluster.run(10_000);
    assert_eq!(cluster.primary_node(), Some(B));
    let new = recorded(&cluster);
    assert_ne!(new.generation, old.generation);
    assert_eq!((new.insync, new.rev), (set(&[B]), 0));
    // The override no longer applies to the new generation.
    cluster.input(B, Input::InSync(set(&[A, B])));
    cluster.run(1000);
    assert_eq!(
        (recorded(&cluster).generation, recorded(&cluster).insync),
        (new.generation, set(&[A, B]))
    );
    cluster.ask(B, Some(A));
    cluster.run(1000);
    assert_eq!(
        (cluster.primary_node(), recorded(&cluster).generation),
        (Some(A), new.generation)
    );
}

#[test]
fn d5_applies_to_a_group_whose_data_was_removed_until_an_operator_confirms_it() {
    let mut cluster = led_by_a();
    let generation = recorded(&cluster).generation;
    let restart_without_data = |cluster: &mut VirtualCluster, removed: Option<u64>| {
        for node in [A, B] {
            let config = LeaseConfig {
                abandoned: removed.map(|it| (it, true)),
                ..config(node, &[A, B])
            };
            cluster.leases.insert(
                node,
                crate::lease::Lease::new(config, cluster.now, 77, cluster.ms() + node.0),
            );
            cluster.input(node, Input::Standby(true));
        }
        cluster.run(10_000);
        assert_eq!(cluster.primary_node(), Some(A));
    };
    for removed in [None, Some(generation ^ 1)] {
        restart_without_data(&mut cluster, removed);
        assert_eq!(cluster.status(B).unconfigured_data, Some(generation));
        assert_eq!(cluster.ask(A, Some(B)), [RequestOutcome::NotReady(B)]);
    }
    restart_without_data(&mut cluster, Some(generation));
    assert_eq!(
        (recorded(&cluster), cluster.status(B).unconfigured_data),
        (InSyncSet::default(), None)
    );
    cluster.ask(A, Some(B));
    cluster.run(1000);
    assert_eq!(cluster.primary_node(), Some(B));
}
