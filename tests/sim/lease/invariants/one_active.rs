//! I7: the group's processes and addresses are active on at most one node.

use crate::cluster::World;
use crate::node::Node;

pub fn check(world: &World) {
    // A suspended machine is inactive, and is checked again when it resumes.
    let awake = |node: &&Node| node.powered && world.now > node.asleep_until;
    for group in 0..world.profile.groups {
        let active = world
            .nodes
            .iter()
            .filter(awake)
            .filter(|node| node.parts[group].acts());
        let active: Vec<_> = active.map(|node| node.id).collect();
        assert!(
            active.len() <= 1,
            "one_active: group {group} runs on {active:?}"
        );
    }
}
