//! Routine operations cause no failover: restarting daemons, rebooting a standby, or starting `multi-user.target` or
//! the service on a standby.

use crate::cluster::World;
use crate::invariants::no_churn::Acquired;

/// Returns the holder of each group.
#[must_use]
pub fn holders(world: &World) -> Vec<Option<Acquired>> {
    world
        .acquired
        .iter()
        .map(|acquired| acquired.last().copied())
        .collect()
}

pub fn check(world: &World, before: &[Option<Acquired>]) {
    for (group, before) in before.iter().enumerate() {
        let now = world.acquired[group].last().copied();
        assert!(
            now == *before,
            "stays: group {group} moved from {before:?} to {now:?} without a reason"
        );
    }
}
