//! Tests of the in-sync set and its effect on eligibility (D0 to D5, D8).

use super::fixture::*;
use crate::lease::{Command, Input, LeaseConfig, PhaseName, ReplicaState, Verdict};
use crate::message::ToVoter;
use crate::{Checkpoint, Epoch, InSyncSet, NodeId, NodeSet};

fn set(nodes: &[NodeId]) -> NodeSet {
    NodeSet::from_nodes(nodes.iter().copied()).unwrap()
}

/// Data that was created on A.
fn with_data(config: &mut LeaseConfig) {
    config.data = Some(ReplicaState { is_initial: config.me == A, promotable: true });
}

fn led_by_a() -> VirtualCluster {
    let mut desk = VirtualCluster::new(&[A, B], &[A, B], with_data);
    desk.run(2000);
    assert_eq!(desk.primary_node(), Some(A));
    desk
}

/// What the voters agree on, as the first of them has it.
fn recorded(desk: &VirtualCluster) -> InSyncSet {
    desk.voters[&VOTERS[0]].register().accepted.expect("something was chosen").1.copies
}

fn ack_set(desk: &VirtualCluster, node: NodeId) -> Option<NodeSet> {
    desk.leases[&node].ack_set()
}

#[test]
fn d0_first_primary_has_the_initial_replica() {
    let mut desk = VirtualCluster::new(&[A, B], &[B], with_data);
    desk.run(20_000);
    assert_eq!(desk.primary_node(), None, "B has nothing");
    assert_eq!(desk.ask(B, None), [Verdict::NotReady(B)]);
    let desk = led_by_a();
    let copies = recorded(&desk);
    assert_eq!((copies.rev, copies.insync), (0, set(&[A])));
    assert_ne!(copies.generation, 0);
    assert_eq!(desk.leases[&A].copies(), Some(copies));
    assert_eq!((ack_set(&desk, A), ack_set(&desk, B)), (Some(set(&[A])), None));
}

/// What a new configuration does to a lease client that is there already.
fn gets_data(desk: &mut VirtualCluster, node: NodeId, born_here: bool) {
    desk.leases.get_mut(&node).unwrap().config.data = Some(ReplicaState { is_initial: born_here, promotable: true });
}

#[test]
fn d0_volume_added_to_running_group() {
    let mut desk = VirtualCluster::led_by_a();
    gets_data(&mut desk, A, true);
    gets_data(&mut desk, B, false);
    desk.run(2000);
    assert_eq!((recorded(&desk).insync, ack_set(&desk, A)), (set(&[A]), Some(set(&[A]))));
    assert_eq!(desk.ask(A, Some(B)), [Verdict::NotReady(B)], "B has nothing");
    let generation = recorded(&desk).generation;
    desk.input(A, Input::InSync(set(&[A, B])));
    desk.run(2000);
    assert_eq!((recorded(&desk).generation, recorded(&desk).insync), (generation, set(&[A, B])));
}

#[test]
fn d0_initial_replica_on_standby() {
    let mut desk = VirtualCluster::led_by_a();
    gets_data(&mut desk, A, false);
    gets_data(&mut desk, B, true);
    desk.run(1000);
    let asked = desk.sent(A, |message| matches!(message, ToVoter::Prepare { .. })).len();
    desk.run(20_000);
    let again = desk.sent(A, |message| matches!(message, ToVoter::Prepare { .. })).len();
    assert_eq!(again, asked, "the voters know of no data, and are not asked for ever");
    desk.ask(A, Some(B));
    desk.run(2000);
    assert_eq!((desk.primary_node(), ack_set(&desk, B)), (Some(B), Some(set(&[B]))));
    assert_eq!(desk.ask(B, Some(A)), [Verdict::NotReady(A)]);
}

#[test]
fn h0_a_replica_that_cannot_be_promoted_does_not_lead() {
    let mut desk = VirtualCluster::new(&[A, B], &[A, B], |config| {
        config.data = Some(ReplicaState { is_initial: config.me == A, promotable: false })
    });
    desk.run(20_000);
    assert_eq!(desk.primary_node(), None, "its program does not run yet");
    desk.input(A, Input::Data(ReplicaState { is_initial: true, promotable: true }));
    desk.run(2000);
    assert_eq!(desk.primary_node(), Some(A));
    let mut without = VirtualCluster::led_by_a();
    without.input(B, Input::Data(ReplicaState { is_initial: false, promotable: false }));
    assert!(without.leases[&B].status().standby, "a group without data has no such rule");
    without.ask(A, Some(B));
    without.run(500);
    assert_eq!(without.primary_node(), Some(B));
}

#[test]
fn d4_writes_wait_for_joining_replica_before_vote() {
    let mut desk = led_by_a();
    desk.partitioned.extend(VOTERS);
    desk.input(A, Input::InSync(set(&[A, B])));
    assert_eq!(ack_set(&desk, A), Some(set(&[A, B])));
    assert_eq!(recorded(&desk).insync, set(&[A]));
    desk.partitioned.clear();
    desk.run(300);
    assert_eq!((recorded(&desk).rev, recorded(&desk).insync), (1, set(&[A, B])));
    assert!(desk.commands.iter().any(|(.., command)| *command == Command::Copies(recorded(&desk))));
}

