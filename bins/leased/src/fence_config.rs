//! Derives a group's fencing parameters from the configuration.

use hotspare_config::{Config, Group, Node};
use hotspare_core::NodeSet;
use hotspare_core::lease::FenceConfig;

/// Computes which nodes this one may fence and when: after half a lease without contact (sooner in a fence pair),
/// and later on less preferred nodes (F6).
pub fn fence_config(config: &Config, me: &Node, group: &Group) -> Option<FenceConfig> {
    if config.is_manual_pair() {
        return None;
    }
    let others = config
        .fenceable()
        .filter(|node| node.id != me.id && group.candidates.contains(&node.name));
    let devices = NodeSet::from_nodes(others.map(|node| node.id))
        .filter(|devices| devices.iter().next().is_some())?;
    let rank = group
        .candidates
        .iter()
        .position(|name| *name == me.name)
        .and_then(|rank| u32::try_from(rank).ok());
    let lease = group.timetable.lease;
    let delay = lease * rank.unwrap_or_default() / 8;
    // In a fence pair the proof must arrive before this node's own lease expires.
    let votes = config.fence_votes();
    let silence = if votes {
        group.timetable.pair_silence()
    } else {
        lease / 2
    };
    Some(FenceConfig {
        silence,
        delay,
        votes,
        devices,
    })
}
