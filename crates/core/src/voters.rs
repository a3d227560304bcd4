//! Binds every vote to one voter list, which the register records (V5).
//!
//! Majorities of different lists need not intersect, so a node with another list could become a second primary. A voter
//! therefore changes its list only when the cluster is founded, after `hotspare force`, or when an operator readmits
//! one lost voter, in which case old and new majorities intersect. A planned change follows [`crate::membership`].
//!
//! It answers lease clients that use the same list, or the list without the readmitted voter, because nodes are updated
//! one at a time.

use crate::fault::{Fault, is_disabled};
use crate::id::{NodeId, fnv1a};
use crate::voter_change::VoterChange;

/// The digest of a voter list and those of its valid predecessors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterList {
    digest: u64,
    before: Vec<u64>,
    generation: u32,
    change: Option<VoterChange>,
}

impl VoterList {
    /// Creates the list. `again` names lost voters that an operator has readmitted.
    #[must_use]
    pub fn new(voters: &[NodeId], again: &[NodeId]) -> VoterList {
        VoterList::of_generation(0, voters, again)
    }

    /// Like [`VoterList::new`], for the list that results from `generation` planned changes.
    #[must_use]
    pub fn of_generation(generation: u32, voters: &[NodeId], again: &[NodeId]) -> VoterList {
        let without = |left_out: &NodeId| {
            let others: Vec<NodeId> = voters
                .iter()
                .copied()
                .filter(|voter| voter != left_out)
                .collect();
            digest(generation, &others)
        };
        let before = again
            .iter()
            .filter(|voter| voters.contains(voter))
            .map(without)
            .collect();
        VoterList {
            digest: digest(generation, voters),
            before,
            generation,
            change: None,
        }
    }

    /// Creates the list that lease clients use at the configured stage of `change`.
    #[must_use]
    pub fn changing(change: VoterChange) -> VoterList {
        let (digest, generation) = (change.digest_at(change.stage), change.generation());
        VoterList {
            digest,
            before: Vec::new(),
            generation,
            change: Some(change),
        }
    }

    #[must_use]
    pub fn change(&self) -> Option<&VoterChange> {
        self.change.as_ref()
    }

    /// Identifies this list on disk and on the wire. Never 0.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns whether this list equals or may succeed `other`. `None` stands for a register that records no list.
    #[must_use]
    pub fn is_compatible(&self, other: Option<u64>) -> bool {
        other.map_or(self.generation == 0, |other| {
            other == self.digest || self.before.contains(&other)
        }) || is_disabled(Fault::AnyVoters)
    }
}

/// Hashes the voters regardless of their order. The generation keeps a list that returns distinct from its earlier use.
pub(crate) fn digest(generation: u32, voters: &[NodeId]) -> u64 {
    let mut voters = voters.to_vec();
    voters.sort_unstable();
    let mut bytes: Vec<u8> = voters
        .iter()
        .flat_map(|voter| voter.0.to_be_bytes())
        .collect();
    if generation > 0 {
        bytes.extend(generation.to_be_bytes());
    }
    fnv1a(&bytes).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);
    const C: NodeId = NodeId(3);
    const W: NodeId = NodeId(4);

    #[test]
    fn digest_is_stable_and_order_independent() {
        let list = VoterList::new(&[A, B, W], &[]);
        assert_eq!(list, VoterList::new(&[W, A, B], &[]));
        assert_eq!(list.digest(), 0x0c26_4d23_6a2d_f9a0);
        assert!(list.is_compatible(Some(list.digest())) && list.is_compatible(None));
    }

    #[test]
    fn another_list_is_refused() {
        let list = VoterList::new(&[A, B, W], &[]);
        for other in [vec![A], vec![A, B], vec![A, B, C], vec![A, B, C, W], vec![]] {
            let other = VoterList::new(&other, &[]);
            assert!(
                !list.is_compatible(Some(other.digest()))
                    && !other.is_compatible(Some(list.digest())),
                "{other:?}"
            );
        }
    }

    #[test]
    fn one_voter_that_was_lost_may_come_back_at_a_time() {
        let names = |voters: &[NodeId]| Some(VoterList::new(voters, &[]).digest());
        let both = VoterList::new(&[A, B], &[B]);
        assert!(both.is_compatible(names(&[A])) && both.is_compatible(names(&[A, B])));
        assert!(!both.is_compatible(names(&[B])), "A was never lost");
        let three = VoterList::new(&[A, B, W], &[B, W]);
        assert!(
            three.is_compatible(names(&[A, B])) && !three.is_compatible(names(&[A])),
            "two at once"
        );
        assert!(
            !VoterList::new(&[A], &[]).is_compatible(names(&[A, B])),
            "an older file"
        );
    }
}
