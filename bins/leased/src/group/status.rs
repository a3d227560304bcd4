//! Builds the group's status for D-Bus and the control socket.

use super::GroupDriver;
use crate::messages;
use hotspare_bus::lease1::Lease1;
use hotspare_config::{Config, Group, Node};
use hotspare_core::lease::{PeerStatus, PhaseName, Status};
use hotspare_core::placement::Seen;
use hotspare_core::{Epoch, NodeId};
use hotspare_local::health::NOT_WELL;
use hotspare_local::{CandidateLine, GroupStatus, VoterLine};
use std::time::Duration;

impl GroupDriver {
    /// Returns the primary and the eligible candidates, for placement.
    pub fn seen(&self, me: &Node) -> Seen {
        let status = self.lease.status();
        let peers = status.peers.iter().filter(|peer| is_peer_ready(&status, peer)).map(|peer| peer.node);
        let here = self.ready_here(&status) || self.lacks_only_room(&status);
        let leader = match status.phase {
            PhaseName::Watching | PhaseName::Bidding => status.live.map(|live| live.holder),
            _ => Some(me.id),
        };
        Seen { leader, ready: peers.chain(here.then_some(me.id)).collect(), up: status.role_up }
    }

    pub fn bus_state(&self, config: &Config, me: &Node) -> Lease1 {
        let status = self.lease.status();
        Lease1 {
            role: role(&self.config, &status).into(),
            holder: self.holder(&status, me).map_or(String::new(), |id| config.node_name(id).to_owned()),
            epoch: status.epoch.0,
            quorum: status.quorum,
            state: self.sentence(config, &status, me),
        }
    }

    /// Describes the current state and all problems.
    fn sentence(&self, config: &Config, status: &Status, me: &Node) -> String {
        let state = self.state(config, status, me);
        let stands = ["leads", "standby"].iter().any(|word| state.starts_with(word));
        let unhealthy =
            if stands && !self.unhealthy.is_empty() { format!("{NOT_WELL}{}", self.unhealthy) } else { String::new() };
        state + &self.unclaimed() + &self.strays() + &unhealthy
    }

    /// Describes the units that are not running on the primary.
    fn lacks(&self) -> String {
        match self.stopped().as_slice() {
            [] => String::new(),
            [unit] => format!("; {unit} is not running (systemctl start {unit})"),
            units => format!("; {} are not running (systemctl start {})", units.join(", "), units.join(" ")),
        }
    }

    fn holder(&self, status: &Status, me: &Node) -> Option<NodeId> {
        match status.phase {
            PhaseName::Held | PhaseName::Yielding => Some(me.id),
            _ => status.live.map(|live| live.holder),
        }
    }

    /// Describes what this node is doing or what blocks it.
    fn state(&self, config: &Config, status: &Status, me: &Node) -> String {
        let name = |id| config.node_name(id);
        let answering = status.voters.iter().filter(|voter| voter.answering).count();
        match status.phase {
            PhaseName::Held if !status.quorum => "holds the lease; too few voters answer to renew it".into(),
            PhaseName::Held if self.config.is_lock() => "held by a script".into(),
            PhaseName::Held if status.role_up && !status.uplink && !self.only_unhealthy => {
                format!("leads; it cannot reach its clients, and no other candidate is eligible: {}", self.addresses.uplink_problem())
            }
            PhaseName::Held if status.role_up => format!("leads{}", self.lacks()),
            PhaseName::Held => "holds the lease; the role is starting".into(),
            PhaseName::Yielding => "stopping services for a handover".into(),
            PhaseName::HandingOver => "handing over".into(),
            PhaseName::Lost => format!(
                "lost the lease; waiting for the proof that its services have stopped (systemctl start {})",
                if self.config.name == "default" {
                    "cluster-prove.service".into()
                } else {
                    format!("cluster-prove@{}.service", self.config.name)
                }
            ),
            _ if !status.quorum && status.voters.iter().any(|voter| voter.refuses) => hotspare_local::OTHER_VOTERS.into(),
            _ if !status.quorum => format!("no quorum: {answering} of {} voters answer", status.voters.len()),
            PhaseName::Confirming => "named as successor; confirming".into(),
            _ if status.paused => "automatic failover is paused (hotspare resume)".into(),
            _ if status.too_many_moves => {
                "reached the hourly failover limit; waiting for an operator (hotspare switchover)".into()
            }
            _ if self.config.is_lock() => "free, or held elsewhere".into(),
            _ if status.expects => "about to take over; waiting for the primary to stop or its lease to expire".into(),
            _ if self.stale => {
                "systemd has not yet generated the units for the active configuration (systemctl start hotspare-refresh.service)".into()
            }
            _ if self.out => hotspare_local::OUT.into(),
            _ if self.full => hotspare_local::FULL.into(),
            _ if !status.standby => self.standby_problem(),
            _ => match (status.abstains_for, status.live) {
                (Some(left), _) => format!("backing off for another {}", messages::span(left)),
                (None, Some(live)) if !status.uplink && !self.only_unhealthy => {
                    format!("standby for {}; it cannot reach its clients: {}", name(live.holder), self.addresses.uplink_problem())
                }
                (None, Some(live)) => format!("standby for {}{}", name(live.holder), self.unfit(status, me)),
                (None, None) if status.elsewhere.is_some() => hotspare_local::OTHER_VOTERS.into(),
                (None, None) => format!("standby; there is no primary{}", self.unfit(status, me)),
            },
        }
    }

