//! Lets the last primary take its role back during a pause (H12).
//!
//! A pause keeps the group where it is. If the lease expires meanwhile, for example while a snapshot freezes the
//! machine, no other node takes over, so the same node must acquire a new lease through an ordinary bid.

use super::Lease;
use crate::ballot::LeaseRecord;
use crate::id::Epoch;

impl Lease {
    /// Records that this node's lease term in `epoch` ended without anyone stopping the role.
    pub fn note_interrupted(&mut self, epoch: Epoch) {
        self.interrupted = Some(epoch);
    }

    /// Returns whether `recorded` is still this node's interrupted lease term.
    pub(super) fn is_interrupted_term(&self, recorded: Option<LeaseRecord>) -> bool {
        recorded.is_some_and(|value| {
            value.holder == self.config.me && Some(value.epoch) <= self.interrupted
        }) && (self.config.data.is_none() || self.has_value_since_override())
    }

    /// Returns whether a voter has accepted a value since the last quorum override. Until then, the lost voters may
    /// have been the only ones to record a later primary.
    fn has_value_since_override(&self) -> bool {
        let mut accepted = self.voters.values().filter_map(|view| view.accepted);
        accepted.any(|(ballot, _)| ballot.counter >= self.config.epoch_floor.0)
    }

    /// Returns whether this node bids, either as an ordinary candidate or to reclaim its role.
    pub(super) fn wants_lease(&self) -> bool {
        self.may_bid() || self.may_take_over() && self.is_interrupted_term(self.newest_accepted())
    }
}
