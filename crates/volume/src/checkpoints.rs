//! Checkpoints, which let the voters detect a rolled-back replica when no peer is reachable (R12).
//!
//! ```text
//!  sent to all up-to-date peers --> each stores and confirms it --> sent to the voters with the in-sync set
//! ```
//! A checkpoint is taken periodically, on each change of the in-sync set, and before a clean shutdown. A replica that
//! is behind the voters' checkpoint cannot be promoted.

use crate::fault::{VolumeFault, is_disabled};
use crate::message::ToPrimary;
use crate::primary::PeerState;
use crate::replica::Replica;
use crate::volume::{Role, Volume};
use hotspare_core::{Checkpoint, Epoch};

/// Steps per checkpoint interval. Checkpoints count steps since the start of the lease term, which keeps a group's
/// volumes comparable.
const STEPS: u32 = 16;

impl Volume {
    /// Starts a new checkpoint.
    pub(crate) fn start_checkpoint(&mut self) {
        let (now, step) = (self.now, self.config.checkpoint_interval / STEPS);
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        if primary.sealed || !primary.serving {
            return;
        }
        let began = now.saturating_sub(primary.began).as_nanos() / step.as_nanos().max(1);
        let last = self.superblock.history.checkpoint.steps_in(primary.epoch);
        let steps = u64::try_from(began)
            .unwrap_or(u64::MAX)
            .saturating_add(primary.first_step)
            .max(last + 1);
        primary.checkpoint_at = now;
        self.superblock.history.checkpoint = self
            .superblock
            .history
            .checkpoint
            .max(Checkpoint::at(primary.epoch, steps));
        self.save();
    }

    /// Tells the primary that a newer checkpoint is durable.
    pub(crate) fn confirm_checkpoint(&mut self) {
        let Role::Replica(Replica {
            link: Some(link), ..
        }) = &self.role
        else {
            return;
        };
        if link.is_joined() {
            let (session, replica_progress) = (link.session, self.replica_progress());
            self.answer(session, ToPrimary::Joined { replica_progress });
        }
    }

    /// Starts a checkpoint if the interval has elapsed.
    pub(crate) fn checkpoint_if_due(&mut self) {
        let Role::Primary(primary) = &self.role else {
            return;
        };
        if self.now.saturating_sub(primary.checkpoint_at) >= self.config.checkpoint_interval {
            self.start_checkpoint();
        }
    }

    /// Returns the checkpoint that is durable on all in-sync replicas, or `None` if one is missing or lacks support.
    pub(crate) fn common_checkpoint(&self) -> Option<Checkpoint> {
        let Role::Primary(primary) = &self.role else {
            return None;
        };
        let early = is_disabled(VolumeFault::CheckpointTooEarly)
            .then_some(self.superblock.history.checkpoint);
        let of = |node| {
            primary
                .peers
                .get(&node)
                .filter(|peer| peer.step == PeerState::Joined)
        };
        let others = primary
            .required_peers(self.superblock.node)?
            .into_iter()
            .map(|node| of(node).map(|peer| peer.replica_progress.checkpoint));
        early.or_else(|| {
            others
                .chain([Some(self.noted)])
                .collect::<Option<Vec<_>>>()?
                .into_iter()
                .min()
        })
    }

    /// Whether an in-sync replica has yet to confirm the latest checkpoint.
    pub(crate) fn is_checkpoint_pending(&self) -> bool {
        self.common_checkpoint()
            .is_some_and(|agreed| agreed < self.superblock.history.checkpoint)
    }

    /// Whether a switchover can proceed, because the checkpoint is complete or cannot be completed.
    #[must_use]
    pub fn is_checkpoint_complete(&self) -> bool {
        !self.is_checkpoint_pending()
    }

    /// Whether this replica has reached the voters' checkpoint. A replica whose superblock has no checkpoint
    /// only covers the terms before its epoch. Within that epoch it could be an image from before the upgrade, which
    /// does not start a new term.
    pub(crate) fn has_checkpoint(&self, noted: Checkpoint) -> bool {
        let (own, before) = (
            self.superblock.history.checkpoint,
            Epoch(self.superblock.min_epoch.0.saturating_sub(1)),
        );
        let own = if own == Checkpoint::default() {
            Checkpoint::last_of(before)
        } else {
            own
        };
        own >= noted
    }

    /// Sets the first checkpoint of a lease term. After a quorum override, epochs saturate, so `noted` can be higher.
    pub(crate) fn init_checkpoint(&mut self, epoch: Epoch, noted: Checkpoint) {
        self.superblock.history.checkpoint = self
            .superblock
            .history
            .checkpoint
            .max(Checkpoint::at(epoch, 0))
            .max(noted);
    }
}
