//! Builds the group's status for D-Bus and the control socket.

mod wording;

use super::GroupDriver;
use crate::evidence::fence_evidence;
use crate::time::{millis, uptime};
use hotspare_bus::lease1::Lease1;
use hotspare_config::{Config, Group, Node};
use hotspare_core::NodeId;
use hotspare_core::eligibility::{Cause, Reason, Subcause, lease_causes};
use hotspare_core::lease::{PeerStatus, PhaseName, Status};
use hotspare_core::placement::ObservedGroup;
use hotspare_daemon::clock;
use hotspare_ipc::{CandidateSummary, GroupStatus, Role, VoterSummary};
use std::time::Duration;
use wording::StateWording;
pub use wording::add_forecasts;

impl GroupDriver {
    /// Returns the primary and the eligible candidates, for placement.
    pub fn seen(&self, me: &Node) -> ObservedGroup {
        let status = self.lease.status();
        let peers = status
            .peers
            .iter()
            .filter(|peer| is_peer_ready(&status, peer))
            .map(|peer| peer.node);
        let has_obstacle = self
            .reasons(&status, me)
            .iter()
            .any(|reason| reason.restricts() && reason.cause != Cause::Full);
        let here = self.readiness.has_prerequisites() && !has_obstacle;
        let primary_node = match status.phase {
            PhaseName::Watching | PhaseName::Bidding => status.live.map(|live| live.holder),
            _ => Some(me.id),
        };
        ObservedGroup {
            primary_node,
            ready: peers.chain(here.then_some(me.id)).collect(),
            up: status.role_up,
        }
    }

    /// Returns whether this node holds the lease of a service that is not up yet.
    pub fn is_starting(&self) -> bool {
        self.lease.phase() == PhaseName::Held
            && !self.config.is_lock()
            && !self.lease.status().role_up
    }

    pub fn bus_state(&self, config: &Config, me: &Node) -> Lease1 {
        let status = self.lease.status();
        Lease1 {
            role: role(&self.config, &status).as_str().into(),
            holder: self
                .holder(&status, me)
                .map_or(String::new(), |id| config.node_name(id).to_owned()),
            epoch: status.epoch.0,
            quorum: status.quorum,
            state: self.summary(config, &status, me),
        }
    }

    pub(super) fn summary(&self, config: &Config, status: &Status, me: &Node) -> String {
        StateWording {
            config,
            group: &self.config,
            status,
            reasons: self.reasons(status, me),
            stopping: if status.phase == PhaseName::Yielding {
                self.strays.stopping()
            } else {
                String::new()
            },
            shares_config: status
                .elsewhere
                .and_then(|node| self.peers.get(node))
                .is_some_and(|report| report.has_config(config.digest, config.settings)),
        }
        .summary()
    }

    /// Describes the units that are not running on the primary.
    pub(super) fn stopped_units(&self) -> Option<Reason> {
        let stopped = self.stopped();
        if let Some((unit, state)) = stopped
            .iter()
            .find_map(|unit| Some((unit, self.strays.transition(unit)?)))
        {
            let reason = Reason::new(Cause::UnitStopped, format!("{unit} is {state}"));
            return Some(reason.with_command(format!("systemctl status {unit}")));
        }
        let names = stopped.join(", ");
        let reason = match stopped.as_slice() {
            [] => return None,
            [unit] => {
                Reason::new(Cause::UnitStopped, format!("{unit} is not running")).with_unit(unit)
            }
            _ => Reason::new(Cause::UnitStopped, format!("{names} are not running")),
        };
        Some(reason.with_command(format!("systemctl start {}", stopped.join(" "))))
    }

    fn holder(&self, status: &Status, me: &Node) -> Option<NodeId> {
        match status.phase {
            PhaseName::Held | PhaseName::Yielding => Some(me.id),
            _ => status.live.map(|live| live.holder),
        }
    }

    /// Returns this group's part of the status reply, without the forecast that [`add_forecasts`] provides.
    pub fn status(&self, config: &Config, me: &Node) -> GroupStatus {
        let status = self.lease.status();
        let holder = self.holder(&status, me);

        // With a long lease the snapshot can be seconds old, which would make a dead node look reachable.
        let age = clock::now().longest_since(status.at);

        let voters = status.voters.iter().map(|voter| VoterSummary {
            name: config.node_name(voter.node).into(),
            answering: voter.answering,
            silent_ms: voter.silent_for.map(|span| millis(span + age)),
            refuses: voter.refuses,
        });
        let candidates = self
            .config
            .candidates
            .iter()
            .map(|name| self.candidate_summary(config, me, &status, name, age));

        let summary = self.summary(config, &status, me);
        GroupStatus {
            name: self.config.name.clone(),
            role: role(&self.config, &status),
            state: summary.clone(),
            holder: holder.map(|id| config.node_name(id).into()),
            epoch: status.epoch.0,
            lease_ms: millis(self.config.timetable.lease),
            left_ms: status
                .left
                .or(status.live.map(|live| live.left))
                .map(millis),
            quorum: status.quorum,
            voters: voters.collect(),
            candidates: candidates.collect(),
            addresses: self
                .config
                .addresses
                .iter()
                .map(|address| format!("{}@{}", address.net, address.interface_on(&me.name)))
                .collect(),
            units: self.config.units.clone(),
            stopped: self.stopped(),
            copies: status
                .data
                .and_then(|data| data.copies)
                .unwrap_or_default()
                .insync
                .iter()
                .map(|node| config.node_name(node).into())
                .collect(),
            replicas: self.replica_unit.peers(),
            if_this_node_died: String::new(),
            lease_margin_ms: self.eligibility.least_margin().map(millis),
            why: self.why.clone(),
            reachability: self.outages.monitor.summary(config, uptime()),
            summary,
            stopping: self.handover_progress(),
            paused: status.paused,
            is_stopped: status.is_stopped,
            pin: self.pin_summary(config),
            depends_on: self.depends_on(config),
        }
    }

