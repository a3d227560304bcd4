//! I7: neither the group nor the lease client is active beyond the lease, whichever processes have died. Every
//! published deadline remains valid, because a gate sleeps until the last one it read (V7).

use crate::cluster::World;
use hotspare_core::lease::PhaseName;

pub fn check(world: &World) {
    for (number, node) in world
        .nodes
        .iter()
        .enumerate()
        .filter(|(_, node)| node.candidate)
    {
        // The gate runs as soon as the machine resumes, and a kill takes a few milliseconds.
        if !node.powered || world.now < node.asleep_until + 20_000_000 {
            continue;
        }
        for (group, part) in node.parts.iter().enumerate() {
            let late = part.acts() && node.past_all_beliefs(group, world.now);
            assert!(
                !late,
                "active_within_lease: node {number} is active in group {group} past U"
            );
            let held = part.page.is_some_and(|page| page.held);
            if !held || !node.past_belief(group, world.now) {
                continue;
            }
            // leased does not wait for the gate to notify it: there is a step between the kill and U.
            let awake = part.lease.is_some() && world.now >= node.stopped_until + 20_000_000;
            let believes = awake && part.phase() == Some(PhaseName::Held);
            assert!(
                !believes,
                "active_within_lease: leased of node {number} claims the lease of group {group} past U"
            );
        }
    }
}
