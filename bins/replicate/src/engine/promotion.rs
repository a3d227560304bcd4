//! Promotion and demotion. The primary role begins when the voters report the in-sync set, and ends with the lease or
//! the volume's unit.

use super::{Engine, IN_SYNC_TIMEOUT, Promotion, TICK};
use crate::control::{self, EngineReply};
use hotspare_core::{NodeSet, Timestamp};
use hotspare_daemon::clock;
use hotspare_local::page::LeaseState;
use hotspare_volume::Input;
use std::time::Duration;

/// Returns the time by which the engine follows the lease. It is slightly ahead, so that its errors reach the clients
/// before the device server shuts their sockets down, and that happens before the gate kills the device server.
fn ahead(serving: &Promotion, now: Timestamp) -> Timestamp {
    now.plus(serving.lease.timetable().step() / 8)
}

impl Engine {
    /// Promotes the replica once the in-sync set for the current epoch is known.
    pub(super) fn try_promote(&mut self) {
        let now = self.now();
        let Some(serving) = self.serving.as_mut().filter(|serving| !serving.promoted) else { return };
        let epoch = serving.lease.epoch();
        if let Some(copies) = self.copies.as_ref().filter(|copies| copies.epoch == epoch) {
            serving.promoted = true;
            let (generation, alone) = (copies.generation, copies.chosen == NodeSet::only(self.me));
            let noted = copies.noted.unwrap_or_default();
            self.handle(Input::Promote { epoch, generation, alone, noted });
        } else if now > serving.since + IN_SYNC_TIMEOUT {
            let reason =
                "hotspare-leased has not reported the in-sync replicas. Check that it is running with the same \
                 configuration, and that one replica was created with --first"
                    .into();
            self.answer(EngineReply::Refused { reason });
            self.serving = None;
        }
    }

    /// Gives a new primary the in-sync set at once. It greets no peer without it, and a standby does not keep it.
    pub(super) fn finish_promotion(&mut self) {
        if self.serving.as_mut().is_some_and(|serving| std::mem::take(&mut serving.needs_in_sync_set)) {
            self.apply_in_sync_set();
        }
    }

    /// Finishes a planned demotion once the replicas have recorded their position, so that any earlier disk image is
    /// detected as a rollback.
    pub(super) fn finish_demotion(&mut self) {
        let Some(demote_by) = self.serving.as_ref().and_then(|serving| serving.demote_by) else { return };
        if self.volume.is_checkpoint_complete() || self.now() >= demote_by {
            self.demote("its unit was stopped");
        }
    }

    /// Returns the time until the next lease deadline.
    pub(super) fn until_step(&self) -> Duration {
        self.serving
            .as_ref()
            .map_or(TICK, |serving| serving.lease.until_step(ahead(serving, self.time), true).min(TICK))
    }

    /// Reads the clocks and enforces the stop timetable (R10): suspend completions at 8/12 of the lease and revoke I/O at
    /// 9/12.
    pub(super) fn watch_lease(&mut self) {
        self.time = clock::now();
        let Some(serving) = &mut self.serving else { return };
        let standing = serving.lease.check(ahead(serving, self.time));
        if standing == LeaseState::Expired {
            self.clients.fail_lent(); // before the refusal makes the device server shut the sockets down
            let _ = serving.answer.try_send(EngineReply::Refused { reason: "the lease expired".into() });
            return self.demote("the lease expired");
        }
        let hold = standing == LeaseState::Expiring;
        if hold != std::mem::replace(&mut serving.suspended, hold) {
            tracing::warn!(
                "{}: {}",
                self.name,
                if hold {
                    "the lease is about to expire; suspending I/O completions"
                } else {
                    "the lease was renewed; resuming I/O"
                }
            );
            self.handle(Input::SuspendCompletions(hold));
        }
    }

    /// Fails all pending I/O and returns to the secondary role.
    pub(super) fn demote(&mut self, why: &str) {
        if self.serving.is_none() {
            return;
        }
        tracing::info!("{}: demoting: {why}", self.name);
        let _ = std::fs::remove_file(control::open_path(&self.name));
        self.handle(Input::Revoke);
        self.serving = None;
        self.served.set(None);
        self.clients.disconnect_all();
        self.handle(Input::Demote);
        self.buffers.segments.clear();
        self.completed.clear();
    }
}
