//! A change from one voter list to the next, and the list that lease clients use at each stage (C1).
//!
//! Both lists have an odd size and differ by one member from the joint list between them, whose size is even. A
//! majority of the joint list is therefore a majority of both, which is joint consensus without a second count.
//!
//! A fence pair that gains a third voter is its own joint list. It has the double vote (F3) only at the first stage.

use crate::fault::{Fault, is_disabled};
use crate::id::{NodeId, fnv1a};
use crate::voters::digest;

/// The stage of a change in a node's configuration. Safety does not depend on the order in which nodes reach it.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum ChangeStage {
    /// Lease clients use the old list while the new voters join.
    Prepare,
    /// Lease clients use the joint list while the voters transfer their state.
    Joint,
    /// Lease clients use the new list.
    Done,
}

impl ChangeStage {
    /// All stages in order.
    pub const ALL: [ChangeStage; 3] = [ChangeStage::Prepare, ChangeStage::Joint, ChangeStage::Done];

    /// Returns the name used in the configuration.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            ChangeStage::Prepare => "prepare",
            ChangeStage::Joint => "joint",
            ChangeStage::Done => "done",
        }
    }

    /// Returns the following stage.
    #[must_use]
    pub fn next(self) -> Option<ChangeStage> {
        ChangeStage::ALL.into_iter().find(|stage| *stage > self)
    }
}

/// A valid change of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterChange {
    old: Vec<NodeId>,
    new: Vec<NodeId>,
    /// The generation of the new list. The old list has the preceding one.
    generation: u32,
    pub stage: ChangeStage,
}

impl VoterChange {
    /// Returns `None` unless the change replaces one voter, adds two, removes two or adds one to a pair, and the
    /// new list has at least three.
    #[must_use]
    pub fn new(
        old: &[NodeId],
        new: &[NodeId],
        generation: u32,
        stage: ChangeStage,
    ) -> Option<VoterChange> {
        let sorted = |list: &[NodeId]| {
            Vec::from_iter(std::collections::BTreeSet::from_iter(list.iter().copied()))
        };
        let (old, new) = (sorted(old), sorted(new));
        let is_odd = |list: &[NodeId]| !list.len().is_multiple_of(2);
        let differences = old
            .iter()
            .chain(&new)
            .filter(|node| old.contains(node) != new.contains(node))
            .count();
        let is_one_step = if old.len() == 2 {
            differences == 1
        } else {
            is_odd(&old) && differences == 2
        };
        let is_valid = generation > 0 && new.len() >= 3 && is_odd(&new) && is_one_step;
        is_valid.then_some(VoterChange {
            old,
            new,
            generation,
            stage,
        })
    }

    #[must_use]
    pub fn old_voters(&self) -> &[NodeId] {
        &self.old
    }

    #[must_use]
    pub fn new_voters(&self) -> &[NodeId] {
        &self.new
    }

    /// Returns the generation of the new list.
    #[must_use]
    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// Returns the voters that lease clients use at `stage`.
    #[must_use]
    pub fn voters_at(&self, stage: ChangeStage) -> Vec<NodeId> {
        match stage {
            ChangeStage::Prepare => self.old.clone(),
            ChangeStage::Joint if self.old.len() == 2 => self.old.clone(),
            ChangeStage::Joint if !is_disabled(Fault::NoJointList) => {
                let (smaller, other) = if self.old.len() <= self.new.len() {
                    (&self.old, &self.new)
                } else {
                    (&self.new, &self.old)
                };
                smaller
                    .iter()
                    .chain(other.iter().find(|node| !smaller.contains(node)))
                    .copied()
                    .collect()
            }
            ChangeStage::Joint | ChangeStage::Done => self.new.clone(),
        }
    }

    /// Identifies the list of `stage` on disk and on the wire. The joint list's digest covers the whole change.
    #[must_use]
    pub fn digest_at(&self, stage: ChangeStage) -> u64 {
        let (old, new) = (
            digest(self.generation - 1, &self.old),
            digest(self.generation, &self.new),
        );
        match stage {
            ChangeStage::Prepare => old,
            ChangeStage::Joint => {
                fnv1a(&[&b"joint"[..], &old.to_be_bytes(), &new.to_be_bytes()].concat()).max(1)
            }
            ChangeStage::Done => new,
        }
    }

    /// Returns whether `node` runs a voter at the configured stage.
    #[must_use]
    pub fn involves(&self, node: NodeId) -> bool {
        self.new.contains(&node) || (self.stage != ChangeStage::Done && self.old.contains(&node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::majority;

    fn list(bits: u32) -> Vec<NodeId> {
        (0..7)
            .filter(|bit| bits >> bit & 1 == 1)
            .map(NodeId)
            .collect()
    }

    #[test]
    fn a_joint_majority_is_a_majority_of_both_lists() {
        let pairs = (0..128).flat_map(|old| (0..128).map(move |new| (list(old), list(new))));
        let changes: Vec<_> = pairs
            .filter_map(|(old, new)| VoterChange::new(&old, &new, 1, ChangeStage::Joint))
            .collect();
        let sizes = changes
            .iter()
            .map(|change| (change.old.len(), change.new.len()));
        assert_eq!(
            Vec::from_iter(std::collections::BTreeSet::from_iter(sizes)),
            [
                (1, 3),
                (2, 3),
                (3, 3),
                (3, 5),
                (5, 3),
                (5, 5),
                (5, 7),
                (7, 5)
            ]
        );
        let subsets: Vec<_> = (0..128).map(list).collect();
        for change in changes {
            let is_majority = |nodes: &[NodeId], of: &[NodeId]| {
                nodes.iter().filter(|node| of.contains(node)).count() >= majority(of.len())
            };
            let joint = change.voters_at(ChangeStage::Joint);
            for nodes in subsets.iter().filter(|nodes| is_majority(nodes, &joint)) {
                assert!(
                    is_majority(nodes, &change.old) && is_majority(nodes, &change.new),
                    "{change:?}: {nodes:?}"
                );
            }
        }
    }

    #[test]
    fn digests_are_stable_and_never_repeat() {
        let (old, new) = (list(0b0111), list(0b1011));
        let there = VoterChange::new(&old, &new, 1, ChangeStage::Done).unwrap();
        let back = VoterChange::new(&new, &old, 2, ChangeStage::Done).unwrap();
        let [there, back] =
            [there, back].map(|change| ChangeStage::ALL.map(|stage| change.digest_at(stage)));
        assert_eq!(
            there[0],
            crate::VoterList::new(&old, &[]).digest(),
            "as the releases store it"
        );
        assert_eq!(there[2], back[0]);
        assert_eq!(
            std::collections::BTreeSet::from_iter(there.into_iter().chain(back)).len(),
            5
        );
        // Stored in registers.
        assert_eq!(there[1..], [0x5bc8_047b_9b9a_90d9, 0x7b39_82ad_7016_c0fc]);
    }
}