    /// Returns this group's part of the status reply.
    pub fn status(&self, config: &Config, me: &Node) -> GroupStatus {
        let status = self.lease.status();
        let holder = self.holder(&status, me);
        let ms = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        // With a long lease the snapshot can be seconds old, which would make a dead node look reachable.
        let age = hotspare_daemon::clock::now().longest_since(status.at);
        let silent = |span: Duration| ms(span + age);
        let voters = status.voters.iter().map(|voter| VoterLine {
            name: config.node_name(voter.node).into(),
            answering: voter.answering,
            silent_ms: voter.silent_for.map(silent),
            refuses: voter.refuses,
        });
        let candidates = self.config.candidates.iter().map(|name| {
            let id = NodeId::of(name);
            let peer = status.peers.iter().find(|peer| peer.node == id);
            CandidateLine {
                name: name.clone(),
                ready: if id == me.id {
                    self.ready_here(&status)
                } else {
                    peer.is_some_and(|peer| is_peer_ready(&status, peer))
                },
                holder: holder == Some(id),
                silent_ms: peer.and_then(|peer| peer.silent_for).map(silent),
            }
        });
        GroupStatus {
            name: self.config.name.clone(),
            role: role(&self.config, &status).into(),
            state: self.sentence(config, &status, me),
            holder: holder.map(|id| config.node_name(id).into()),
            epoch: status.epoch.max(Epoch(0)).0,
            lease_ms: ms(self.config.timetable.lease),
            left_ms: status.left.or(status.live.map(|live| live.left)).map(ms),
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
            copies: (status.data.and_then(|data| data.copies).into_iter())
                .flat_map(|copies| {
                    copies.insync.iter().map(|node| config.node_name(node).to_owned()).collect::<Vec<_>>()
                })
                .collect(),
            if_this_node_died: self.what_if(config, me, &status, holder),
            why: self.why.clone(),
        }
    }

    /// Describes why this node is not a standby.
    fn standby_problem(&self) -> String {
        let unloadable = self.missing.iter().flat_map(|lacks| &lacks.unloadable).next();
        let inactive = |what: &str| {
            let units = self.missing.iter().flat_map(|lacks| &lacks.inactive);
            units.into_iter().find(|unit| unit.contains(what))
        };
        if let Some(interface) = self.missing.iter().flat_map(|lacks| &lacks.interfaces).next() {
            return no_interface(interface);
        }
        match (inactive(".path"), inactive(".target"), unloadable, inactive("cluster-disk-free-")) {
            (Some(unit), ..) => {
                format!("{unit} is not active, so no role could be started here (systemctl start {unit})")
            }
            (None, None, Some(unit), _) => format!(
                "{unit} could not be started here: it is not installed, masked, empty or invalid (systemctl status {unit})"
            ),
            (None, None, None, Some(unit)) => {
                format!("a shared disk is missing or still in use here: journalctl -b -u {unit}")
            }
            _ => {
                let standby = self.config.unit_name("cluster-standby", "target");
                format!("neither role is active here, until the next boot or `systemctl start {standby}`")
            }
        }
    }

