//! Tracks which nodes run with a different configuration. This is only reported and never affects a vote.

use hotspare_core::{NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval at which voters announce their digest to each other. These messages also keep NAT mappings open.
pub const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(4);
/// A difference is reported after this time, because nodes are updated one at a time. It is forgotten when the node has
/// been unreachable for as long.
const GRACE: Duration = Duration::from_secs(10);

/// For each node with a different configuration, when that was first and last seen.
#[derive(Default)]
pub struct ConfigDifferences(BTreeMap<NodeId, (Timestamp, Timestamp)>);

impl ConfigDifferences {
    pub fn record(&mut self, node: NodeId, now: Timestamp, differs: bool) {
        if differs {
            self.0.entry(node).or_insert((now, now)).1 = now;
        } else {
            self.0.remove(&node);
        }
    }

    /// Returns the reachable nodes whose configuration has differed for longer than a rollout takes.
    pub fn nodes(&self, now: Timestamp) -> impl Iterator<Item = NodeId> {
        let lasting = move |(first, last): &(Timestamp, Timestamp)| {
            now.longest_since(*first) >= GRACE && now.longest_since(*last) < GRACE
        };
        self.0
            .iter()
            .filter(move |(_, seen)| lasting(seen))
            .map(|(node, _)| *node)
    }
}
