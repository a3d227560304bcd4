//! Conclusions from the observations: which addresses are reachable, which node is isolated, and since when.

use crate::{FAILURES_MAX, Monitor, Network, Role, Target};
use hotspare_config::Config;
use hotspare_core::NodeId;
use hotspare_ipc::reachability::{AddressReachability, Reachability};
use std::time::Duration;

/// Rounds for which the evidence of isolation must persist. The primary waits longer, so that a standby with the same
/// fault has withdrawn before a successor is chosen.
pub const STANDBY_ROUNDS: u32 = 2;
pub const PRIMARY_ROUNDS: u32 = 4;

impl Target {
    fn attached(&self, node: NodeId) -> Option<bool> {
        self.results.get(&node)?.1.attached
    }
}

impl<N: Network> Monitor<N> {
    /// Returns whether this node has lost a service network that another node still has.
    pub fn is_isolated(&self) -> bool {
        self.targets.iter().any(|target| target.isolated)
    }

    /// Returns the last primary and when its service was last both running and reachable.
    pub fn last_served(&self) -> Option<(NodeId, Duration)> {
        self.last_served
    }

    /// Returns since when clients have been unable to reach the running primary, if that is the case.
    pub fn unreachable_since(&self) -> Option<Duration> {
        self.failing_since(FAILURES_MAX)
    }

    /// Returns whether an observer currently gets replies from one of the addresses.
    pub fn is_reached(&self) -> bool {
        self.targets
            .iter()
            .any(|target| self.is_reachable(target, 1) == Some(true))
    }

    /// Returns the combined observations, or `None` if no running primary is known.
    pub fn summary(&self, config: &Config, now: Duration) -> Option<Reachability> {
        let name = |node: NodeId| config.node_name(node).to_owned();
        let address = |target: &Target| {
            let observers = |failing: bool| {
                let matching = target
                    .observers()
                    .filter(|(_, result)| match result.failures {
                        FAILURES_MAX.. => failing,
                        _ => !failing && result.reached_ago.is_some(),
                    });
                let mut names: Vec<String> = matching.map(|(node, _)| name(node)).collect();
                names.sort();
                names
            };
            AddressReachability {
                address: target.net.ip(),
                reachable: self.is_reachable(target, FAILURES_MAX),
                reachable_from: observers(false),
                unreachable_from: observers(true),
            }
        };
        Some(Reachability {
            primary: name(self.primary()?),
            addresses: self.targets.iter().map(address).collect(),
            isolated: self
                .candidates
                .iter()
                .copied()
                .filter(|node| self.reports_isolation(*node))
                .map(name)
                .collect(),
            outage_ms: self
                .unreachable_since()
                .map(|since| now.saturating_sub(since).as_millis() as u64),
        })
    }

    fn reports_isolation(&self, node: NodeId) -> bool {
        let is_current = self
            .targets
            .iter()
            .any(|target| target.results.contains_key(&node));
        if node == self.me {
            self.is_isolated()
        } else {
            is_current && self.isolated_peers.contains(&node)
        }
    }

    /// Decides whether an address is reachable. An observer counts as failing after `failures` consecutive failures.
    fn is_reachable(&self, target: &Target, failures: u8) -> Option<bool> {
        let primary = self.primary()?;
        let credible = target.observers().filter(|(_, result)| {
            // An observer that has never had a reply may be blocked by a firewall that lets clients through.
            let proven = result.reached_ago.is_some() || self.reports_isolation(primary);
            let at_fault = result.attached == Some(false) && target.attached(primary) == Some(true);
            proven && !at_fault
        });
        credible.map(|(_, result)| result.failures < failures).max()
    }

    /// Returns the start of an outage: either no address is reachable, or the primary has lost one of its networks.
    fn failing_since(&self, failures: u8) -> Option<Duration> {
        let with = |state| {
            self.targets
                .iter()
                .filter(move |target| self.is_reachable(target, failures) == Some(state))
        };
        if with(true).next().is_some() && !self.reports_isolation(self.primary()?) {
            return None;
        }
        with(false).filter_map(|target| target.reached_at).max()
    }

    pub(crate) fn update_last_served(&mut self) {
        let at = self.serving_at.map(|at| {
            self.failing_since(1)
                .into_iter()
                .chain(self.unhealthy_since)
                .fold(at, Ord::min)
        });
        self.last_served = self.primary().zip(at);
    }

    pub(crate) fn update_isolation(&mut self) {
        for target in &mut self.targets {
            let attached = target.attached(self.me);
            let is_attached = |node: &NodeId| target.attached(*node) == Some(true);
            let only_here = if self.role == Role::Observer {
                target.results.keys().any(is_attached)
            } else {
                self.candidates.iter().any(is_attached)
                    && target.observers().all(|(_, result)| result.failures > 0)
            };
            let suspect = attached == Some(false) && only_here;
            target.suspect_rounds = if suspect {
                target.suspect_rounds.saturating_add(1)
            } else {
                0
            };
            target.isolated = if self.role == Role::Observer {
                // A standby, such as a primary that has just handed over, stays isolated until it gets a reply.
                let persists = target.isolated && target.source.is_some() && attached != Some(true);
                persists || target.suspect_rounds >= STANDBY_ROUNDS
            } else {
                target.suspect_rounds >= PRIMARY_ROUNDS
            };
        }
    }
}
