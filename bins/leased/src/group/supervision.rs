//! Connects the supervisor of the group's services to the lease.

use super::GroupDriver;
use crate::services::supervisor::{Decision, Holding};
use hotspare_config::{Config, Node};
use hotspare_core::lease::{Input, PhaseName};
use hotspare_daemon::clock;
use std::time::Instant;

impl GroupDriver {
    /// Returns the input that gives up the role for a failed service, or that publishes a changed finding.
    pub fn supervise(&mut self, config: &Config, me: &Node) -> Option<Input> {
        let now = Instant::now();
        let reported = self.supervisor.reasons().to_vec();
        self.lease.note_faulty(self.peers.faulty_nodes());
        if let Some(primary) = self.peers.primary() {
            self.supervisor.expect_servers(&primary.report.server_units);
        }
        if self.lease.is_suspended() {
            self.supervisor.forget_crashes(); // the gate fails every start in a frozen slice
        }
        let decision = self.supervisor.poll(self.holding(), now);
        self.starts
            .set_down(self.supervisor.is_down(now), clock::now());

        let input = match decision {
            // A manual pair must first hear from its standby again.
            Some(Decision::Move(what)) if config.is_manual_pair() => self.give_up(what),
            Some(Decision::Move(what)) => {
                self.record_failure(what);
                self.hand_over()
            }
            Some(Decision::NoSuccessor(what)) => {
                self.log_no_successor(config, me, what);
                None
            }
            Some(Decision::Failed(what)) if !self.recovery.is_pending(&what) => self.give_up(what),
            _ => None,
        };
        input.or((reported != self.supervisor.reasons()).then_some(Input::Tick))
    }

    pub(super) fn holding(&self) -> Option<Holding> {
        if self.config.is_lock()
            || !matches!(self.lease.phase(), PhaseName::Held | PhaseName::Yielding)
        {
            return None;
        }
        Some(Holding {
            epoch: self.lease_term?.value.epoch,
            is_stopping: self.is_handing_over(),
            is_paused: self.leaves_failures_to_operator() || self.lease.is_suspended(),
            has_successor: self.has_successor_since(None),
            suspects: self.peers.faulty_units(),
        })
    }
}
