//! F2: only an eligible node fences another. An ineligible one would repeatedly fence the only in-sync replica. Its
//! view of the in-sync set can be half a lease old, plus one lease of network delay.

use crate::cluster::World;
use crate::node::span;

pub fn check(world: &World, node: usize, group: usize) {
    let part = &world.nodes[node].parts[group];
    if world.profile.fence_votes && part.held {
        return; // F3: a holder fences an unreachable voter whose vote it needs
    }
    assert!(
        part.could || part.could_take_over(&world.units),
        "only_eligible_fence: node {node} is not a standby"
    );
    assert!(
        !part.paused || part.asked,
        "only_eligible_fence: node {node} is paused"
    );
    let since = world.now.saturating_sub(2 * span(world.profile.lease));
    let eligible = world.ledger[group]
        .copies_since(since)
        .any(|copies| copies.is_in_sync(world.nodes[node].id));
    let unborn = world.ledger[group].newest().is_none();
    // An accepted value may be chosen later, and a replica is up to date before it is proposed (D4).
    let lets = |voter: &crate::node::Node| voter.parts[group].register.accepted;
    let recorded = world
        .nodes
        .iter()
        .filter_map(lets)
        .any(|(_, value)| value.copies.is_in_sync(world.nodes[node].id));
    let eligible = eligible || recorded;
    assert!(
        eligible || unborn || !world.profile.clocks_hold(),
        "only_eligible_fence: node {node} has no in-sync replica"
    );
}
