//! Provides the state of all groups to the control socket, D-Bus and systemd.

use super::Daemon;
use crate::group::{self, GroupDriver};
use hotspare_daemon::{clock, identity, notify};
use hotspare_ipc::NodeStatus;

impl Daemon {
    pub(super) fn status(&self) -> NodeStatus {
        // Groups are listed in configuration order.
        let drivers = self
            .config
            .groups
            .iter()
            .filter_map(|group| self.groups.get(&group.id));
        let mut groups: Vec<_> = drivers
            .map(|run| run.status(&self.config, &self.me))
            .collect();
        group::add_forecasts(&self.config, &self.me.name, &mut groups);
        NodeStatus {
            cluster: self.config.cluster.clone(),
            node: self.me.name.clone(),
            config: format!("{:016x}", self.config.digest),
            paused: self.groups.values().any(GroupDriver::paused),
            fences: self.fence_lines(),
            versions: identity::versions(&self.config, &self.me, [&self.voters, &self.peers]),
            voter_problems: self
                .voter_problems
                .current(clock::now(), |node| self.config.node_name(node)),
            voter_changes: self
                .voter_changes
                .current(clock::now(), |node| self.config.node_name(node)),
            groups,
        }
    }

    /// Publishes changed state to systemd and D-Bus.
    pub(super) fn publish(&mut self) {
        let states = || {
            let groups = self.groups.values();
            groups.map(|run| {
                (
                    run.config.name.clone(),
                    run.bus_state(&self.config, &self.me),
                )
            })
        };
        if self.bus.set(states()) {
            let lines = states().map(|(name, state)| {
                let quorum = if state.quorum { "quorum" } else { "no quorum" };
                format!("{name}: {} (epoch {}, {quorum})", state.role, state.epoch)
            });
            notify::status_soon(Vec::from_iter(lines).join("; "));
        }
    }
}
