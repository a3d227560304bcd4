//! Tests of the flush before a planned handover.

use super::fixture::*;
use crate::NodeId;
use crate::lease::{Input, PhaseName, Request, RequestOutcome};

/// Returns a cluster in which a switchover to B, requested on `node`, has been flushing for ten seconds.
fn flushing(node: NodeId) -> VirtualCluster {
    let mut cluster = VirtualCluster::led_by_a();
    cluster.input(A, Input::FlushRequired(true));
    cluster.input(
        node,
        Input::Request(Request {
            id: 77,
            to: Some(B),
            ask: true,
        }),
    );
    cluster.run(10_000);
    assert!(cluster.leases[&A].is_flushing());
    assert_eq!(cluster.phase(A), PhaseName::Held);
    cluster
}

#[test]
fn handover_follows_the_flush() {
    for node in [A, B] {
        let mut cluster = flushing(node);
        cluster.input(A, Input::Flushed(true));
        cluster.run(1000);
        assert_eq!(cluster.primary_node(), Some(B));
    }
}

#[test]
fn failed_flush_aborts_the_handover() {
    for node in [A, B] {
        let mut cluster = flushing(node);
        cluster.input(A, Input::Flushed(false));
        cluster.run(5000);
        assert_eq!(
            (cluster.primary_node(), cluster.leases[&A].is_flushing()),
            (Some(A), false)
        );
        assert!(
            cluster
                .answers
                .iter()
                .any(|(on, _, verdict)| (*on, *verdict) == (node, RequestOutcome::FlushFailed(A)))
        );
    }
}

#[test]
fn losing_the_successor_aborts_the_handover() {
    let mut cluster = flushing(A);
    cluster.partitioned.insert(B);
    cluster.run(5000);
    cluster.input(A, Input::Flushed(true));
    assert_eq!(cluster.phase(A), PhaseName::Held);
    assert_eq!(
        cluster.answers.last().map(|(.., verdict)| *verdict),
        Some(RequestOutcome::NotReady(B))
    );
}

#[test]
fn service_failure_does_not_wait_for_the_flush() {
    let mut cluster = flushing(A);
    cluster.input(A, Input::GiveUp);
    cluster.run(1000);
    assert_eq!(cluster.primary_node(), Some(B));
}
