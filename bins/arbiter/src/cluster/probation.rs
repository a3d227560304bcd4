//! Lets a voter with a new network card rejoin (M5).

use super::ClusterVoter;
use crate::group::GroupVoter;
use hotspare_core::joining::{JoinStage, QUERY_INTERVAL, STILL_WAITING};
use hotspare_core::message::VoterMessage;
use hotspare_core::{NodeId, Timestamp};
use hotspare_daemon::clock;
use hotspare_os::prelude::*;
use hotspare_wire::{Frame, FrameBody};
use std::time::Duration;

impl ClusterVoter {
    /// Records the peers' registers, which is all that a possible copy does with a message.
    pub(super) fn record_answers(&mut self, from: NodeId, frames: &[Frame]) {
        for frame in frames {
            if let FrameBody::PeerVoter(VoterMessage::Recalled {
                round,
                stage,
                register,
                ..
            }) = frame.body
                && let Some(voter) = self.groups.get_mut(&frame.group)
                && (stage != JoinStage::Fresh || voter.store.stored.stage == stage)
            {
                voter
                    .probation
                    .record(from, Duration::from_nanos(round), register);
            }
        }
    }

    /// Queries the peers, and accepts this machine once every group has passed.
    pub(super) fn tick_probation(&mut self, now: Timestamp) -> Result {
        if !self.machine.has_new_hardware() || now.boot < self.next_query || self.is_writing() {
            return Ok(());
        }
        self.next_query = now.plus(QUERY_INTERVAL * 5).boot;
        let mut peers = self.config.voter_ids();
        peers.retain(|peer| *peer != self.me.id);
        let query = VoterMessage::Recall {
            round: now.boot,
            boot: STILL_WAITING,
        };
        for voter in self.groups.values_mut() {
            for peer in &peers {
                voter.send_to_peer(*peer, query);
            }
        }

        let runs_alone = self.config.is_manual_pair() || self.has_disks();
        let outcome = |voter: &GroupVoter| {
            let mut stored = voter.store.stored;
            let now = Duration::from_nanos(now.boot);
            stored.register = voter.probation.outcome(now, &peers, stored.register)?;
            // A holder that needs no other node, such as a pinned one, may be running unheard.
            let may_pin = !voter.group.is_lock() && voter.group.candidates.len() > 1;
            let holder = stored.register.accepted.map(|(_, value)| value.holder);
            (holder != Some(self.me.id) || !(runs_alone || may_pin)).then_some(stored)
        };
        let Some(records) = self
            .groups
            .values()
            .map(outcome)
            .collect::<Option<Vec<_>>>()
        else {
            return Ok(());
        };

        let [state, run] = &self.directories;
        for (voter, stored) in self.groups.values_mut().zip(records) {
            voter.store.write(stored).writing(state)?;
        }
        let boot = clock::boot_digest().context(Exit::OsErr, "cannot read the boot id")?;
        self.groups = GroupVoter::open_all(&self.config, &self.me, state, run, boot)?;
        tracing::info!("rejoining with new hardware, because no voter hears the former machine");
        self.machine.accept().writing(state)
    }
}