    /// Describes why the local replica cannot be promoted.
    fn unfit(&self, status: &Status, me: &Node) -> String {
        let Some(data) = status.data else { return String::new() };
        let asynchronous = || self.config.volumes.iter().any(|volume| volume.asynchronous.nodes.contains(&me.name));
        match (data.fit, data.counts) {
            (true, true) => String::new(),
            (true, false) if asynchronous() => "; not eligible: its replica is not in sync (it is asynchronous)".into(),
            (true, false) if data.copies.is_none() => format!(
                "; not eligible: the volume has no initial replica (on the node that should provide it: hotspare-replicate \
                 create {} --first --again)",
                self.replicas.first()
            ),
            (true, false) => "; not eligible: its replica is not in sync (it lacks the latest writes)".into(),
            (false, _) if data.copies.is_none() => format!(
                "; not eligible: its replica is empty or offline, and the volume never had a primary (hotspare-replicate status {0}; \
                 on the node with the initial data: hotspare-replicate create {0} --first --again)",
                self.replicas.unfit().unwrap_or_default()
            ),
            (false, _) => format!(
                "; not eligible: its replica is unusable (hotspare-replicate status {0}; journalctl -u hotspare-replicate@{0})",
                self.replicas.unfit().unwrap_or_default()
            ),
        }
    }

    pub(super) fn ready_here(&self, status: &Status) -> bool {
        let fit = status.data.is_none_or(|data| data.fit && data.counts);
        fit && status.uplink
            && status.standby
            && !status.too_many_moves
            && !status.paused
            && status.abstains_for.is_none()
            && status.quorum
    }

    fn what_if(&self, config: &Config, me: &Node, status: &Status, holder: Option<NodeId>) -> String {
        let left = status.voters.iter().filter(|voter| voter.answering && voter.node != me.id).count();
        let quorate = left >= hotspare_core::majority(status.voters.len());
        let within = messages::span(self.config.outage_budget);
        let successor =
            status.peers.iter().find(|peer| is_peer_ready(status, peer)).map(|peer| config.node_name(peer.node));
        if config.fence_votes() {
            return match (holder, successor) {
                (Some(id), Some(name)) if id == me.id => {
                    format!("{name} would take over once {} is fenced", me.name)
                }
                (Some(id), _) if id != me.id => {
                    format!("{} would stay primary once {} is fenced", config.node_name(id), me.name)
                }
                (Some(_), _) => "no failover: no other candidate is eligible".into(),
                (None, _) => "there is no primary".into(),
            };
        }
        match (holder, successor, quorate) {
            (Some(id), Some(name), true) if id == me.id => format!("{name} would take over within {within}"),
            (Some(id), Some(_), false) if id == me.id => "no failover: quorum would be lost".into(),
            (Some(id), None, _) if id == me.id => "no failover: no other candidate is eligible".into(),
            (Some(id), _, true) => format!("{} would stay primary, without this standby", config.node_name(id)),
            (Some(id), _, false) => format!("{} would lose quorum and stop", config.node_name(id)),
            (None, ..) => "there is no primary".into(),
        }
    }
}

pub(super) fn no_interface(interface: &str) -> String {
    format!("there is no interface {interface} for the group's address (`ip link` lists them)")
}

/// Returns whether the peer reports itself ready and its replica is still in sync.
pub(super) fn is_peer_ready(status: &Status, peer: &PeerStatus) -> bool {
    let copies = status.data.and_then(|data| data.copies);
    peer.ready && copies.is_none_or(|copies| copies.may_lead(peer.node))
}

fn role(group: &Group, status: &Status) -> &'static str {
    match status.phase {
        PhaseName::Held if group.is_lock() => "holder",
        PhaseName::Held if status.role_up => "primary",
        PhaseName::Held | PhaseName::Confirming => "starting",
        PhaseName::Yielding | PhaseName::HandingOver | PhaseName::Lost => "stopping",
        PhaseName::Watching | PhaseName::Bidding if group.is_lock() => "lock",
        PhaseName::Watching | PhaseName::Bidding if status.expects => "starting",
        PhaseName::Watching | PhaseName::Bidding if status.standby => "standby",
        PhaseName::Watching | PhaseName::Bidding => "off",
    }
}
