//! The primary role does not livelock: it is not repeatedly acquired and released within one lease duration.

use crate::cluster::World;
use crate::node::span;
use hotspare_core::LeaseRecord;

/// Within one lease; the faults of a storm make five or six.
const MOST: usize = 15;

pub fn check(world: &World, group: usize) {
    let since = world.now.saturating_sub(span(world.profile.lease));
    let recent = world.acquired[group]
        .iter()
        .rev()
        .take_while(|(_, _, at)| *at > since)
        .count();
    assert!(
        recent <= MOST,
        "no_churn: group {group} was taken {recent} times within one lease"
    );
}

/// A lease acquisition: node, value and time.
pub type Acquired = (usize, LeaseRecord, u64);
