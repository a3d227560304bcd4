//! Tracks problems with the group's addresses on this node.

use super::GroupRun;
use super::status::could_lead;
use crate::control::Caller;
use hotspare_core::lease::{Input, PhaseName};
use std::collections::{BTreeMap, BTreeSet};

/// Problems with the group's addresses and their interfaces.
#[derive(Default)]
pub struct Places {
    /// Interfaces without a carrier.
    dark: BTreeSet<String>,
    /// Addresses that cannot be added, with the cause, by reporting client.
    unclaimed: BTreeMap<Caller, Vec<String>>,
    /// Addresses that another host also uses.
    rivals: BTreeMap<Caller, Vec<String>>,
    /// Number of missing addresses when a failover was last considered.
    considered: usize,
}

impl Places {
    pub fn hung_up(&mut self, caller: Caller) {
        self.unclaimed.remove(&caller);
        self.rivals.remove(&caller);
    }

    pub fn are_lit(&self) -> bool {
        self.dark.is_empty()
    }

    /// Describes why this node cannot reach its clients.
    pub fn why_cut(&self) -> String {
        if self.dark.is_empty() {
            return "nothing of its `uplink` answers".into();
        }
        let dark = self.dark.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        format!("{dark} is down or has no carrier (look at its cable and its switch)")
    }

    /// Returns the missing addresses without duplicates, which occur while a client reconnects.
    fn unclaimed(&self) -> BTreeSet<&str> {
        self.unclaimed.values().flatten().map(String::as_str).collect()
    }
}

impl GroupRun {
    pub fn note_dark(&mut self, interfaces: BTreeSet<String>) -> Input {
        self.places.dark = interfaces;
        self.uplink()
    }

    pub fn note_unclaimed(&mut self, caller: Caller, what: Vec<String>, rivals: Vec<String>) {
        for line in what.iter().filter(|line| !self.places.unclaimed().contains(line.as_str())) {
            tracing::warn!("{}: an address cannot be here: {line}", self.config.name);
        }
        self.places.unclaimed.insert(caller, what);
        self.places.rivals.insert(caller, rivals);
    }

    /// Fails over if all addresses are missing, or more than before. A stable partial set stays, because the other node
    /// may do no better and the group would flap.
    pub fn gives_addresses_up(&mut self) -> Option<Input> {
        let unclaimed = self.places.unclaimed();
        let (missing, first) = (unclaimed.len(), unclaimed.first().map(|line| format!("an address ({line})")));
        let status = self.lease.status();
        let another = status.peers.iter().any(|peer| could_lead(&status, peer));
        if status.phase != PhaseName::Held || status.paused || !another {
            self.places.considered = self.places.considered.min(missing); // reconsider once failover is possible
            return None;
        }
        let fewer = missing > std::mem::replace(&mut self.places.considered, missing);
        self.give_up(first.filter(|_| fewer || missing >= self.config.addresses.len())?)
    }

    /// Describes address problems for `status`.
    pub(super) fn unclaimed(&self) -> String {
        let missing = self.places.unclaimed().into_iter().map(|line| format!("; an address cannot be here: {line}"));
        let rivals: BTreeSet<&String> = self.places.rivals.values().flatten().collect();
        missing
            .chain(rivals.into_iter().map(|line| format!("; another machine has an address of the group: {line}")))
            .collect()
    }
}
