//! Status reports for D-Bus, the control socket and the device server.

use super::{Engine, progress};
use crate::control::{EngineReply, ReplicaStatus, ReplicationLag, Status, WriteStall};
use hotspare_core::NodeId;
use hotspare_ipc::ControlRequest;
use std::time::Duration;

impl Engine {
    pub(super) fn publish_status(&mut self) {
        let now = self.now();
        if now >= self.next_report {
            self.next_report = now + Duration::from_secs(1);
            self.progress.sample(now, &self.volume.resync_remaining());
            let status = self.status();
            self.report_resync(&status);
            self.assess_quality(&status.copies);
            let new = crate::engine::bus::properties(&status);
            // The device server of a suspended group is frozen, and a full socket would end its connection.
            if !self
                .serving
                .as_ref()
                .is_some_and(|it| it.lease.is_suspended(self.time))
            {
                self.answer(EngineReply::Status(Box::new(status)));
            }
            self.publisher.set([(self.name.clone(), new)]);
        }
    }

    /// Reports changes of the replica's state to the lease client, which needs it to decide eligibility (H0).
    pub(super) fn report_replica_state(&mut self) {
        let (born, fit) = self.volume.promotability();
        let understands_stalls = self
            .copies
            .as_ref()
            .is_some_and(|copies| copies.may_fail_over.is_some());
        let report = ControlRequest::Volume {
            group: self.group.clone(),
            volume: self.name.clone(),
            born,
            fit,
            stalled: understands_stalls && self.volume.seeks_successor(),
        };
        if self.replica_state.as_ref() != Some(&report) {
            self.replica_state = Some(report.clone());
            let _ = self.lease_requests.send(report);
        }
    }

    /// Reports resync progress to the lease client, which forwards it to all voters for `hotspare status`.
    fn report_resync(&mut self, status: &Status) {
        let copy = progress::closest_to_sync(status.bytes, &status.copies);
        let before = std::mem::replace(&mut self.catching_up, copy.is_some());
        let understood = self
            .copies
            .as_ref()
            .is_some_and(|copies| copies.noted.is_some());
        if understood && (before || copy.is_some()) {
            let group = self.group.clone();
            let volume = self.name.clone();
            let _ = self.lease_requests.send(ControlRequest::CatchingUp {
                group,
                volume,
                copy,
            });
        }
    }

    pub(super) fn status(&self) -> Status {
        let status = self.volume.status();
        let to_copy = self.volume.resync_remaining();
        let lags = self.volume.lags();
        let limit = self
            .config
            .volume(&self.name)
            .map(|(_, volume)| &volume.asynchronous);
        let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        let write_usec = |node| {
            self.write_latency(node)
                .map(|latency| latency.as_micros() as u64)
        };

        let behind = |node: &NodeId| {
            let (_, lag) = lags.iter().find(|(other, _)| other == node)?;
            let (bytes_most, milliseconds_most) =
                limit.map(|limit| (limit.lag_bytes, millis(limit.lag)))?;
            Some(ReplicationLag {
                bytes: lag.bytes,
                milliseconds: millis(lag.span),
                bytes_most,
                milliseconds_most,
            })
        };

        let chosen = self
            .copies
            .as_ref()
            .filter(|copies| Some(copies.epoch) == status.primary)
            .map(|copies| copies.chosen);
        let copies = status
            .peers
            .iter()
            // A removed replica keeps its slot in the metadata.
            .filter(|(node, ..)| {
                self.config
                    .groups_of(self.config.node_name(*node))
                    .any(|it| it.name == self.group)
                    || self.config.is_lost(self.config.node_name(*node))
            })
            .map(|(node, joined, differs)| ReplicaStatus {
                node: self.config.node_name(*node).to_owned(),
                connected: self.connections.keys().any(|(peer, _)| peer == node),
                joined: *joined,
                counts: chosen.map(|chosen| chosen.contains(*node)),
                differs: *differs,
                behind: behind(node),
                link: self
                    .connections
                    .iter()
                    .find(|((peer, _), _)| peer == node)
                    .and_then(|(_, (_, connection))| connection.address()),
                write_usec: write_usec(*node),
                resync: to_copy
                    .iter()
                    .find(|(other, _)| other == node)
                    .map(|(node, left)| self.progress.estimate(*node, *left)),
            });

        Status {
            volume: self.name.clone(),
            group: self.group.clone(),
            backing: self.backing.clone(),
            settings: self.config.engine_settings(&self.name),
            bytes: status.size,
            room: self.volume.capacity(),
            role: if status.primary.is_some() {
                "primary"
            } else {
                "replica"
            }
            .into(),
            state: self.last_event.clone(),
            epoch: status.primary.unwrap_or(status.min_epoch).0,
            whole: status.consistent,
            generation: format!("{:x}", status.generation),
            requests: status.requests,
            restored: status.restored,
            sectors: Some((
                self.volume.sectors().logical(),
                self.volume.sectors().physical(),
            )),
            verifying: self.volume.verifying(),
            heard_seconds: self
                .last_contact
                .map(|last_contact| self.now().saturating_sub(last_contact).as_secs()),
            after_a_crash: status.crash_resync_bytes,
            waits: status.waits_for.map(|(node, span)| WriteStall {
                node: self.config.node_name(node).to_owned(),
                milliseconds: millis(span),
            }),
            write_usec: write_usec(self.me),
            zeroed: Some(self.clients.zeroed_bytes),
            copies: copies.collect(),
        }
    }
}
