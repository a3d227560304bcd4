//! Connects the supervisor of the group's services to the lease.

use super::GroupDriver;
use crate::services::supervisor::Holding;
use hotspare_core::lease::{Input, PhaseName};
use std::time::Instant;

impl GroupDriver {
    /// Returns the input that gives up the role for a failed service, or that publishes a changed finding.
    pub fn supervise(&mut self) -> Option<Input> {
        let reported = self.supervisor.reasons().to_vec();
        match self.supervisor.poll(self.holding(), Instant::now()) {
            Some(failure) => self.give_up(failure),
            None => (reported != self.supervisor.reasons()).then_some(Input::Tick),
        }
    }

    fn holding(&self) -> Option<Holding> {
        if self.config.is_lock()
            || !matches!(self.lease.phase(), PhaseName::Held | PhaseName::Yielding)
        {
            return None;
        }
        let status = self.lease.status();
        Some(Holding {
            epoch: self.lease_term?.value.epoch,
            is_stopping: self.is_handing_over(),
            is_paused: self.leaves_failures_to_operator(),
            has_successor: !status.paused
                && status
                    .peers
                    .iter()
                    .any(|peer| self.would_bid(&status, peer)),
            peer_hung_at: self.peers.hung_at(),
        })
    }
}
