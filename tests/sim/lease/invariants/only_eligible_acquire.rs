//! H0, H9: only a node that can start the group acquires the lease. It does not do so automatically while paused, or
//! while it is backing off and other candidates exist.

use crate::cluster::World;

pub fn check(world: &World, node: usize, group: usize) {
    let part = &world.nodes[node].parts[group];
    assert!(
        part.could_take_over(&world.units),
        "only_eligible_acquire: node {node} took group {group} and is not a standby"
    );
    // The predecessor may have designated this node before it learned of the pause.
    let named = part.asked || part.named;
    // H12: the last primary may take its role back.
    let reclaims = world.acquired[group]
        .last()
        .is_some_and(|(last, ..)| *last == node);
    assert!(
        named || reclaims || !part.paused,
        "only_eligible_acquire: node {node} took group {group} while paused"
    );
    // The backoff uses the node's clocks, so it cannot be checked if they exceed the drift bound.
    let backs_off = part.backoff_until > world.now && world.profile.clocks_hold();
    assert!(
        named || !backs_off,
        "only_eligible_acquire: node {node} took group {group} while backing off"
    );
}
