//! The in-sync set: the nodes that have every acknowledged write (docs/internals/protocol.md). It is part of the value
//! that the voters agree on, so it does not depend on clocks.
//!
//! [`InSyncSet::is_in_sync`] implements D0 and D5, `lease::copies` D1 to D4, and [`InSyncSet::next_term`] D8. The replicas
//! enforce D6 and D7.

use crate::id::{Epoch, NodeId};

/// The maximum number of replicas.
pub const REPLICAS_MAX: usize = 7;

/// A sorted set of nodes, padded with null ids.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeSet([NodeId; REPLICAS_MAX]);

impl NodeSet {
    /// The set of these nodes; `None` if there are too many.
    pub fn from_nodes(nodes: impl IntoIterator<Item = NodeId>) -> Option<NodeSet> {
        let all: std::collections::BTreeSet<NodeId> = nodes.into_iter().collect();
        let mut set = NodeSet::default();
        if all.len() > REPLICAS_MAX {
            return None;
        }
        for (place, node) in set.0.iter_mut().zip(all) {
            *place = node;
        }
        Some(set)
    }

    /// The set of one node.
    #[must_use]
    pub fn only(node: NodeId) -> NodeSet {
        NodeSet::from_nodes([node]).expect("one is not too many")
    }

    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.iter().any(|member| member == node)
    }

    pub fn iter(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.0
            .iter()
            .copied()
            .filter(|node| *node != NodeId::default())
    }

    /// Returns the union of both sets.
    #[must_use]
    pub fn union(&self, other: &NodeSet) -> NodeSet {
        NodeSet::from_nodes(self.iter().chain(other.iter()))
            .expect("both are of one group's candidates")
    }
}

impl std::fmt::Debug for NodeSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// A replication checkpoint: an epoch and a step count. Every in-sync replica stores it before the voters record it, so
/// an in-sync replica with an older checkpoint has been rolled back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Checkpoint(u64);

impl Checkpoint {
    /// The low bits of a revision, which count changes of the set.
    const BELOW: u32 = 16;
    const STEPS: u32 = 28;
    const EPOCHS: u32 = 64 - Checkpoint::BELOW - Checkpoint::STEPS;

    /// Creates a checkpoint. Values saturate, so all lease terms after a quorum override continue one count of steps.
    #[must_use]
    pub fn at(epoch: Epoch, steps: u64) -> Checkpoint {
        let epoch = epoch.0.min((1 << Checkpoint::EPOCHS) - 1);
        Checkpoint(epoch << Checkpoint::STEPS | steps.min((1 << Checkpoint::STEPS) - 1))
    }

    /// Returns the highest checkpoint of `epoch`.
    #[must_use]
    pub fn last_of(epoch: Epoch) -> Checkpoint {
        Checkpoint::at(epoch, u64::MAX)
    }

    /// Returns the step count within `epoch`; zero for a checkpoint of an earlier epoch.
    #[must_use]
    pub fn steps_in(self, epoch: Epoch) -> u64 {
        self.0.saturating_sub(Checkpoint::at(epoch, 0).0)
    }

    #[must_use]
    pub fn to_bits(self) -> u64 {
        self.0
    }

    #[must_use]
    pub fn from_bits(word: u64) -> Checkpoint {
        Checkpoint(word & (u64::MAX >> Checkpoint::BELOW))
    }
}

/// The recorded in-sync set of a group. The default is a group without data, where any candidate may be primary (D0).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InSyncSet {
    /// Identifies the data since its creation or the last forced discard; 0 if there is none.
    pub generation: u64,
    /// Increases with every change under one holder. The upper 48 bits hold [`InSyncSet::noted`]; releases without
    /// checkpoints preserve them within a lease term and reset them for the next. Bit 15 is [`InSyncSet::is_solo`].
    pub rev: u64,
    /// These nodes have every write that was acknowledged.
    pub insync: NodeSet,
}

impl InSyncSet {
    const SOLO: u64 = 1 << (Checkpoint::BELOW - 1);

    /// Creates the initial set with one node. `generation` is random.
    #[must_use]
    pub fn initial(generation: u64, on: NodeId) -> InSyncSet {
        InSyncSet {
            generation: generation.max(1),
            rev: 0,
            insync: NodeSet::only(on),
        }
    }

    /// Returns the recorded checkpoint.
    #[must_use]
    pub fn noted(&self) -> Checkpoint {
        Checkpoint(self.rev >> Checkpoint::BELOW)
    }

    /// Returns whether the holder may replace this set with its own voter alone (P13).
    #[must_use]
    pub fn is_solo(&self) -> bool {
        self.rev & Self::SOLO != 0
    }