#[test]
fn d3_writes_wait_for_leaving_replica_until_vote() {
    let mut desk = led_by_a();
    desk.input(A, Input::InSync(set(&[A, B])));
    desk.run(300);
    desk.partitioned.extend(VOTERS);
    desk.input(A, Input::InSync(set(&[A])));
    assert_eq!(ack_set(&desk, A), Some(set(&[A, B])), "nobody has agreed yet");
    desk.partitioned.clear();
    desk.run(400);
    assert_eq!((recorded(&desk).rev, recorded(&desk).insync), (2, set(&[A])));
    assert_eq!(ack_set(&desk, A), Some(set(&[A])));
}

#[test]
fn d1_a_change_whose_fate_is_unknown_counts() {
    let mut desk = led_by_a();
    desk.input(A, Input::InSync(set(&[A, B]))); // both phases have gone out, and come back
    desk.run(100);
    // The answers to the next accept are lost: some voters may have taken it.
    desk.input(A, Input::InSync(set(&[A])));
    let before = desk.sent(A, |message| matches!(message, ToVoter::Accept { .. })).len();
    assert!(before >= 2);
    desk.partitioned.extend(VOTERS);
    desk.input(A, Input::InSync(set(&[A, B])));
    assert_eq!(ack_set(&desk, A), Some(set(&[A, B])));
    desk.partitioned.clear();
    desk.run(600);
    assert_eq!(recorded(&desk).insync, set(&[A, B]));
}

#[test]
fn unacknowledged_obsolete_change_is_reverted() {
    // B returns at every stage of the request, its timeout and its retry.
    for after in (0..1600).step_by(5) {
        let mut desk = led_by_a();
        desk.input(A, Input::InSync(set(&[A, B])));
        desk.run(300);
        desk.accepted_is_lost = true;
        desk.input(A, Input::InSync(set(&[A])));
        desk.run(after);
        assert_eq!(recorded(&desk).insync, set(&[A]), "chosen, and nobody here knows");
        assert_eq!(ack_set(&desk, A), Some(set(&[A, B])));
        desk.input(A, Input::InSync(set(&[A, B]))); // what is wanted is what was known to be chosen last
        desk.accepted_is_lost = false;
        desk.run(1800);
        assert_eq!(recorded(&desk).insync, set(&[A, B]), "after {after} ms: or B could never lead");
    }
}

#[test]
fn d5_d8_only_in_sync_replica_takes_over_and_keeps_the_set() {
    let mut desk = led_by_a();
    desk.partitioned.insert(A);
    desk.gates = false;
    desk.run(5000);
    assert_eq!(desk.primary_node(), None, "B has not all that was acknowledged");
    let mut desk = led_by_a();
    desk.input(A, Input::InSync(set(&[A, B])));
    desk.run(300);
    let before = recorded(&desk);
    desk.partitioned.insert(A);
    desk.leases.remove(&A);
    desk.run(2000);
    assert_eq!(desk.primary_node(), Some(B));
    assert_eq!(recorded(&desk), InSyncSet { rev: 0, ..before });
    assert_eq!(ack_set(&desk, B), Some(set(&[A, B])), "until B asks for less");
    desk.input(B, Input::InSync(set(&[B])));
    desk.run(300);
    assert_eq!((recorded(&desk).rev, ack_set(&desk, B)), (1, Some(set(&[B]))));
}

/// The next primary must have reached the recorded checkpoint.
#[test]
fn checkpoint_carries_over_to_next_term() {
    let mut desk = led_by_a();
    let noted = Checkpoint::at(Epoch(1), 7);
    desk.input(A, Input::Noted(noted));
    desk.input(A, Input::InSync(set(&[A, B])));
    desk.run(300);
    assert_eq!((recorded(&desk).noted(), recorded(&desk).insync), (noted, set(&[A, B])));
    desk.input(A, Input::Noted(Checkpoint::at(Epoch(1), 6)));
    desk.run(300);
    assert_eq!(recorded(&desk).noted(), noted, "an older one is no news");
    desk.partitioned.insert(A);
    desk.leases.remove(&A);
    desk.run(2000);
    assert_eq!((desk.primary_node(), desk.leases[&B].copies().map(|copies| copies.noted())), (Some(B), Some(noted)));
}

#[test]
fn handover_keeps_the_set_and_needs_in_sync_replica() {
    let mut desk = led_by_a();
    assert_eq!(desk.ask(A, Some(B)), [Verdict::NotReady(B)]);
    desk.input(A, Input::InSync(set(&[A, B])));
    desk.run(800); // B hears of it
    desk.ask(A, Some(B));
    desk.run(300);
    assert_eq!(desk.primary_node(), Some(B));
    assert_eq!((recorded(&desk).rev, recorded(&desk).insync), (0, set(&[A, B])));
    desk.run(300);
    assert_eq!(ack_set(&desk, B), Some(set(&[A, B])), "it has asked the voters, what it was told names no copies");
}

