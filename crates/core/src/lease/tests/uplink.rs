//! Tests of failover after uplink loss.

use super::fixture::*;
use crate::NodeId;
use crate::lease::{Event, Input, StopReason};

fn yielded(desk: &VirtualCluster) -> Vec<(NodeId, StopReason)> {
    let all = desk.events.iter().filter_map(|(node, _, event)| match event {
        Event::Yielding { why, .. } => Some((*node, *why)),
        _ => None,
    });
    all.collect()
}

#[test]
fn the_role_goes_to_one_that_reaches_its_clients_and_stays_there() {
    let mut desk = led_by_a();
    desk.run(3000);
    desk.input(A, Input::Uplink(false));
    desk.run(500);
    assert_eq!((desk.primary_node(), yielded(&desk)), (Some(B), vec![(A, StopReason::UplinkLost { to: B })]));
    desk.input(A, Input::Uplink(true));
    desk.run(10_000);
    assert_eq!((desk.primary_node(), yielded(&desk).len()), (Some(B), 1));
}

#[test]
fn shared_uplink_loss_neither_causes_nor_prevents_failover() {
    for (first, later, second) in [(B, 100, A), (A, 200, B)] {
        let mut desk = led_by_a();
        desk.run(3000);
        desk.input(first, Input::Uplink(false));
        desk.run(later);
        desk.input(second, Input::Uplink(false));
        desk.run(10_000);
        assert_eq!((desk.primary_node(), yielded(&desk)), (Some(A), Vec::new()), "{first:?} noticed first");
        desk.partitioned.insert(A);
        desk.leases.remove(&A);
        desk.run(3000);
        assert_eq!(desk.primary_node(), Some(B));
    }
}

#[test]
fn not_while_paused_and_not_before_both_have_settled() {
    let mut desk = led_by_a();
    desk.run(3000);
    desk.input(A, Input::Pause(true));
    desk.input(A, Input::Uplink(false));
    desk.run(10_000);
    assert_eq!((desk.primary_node(), yielded(&desk)), (Some(A), Vec::new()));
    desk.input(A, Input::Pause(false));
    desk.run(100);
    assert_eq!(yielded(&desk), Vec::new(), "B was not ready while everything was paused");
    desk.run(4000);
    assert_eq!(desk.primary_node(), Some(B));
    desk.input(A, Input::Uplink(true));
    desk.input(B, Input::Uplink(false));
    desk.run(1000);
    assert_eq!(desk.primary_node(), Some(B), "it came here a second ago");
    desk.run(4000);
    assert_eq!(desk.primary_node(), Some(A));
}

fn led_by_a() -> VirtualCluster {
    VirtualCluster::led_by_a()
}
