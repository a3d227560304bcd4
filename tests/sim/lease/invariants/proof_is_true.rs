//! A stop proof is written only when the group is completely inactive on the node.

use crate::cluster::World;

pub fn check(world: &World, node: usize, group: usize) {
    let part = &world.nodes[node].parts[group];
    assert!(
        !part.acts(),
        "proof_is_true: node {node} proved group {group} empty, and it is not"
    );
}