#[test]
fn invalid_set_is_not_proposed() {
    let mut desk = led_by_a();
    for wrong in [set(&[B]), set(&[A, NodeId(77)]), NodeSet::default()] {
        desk.input(A, Input::InSync(wrong));
        assert_eq!(ack_set(&desk, A), Some(set(&[A])), "{wrong:?}");
    }
    let mut without = VirtualCluster::led_by_a();
    without.input(A, Input::InSync(set(&[A])));
    without.run(500);
    assert_eq!((without.leases[&A].ack_set(), recorded(&without)), (None, InSyncSet::default()));
}

#[test]
fn d5_a_successor_that_falls_behind_while_the_role_is_handed_over_does_not_get_it() {
    let mut desk = VirtualCluster::new(&[A, B], &[A, B], with_data);
    desk.run(2000);
    desk.input(A, Input::InSync(set(&[A, B])));
    desk.run(800);
    desk.partitioned.extend(VOTERS);
    desk.ask(A, Some(B));
    assert_eq!(desk.phase(A), PhaseName::HandingOver);
    // A change that A had asked for before, and never heard of again, was chosen after all.
    for voter in VOTERS {
        let (ballot, mut value) = desk.voters[&voter].register().accepted.unwrap();
        value.copies.insync = set(&[A]);
        value.copies.rev += 1;
        desk.voters.get_mut(&voter).unwrap().handle(desk.now, A, ToVoter::Accept { ballot, value });
    }
    desk.partitioned.clear();
    desk.run(300);
    assert_eq!(desk.primary_node(), Some(A), "who else has the data?");
    assert_eq!(recorded(&desk).insync, set(&[A]));
}

/// The only in-sync replica is lost, and an operator has chosen a replacement.
#[test]
fn only_the_forced_replica_replaces_discarded_data() {
    let mut desk = led_by_a();
    let old = recorded(&desk);
    desk.partitioned.insert(A);
    desk.run(5000);
    let incarnation_id = |config: &mut LeaseConfig, here: bool| {
        config.data = Some(ReplicaState { is_initial: here, promotable: true });
        config.abandoned = Some((old.generation, here));
    };
    let start = |desk: &mut VirtualCluster, node: NodeId, change: &dyn Fn(&mut LeaseConfig)| {
        let mut config = config(node, &[A, B]);
        change(&mut config);
        desk.leases.insert(node, crate::lease::Lease::new(config, desk.now, 77, 77));
        desk.input(node, Input::Standby(true));
    };
    start(&mut desk, B, &|config| with_data(config));
    desk.run(20_000);
    assert_eq!(desk.primary_node(), None, "its copy does not count");
    // A is back, has heard of it, and does not lead: what it writes would be lost.
    desk.partitioned.remove(&A);
    start(&mut desk, A, &|config| incarnation_id(config, false));
    desk.run(20_000);
    assert_eq!(desk.primary_node(), None, "given up");
    assert!(!desk.leases[&A].status().data.unwrap().counts);
    start(&mut desk, B, &|config| incarnation_id(config, true));
    desk.run(10_000);
    assert_eq!(desk.primary_node(), Some(B));
    let new = recorded(&desk);
    assert_ne!(new.generation, old.generation);
    assert_eq!((new.insync, new.rev), (set(&[B]), 0));
    // The override no longer applies to the new generation.
    desk.input(B, Input::InSync(set(&[A, B])));
    desk.run(1000);
    assert_eq!((recorded(&desk).generation, recorded(&desk).insync), (new.generation, set(&[A, B])));
    desk.ask(B, Some(A));
    desk.run(1000);
    assert_eq!((desk.primary_node(), recorded(&desk).generation), (Some(A), new.generation));
}

#[test]
fn d5_applies_to_a_group_whose_data_was_removed_until_an_operator_confirms_it() {
    let mut cluster = led_by_a();
    let generation = recorded(&cluster).generation;
    let restart_without_data = |cluster: &mut VirtualCluster, removed: Option<u64>| {
        for node in [A, B] {
            let config = LeaseConfig { abandoned: removed.map(|it| (it, true)), ..config(node, &[A, B]) };
            cluster.leases.insert(node, crate::lease::Lease::new(config, cluster.now, 77, cluster.ms() + node.0));
            cluster.input(node, Input::Standby(true));
        }
        cluster.run(10_000);
        assert_eq!(cluster.primary_node(), Some(A));
    };
    for removed in [None, Some(generation ^ 1)] {
        restart_without_data(&mut cluster, removed);
        assert_eq!(cluster.status(B).unconfigured_data, Some(generation));
        assert_eq!(cluster.ask(A, Some(B)), [Verdict::NotReady(B)]);
    }
    restart_without_data(&mut cluster, Some(generation));
    assert_eq!((recorded(&cluster), cluster.status(B).unconfigured_data), (InSyncSet::default(), None));
    cluster.ask(A, Some(B));
    cluster.run(1000);
    assert_eq!(cluster.primary_node(), Some(B));
}