    /// Describes one candidate. `age` is that of the `status`.
    fn candidate_summary(
        &self,
        config: &Config,
        me: &Node,
        status: &Status,
        name: &str,
        age: Duration,
    ) -> CandidateSummary {
        let id = NodeId::from_name(name);
        let peer = status.peers.iter().find(|peer| peer.node == id);
        let evidence = match id == me.id {
            true => {
                Some(self.evidence(status, fence_evidence(config, &self.config, me, status.at)))
            }
            false => self.peers.get(id).map(|report| report.evidence.clone()),
        };

        CandidateSummary {
            evidence: evidence
                .map(|evidence| evidence.map_nodes(|node| config.node_name(*node).to_owned())),
            name: name.into(),
            ready: if id == me.id {
                self.is_eligible(status, me)
            } else {
                peer.is_some_and(|peer| is_peer_ready(status, peer))
            },
            holder: self.holder(status, me) == Some(id),
            serving: self.peers.get(id).map(|report| report.serving),
            lacks_notifier: match id == me.id {
                true => self.fitness.health().lacks_notifier,
                false => self.peers.get(id).is_some_and(|it| it.lacks_notifier),
            },
            reasons: self.reasons_of(id, status, me),
            silent_ms: peer
                .and_then(|peer| peer.silent_for)
                .map(|span| millis(span + age)),
        }
    }

    /// Describes why the local replica cannot be promoted.
    pub(super) fn replica_problem(&self, status: &Status, me: &Node) -> Option<Reason> {
        if let Some(generation) = status.unconfigured_data {
            let text = if self.config.held_back.is_empty() {
                format!(
                    "its configuration lacks the group's volume or replica (deploy the primary's configuration; only \
                     if that lacks it too, add `removed-data \"{generation:x}\"` to the group)"
                )
            } else {
                "the group's new storage is not in effect on it yet".into()
            };
            return Some(Reason::new(Cause::Replica, text));
        }
        let data = status.data?;
        if self.config.replica.is_some() {
            return self.replica_unit_problem(data);
        }

        lease_causes(status).find(|cause| *cause == Cause::Replica)?;
        let asynchronous = || {
            self.config
                .volumes
                .iter()
                .any(|volume| volume.asynchronous.nodes.contains(&me.name))
        };
        let text = match (data.fit, data.copies) {
            (true, _) if asynchronous() => return Some(out_of_sync("it is asynchronous")),
            (true, Some(_)) => return Some(out_of_sync("it lacks the latest writes")),
            (true, None) => format!(
                "the volume has no initial replica (if it was removed, it is outdated: take it out of the \
                 configuration and use hotspare volume add {}; otherwise see hotspare volume create --help)",
                self.replicas.first()
            ),
            (false, None) => format!(
                "its replica is empty or offline, and the volume never had a primary (hotspare volume status {0}; \
                 unless the data is in a local directory: hotspare volume create {0} --first --again where the data is)",
                self.replicas.promotion_blocker().unwrap_or_default()
            ),
            (false, Some(copies))
                if !copies.is_in_sync(me.id) && self.replicas.is_blocker_running() =>
            {
                return Some(out_of_sync("it needs a resync"));
            }
            (false, Some(_)) => format!(
                "its replica is unusable (hotspare volume status {0}; journalctl -u hotspare-replicate@{0})",
                self.replicas.promotion_blocker().unwrap_or_default()
            ),
        };
        Some(Reason::new(Cause::Replica, text))
    }
}

pub(super) fn out_of_sync(why: &str) -> Reason {
    let text = format!("its replica is not in sync ({why})");
    Reason::new(Cause::Replica, text).with_subcause(Subcause::OutOfSync)
}

/// Returns whether the peer reports itself ready and its replica is still in sync.
pub fn is_peer_ready(status: &Status, peer: &PeerStatus) -> bool {
    let copies = status.data.and_then(|data| data.copies);
    peer.ready && copies.is_none_or(|copies| copies.is_in_sync(peer.node))
}

fn role(group: &Group, status: &Status) -> Role {
    match status.phase {
        PhaseName::Held if group.is_lock() => Role::Holder,
        PhaseName::Held if status.role_up => Role::Primary,
        PhaseName::Held | PhaseName::Confirming => Role::Starting,
        PhaseName::Yielding | PhaseName::HandingOver | PhaseName::Lost => Role::Stopping,
        PhaseName::Watching | PhaseName::Bidding if group.is_lock() => Role::Lock,
        PhaseName::Watching | PhaseName::Bidding if status.expects => Role::Starting,
        PhaseName::Watching | PhaseName::Bidding if status.standby => Role::Standby,
        PhaseName::Watching | PhaseName::Bidding => Role::Off,
    }
}
