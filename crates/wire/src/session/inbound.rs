//! Sessions that a peer has initiated.
//!
//! Anyone can replay a recorded initiation, but only its author can use the resulting session. So every initiation gets
//! a session, and the first data packet shows which one is real. To stop replays from evicting the real one before
//! then, initiations carry an encrypted timestamp and the latest is always kept. A node whose clock was set back
//! still connects: its session is only evicted after [`INBOUND_MAX`] - 1 others.

use std::collections::VecDeque;

/// The number of sessions kept per peer.
pub const INBOUND_MAX: usize = 8;

/// The response to an initiation, and the index of the resulting session.
pub struct InboundSession {
    /// The initiator's ephemeral key, which identifies duplicates.
    pub ephemeral: [u8; 32],
    /// The initiator's timestamp, or zero if it sent none.
    pub timestamp: u64,
    pub answer: Vec<u8>,
    pub local: u32,
}

/// The most recent sessions that one peer has initiated.
#[derive(Default)]
pub struct InboundSessions(VecDeque<InboundSession>);

impl InboundSessions {
    /// Returns the cached response to a duplicate initiation. Duplicates arrive on every link.
    pub fn cached_response(&self, ephemeral: &[u8; 32]) -> Option<&[u8]> {
        self.0
            .iter()
            .find(|session| session.ephemeral == *ephemeral)
            .map(|session| session.answer.as_slice())
    }

    /// Adds a session and returns the index of the one that it evicted.
    pub fn insert(&mut self, session: InboundSession) -> Option<u32> {
        self.0.push_back(session);
        if self.0.len() <= INBOUND_MAX {
            return None;
        }
        let latest = self.0.iter().map(|session| session.timestamp).max();
        let place = self
            .0
            .iter()
            .position(|session| Some(session.timestamp) != latest)
            .unwrap_or(0);
        self.0.remove(place).map(|session| session.local)
    }

    /// Removes an expired session.
    pub fn remove(&mut self, local: u32) {
        self.0.retain(|session| session.local != local);
    }
}
