//! Remembers where a service has been tried, so that the candidates take turns.

use hotspare_core::NodeId;
use std::collections::BTreeMap;

/// Returns the name of a unit in the reports between nodes.
pub fn unit_hash(unit: &str) -> u32 {
    hotspare_core::id::fnv1a(unit.as_bytes()) as u32
}

/// A node that could take over, at the latest once it has been asked to end its backoff.
#[derive(Clone)]
pub struct Standby {
    pub node: NodeId,
    pub is_ready: bool,
    pub attempt: Attempt,
}

/// Why a node has given up the group. It is empty if the node has not.
#[derive(Clone, Debug, Default)]
pub struct Attempt {
    pub epoch: u64,
    pub faulty_units: Vec<u32>,
    /// Those for which a fresh start has failed.
    pub failed_starts: Vec<u32>,
}

impl Attempt {
    pub fn add(&mut self, unit: &str, has_failed_start: bool) {
        let hash = unit_hash(unit);
        if !self.faulty_units.contains(&hash) {
            self.faulty_units.push(hash);
        }
        if has_failed_start && !self.failed_starts.contains(&hash) {
            self.failed_starts.push(hash);
        }
    }
}

/// What this node keeps from one of its lease terms to the next.
#[derive(Default)]
pub struct History {
    pub attempt: Attempt,
    /// How often each unit has been restarted or moved after a long wait.
    pub retries: BTreeMap<u32, u32>,
}

impl History {
    /// Forgets all units but these.
    pub fn retain(&mut self, units: &[u32]) {
        self.attempt
            .faulty_units
            .retain(|unit| units.contains(unit));
        self.attempt
            .failed_starts
            .retain(|unit| units.contains(unit));
        self.retries.retain(|unit, _| units.contains(unit));
    }
}
