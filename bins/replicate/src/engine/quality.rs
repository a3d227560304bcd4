//! Compares the replicas' disks, and reports slow disks, saved versions and changes of link to the lease client.

use super::Engine;
use super::ids::{SessionId, TaskId};
use crate::control::ReplicaStatus;
use crate::net::link_choice::MEMORY;
use crate::storage::latency::{LatencyHistory, Operation, SLOW_MIN, WriteTimer, is_slow};
use hotspare_core::NodeId;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_ipc::ControlRequest;
use hotspare_volume::{DiskTask, Input, ToPrimary, WriteKind};
use std::collections::BTreeMap;
use std::time::Duration;

/// A standby reports its write latency as [`ToPrimary::Grown`], with this offset plus the microseconds as the size.
/// No volume is that large.
pub const LATENCY_REPORT: u64 = 1 << 63;

/// The measurements and findings of one volume.
#[derive(Default)]
pub struct Quality {
    pub timer: WriteTimer,
    /// The peers' samples of the last second.
    pub reports: BTreeMap<NodeId, Duration>,
    /// The local disk and, on the primary, those of the peers.
    disks: BTreeMap<NodeId, LatencyHistory>,
    /// The text of a finding does not change while it lasts, because every change is notified.
    slow_disks: BTreeMap<NodeId, Reason>,
    /// When and why the connection to each peer last left a link.
    link_changes: BTreeMap<NodeId, (Duration, Reason)>,
    divergence: Option<Reason>,
    has_reported: bool,
}

impl Engine {
    /// Starts timing a disk task if it is one that every replica performs alike.
    pub(super) fn time_disk_task(&mut self, id: TaskId, task: &DiskTask) {
        let operation = match task {
            DiskTask::Write {
                what: WriteKind::Data,
                ..
            } => Operation::Write,
            DiskTask::Flush => Operation::Flush,
            _ => return,
        };
        let queued = self.volume.disk_queue_length();
        self.quality
            .timer
            .start(self.now(), id.0, operation, queued);
    }

    /// Returns the typical write latency of a replica's disk, if it is known.
    pub(super) fn write_latency(&self, node: NodeId) -> Option<Duration> {
        self.quality.disks.get(&node)?.median(self.now())
    }

    /// Ends the session with `peer` as for a restart of the standby, so that the next one needs no resync.
    pub(super) fn on_changing_link(&mut self, peer: NodeId, reason: Option<String>) {
        let notice =
            reason.map(|reason| format!("volume {} changed links because {reason}", self.name));
        match notice {
            Some(text) => self
                .quality
                .link_changes
                .insert(peer, (self.now(), Reason::new(Cause::Notice, text))),
            None => self.quality.link_changes.remove(&peer),
        };
        let found = self
            .connections
            .iter_mut()
            .find(|((node, _), _)| *node == peer);
        let Some((&(_, SessionId(session)), (_, connection))) = found else {
            return;
        };
        if self.serving.is_some() {
            self.handle(Input::FromReplica {
                peer,
                session,
                message: ToPrimary::Restarting,
            });
        } else {
            connection.send_to_primary(&ToPrimary::Restarting);
        }
    }

    /// Takes the samples of the last second and reports the findings.
    pub(super) fn assess_quality(&mut self, peers: &[ReplicaStatus]) {
        let now = self.now();
        let mut sample = self.quality.timer.take_sample();
        if self.disk.sample_activity() {
            self.handle(Input::DiskIsBusy);
            // A long wait for a busy disk does not show that it is slow.
            sample = sample.filter(|latency| *latency < SLOW_MIN);
        }
        let mut samples = std::mem::take(&mut self.quality.reports);
        // A resync gives a disk more work than the others have.
        samples.retain(|node, _| {
            peers
                .iter()
                .any(|peer| peer.joined && peer.node == self.config.node_name(*node))
        });
        samples.extend(sample.map(|latency| (self.me, latency)));
        for (node, latency) in samples {
            self.quality
                .disks
                .entry(node)
                .or_default()
                .record(now, latency);
        }

        for (_, connection) in self.connections.values_mut() {
            connection.report_traffic();
            if let Some(latency) = sample.filter(|_| self.serving.is_none()) {
                connection.send_to_primary(&ToPrimary::Grown {
                    size: LATENCY_REPORT + latency.as_micros() as u64,
                });
            }
        }

        self.quality
            .disks
            .retain(|node, _| *node == self.me || self.serving.is_some());
        self.quality.slow_disks = self.find_slow_disks();
        self.check_divergence();

        let Quality {
            slow_disks,
            link_changes,
            divergence,
            has_reported,
            ..
        } = &mut self.quality;
        link_changes.retain(|_, (at, _)| now < *at + MEMORY);
        let reasons: Vec<Reason> = divergence
            .iter()
            .chain(slow_disks.values())
            .chain(link_changes.values().map(|(_, reason)| reason))
            .cloned()
            .collect();
        // Findings are repeated, because a restarted lease client has lost them.
        if std::mem::replace(has_reported, !reasons.is_empty()) || !reasons.is_empty() {
            let _ = self.lease_requests.send(ControlRequest::Reasons {
                group: self.group.clone(),
                reasons,
            });
        }
    }

    fn check_divergence(&mut self) {
        let Ok(saved) = self.disk.saved.try_lock() else {
            return;
        };
        let text = match &saved.error {
            Some(error) => Some(format!(
                "differs from the primary and is not resynced: cannot write {}: {error}",
                saved.path.display()
            )),
            None => saved
                .newest()
                .map(|_| "differed from the primary; this node's version is saved".into()),
        };
        let reason =
            text.map(|text| Reason::new(Cause::Diverged, format!("volume {} {text}", self.name)));
        if let Some(new) = reason
            .as_ref()
            .filter(|_| reason != self.quality.divergence)
        {
            tracing::error!("{}", new.text);
        }
        self.quality.divergence = reason;
    }

    /// Compares the disks that writes wait for.
    fn find_slow_disks(&self) -> BTreeMap<NodeId, Reason> {
        let asynchronous = self
            .config
            .volume(&self.name)
            .map(|(_, volume)| &volume.asynchronous.nodes);
        let is_synchronous = |node: &NodeId| {
            !asynchronous
                .into_iter()
                .flatten()
                .any(|name| name == self.config.node_name(*node))
        };
        let nodes = self.quality.disks.keys().copied().filter(is_synchronous);
        let disks: Vec<(Duration, NodeId)> = nodes
            .filter_map(|node| Some((self.write_latency(node)?, node)))
            .collect();
        let Some(&(fastest, fastest_node)) = disks.iter().min() else {
            return BTreeMap::new();
        };

        let describe = |latency: Duration, node| {
            let text = format!(
                "the disk of volume {} is slow on {}: a write takes {} ms there, and {} ms on {}",
                self.name,
                self.config.node_name(node),
                latency.as_millis(),
                fastest.as_millis().max(1),
                self.config.node_name(fastest_node)
            );
            Reason::new(Cause::SlowDisk, text)
        };

        let slow = disks.into_iter().filter_map(|(latency, node)| {
            let known = self.quality.slow_disks.get(&node);
            let reason = || known.cloned().unwrap_or_else(|| describe(latency, node));
            is_slow(latency, fastest, known.is_some()).then(|| (node, reason()))
        });
        slow.collect()
    }
}
