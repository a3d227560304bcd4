//! What this node remembers between two placement decisions.

use hotspare_config::Config;
use hotspare_core::placement::{ObservedGroup, PlacementRules};
use hotspare_core::{GroupId, NodeId, Timestamp};
use std::collections::BTreeMap;

/// The placement rules and the last observed state.
#[derive(Default)]
pub struct Placement {
    pub rules: BTreeMap<GroupId, PlacementRules>,
    pub rooms: BTreeMap<NodeId, usize>,
    pub seen: Vec<(GroupId, PlacementRules, ObservedGroup)>,
    /// Since when each group has been down for lack of room.
    pub waits: BTreeMap<GroupId, Timestamp>,
    pub preempting: Vec<GroupId>,
    pub next_check: u64,
}

impl Placement {
    /// Collects the rules. The result is empty if candidate order alone decides.
    pub fn new(config: &Config, me: &str) -> Placement {
        let rooms = config.capacities();
        let groups = || config.groups_of(me).filter(|group| !group.is_lock());
        let rules = groups().any(|group| group.follows.is_some() || group.apart.is_some())
            || !rooms.is_empty();
        let rules = groups()
            .filter(|_| rules)
            .map(|group| (group.id, group.placement_rules()))
            .collect();
        Placement {
            rules,
            rooms,
            ..Placement::default()
        }
    }
}