    pub(crate) fn with_solo(mut self, is_solo: bool) -> InSyncSet {
        self.rev &= !Self::SOLO;
        if is_solo && self.generation != 0 {
            self.rev |= Self::SOLO;
        }
        self
    }

    /// Returns the next revision with this set. The checkpoint is used only if it is newer.
    #[must_use]
    pub fn changed(&self, insync: NodeSet, noted: Checkpoint) -> InSyncSet {
        let rev = match (noted > self.noted(), insync != self.insync) {
            (true, _) => noted.0 << Checkpoint::BELOW,
            (false, changed) => self.rev + u64::from(changed),
        };
        InSyncSet {
            rev,
            insync,
            ..*self
        }
    }

    /// Returns whether `node` has every acknowledged write (D0, D5).
    #[must_use]
    pub fn is_in_sync(&self, node: NodeId) -> bool {
        self.generation == 0 || self.insync.contains(node)
    }

    /// Returns the initial state of the next lease term (D8, H5). The set is unchanged, so that a node that takes over
    /// and fails to start does not exclude the others.
    #[must_use]
    pub fn next_term(&self) -> InSyncSet {
        InSyncSet {
            rev: self.noted().0 << Checkpoint::BELOW,
            ..*self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_are_ordered_and_bounded() {
        let [a, b] = [NodeId(7), NodeId(3)];
        assert_eq!(
            NodeSet::from_nodes([a, b, a]),
            NodeSet::from_nodes([b, a]),
            "no order, nothing twice"
        );
        assert_eq!(
            NodeSet::from_nodes((1..=7).map(NodeId)).map(|set| set.iter().count()),
            Some(7)
        );
        assert_eq!(NodeSet::from_nodes((1..=8).map(NodeId)), None);
        assert!(NodeSet::only(a).union(&NodeSet::only(b)).contains(b));
        assert!(
            !NodeSet::default().contains(NodeId::default()),
            "zeros are nobody"
        );
    }

    #[test]
    fn only_in_sync_replicas_are_eligible_and_new_term_keeps_the_set() {
        let [a, b] = [NodeId(1), NodeId(2)];
        assert!(InSyncSet::default().is_in_sync(a), "no data, no rule");
        let both = InSyncSet {
            generation: 9,
            rev: 4,
            insync: NodeSet::from_nodes([a, b]).unwrap(),
        };
        assert!(
            both.is_in_sync(a) && both.is_in_sync(b) && !InSyncSet::initial(9, a).is_in_sync(b)
        );
        assert_eq!(both.next_term(), InSyncSet { rev: 0, ..both });
        assert_eq!(
            InSyncSet::initial(0, a).generation,
            1,
            "0 means that there is none"
        );
    }

    #[test]
    fn revision_increases_and_new_term_keeps_the_checkpoint() {
        let [a, b] = [NodeId(1), NodeId(2)];
        let [one, both] = [NodeSet::only(a), NodeSet::from_nodes([a, b]).unwrap()];
        let (born, noted) = (InSyncSet::initial(9, a), Checkpoint::at(Epoch(7), 5));
        let all = [
            born,
            born.changed(both, Checkpoint::default()),
            born.changed(both, noted),
            born.changed(both, noted).changed(one, noted),
            born.changed(both, noted)
                .changed(one, noted)
                .changed(one, Checkpoint::at(Epoch(7), 6)),
        ];
        assert!(
            all.is_sorted_by(|one, other| one.rev < other.rev),
            "{all:?}"
        );
        assert_eq!(
            all[3].changed(one, Checkpoint::at(Epoch(6), 9)),
            all[3],
            "nothing is new"
        );
        assert_eq!(
            all[3].next_term(),
            InSyncSet {
                rev: noted.to_bits() << 16,
                ..all[3]
            }
        );
        assert_eq!(
            all[1].next_term(),
            InSyncSet { rev: 0, ..all[1] },
            "as programs without notes have it"
        );
        assert_eq!((noted.steps_in(Epoch(7)), noted.steps_in(Epoch(8))), (5, 0));
        assert!(
            Checkpoint::at(Epoch(8), 0) > Checkpoint::last_of(Epoch(7))
                && Checkpoint::last_of(Epoch(7)) > noted
        );
        assert_eq!(
            Checkpoint::last_of(Epoch(u64::MAX)),
            Checkpoint::from_bits(u64::MAX),
            "the greatest there is"
        );
        assert_eq!(Checkpoint::from_bits(noted.to_bits()), noted);
    }
}
