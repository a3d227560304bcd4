//! Tests that a successor acts only on a handover that was chosen (H14).

use super::fixture::*;
use crate::ballot::{Ballot, LeaseRecord};
use crate::lease::{Input, Lease, LeaseConfig, ReplicaState};
use crate::message::{FromVoter, ToVoter};
use crate::voter::VoterCommand;
use crate::{Epoch, InSyncSet, Incarnation, NodeId, NodeSet};

const NEW_VOTER: NodeId = NodeId(14);

fn prepare(counter: u64, node: NodeId) -> (NodeId, ToVoter) {
    (
        node,
        ToVoter::Prepare {
            ballot: Ballot {
                counter,
                node,
                nonce: 0,
            },
            park: false,
            fenced: None,
        },
    )
}

fn accept(counter: u64, node: NodeId, value: LeaseRecord) -> (NodeId, ToVoter) {
    (
        node,
        ToVoter::Accept {
            ballot: Ballot {
                counter,
                node,
                nonce: 0,
            },
            value,
        },
    )
}

/// Delivers a request to `voters`, all of which must grant it.
fn deliver(cluster: &mut VirtualCluster, (from, request): (NodeId, ToVoter), voters: &[NodeId]) {
    for voter in voters {
        let commands = cluster
            .voters
            .get_mut(voter)
            .unwrap()
            .handle(cluster.now, from, request);
        let Some(VoterCommand::Reply { message, .. }) = commands.last() else {
            panic!("{commands:?}")
        };
        assert!(
            !matches!(message, FromVoter::Refused { .. }),
            "{request:?}: {message:?}"
        );
    }
}

/// The run `overlooked_handover` of the specification. A and C still use the old voters, and B the new ones.
#[test]
fn h14_a_transferred_handover_that_a_bid_has_overlooked_loses_no_write() {
    let [first, second, leaving] = VOTERS;
    let nodes = [A, B, C];
    let client = |me| LeaseConfig {
        voters: vec![first, second, NEW_VOTER],
        data: Some(ReplicaState {
            is_initial: false,
            promotable: true,
        }),
        ..config(me, &nodes)
    };
    let value = |epoch, holder, incarnation, set: &[NodeId]| {
        let copies = InSyncSet {
            generation: 1,
            rev: 0,
            insync: NodeSet::from_nodes(set.iter().copied()).unwrap(),
        };
        LeaseRecord {
            epoch: Epoch(epoch),
            holder,
            incarnation,
            copies,
        }
    };
    let mut cluster = VirtualCluster::new(&nodes, &[], |_| {});
    cluster
        .voters
        .insert(NEW_VOTER, cluster.voters[&first].clone());
    let other = Incarnation::default();
    deliver(
        &mut cluster,
        accept(1, A, value(1, A, other, &nodes)),
        &VOTERS,
    );
    cluster.run(1300);

    // One voter misses A's renewals and promises C, and then B, which restarts with the new voters.
    deliver(&mut cluster, prepare(4, C), &[leaving]);
    deliver(&mut cluster, prepare(5, B), &[leaving]);
    let successor = Lease::new(client(B), cluster.now, 2, 2);
    // A's removal of C from the set and its handover reach only one voter. C's bid overlooks both.
    deliver(&mut cluster, prepare(2, A), &[first, second]);
    deliver(
        &mut cluster,
        accept(2, A, value(1, A, other, &[A, B])),
        &[first],
    );
    deliver(&mut cluster, prepare(3, A), &[first, second]);
    deliver(
        &mut cluster,
        accept(3, A, value(2, B, successor.incarnation, &[A, B])),
        &[first],
    );
    deliver(&mut cluster, prepare(4, C), &[second]);
    deliver(
        &mut cluster,
        accept(4, C, value(2, C, other, &nodes)),
        &[second],
    );
    cluster.run(1300);

    let sealed = VOTERS.map(|voter| *cluster.voters[&voter].register());
    for (voter, sources) in [(first, [0, 2]), (NEW_VOTER, [0, 2]), (second, [1, 2])] {
        assert!(
            cluster
                .voters
                .get_mut(&voter)
                .unwrap()
                .merge(cluster.now, &sources.map(|source| sealed[source]))
        );
    }
    cluster.partitioned = [second].into();
    cluster.leases.insert(B, successor);
    cluster.input(B, Input::Standby(true));
    cluster.run(600);
    assert_eq!(
        cluster.leases[&B].ack_set(),
        NodeSet::from_nodes([A, B]),
        "B acknowledges writes without C"
    );

    cluster.leases.clear();
    cluster.partitioned = [NEW_VOTER].into();
    cluster
        .leases
        .insert(C, Lease::new(client(C), cluster.now, 3, 3));
    cluster.input(C, Input::Standby(true));
    cluster.run(10_000);
    assert_eq!(cluster.primary_node(), None, "C lacks those writes");
}

#[test]
fn h14_a_successor_with_a_parked_bid_does_not_wait_for_a_lost_notification() {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.run(5000);
    cluster.drop_peer_messages = true;
    cluster.ask(A, Some(B));
    cluster.run(600);
    assert_eq!(cluster.primary_node(), Some(B));
}
