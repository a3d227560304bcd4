//! H8: after the faults end, every running voter records the current holder.

use crate::cluster::World;

pub fn check(world: &World) {
    for group in 0..world.profile.groups {
        let newest = world.ledger[group].newest();
        // New data starts on the node where it was created (D0).
        let can_start_generation = |value: hotspare_core::LeaseRecord| {
            world.profile.data && value.holder == world.nodes[group % world.profile.candidates].id
        };
        let lacks =
            newest.filter(|value| can_start_generation(*value) && value.copies.generation == 0);
        assert!(
            lacks.is_none(),
            "converges: {lacks:?} was primary without its data"
        );
        if world.profile.data {
            continue; // a missed change of the set is repaired only when needed (H8)
        }
        for (node, state) in world.nodes.iter().enumerate() {
            let part = &state.parts[group];
            let Some(voter) = part
                .voter
                .as_ref()
                .filter(|_| state.voters.contains(&crate::cluster::id(node)))
            else {
                continue;
            };
            let has = voter.register().accepted.map(|(_, value)| value);
            assert!(
                has == newest,
                "converges: voter {node} has {has:?}, chosen was {newest:?}"
            );
        }
    }
}
