//! Detects a replica that was rolled back, for example restored from a snapshot or an image (R11).
//!
//! The superblock sequence number measures a replica's progress. Each daemon incarnation has a random ID, and the
//! superblock lists the recent incarnations with the sequence number at which each ended. Peers store the latest
//! [`HistoryMark`] of a replica before they clear its dirty bits on disk. If a peer knows a mark that is not in the replica's
//! own history, the replica was rolled back.
//!
//! When no peer is reachable, the voters' checkpoint ([`Checkpoint`]) serves the same purpose.

use crate::event::Event;
use crate::fault::{VolumeFault, is_disabled};
use crate::layout::{PEERS_MAX, Superblock};
use crate::message::SessionRefusal;
use crate::volume::Volume;
use hotspare_core::{Checkpoint, Epoch, NodeId};

/// The number of incarnations in the history. If a peer's mark is older than these, a full comparison is needed.
pub const INCARNATIONS_MAX: usize = 8;

/// A point in a replica's history: its epoch, superblock sequence number and incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryMark {
    pub epoch: Epoch,
    pub number: u64,
    /// The incarnation ID, or zero if nothing is known.
    pub start: u64,
}

/// The history mark and durable checkpoint that a standby reports with each flush.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaProgress {
    pub mark: HistoryMark,
    pub checkpoint: Checkpoint,
}

/// The recent daemon incarnations of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Incarnations {
    /// Incarnation IDs with their last sequence numbers, newest first.
    pub all: [(u64, u64); INCARNATIONS_MAX],
    /// The epoch of the latest full comparison. Marks from earlier epochs are irrelevant.
    pub compared: Epoch,
}

/// The history section of the superblock. It is the default value if the superblock has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct History {
    pub starts: Incarnations,
    /// The latest known mark of each peer.
    pub known: [HistoryMark; PEERS_MAX],
    /// The latest checkpoint.
    pub checkpoint: Checkpoint,
    /// The replica is inconsistent because it was rolled back, and its resync has not started.
    pub restored: bool,
    /// R14: the epoch since which this replica has acknowledged writes that no other in-sync replica has.
    pub alone_since: Option<Epoch>,
}

impl History {
    /// Forgets the mark in a peer slot that is reassigned to another node.
    pub fn forget(&mut self, place: usize) {
        self.known[place] = HistoryMark::default();
    }
}

impl Superblock {
    /// Marks the replica as rolled back, which prevents its promotion. Returns whether it was consistent before.
    pub fn mark_rolled_back(&mut self) -> bool {
        let updates = std::mem::replace(&mut self.consistent, false);
        self.history.restored |= updates;
        updates
    }
}

impl Incarnations {
    /// Ends the previous incarnation at the sequence number found on disk.
    pub fn close(&mut self, number: u64) {
        self.all[0].1 = self.all[0].1.min(number);
    }

    /// Adds the current incarnation before peers learn of it. Returns whether it was new.
    pub fn enter(&mut self, start: u64) -> bool {
        let new = self.all[0].0 != start;
        if new {
            self.all.rotate_right(1);
            self.all[0] = (start, u64::MAX);
        }
        new
    }

    /// Adds `mark` to the history, once everything that may have changed since is marked dirty.
    pub fn take(&mut self, mark: HistoryMark) {
        if mark.start != 0 && !self.contains(mark) {
            self.all[1..].rotate_right(1);
            self.all[1] = (mark.start, mark.number);
        }
    }

    #[must_use]
    pub fn now(&self) -> u64 {
        self.all[0].0
    }

    /// Whether `mark` is part of this history.
    #[must_use]
    pub fn contains(&self, mark: HistoryMark) -> bool {
        let known = |(start, last): &(u64, u64)| *start == mark.start && mark.number <= *last;
        mark.start == 0 || mark.epoch < self.compared || self.all.iter().any(known)
    }
}

impl Volume {
    /// Records that no acknowledged write depends on this replica alone, so a resync may overwrite it (R14).
    pub fn clear_alone(&mut self) {
        if self.superblock.history.alone_since.take().is_some() {
            self.alone_sequence = self.save();
        }
    }

    /// Records that writes are about to be acknowledged without a peer (R14).
    pub(crate) fn set_alone(&mut self) {
        if self.superblock.history.alone_since.is_none() {
            self.superblock.history.alone_since = Some(self.superblock.min_epoch);
            self.alone_sequence = self.save();
        }
    }

    /// Returns this replica's history up to its current sequence number. The running incarnation needs that bound too,
    /// because a snapshot that includes memory rolls it back.
    pub(crate) fn incarnations(&self) -> Incarnations {
        let mut starts = self.superblock.history.starts;
        starts.close(self.newest());
        starts
    }

