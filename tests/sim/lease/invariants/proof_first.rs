//! H5: a lease is not released or handed over while any part of the group is active on the node.

use crate::cluster::World;
use hotspare_core::message::ToVoter;

pub fn check(world: &World, node: usize, group: usize, message: &ToVoter) {
    let part = &world.nodes[node].parts[group];
    let gives_up = match message {
        // A delayed duplicate for an earlier term has no effect.
        ToVoter::Release { incarnation, .. } => part.incarnation_id == Some(*incarnation),
        ToVoter::Accept { value, .. } => value.holder != world.nodes[node].id,
        _ => false,
    };
    assert!(
        !gives_up || !part.acts(),
        "proof_first: node {node} releases group {group} while it runs there"
    );
}
