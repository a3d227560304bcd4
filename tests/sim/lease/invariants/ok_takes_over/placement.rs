//! Models `bins/leased/src/daemon/placement.rs`: each node applies the production plan to its own view.

use super::LatentFaults;
use crate::cluster::{SimEvent, id};
use crate::node::span;
use hotspare_core::GroupId;
use hotspare_core::eligibility::Cause;
use hotspare_core::lease::{Input, PhaseName};
use hotspare_core::placement::{ObservedGroup, PlacementPlan, PlacementRules};
use std::collections::btree_map::Entry;

impl LatentFaults {
    fn observe(
        &self,
        node: usize,
        group: usize,
    ) -> Option<(GroupId, PlacementRules, ObservedGroup)> {
        let view = self.candidate(node, group)?;
        let status = &view.status;
        let is_ready = status.standby
            && view
                .reasons
                .iter()
                .all(|it| !it.restricts() || it.cause == Cause::Full);
        let peers = status
            .peers
            .iter()
            .filter(|peer| peer.ready)
            .map(|peer| peer.node);
        let primary_node = match status.phase {
            PhaseName::Watching | PhaseName::Bidding => status.live.map(|live| live.holder),
            _ => Some(id(node)),
        };
        let ready = peers.chain(is_ready.then(|| id(node))).collect();
        let rules = PlacementRules {
            candidates: self.world.candidates(),
            ..PlacementRules::default()
        };
        Some((
            GroupId(group as u64),
            rules,
            ObservedGroup {
                primary_node,
                ready,
                up: status.role_up,
            },
        ))
    }

    pub(super) fn update_placement(&mut self, node: usize) {
        let seen: Vec<_> = (0..self.world.profile.groups)
            .filter_map(|group| self.observe(node, group))
            .collect();
        let now = self.world.now;
        let delay = span(self.world.profile.lease) * 2 * (1 + node as u64);
        let mut preempting = Vec::new();
        for (group, (group_id, _, seen)) in seen.iter().enumerate() {
            let Some(since) = self.full.get_mut(&(node, group)) else {
                continue;
            };
            if seen.primary_node.is_some() || seen.ready != [id(node)] {
                *since = now;
            }
            preempting.extend((now >= *since + delay).then_some(*group_id));
        }
        let plan = PlacementPlan::new(&seen, &self.rooms);
        let fitting = plan.with_room(id(node), &preempting);
        for (group, (group_id, place)) in plan.places().into_iter().enumerate() {
            self.world.lease(node, group, Input::Place(place));
            if fitting.contains(&group_id) {
                self.full.remove(&(node, group));
            } else if let Entry::Vacant(entry) = self.full.entry((node, group)) {
                entry.insert(now);
                if self.world.nodes[node].parts[group].phase() == Some(PhaseName::Held) {
                    self.world.at(
                        now,
                        SimEvent::Give {
                            node,
                            group,
                            boot: self.world.nodes[node].boot,
                        },
                    );
                }
            }
            self.restrict(node, group);
        }
    }
}
