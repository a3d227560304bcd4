//! The fence actions of this node, and the units that run them.

use crate::control::Caller;
use hotspare_config::{Config, Node};
use hotspare_core::message::FenceProof;
use hotspare_core::{GroupId, NodeId, Timestamp};
use hotspare_local::Trigger;
use std::collections::BTreeMap;

/// A fence action in progress.
pub struct FenceAction {
    pub caller: Caller,
    pub targets: Vec<(GroupId, FenceProof)>,
}

/// The fence actions that this node has requested or is running.
#[derive(Default)]
pub struct FenceActions {
    /// Start deadlines of requested actions.
    pub requested: BTreeMap<NodeId, Timestamp>,
    pub running: Vec<FenceAction>,
}

/// Returns the units through which this node fences its peer in a fence pair.
pub fn pair_units(config: &Config, me: &Node) -> Vec<String> {
    let units = |peer: &Node| {
        ["path", "service"].map(|kind| format!("hotspare-fence@{}.{kind}", peer.name))
    };
    crate::evidence::fence_peer(config, me)
        .into_iter()
        .flat_map(units)
        .collect()
}

impl FenceActions {
    /// Clears requests left by a previous instance of this daemon.
    pub fn forget(names: impl Iterator<Item = String>) {
        names.for_each(|name| Trigger::new(&name, "fence").clear());
    }
}
