//! H2, V7: whenever a holder publishes a deadline, a majority of the voters has granted the lease for at least that
//! long in real time. Because majorities overlap, this implies a single holder (Gray and Cheriton, Leases, 1989).
//! Checking at publication finds violations even if no second holder appears.

use crate::cluster::{World, index};
use hotspare_core::lease::LeaseTerm;
use hotspare_core::{NodeId, Timetable};

pub fn check(world: &World, node: usize, group: usize, lease_term: &LeaseTerm) {
    if !lease_term.held || !world.profile.clocks_hold() {
        return;
    }
    let holder = &world.nodes[node];
    let end = lease_term
        .sent
        .plus(Timetable::new(lease_term.lease).holder_validity());
    // The first instant of real time at which either clock has reached the end, to a microsecond.
    let mut before = world.now;
    let mut after = world.now + 2 * crate::node::span(lease_term.lease);
    while after - before > 1_000 {
        let middle = before.midpoint(after);
        if holder.clock.read(middle).any_past(end) {
            after = middle;
        } else {
            before = middle;
        }
    }
    let active_grant = |owes: Option<(_, u64)>| {
        owes.is_some_and(|((to, _), until)| to == holder.id && until >= before)
    };
    let grants = |voter: &&NodeId| active_grant(world.nodes[index(**voter)].parts[group].owes);
    if world.profile.fence_votes {
        // F3: in a fence pair, every majority includes the holder's voter unless the holder was fenced.
        let own = active_grant(holder.parts[group].owes);
        assert!(
            own,
            "deadline_is_granted: node {node} claims a longer lease than its own voter granted"
        );
        return;
    }
    // During a change, the deadline may stem from any of its lists.
    let mut lists = world
        .changes
        .configs
        .iter()
        .rev()
        .take(4)
        .map(|config| &config.voters);
    let is_covered =
        lists.any(|list| list.iter().filter(grants).count() >= hotspare_core::majority(list.len()));
    let left = (before - world.now) as f64 / 1e6;
    assert!(
        is_covered || left <= 0.001,
        "deadline_is_granted: node {node} claims the lease for {left:.1} ms more, which no majority granted"
    );
}
