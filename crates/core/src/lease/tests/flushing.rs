//! Tests of the flush before a planned handover.

use super::fixture::*;
use crate::NodeId;
use crate::lease::{Input, PhaseName, Request, Verdict};

/// Returns a cluster in which a switchover to B, requested on `node`, has been flushing for ten seconds.
fn flushing(node: NodeId) -> VirtualCluster {
    let mut desk = VirtualCluster::led_by_a();
    desk.input(A, Input::FlushRequired(true));
    desk.input(node, Input::Request(Request { id: 77, to: Some(B), ask: true }));
    desk.run(10_000);
    assert!(desk.leases[&A].is_flushing());
    assert_eq!(desk.phase(A), PhaseName::Held);
    desk
}

#[test]
fn handover_follows_the_flush() {
    for node in [A, B] {
        let mut desk = flushing(node);
        desk.input(A, Input::Flushed(true));
        desk.run(1000);
        assert_eq!(desk.primary_node(), Some(B));
    }
}

#[test]
fn failed_flush_aborts_the_handover() {
    for node in [A, B] {
        let mut desk = flushing(node);
        desk.input(A, Input::Flushed(false));
        desk.run(5000);
        assert_eq!((desk.primary_node(), desk.leases[&A].is_flushing()), (Some(A), false));
        assert!(desk.answers.iter().any(|(on, _, verdict)| (*on, *verdict) == (node, Verdict::FlushFailed(A))));
    }
}

#[test]
fn losing_the_successor_aborts_the_handover() {
    let mut desk = flushing(A);
    desk.partitioned.insert(B);
    desk.run(5000);
    desk.input(A, Input::Flushed(true));
    assert_eq!(desk.phase(A), PhaseName::Held);
    assert_eq!(desk.answers.last().map(|(.., verdict)| *verdict), Some(Verdict::NotReady(B)));
}

#[test]
fn service_failure_does_not_wait_for_the_flush() {
    let mut desk = flushing(A);
    desk.input(A, Input::GiveUp);
    desk.run(1000);
    assert_eq!(desk.primary_node(), Some(B));
}
