//! Promotion and demotion. The primary role begins when the voters report the in-sync set, and ends with the lease or
//! the volume's unit.

use super::{Engine, IN_SYNC_TIMEOUT, Promotion, TICK};
use crate::control::{self, EngineReply};
use hotspare_core::{NodeId, NodeSet, Timestamp};
use hotspare_daemon::clock;
use hotspare_ipc::page::LeaseState;
use hotspare_ipc::status::links::{self, LinkStatus};
use hotspare_volume::Input;
use std::time::Duration;

/// The shortest silence after which a peer counts as unreachable. The default lease expires later than this.
const MIN_SILENCE: Duration = Duration::from_secs(1);
/// A longer time between two turns of the event loop means that this process was not running.
const STALL: Duration = Duration::from_secs(1);
/// How long a promotion waits for the heartbeat daemon.
const LINKS_TIMEOUT: Duration = Duration::from_millis(50);

/// Returns the peers whose last heartbeat on every link is older than `limit`. A peer that was never reachable may still
/// be booting, and is not among them.
fn silent_peers(links: &[LinkStatus], limit: Duration) -> Vec<NodeId> {
    let is_silent = |peer: &str| {
        let silence = links
            .iter()
            .filter(|link| link.peer == peer)
            .filter_map(|link| link.silent_ms)
            .min();
        silence.is_some_and(|silence| Duration::from_millis(silence) > limit)
    };
    links
        .iter()
        .filter(|link| is_silent(&link.peer))
        .map(|link| NodeId::from_name(&link.peer))
        .collect()
}

/// Returns the time by which the engine follows the lease. It is slightly ahead, so that its errors reach the clients
/// before the device server shuts their sockets down, and that happens before the gate kills the device server.
fn ahead(serving: &Promotion, now: Timestamp) -> Timestamp {
    now.plus(serving.lease.timetable().step() / 8)
}

impl Engine {
    /// Promotes the replica once the in-sync set for the current epoch is known.
    pub(super) fn try_promote(&mut self) {
        let now = self.now();
        let Some(serving) = self.serving.as_mut().filter(|serving| !serving.promoted) else {
            return;
        };
        let epoch = serving.lease.epoch();
        if let Some(copies) = self.copies.as_ref().filter(|copies| copies.epoch == epoch) {
            serving.promoted = true;
            let generation = copies.generation;
            let alone = copies.chosen == NodeSet::only(self.me);
            let noted = copies.noted.unwrap_or_default();
            self.handle(Input::Unreachable(self.unreachable_peers()));
            self.handle(Input::Promote {
                epoch,
                generation,
                alone,
                noted,
            });
        } else if now > serving.since + IN_SYNC_TIMEOUT {
            let reason =
                "hotspare-leased has not reported the in-sync replicas. Check that it is running with the same \
                 configuration, and that one replica was created with --first"
                    .into();
            self.answer(EngineReply::Refused { reason });
            self.serving = None;
        }
    }

    /// Returns the peers that are not worth waiting for: their heartbeats have stopped, and so has replication. If that
    /// is unknown, or after a switchover, every peer keeps its grace period.
    fn unreachable_peers(&self) -> NodeSet {
        let limit = MIN_SILENCE.max(self.config.heartbeat.interval * 2);
        if self
            .last_contact
            .is_none_or(|contact| self.now().saturating_sub(contact) <= limit)
        {
            return NodeSet::default();
        }

        let Ok(links) = links::query(LINKS_TIMEOUT) else {
            return NodeSet::default();
        };
        let silent = silent_peers(&links, limit);
        let replicas = self.copies.iter().flat_map(|copies| copies.chosen.iter());
        NodeSet::from_nodes(replicas.filter(|node| silent.contains(node))).unwrap_or_default()
    }

    /// Gives a new primary the in-sync set at once. It greets no peer without it, and a standby does not keep it.
    pub(super) fn finish_promotion(&mut self) {
        if self
            .serving
            .as_mut()
            .is_some_and(|serving| std::mem::take(&mut serving.needs_in_sync_set))
        {
            self.apply_in_sync_set();
        }
    }

    /// Finishes a planned demotion once the replicas have recorded their position, so that any earlier disk image is
    /// detected as a rollback.
    pub(super) fn finish_demotion(&mut self) {
        let Some(demote_by) = self.serving.as_ref().and_then(|serving| serving.demote_by) else {
            return;
        };
        if self.volume.is_checkpoint_complete() || self.now() >= demote_by {
            self.demote("its unit was stopped");
        }
    }

    /// Returns the time until the next lease deadline.
    pub(super) fn until_step(&self) -> Duration {
        self.serving.as_ref().map_or(TICK, |serving| {
            serving
                .lease
                .until_step(ahead(serving, self.time), true)
                .min(TICK)
        })
    }

    /// Reads the clocks and enforces the stop timetable (R10): suspend completions at 28/48 of the lease and revoke I/O at
    /// 33/48.
    pub(super) fn watch_lease(&mut self) {
        let before = self.time;
        self.time = clock::advance(before);
        if self.time.longest_since(before) > STALL {
            self.volume.note_stall(self.now());
        }
        let Some(serving) = &mut self.serving else {
            return;
        };

        let standing = serving.lease.check(ahead(serving, self.time));
        if standing == LeaseState::Expired {
            self.clients.fail_lent(); // before the refusal makes the device server shut the sockets down
            let _ = serving
                .answer
                .try_send(EngineReply::refused("the lease expired"));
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

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::heartbeat::Health;

    #[test]
    fn a_peer_is_silent_only_if_it_was_reachable_and_all_its_links_are_silent() {
        let link = |silent_ms| LinkStatus {
            peer: "alpha".into(),
            link: "192.0.2.1".into(),
            state: Health::Unknown,
            was: None,
            round_trip_usec: None,
            loss_percent: 0,
            hears_us: false,
            silent_ms,
            heard_ms: silent_ms,
            config: None,
            quality: None,
        };
        let is_silent = |silences: [Option<u64>; 2]| {
            silent_peers(&silences.map(link), MIN_SILENCE).contains(&NodeId::from_name("alpha"))
        };
        assert!(is_silent([Some(1200), Some(1300)]));
        assert!(is_silent([Some(1200), None]));
        assert!(!is_silent([Some(1200), Some(400)]));
        assert!(!is_silent([None, None]));
    }
}
