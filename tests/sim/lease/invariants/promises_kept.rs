//! V1, V1b, V2, V7, C4: while a lease that it granted is valid in real time, a voter makes no promise to another node and
//! accepts no value from one, even across restarts and suspends. Only the holder's release or a fencing proof (F1) ends
//! the lease early.

use crate::cluster::World;
use crate::node::span;
use hotspare_core::message::{FenceProof, FromVoter, ToVoter};
use hotspare_core::voter::Register;
use hotspare_core::{Ballot, LeaseRecord, NodeId};

/// Checks a reply that a voter has decided on. Call this before its register is written, which replaces the lease.
pub fn check(world: &World, node: usize, group: usize, asked: Option<ToVoter>, reply: FromVoter) {
    if let FromVoter::Promise { ballot, .. } | FromVoter::Accepted { ballot, .. } = reply {
        let value = if let Some(ToVoter::Accept { value, .. }) = asked {
            Some(value)
        } else {
            None
        };
        check_vote(world, node, group, ballot, value);
    }
}

/// Checks the ballots that a voter has adopted from its peers (C4), before its register is written.
pub fn check_transfer(world: &World, node: usize, group: usize, new: &Register) {
    let old = world.nodes[node].parts[group].register;
    if new.promised != old.promised && new.promised.node != NodeId::default() {
        check_vote(world, node, group, new.promised, None);
    }
    if let Some((ballot, value)) = new.accepted.filter(|_| new.accepted != old.accepted) {
        check_vote(world, node, group, ballot, Some(value));
    }
}

fn check_vote(
    world: &World,
    node: usize,
    group: usize,
    ballot: Ballot,
    value: Option<LeaseRecord>,
) {
    let is_fenced = |(node, incarnation)| world.proofs.contains(&FenceProof { node, incarnation });
    // A holder may repeat the accept that names its successor.
    let is_repeated = |owed| value.is_some_and(|value| (value.holder, value.incarnation) == owed);
    let owes = world.nodes[node].parts[group].owes.filter(|(owed, until)| {
        owed.0 != ballot.node && world.now < *until && !is_fenced(*owed) && !is_repeated(*owed)
    });
    assert!(
        owes.is_none() || !world.profile.clocks_hold(),
        "promises_kept: voter {node} voted for {ballot:?}, but owes {owes:?}"
    );
}

/// Records the lease that a voter has granted with its reply.
pub fn note(
    world: &mut World,
    node: usize,
    group: usize,
    to: NodeId,
    asked: Option<ToVoter>,
    reply: FromVoter,
) {
    let now = world.now;
    let spread = world.profile.clock_spread_ppm;
    let part = &mut world.nodes[node].parts[group];
    let released = part.memory.and_then(|memory| memory.released);
    let is_released = |value: &LeaseRecord| released.is_some_and(|over| over.is_same_term(value));
    let mut grant = |incarnation_id, lease| {
        let least = u128::from(span(lease)) * 1_000_000 / u128::from(1_000_000 + spread);
        let until = now + u64::try_from(least).expect("fits");
        // A shorter grant to the same incarnation does not shorten the lease.
        let before = part
            .owes
            .filter(|(known, _)| *known == incarnation_id)
            .map_or(0, |(_, until)| until);
        part.owes = Some((incarnation_id, until.max(before)));
    };
    match (asked, reply) {
        // A late accept of a lease term that is over grants nothing.
        (Some(ToVoter::Accept { value, .. }), FromVoter::Accepted { lease, .. })
            if !is_released(&value) =>
        {
            grant((value.holder, value.incarnation), lease);
        }
        (
            Some(ToVoter::Renew { incarnation, .. }),
            FromVoter::Renewed {
                granted: true,
                lease,
                ..
            },
        ) => {
            grant((to, incarnation), lease);
        }
        _ => {}
    }
}

/// A release that the holder itself sent, for the lease term that is recorded.
pub fn release(world: &mut World, node: usize, group: usize, from: NodeId, message: &ToVoter) {
    let ToVoter::Release { epoch, incarnation } = *message else {
        return;
    };
    let part = &mut world.nodes[node].parts[group];
    let lease_term = LeaseRecord::lease_term(epoch, from, incarnation);
    if part
        .register
        .accepted
        .is_some_and(|(_, value)| value.is_same_term(&lease_term))
    {
        part.owes = None;
    }
}
