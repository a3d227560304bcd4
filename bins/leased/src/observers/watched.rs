//! What an observer knows about a group, and how it reports to the main loop.

use super::{Outcome, Stopped};
use crate::events::GroupEvent;
use hotspare_config::{Config, Group, Node};
use hotspare_core::GroupId;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::mpsc::Sender;

pub type Watched = Arc<WatchedGroup>;

/// The units and interfaces to watch for one group.
pub struct WatchedGroup {
    pub config: Group,
    /// The target of the primary role.
    pub target: String,
    /// That of the group which this one follows.
    pub followed_target: Option<String>,
    pub standby: Vec<String>,
    /// In a fence pair, the path unit and the service that fence the peer.
    pub fence_units: Vec<String>,
    pub units: Vec<String>,
    pub interfaces: BTreeSet<String>,
    events: Sender<(GroupId, GroupEvent)>,
}

impl WatchedGroup {
    pub fn new(
        config: &Config,
        me: &Node,
        group: &Group,
        events: Sender<(GroupId, GroupEvent)>,
    ) -> Self {
        let target = |group: &Group| group.unit_name("cluster-primary", "target");
        Self {
            config: group.clone(),
            target: target(group),
            followed_target: group
                .follows
                .as_ref()
                .and_then(|name| config.group(name))
                .map(target),
            standby: units_of_standby(group),
            fence_units: pair_units(config, me),
            units: required_units(group),
            interfaces: group
                .addresses
                .iter()
                .map(|address| address.interface_on(&me.name).into())
                .collect(),
            events,
        }
    }

    /// Sends an observation to the main loop, and waits while its queue is full.
    pub async fn report(&self, event: GroupEvent) -> Outcome {
        self.events
            .send((self.config.id, event))
            .await
            .or(Err(Stopped::Closed))
    }

    /// Returns whether the main loop still receives its observations.
    pub fn is_current(&self) -> bool {
        !self.events.is_closed()
    }

    pub fn slice(&self) -> String {
        format!("cluster-{}.slice", self.config.name)
    }
}

/// Returns the units whose failure fails the role.
pub fn required_units(group: &Group) -> Vec<String> {
    let probes = (0..group.probes.len()).map(|n| group.probe_unit(n));
    group
        .storage_units()
        .into_iter()
        .chain(group.promote_unit())
        .chain(group.units.iter().cloned())
        .chain(group.attachments().map(|(unit, ..)| unit))
        .chain(probes)
        .collect()
}

/// Returns the units that must be active on a standby: its target, the path units and the shared disk checks.
fn units_of_standby(group: &Group) -> Vec<String> {
    let paths = group.path_units();
    let target = (!paths.is_empty()).then(|| group.unit_name("cluster-standby", "target"));
    let disks = (0..group.shared.len()).map(|n| group.disk_free_unit(n));
    target
        .into_iter()
        .chain(paths)
        .chain(disks)
        .chain(group.replica.clone().map(|it| it.unit))
        .collect()
}

/// Returns the units through which this node fences its peer in a fence pair.
fn pair_units(config: &Config, me: &Node) -> Vec<String> {
    let units = |peer: &Node| {
        ["path", "service"].map(|kind| format!("hotspare-fence@{}.{kind}", peer.name))
    };
    crate::evidence::fence_peer(config, me)
        .into_iter()
        .flat_map(units)
        .collect()
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use tokio::sync::mpsc::{Receiver, channel};

    pub fn example() -> (WatchedGroup, Receiver<(GroupId, GroupEvent)>) {
        let config =
            Config::parse("", include_str!("../../../../kdl-examples/two-nodes.kdl")).unwrap();
        let (sender, events) = channel(1);
        let me = config.node("alpha").unwrap();
        (
            WatchedGroup::new(&config, me, &config.groups[0], sender),
            events,
        )
    }

    #[test]
    fn a_fence_pair_watches_the_units_that_fence_the_peer() {
        let (group, _) = example();
        assert_eq!(
            group.fence_units,
            ["hotspare-fence@beta.path", "hotspare-fence@beta.service"]
        );
    }
}
