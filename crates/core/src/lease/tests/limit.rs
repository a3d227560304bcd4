//! Tests of the failover limit.

use super::fixture::*;
use crate::NodeId;
use crate::lease::{Event, GateOutcome, Input};

/// Partitions the primary until its lease has expired.
fn interrupt(cluster: &mut VirtualCluster, primary: NodeId) {
    assert_eq!(cluster.primary_node(), Some(primary));
    cluster.partitioned.insert(primary);
    cluster.run(5000);
    cluster.partitioned.clear();
    cluster.stop(primary, GateOutcome::Expired);
    cluster.run(5000);
}

/// Returns a cluster in which B has taken over, failed back and taken over again, which is its limit.
fn at_the_limit() -> VirtualCluster {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| {
        config.moves_per_hour = 3;
        config.failback = true;
    });
    interrupt(&mut cluster, A);
    interrupt(&mut cluster, A);
    assert!(
        cluster
            .reported(B)
            .contains(&Event::TooManyMoves { moves: 3 })
    );
    cluster
}

#[test]
fn the_limit_never_prevents_a_takeover() {
    let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |config| config.moves_per_hour = 1);
    for primary in [A, B, A, B, A] {
        interrupt(&mut cluster, primary);
    }
    assert_eq!(cluster.primary_node(), Some(B));
    assert!(cluster.status(A).too_many_moves && cluster.status(B).too_many_moves);
}

#[test]
fn starting_and_resuming_on_the_same_node_are_not_moves() {
    let mut cluster = VirtualCluster::new(&[A], &[A], |config| config.moves_per_hour = 1);
    cluster.run(1000);
    for _ in 0..3 {
        interrupt(&mut cluster, A);
    }
    assert!(!cluster.status(A).too_many_moves);
}

#[test]
fn failback_is_suspended_for_an_hour() {
    let mut cluster = at_the_limit();
    cluster.run(3_500_000);
    assert_eq!(cluster.primary_node(), Some(B));
    cluster.run(100_000);
    assert_eq!(cluster.primary_node(), Some(A));
}

#[test]
fn a_switchover_resets_the_count() {
    let mut cluster = at_the_limit();
    cluster.ask(A, Some(A));
    cluster.run(500);
    assert_eq!(cluster.primary_node(), Some(A));
    assert!(!cluster.status(B).too_many_moves);
}

#[test]
fn only_a_lasting_impairment_moves_the_group() {
    let mut cluster = at_the_limit();
    cluster.input(B, Input::Uplink(false));
    cluster.run(9000);
    assert_eq!(cluster.primary_node(), Some(B));
    cluster.run(2000);
    assert_eq!(cluster.primary_node(), Some(A));
}
