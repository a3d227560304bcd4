//! Combines the uplink probes, the carriers and the node's health into one input for the state machine.

use crate::control::Caller;
use crate::events::NodeHealth;
use crate::messages::list;
use hotspare_core::lease::Input;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Fitness {
    /// Bad health counts as a failed uplink.
    pub health_moves: bool,
    /// The latest result of each uplink probe.
    probes: BTreeMap<Caller, bool>,
    no_carrier: BTreeSet<String>,
    health: NodeHealth,
    /// Health was the only reason the last time this node was not ready.
    only_unhealthy: bool,
}

impl Fitness {
    pub fn new(health_moves: bool) -> Self {
        Self {
            health_moves,
            ..Self::default()
        }
    }

    pub fn record_probe(&mut self, caller: Caller, good: bool) -> Input {
        self.probes.insert(caller, good);
        self.evaluate()
    }

    pub fn hung_up(&mut self, caller: Caller) -> Option<Input> {
        self.probes.remove(&caller).map(|_| self.evaluate())
    }

    pub fn set_no_carrier(&mut self, interfaces: BTreeSet<String>) -> Input {
        self.no_carrier = interfaces;
        self.evaluate()
    }

    pub fn set_health(&mut self, health: NodeHealth) -> Input {
        self.health = health;
        self.evaluate()
    }

    fn evaluate(&mut self) -> Input {
        let reaches = self.no_carrier.is_empty() && !self.all_probes_fail();
        let fit = self.health.problem.is_empty() || !self.moves_for_health();
        if !reaches || !fit {
            self.only_unhealthy = reaches;
        }
        Input::Uplink(reaches && fit)
    }

    pub fn moves_for_health(&self) -> bool {
        self.health_moves && !self.health.is_shared
    }

    pub fn all_probes_fail(&self) -> bool {
        !self.probes.is_empty() && self.probes.values().all(|good| !good)
    }

    pub fn health(&self) -> &NodeHealth {
        &self.health
    }

    /// Returns the health problem, if nothing else made this node unfit. It is empty after the recovery.
    pub fn sole_health_problem(&self) -> Option<&str> {
        self.only_unhealthy.then_some(&self.health.problem)
    }

    /// Describes why this node cannot reach its clients.
    pub fn uplink_problem(&self) -> String {
        if self.no_carrier.is_empty() {
            return "all `uplink` checks fail".into();
        }
        let no_carrier = list(&self.no_carrier);
        format!("{no_carrier} is down or has no carrier (check the cable and the switch port)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_fit(input: Input) -> bool {
        matches!(input, Input::Uplink(true))
    }

    #[test]
    fn the_uplink_is_good_if_any_probe_passes_or_none_reports() {
        let mut node = Fitness::default();
        assert!(!is_fit(node.record_probe(1, false)));
        assert!(is_fit(node.record_probe(2, true)));
        assert_eq!(
            [2, 1, 1].map(|caller| node.hung_up(caller).map(is_fit)),
            [Some(false), Some(true), None]
        );
        assert!(!is_fit(node.set_no_carrier(["eth0".into()].into())));
    }

    #[test]
    fn bad_health_counts_only_if_configured() {
        let bad = NodeHealth {
            problem: "disk full".into(),
            ..NodeHealth::default()
        };
        assert!(is_fit(Fitness::new(false).set_health(bad.clone())));
        let shared = NodeHealth {
            is_shared: true,
            ..bad.clone()
        };
        assert!(is_fit(Fitness::new(true).set_health(shared)));

        let mut node = Fitness::new(true);
        assert!(!is_fit(node.set_health(bad)));
        assert_eq!(node.sole_health_problem(), Some("disk full"));
        node.record_probe(1, false);
        assert_eq!(node.sole_health_problem(), None);
    }
}
