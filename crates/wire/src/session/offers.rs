//! Sessions that a peer has initiated.
//!
//! Anyone can replay a recorded initiation, but only its author can use the resulting session. So every initiation gets
//! a session, and the first data packet shows which one is real. To stop replays from evicting the real one before
//! then, initiations carry an encrypted timestamp and the latest is always kept. A node whose clock was set back, or
//! one of release 8fb6170 that sends no timestamp, still connects: its session is only evicted after [`KEPT`] - 1
//! others.

use std::collections::VecDeque;

/// The number of sessions kept per peer.
pub const KEPT: usize = 8;

/// The response to an initiation, and the index of the resulting session.
pub struct Offer {
    /// The initiator's ephemeral key, which identifies duplicates.
    pub ephemeral: [u8; 32],
    /// The initiator's timestamp, or zero if it sent none.
    pub date: u64,
    pub answer: Vec<u8>,
    pub local: u32,
}

#[derive(Default)]
pub struct Offers(VecDeque<Offer>);

impl Offers {
    /// Returns the cached response to a duplicate initiation. Duplicates arrive on every link.
    pub fn answered(&self, ephemeral: &[u8; 32]) -> Option<&[u8]> {
        self.0.iter().find(|offer| offer.ephemeral == *ephemeral).map(|offer| offer.answer.as_slice())
    }

    /// Adds a session and returns the index of the one that it evicted.
    pub fn keep(&mut self, offer: Offer) -> Option<u32> {
        self.0.push_back(offer);
        if self.0.len() <= KEPT {
            return None;
        }
        let latest = self.0.iter().map(|offer| offer.date).max();
        let place = self.0.iter().position(|offer| Some(offer.date) != latest).unwrap_or(0);
        self.0.remove(place).map(|offer| offer.local)
    }

    /// Removes an expired session.
    pub fn forget(&mut self, local: u32) {
        self.0.retain(|offer| offer.local != local);
    }
}
