//! I4, I5, I6: every acknowledged write is on the primary and on every replica that can be promoted (D1 to D8). This
//! holds regardless of clocks.

use crate::cluster::{World, index};

/// The holder acknowledges the first `length` writes of its log.
pub fn on_ack(world: &mut World, node: usize, group: usize, length: usize) {
    let log = world.nodes[node].parts[group].replica.log[..length].to_vec();
    let before = &world.acknowledged[group].0;
    let both = before.len().min(log.len());
    assert!(
        before[..both] == log[..both],
        "no_acked_write_lost: node {node} acknowledges {:?} where {:?} was acknowledged",
        log[..both].last(),
        before[..both].last()
    );
    if log.len() > before.len() {
        world.acknowledged[group].0 = log;
    }
    check_copies(world, group);
}

/// Checks every replica in the last chosen set.
pub fn check_copies(world: &World, group: usize) {
    let Some(newest) = world.ledger[group].newest() else {
        return;
    };
    for member in newest.copies.insync.iter().map(index) {
        check_copy(world, member, group);
    }
}

/// Checks the replica of a node that acquires the lease.
pub fn check_copy(world: &World, node: usize, group: usize) {
    // A restored replica unit may acquire the lease, but must not be promoted (U7).
    if !world.nodes[node].parts[group].unit.restored {
        check_promoted(world, node, group);
    }
}

/// Checks a replica that accepts writes.
pub fn check_promoted(world: &World, node: usize, group: usize) {
    let acked = &world.acknowledged[group].0;
    let log = &world.nodes[node].parts[group].replica.log;
    assert!(
        log.starts_with(acked),
        "no_acked_write_lost: node {node} is eligible and has {} writes, {} were acknowledged (last {:?} and {:?})",
        log.len(),
        acked.len(),
        log.last(),
        acked.last()
    );
}
