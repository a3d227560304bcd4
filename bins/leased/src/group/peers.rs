//! The latest report of each other candidate.

use crate::services::attempts::Attempt;
use hotspare_config::Config;
use hotspare_core::eligibility::Cause;
use hotspare_core::{NodeId, Timestamp};
use hotspare_wire::CandidateReport;
use std::collections::BTreeMap;
use std::time::Duration;

pub struct Peer {
    pub node: NodeId,
    pub received: Timestamp,
    pub report: CandidateReport,
}

impl Peer {
    pub fn reports(&self, cause: Cause) -> bool {
        self.report
            .reasons
            .iter()
            .any(|reason| reason.cause == cause)
    }

    pub fn is_healthy(&self) -> bool {
        self.is_serving() && !self.reports(Cause::NotServing) && !self.reports(Cause::ServiceFault)
    }

    pub fn seeks_successor(&self) -> bool {
        self.report.recovery.seeks_successor
    }

    pub fn is_serving(&self) -> bool {
        self.report.serving && !self.reports(Cause::UnitStopped)
    }
}

#[derive(Default)]
pub struct PeerReports {
    peers: BTreeMap<NodeId, Peer>,
}

impl PeerReports {
    pub fn record(&mut self, node: NodeId, received: Timestamp, report: CandidateReport) {
        let peer = Peer {
            node,
            received,
            report,
        };
        self.peers.insert(node, peer);
    }

    pub fn expire(&mut self, now: Timestamp, lifetime: Duration) {
        self.peers
            .retain(|_, peer| now.longest_since(peer.received) < lifetime);
    }

    pub fn get(&self, node: NodeId) -> Option<&CandidateReport> {
        Some(&self.peers.get(&node)?.report)
    }

    pub fn all_have(&self, config: &Config) -> bool {
        let mut peers = self.peers.values();
        peers.all(|peer| peer.report.has_config(config.digest, config.settings))
    }

    pub fn has_reported_since(&self, node: NodeId, time: Timestamp) -> bool {
        self.peers
            .get(&node)
            .is_some_and(|peer| peer.received.boot > time.boot)
    }

    /// Returns the peer that has most recently reported to hold the lease.
    pub fn primary(&self) -> Option<&Peer> {
        self.peers
            .values()
            .filter(|peer| peer.report.primary)
            .max_by_key(|peer| peer.received.boot)
    }

    pub fn is_served(&self) -> bool {
        self.primary()
            .is_some_and(|peer| peer.is_serving() && !peer.reports(Cause::NotServing))
    }

    /// Returns why `node` has given up the group.
    pub fn attempt(&self, node: NodeId) -> Attempt {
        let Some(report) = self.get(node).filter(|it| !it.faulty_units.is_empty()) else {
            return Attempt::default();
        };
        let recovery = report.recovery.clone();
        Attempt {
            epoch: recovery.left_in.max(1),
            faulty_units: report.faulty_units.clone(),
            failed_starts: recovery.failed_starts,
        }
    }

    /// Returns the nodes that have given up the group because of a faulty unit.
    pub fn faulty_nodes(&self) -> Vec<NodeId> {
        let faulty = self
            .peers
            .values()
            .filter(|it| !it.report.faulty_units.is_empty());
        faulty.map(|it| it.node).collect()
    }

    /// Returns the units for which other nodes have given up the group.
    pub fn faulty_units(&self) -> Vec<u32> {
        let peers = self.peers.values();
        peers
            .flat_map(|it| it.report.faulty_units.clone())
            .collect()
    }
}
