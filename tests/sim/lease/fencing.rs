//! Models a fence device that succeeds, fails, or succeeds without confirming it (docs/internals/protocol.md).

use crate::cluster::{SimEvent, World, id, index};
use crate::node::span;
use hotspare_core::NodeSet;
use hotspare_core::lease::{FenceConfig, Input};
use hotspare_core::message::FenceProof;

impl World {
    pub fn fence_config(&self, node: usize) -> Option<FenceConfig> {
        let lease = self.timetable(node).lease;
        let rank = u32::try_from(node).expect("few nodes");
        self.profile.fences.then(|| FenceConfig {
            silence: if self.profile.fence_votes {
                self.timetable(node).pair_silence()
            } else {
                lease / 2
            },
            delay: lease * rank / 8,
            votes: self.profile.fence_votes,
            devices: NodeSet::from_nodes(self.candidates()).expect("few nodes"),
        })
    }

    /// Starts a fence action.
    pub fn start_fence(&mut self, by: usize, group: usize, target: FenceProof) {
        crate::invariants::only_eligible_fence::check(self, by, group);
        self.begin_fence_action(by, group, target);
    }

    pub fn begin_fence_action(&mut self, by: usize, group: usize, target: FenceProof) {
        self.log(|| format!("node {by}.{group}: fences {target:?}"));
        self.stats.fence_actions += 1;
        let (boot, takes) = (
            self.nodes[by].boot,
            self.rng.below(span(self.profile.lease)),
        );
        let outcome = self.rng.below(6);
        self.at(
            self.now + takes,
            SimEvent::FenceAction {
                by,
                boot,
                group,
                target,
                outcome,
            },
        );
    }

    /// The agent is done: it failed (0), had an effect that it could not confirm (1), or has the proof.
    pub fn fence_action(
        &mut self,
        (by, boot): (usize, u64),
        group: usize,
        target: FenceProof,
        outcome: u64,
    ) {
        if outcome != 0 {
            self.power_off(index(target.node));
        }
        if outcome > 1 {
            self.proofs.insert(target);
        }
        let proven = outcome > 1;
        if !self.rng.one_in(4) {
            return self.report_fence_result((by, boot), group, target, proven);
        }
        // Reading the state back is slow, and the node may be powered on meanwhile.
        let after = self.rng.below(span(self.profile.lease) * 6);
        self.at(
            self.now + after,
            SimEvent::FenceResult {
                by,
                boot,
                group,
                target,
                proven,
            },
        );
    }

    /// Delivers the result to the node that requested the fence action.
    pub fn report_fence_result(
        &mut self,
        (by, boot): (usize, u64),
        group: usize,
        target: FenceProof,
        proven: bool,
    ) {
        let node = &self.nodes[by];
        let goes_on = node.stopped_until.max(node.asleep_until);
        if node.boot != boot || !node.powered {
            return;
        }
        if self.now < goes_on {
            return self.at(
                goes_on + 1,
                SimEvent::FenceResult {
                    by,
                    boot,
                    group,
                    target,
                    proven,
                },
            );
        }
        self.log(|| {
            format!(
                "node {by}.{group}: fencing of {:?} is proven: {proven}",
                index(target.node)
            )
        });
        self.lease(by, group, Input::FenceEnded { target, proven });
        debug_assert!(id(by) != target.node);
    }
}
