//! The gate stops and releases the lease when the primary target is neither active nor starting.

use crate::cluster::World;

/// Allows for one transaction and a slow stop.
const GRACE_PERIOD: u64 = 12_000_000_000;

pub fn check(world: &mut World) {
    let (units, now) = (world.units.clone(), world.now);
    for (number, node) in world
        .nodes
        .iter_mut()
        .enumerate()
        .filter(|(_, node)| node.candidate)
    {
        for (group, part) in node.parts.iter_mut().enumerate() {
            let role = part.manager.is_active(units.primary) || part.manager.has_job(units.primary);
            if part.gate.is_none() || role {
                part.idle_since = None;
                continue;
            }
            let since = *part.idle_since.get_or_insert(now);
            assert!(
                now < since + GRACE_PERIOD || now < node.asleep_until,
                "no_idle_gate: node {number} guards nothing in group {group}"
            );
        }
    }
}
