//! Quiescing before a daemon restart. New writes are held, and pending ones are completed and flushed on every replica,
//! so that the restart needs no resync.
//!
//! ```text
//!  primary  hold writes -> flush everywhere -> announce progress -> write exact bitmaps
//!  standby  ask the primary to do the same -> get disconnected -> write exact bitmaps
//! ```
//! This is only an optimisation. A daemon that does not quiesce in time recovers as if it had been killed.

use crate::message::{Command, ToPrimary};
use crate::primary::{Peer, PeerState, Primary};
use crate::replica::Replica;
use crate::volume::{Role, Volume};
use hotspare_core::NodeId;
use std::time::Duration;

/// How long writes are held for a restarting peer before it is disconnected anyway.
const QUIESCE_TIMEOUT: Duration = Duration::from_millis(500);

/// The local daemon's progress in quiescing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuiesceState {
    No,
    Wanted,
    /// The exact bitmaps are being written.
    Cooled,
}

impl Volume {
    pub(crate) fn on_quiesce(&mut self) {
        self.quiesce = QuiesceState::Wanted;
        self.start_checkpoint();
        match &mut self.role {
            Role::Primary(primary) => primary.quiescing = true,
            Role::Replica(Replica {
                link: Some(link), ..
            }) => {
                let (peer, session, message) = (link.peer, link.session, ToPrimary::Restarting);
                self.out.push(Command::ToPrimary {
                    peer,
                    session,
                    message,
                });
            }
            Role::Replica(_) => {}
        }
    }

    /// Whether the daemon can exit without causing a resync.
    #[must_use]
    pub fn is_quiesced(&self) -> bool {
        self.quiesce == QuiesceState::Cooled
            && self.bits.settled()
            && !self.bits.samples.is_sampling()
    }

    /// Handles a peer's restart announcement. An asynchronous or resyncing peer is disconnected immediately.
    pub(crate) fn on_peer_restarting(&mut self, node: NodeId) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let Some(peer) = primary.peers.get_mut(&node) else {
            return;
        };
        peer.leaves = Some(self.now);
        if peer.asynchronous || peer.step != PeerState::Joined {
            let session = peer.session;
            return self.close(node, session);
        }
        self.start_checkpoint(); // This makes any earlier image of the peer's disk detectable.
    }

    /// Once all writes are flushed, disconnects restarting peers and completes the primary's own quiescing.
    pub(crate) fn step_quiesce_primary(&mut self) {
        let (now, checkpoint_in_flight) = (self.now, self.is_checkpoint_pending());
        let Role::Primary(primary) = &self.role else {
            return;
        };
        if !primary.is_quiescing() {
            return;
        }
        let flushed =
            primary.flushes.is_empty() && !primary.has_unflushed_writes() && !checkpoint_in_flight;
        let (quiet, quiescing) = (primary.is_quiet() && flushed, primary.quiescing);
        let goes = |(node, peer): (&NodeId, &Peer)| {
            let late = now.saturating_sub(peer.leaves?) >= QUIESCE_TIMEOUT;
            (quiet || late).then_some((*node, peer.session))
        };
        for (peer, session) in primary.peers.iter().filter_map(goes).collect::<Vec<_>>() {
            self.close(peer, session);
        }
        if quiet && quiescing {
            self.clear_intents();
        }
    }

    /// Completes quiescing on a standby once it is disconnected and its writes have completed.
    pub(crate) fn step_quiesce_standby(&mut self) {
        let Role::Replica(replica) = &self.role else {
            return;
        };
        if self.quiesce != QuiesceState::No
            && replica.link.is_none()
            && !self.has_writes_in_flight()
        {
            self.clear_intents();
        }
    }

    fn clear_intents(&mut self) {
        if self.quiesce == QuiesceState::Wanted {
            self.quiesce = QuiesceState::Cooled;
            self.bits.cool_all();
            if self.bits.has_deferred_clears() {
                self.save();
            }
        }
    }

    /// Writes the bitmap clears that a newly durable superblock allows.
    pub(crate) fn clear_deferred_intents(&mut self) {
        if self.quiesce == QuiesceState::Cooled {
            self.bits.cool_all();
        }
    }
}

impl Primary {
    /// Whether writes are held for a restart of this daemon or of a synchronous peer.
    pub(crate) fn is_quiescing(&self) -> bool {
        self.quiescing || self.peers.values().any(|peer| peer.leaves.is_some())
    }

    /// Whether no write is in flight.
    pub(crate) fn is_quiet(&self) -> bool {
        self.waiting.is_empty() && self.writes.is_empty()
    }

    /// Whether an up-to-date replica may have unflushed writes.
    pub(crate) fn has_unflushed_writes(&self) -> bool {
        let joined = self
            .peers
            .values()
            .filter(|peer| peer.step == PeerState::Joined);
        joined
            .map(|peer| peer.durable)
            .chain([self.durable])
            .any(|at| at < Some(self.number))
    }
}
