//! What a register holds: a ballot (Paxos bookkeeping) and a value (who holds, in which epoch).
//!
//! The two numbers are kept apart on purpose: "epoch = ballot" is unsafe by accident (docs/internals/protocol.md).

use crate::copies::InSyncSet;
use crate::id::{Epoch, Incarnation, NodeId};

/// Orders proposals, lexicographically. A node never uses one ballot for two values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// Higher than every counter its proposer has seen.
    pub counter: u64,
    /// The proposer.
    pub node: NodeId,
    /// Random per start of the proposer's daemon, so that a proposer needs no durable state.
    pub nonce: u64,
}

impl Default for NodeId {
    /// The null id. `hotspare check` rejects names that hash to it, so [`Ballot::default`] sorts below all ballots.
    fn default() -> NodeId {
        NodeId(0)
    }
}

/// The state of a group that the voters agree on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaseRecord {
    /// Grows by one with every change of holder.
    pub epoch: Epoch,
    /// The node that may act.
    pub holder: NodeId,
    /// The incarnation of that node that may act.
    pub incarnation: Incarnation,
    /// The in-sync set of the group's volumes.
    pub copies: InSyncSet,
}

impl LeaseRecord {
    /// Returns whether both values belong to the same lease term, ignoring the in-sync set.
    #[must_use]
    pub fn is_same_term(&self, other: &LeaseRecord) -> bool {
        (self.epoch, self.holder, self.incarnation)
            == (other.epoch, other.holder, other.incarnation)
    }

    /// Creates the value of a lease term without replica information.
    #[must_use]
    pub fn lease_term(epoch: Epoch, holder: NodeId, incarnation: Incarnation) -> LeaseRecord {
        LeaseRecord {
            epoch,
            holder,
            incarnation,
            copies: InSyncSet::default(),
        }
    }
}
