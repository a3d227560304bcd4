//! Tests of failover after uplink loss.

use super::fixture::*;
use crate::NodeId;
use crate::lease::{Event, Input, StopReason};

fn yielded(cluster: &VirtualCluster) -> Vec<(NodeId, StopReason)> {
    let all = cluster
        .events
        .iter()
        .filter_map(|(node, _, event)| match event {
            Event::Yielding { why, .. } => Some((*node, *why)),
            _ => None,
        });
    all.collect()
}

#[test]
fn the_role_goes_to_one_that_reaches_its_clients_and_stays_there() {
    let mut cluster = led_by_a();
    cluster.run(3000);
    cluster.input(A, Input::Uplink(false));
    cluster.run(500);
    assert_eq!(
        (cluster.primary_node(), yielded(&cluster)),
        (Some(B), vec![(A, StopReason::UplinkLost { to: B })])
    );
    cluster.input(A, Input::Uplink(true));
    cluster.run(10_000);
    assert_eq!(
        (cluster.primary_node(), yielded(&cluster).len()),
        (Some(B), 1)
    );
}

#[test]
fn shared_uplink_loss_neither_causes_nor_prevents_failover() {
    for (first, later, second) in [(B, 100, A), (A, 200, B)] {
        let mut cluster = led_by_a();
        cluster.run(3000);
        cluster.input(first, Input::Uplink(false));
        cluster.run(later);
        cluster.input(second, Input::Uplink(false));
        cluster.run(10_000);
        assert_eq!(
            (cluster.primary_node(), yielded(&cluster)),
            (Some(A), Vec::new()),
            "{first:?} noticed first"
        );
        cluster.partitioned.insert(A);
        cluster.leases.remove(&A);
        cluster.run(3000);
        assert_eq!(cluster.primary_node(), Some(B));
    }
}

#[test]
fn a_hello_from_before_the_fault_causes_no_handover() {
    for offset in (0..700).step_by(100) {
        let mut cluster = led_by_a();
        cluster.run(4000 + offset);
        cluster.partitioned.insert(B);
        cluster.run(10);
        cluster.input(A, Input::Uplink(false));
        cluster.run(1500);
        cluster.partitioned.remove(&B);
        cluster.run(1000);
        cluster.input(A, Input::Uplink(true));
        assert_eq!(
            (cluster.primary_node(), yielded(&cluster)),
            (Some(A), Vec::new()),
            "{offset}"
        );
    }
}

#[test]
fn not_while_paused_and_not_before_both_have_settled() {
    let mut cluster = led_by_a();
    cluster.run(3000);
    cluster.input(A, Input::Pause(true));
    cluster.input(A, Input::Uplink(false));
    cluster.run(10_000);
    assert_eq!(
        (cluster.primary_node(), yielded(&cluster)),
        (Some(A), Vec::new())
    );
    cluster.input(A, Input::Pause(false));
    cluster.run(100);
    assert_eq!(
        yielded(&cluster),
        Vec::new(),
        "B was not ready while everything was paused"
    );
    cluster.run(4000);
    assert_eq!(cluster.primary_node(), Some(B));
    cluster.input(A, Input::Uplink(true));
    cluster.input(B, Input::Uplink(false));
    cluster.run(1000);
    assert_eq!(cluster.primary_node(), Some(B), "it came here a second ago");
    cluster.run(4000);
    assert_eq!(cluster.primary_node(), Some(A));
}

#[test]
fn failing_checks_shorten_the_hold_down_to_one_round_of_checks() {
    let mut cluster = led_by_a();
    let set = |cluster: &mut VirtualCluster, node, passes: bool| {
        cluster
            .leases
            .get_mut(&node)
            .unwrap()
            .note_failing_checks(!passes);
        cluster.input(node, Input::Uplink(passes));
    };
    for (from, to) in [(A, B), (B, A), (A, B)] {
        set(&mut cluster, to, true);
        set(&mut cluster, from, false);
        cluster.run(800);
        assert_eq!(cluster.primary_node(), Some(to));
    }

    set(&mut cluster, B, false);
    cluster.run(5000);
    set(&mut cluster, A, true);
    cluster.run(250);
    set(&mut cluster, B, true);
    cluster.run(5000);
    assert_eq!(cluster.primary_node(), Some(B), "a shared fault has ended");
}

fn led_by_a() -> VirtualCluster {
    VirtualCluster::led_by_a()
}
