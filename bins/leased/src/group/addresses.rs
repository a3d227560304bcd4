//! Tracks problems with the group's addresses on this node.

use super::GroupDriver;
use super::status::is_peer_ready;
use crate::control::Caller;
use crate::services::failure::FailureReport;
use hotspare_core::eligibility::{Cause, Reason, Subcause};
use hotspare_core::lease::{Input, PhaseName};
use std::collections::{BTreeMap, BTreeSet};

/// Problems with the group's addresses.
#[derive(Default)]
pub struct AddressProblems {
    /// Addresses that cannot be added, with the cause, by reporting client.
    unclaimed: BTreeMap<Caller, Vec<String>>,
    /// Addresses that another host also uses.
    conflicts: BTreeMap<Caller, Vec<String>>,
    /// Number of missing addresses when a failover was last considered.
    considered: usize,
}

impl AddressProblems {
    pub fn record(
        &mut self,
        group: &str,
        caller: Caller,
        what: Vec<String>,
        conflicts: Vec<String>,
    ) {
        for line in what
            .iter()
            .filter(|line| !self.unclaimed().contains(line.as_str()))
        {
            tracing::warn!("{group}: cannot add an address: {line}");
        }
        self.unclaimed.insert(caller, what);
        self.conflicts.insert(caller, conflicts);
    }

    /// Describes address problems for `status`.
    pub fn problems(&self) -> Vec<Reason> {
        let mut reasons = Vec::new();
        for line in self.unclaimed() {
            let text = format!("cannot add an address: {line}");
            reasons.push(Reason::new(Cause::Address, text));
        }
        for line in BTreeSet::from_iter(self.conflicts.values().flatten()) {
            let text = format!("address conflict with another host: {line}");
            reasons
                .push(Reason::new(Cause::Address, text).with_subcause(Subcause::AddressConflict));
        }
        reasons
    }

    pub fn hung_up(&mut self, caller: Caller) {
        self.unclaimed.remove(&caller);
        self.conflicts.remove(&caller);
    }

    /// Returns the missing addresses without duplicates, which occur while a client reconnects.
    fn unclaimed(&self) -> BTreeSet<&str> {
        self.unclaimed
            .values()
            .flatten()
            .map(String::as_str)
            .collect()
    }
}

impl GroupDriver {
    /// Fails over if all addresses are missing, or more than before. A stable partial set stays, because the other node
    /// may do no better and the group would flap.
    pub fn fail_over_for_addresses(&mut self) -> Option<Input> {
        let unclaimed = self.addresses.unclaimed();
        let missing = unclaimed.len();
        let first = unclaimed
            .first()
            .map(|line| FailureReport::of("an address", line));

        let status = self.lease.status();
        let another = status.peers.iter().any(|peer| is_peer_ready(&status, peer));
        if status.phase != PhaseName::Held || status.paused || !another {
            self.addresses.considered = self.addresses.considered.min(missing); // reconsider once failover is possible
            return None;
        }

        let has_lost_more = missing > self.addresses.considered;
        self.addresses.considered = missing;
        if has_lost_more || missing >= self.config.addresses.len() {
            self.give_up(first?)
        } else {
            None
        }
    }
}