    /// Durably marks this replica as rolled back, regardless of how the session continues.
    pub(crate) fn on_rollback(&mut self) {
        if self.superblock.mark_rolled_back() {
            self.save();
        }
    }

    /// Compares histories with the primary `peer`: `mine` is its mark of this replica, and `theirs` is its own history.
    /// If either side was rolled back, prepares a full comparison or returns a refusal.
    pub(crate) fn check_history(
        &mut self,
        peer: NodeId,
        epoch: Epoch,
        member: bool,
        mine: HistoryMark,
        theirs: Incarnations,
    ) -> Option<SessionRefusal> {
        let slot = self.slot(peer)?;
        let last_seen = self.superblock.history.known[slot];
        let starts = self.incarnations();
        if self.superblock.generation == 0 {
            return None; // A new replica is fully dirty anyway.
        }

        let now = is_disabled(VolumeFault::RollbackBySequenceOnly);
        // A replica that the primary has no mark for is fully compared, because this invalidates the marks that others
        // hold.
        let again = starts.compared == epoch && !self.superblock.consistent; // The comparison has already started.
        let unknown = mine.start == 0 && !member && !again;
        let local_rolled_back = if now {
            mine.number > self.newest()
        } else {
            unknown || !starts.contains(mine)
        };
        let peer_rolled_back = !now && !theirs.contains(last_seen);
        // Both can appear rolled back if one was restored and resynced earlier, and the other has lost that knowledge.
        // The later mark wins, or else the side that was compared more recently.
        let theirs_later = (mine.epoch, theirs.compared) > (last_seen.epoch, starts.compared);
        let (local_rolled_back, peer_rolled_back) = (
            local_rolled_back && (!peer_rolled_back || theirs_later),
            peer_rolled_back && !(local_rolled_back && theirs_later),
        );

        if peer_rolled_back && member {
            return Some(SessionRefusal::PrimaryRolledBack);
        }
        // A running incarnation can pass `mine` again between the detection of its rollback and the resync.
        let is_detected = self.full_resync_pages.is_some() || self.superblock.history.restored;
        let is_pending = is_detected && !self.superblock.consistent;
        if !local_rolled_back && !peer_rolled_back && !is_pending {
            return None;
        }

        let reported = self.superblock.history.restored;
        self.on_rollback();
        if local_rolled_back && !unknown && !reported {
            self.journal(Event::RolledBack { by: peer });
        }

        // The bitmaps of both sides no longer cover all differences.
        match &self.full_resync_pages {
            _ if is_disabled(VolumeFault::BitmapsSurviveRollback) => {}
            None => self.full_resync_pages = Some(self.bits.mark_all_dirty()),
            Some(_) => {}
        }
        if member {
            return Some(SessionRefusal::RolledBack);
        }
        if self
            .full_resync_pages
            .as_ref()
            .is_some_and(|needs| !self.bits.are_durable(needs))
        {
            return Some(SessionRefusal::Busy);
        }
        self.full_resync_pages = None;

        self.superblock.history.known[slot] = HistoryMark::default();
        if local_rolled_back {
            self.superblock.history.starts.compared = epoch;
            self.superblock.history.starts.take(mine);
            self.skip_to(mine.number);
        }
        self.save();
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rolled_back_history_lacks_later_marks() {
        let mut starts = Incarnations::default();
        let mark = |start, number| HistoryMark {
            epoch: Epoch(3),
            number,
            start,
        };
        assert!(starts.enter(7) && !starts.enter(7));
        assert!(
            starts.contains(mark(7, 100))
                && starts.contains(HistoryMark::default())
                && !starts.contains(mark(8, 1))
        );
        let earlier = starts;
        starts.close(100);
        starts.enter(8);
        assert!(
            starts.contains(mark(7, 100))
                && !starts.contains(mark(7, 101))
                && starts.contains(mark(8, 200))
        );
        // Restore the disk to sequence 50. Its sequence number alone would soon pass 100 again.
        let mut restored = earlier;
        restored.close(50);
        restored.enter(9);
        assert!(
            restored.contains(mark(7, 50))
                && !restored.contains(mark(7, 100))
                && !restored.contains(mark(8, 101))
        );
        restored.compared = Epoch(4);
        assert!(
            restored.contains(mark(8, 101)),
            "a full comparison supersedes older marks"
        );
        (10..18).for_each(|start| _ = restored.enter(start));
        restored.compared = Epoch(0);
        assert!(
            !restored.contains(mark(7, 50)),
            "the incarnation has left the history"
        );
    }
}
