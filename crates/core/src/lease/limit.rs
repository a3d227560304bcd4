//! The failover limit, which damps moves away from a working primary (`moves-per-hour`).
//!
//! An automatic move is counted by the node that decides on it: the standby that takes another node's lease, or the
//! primary that hands over. The limit never prevents a bid, so it cannot leave a group down.

use super::{Event, Lease, StopReason};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
/// How much longer an impairment must last before a primary at the limit hands over.
const IMPAIRMENT_DELAY: Duration = Duration::from_secs(10);

impl Lease {
    /// Returns whether the limit has been reached.
    pub(super) fn moved_too_often(&self) -> bool {
        let recent = self
            .moves
            .iter()
            .filter(|at| !self.now.any_past(at.plus(HOUR)))
            .count();
        self.config.moves_per_hour > 0 && recent >= self.config.moves_per_hour
    }

    /// Returns the delay that the limit adds to the handover of an impaired primary.
    pub(super) fn impairment_delay(&self) -> Duration {
        if self.moved_too_often() {
            IMPAIRMENT_DELAY
        } else {
            Duration::ZERO
        }
    }

    /// Records that this node has acquired the lease. `is_takeover` means that its bid replaced another node.
    pub(super) fn count_acquisition(&mut self, is_takeover: bool) {
        if self.is_requested_here() {
            self.moves.clear();
        } else if is_takeover && self.config.automatic {
            self.count_move();
        }
    }

    /// Records that this node has begun a handover. A failed service has its own backoff and does not count.
    pub(super) fn count_handover(&mut self, why: StopReason) {
        match why {
            StopReason::Asked { .. } => self.moves.clear(),
            StopReason::Failback { .. }
            | StopReason::BetterPlacement { .. }
            | StopReason::Restricted { .. }
            | StopReason::UplinkLost { .. } => self.count_move(),
            _ => {}
        }
    }

    fn count_move(&mut self) {
        self.moves.push_back(self.now);
        if self.moves.len() > self.config.moves_per_hour {
            self.moves.pop_front();
        }
        if self.moved_too_often() {
            self.journal(Event::TooManyMoves {
                moves: self.moves.len(),
            });
        }
    }
}
