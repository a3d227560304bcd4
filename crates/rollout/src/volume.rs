//! The current state of a volume across the cluster, and the steps that several volume commands share.

use super::distribute::newest;
use super::procedure::{Cluster, Condition, Plan};
use super::volume_config;
use hotspare_config::{Group, Volume};
use hotspare_local_node::edit::parse;
use hotspare_local_node::revisions::ConfigState;
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_remote_protocol::volume::{CopyPass, DiskFacts, VolumeAction, VolumeState};
use hotspare_ui::format::bytes;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// The last pass after [`ClusterVolume::precopy`].
pub const LAST_PASS: CopyPass = CopyPass {
    since: Some(0),
    last: true,
};

/// The active configurations of the reachable nodes. An interrupted command may have reached only one of them.
pub struct Configurations {
    pub nodes: Vec<(String, ConfigState)>,
    pub newest: String,
}

impl Configurations {
    /// Reads the nodes that `text` names. Unless this is a dry run, their sessions are opened first.
    pub fn read(cluster: &dyn Cluster, text: &str, dry_run: bool) -> Result<Configurations> {
        let mut nodes = Vec::new();
        for name in parse(text)?.active_nodes().map(|node| &node.name) {
            let opened = if dry_run { Ok(()) } else { cluster.open(name) };
            match opened.and_then(|()| cluster.node(name).config_state()) {
                Ok(state) => nodes.push((name.clone(), state)),
                // A witness is not needed, and the command fails later without a candidate.
                Err(failure)
                    if failure.exit != Exit::Unavailable
                        && parse(text)?.groups_of(name).next().is_some() =>
                {
                    return Err(failure);
                }
                _ => {}
            }
        }

        let newest = newest(&nodes)?.clone();
        // The node that commits numbers its revision by itself, so it must not start from a lower number than another.
        for (name, state) in nodes
            .iter()
            .filter(|(_, state)| !dry_run && state.runs(&newest.active))
        {
            if let Some(number) = newest
                .number()
                .filter(|number| Some(*number) > state.number())
            {
                cluster.call(
                    name,
                    &NodeRequest::Record {
                        number,
                        text: state.active.clone(),
                    },
                )?;
            }
        }
        Ok(Configurations {
            newest: newest.active,
            nodes,
        })
    }

    /// Returns the active configuration of a node.
    pub fn of(&self, node: &str) -> &str {
        self.nodes
            .iter()
            .find(|(name, _)| name == node)
            .map_or(&self.newest, |(_, state)| &state.active)
    }
}

/// A volume in a configuration, which may be a draft, as the candidates have reported it.
#[derive(Clone)]
pub struct ClusterVolume {
    pub text: String,
    pub group: Group,
    pub volume: Volume,
    voters: Vec<String>,
    /// The candidates that have not been declared lost.
    pub nodes: Vec<String>,
    pub states: BTreeMap<String, VolumeState>,
    /// The disks that were surveyed. Every later request for such a node names its disk.
    disks: BTreeMap<String, DiskFacts>,
}

impl ClusterVolume {
    pub fn read(cluster: &dyn Cluster, text: &str, name: &str) -> Result<ClusterVolume> {
        let config = parse(text)?;
        let Some((group, volume)) = config.volume(name) else {
            let known: Vec<&str> = config
                .volumes()
                .map(|(_, volume)| volume.name.as_str())
                .collect();
            let known = if known.is_empty() {
                "none".into()
            } else {
                known.join(", ")
            };
            fail!(Usage, "there is no volume \"{name}\" (volumes: {known})");
        };

        let mut found = ClusterVolume {
            text: text.into(),
            group: group.clone(),
            volume: volume.clone(),
            voters: config.voting_nodes().cloned().collect(),
            nodes: group
                .candidates
                .iter()
                .filter(|name| !config.is_lost(name))
                .cloned()
                .collect(),
            states: BTreeMap::new(),
            disks: BTreeMap::new(),
        };
        for node in &found.nodes {
            let state = found.query(cluster, node, VolumeAction::State)?;
            found.states.insert(node.clone(), state);
        }
        Ok(found)
    }

    pub fn request(&self, node: &str, action: VolumeAction) -> NodeRequest {
        let disk = self.disks.get(node).map(|disk| disk.identity.clone());
        NodeRequest::Volume {
            text: self.text.clone(),
            name: self.volume.name.clone(),
            action,
            disk,
        }
    }

    pub fn query<T: DeserializeOwned>(
        &self,
        cluster: &dyn Cluster,
        node: &str,
        action: VolumeAction,
    ) -> Result<T> {
        cluster.node(node).json(&self.request(node, action))
    }

    /// Identifies the disk of a node, once.
    pub fn survey(&mut self, cluster: &dyn Cluster, node: &str) -> Result<DiskFacts> {
        if !self.disks.contains_key(node) {
            self.disks.insert(
                node.into(),
                self.query(cluster, node, VolumeAction::Survey)?,
            );
        }
        Ok(self.disks[node].clone())
    }

    pub fn backing(&self, node: &str) -> String {
        self.volume.backings[node].path.display().to_string()
    }

    /// Checks that a node's disk can take a new replica of `size` bytes, and returns a line for the plan.
    pub fn check_disk(
        &mut self,
        cluster: &dyn Cluster,
        node: &str,
        size: u64,
        overwrite: bool,
    ) -> Result<String> {
        let disk = self.survey(cluster, node)?;
        let capacity: u64 =
            self.query(cluster, node, VolumeAction::CheckDisk { size, overwrite })?;
        let backing = self.backing(node);
        if capacity < size {
            fail!(
                No,
                "{node}: {backing} has {}, but {} is needed",
                bytes(capacity),
                bytes(size)
            );
        }

        let content = match (disk.content, disk.capacity) {
            (Some(content), _) => format!("This overwrites: {content}"),
            (None, Some(_)) => "It is blank".into(),
            (None, None) => "It is a new file".into(),
        };
        let warning = disk.warning.map(|it| format!("warning: {node}: {it}.\n"));
        Ok(format!(
            "{node}: the replica will be written to {backing} ({}). {content}.\n{}",
            bytes(capacity),
            warning.unwrap_or_default()
        ))
    }

    pub fn others<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a String> {
        self.nodes.iter().filter(move |other| *other != node)
    }

    pub fn primary(&self) -> Result<String> {
        let primary = self
            .states
            .iter()
            .find(|(_, state)| state.is_primary())
            .map(|(node, _)| node.clone());
        primary.ok_or_else(|| {
            failure!(
                No,
                "group {} has no primary",
                self.group.name,
                help = "For the reason, run: hotspare status"
            )
        })
    }

    /// Checks whether no candidate knows of newer data than `node` has.
    pub fn is_current(&self, node: &String) -> bool {
        self.states
            .values()
            .all(|state| state.in_sync().is_empty() || state.in_sync().contains(node))
    }

    /// Returns the group's data generation as the voters have recorded it, if it has ever had data.
    pub fn generation(&self, cluster: &dyn Cluster) -> Option<String> {
        let state = |voter: &String| {
            self.states
                .get(voter)
                .cloned()
                .or_else(|| self.query(cluster, voter, VolumeAction::State).ok())
        };
        let newest = self
            .voters
            .iter()
            .filter_map(|voter| state(voter)?.generation)
            .max();
        newest
            .map(|(_, generation)| generation)
            .filter(|generation| generation != "0")
    }

    /// Completes `text`, which no longer has this volume, so that the voters' in-sync set stops restricting the group.
    pub fn confirm_removal(&self, cluster: &dyn Cluster, text: &str) -> Result<String> {
        match self
            .generation(cluster)
            .filter(|_| self.group.volumes.len() == 1)
        {
            Some(generation) => volume_config::confirm_removal(text, &self.group.name, &generation),
            None => Ok(text.into()),
        }
    }

    /// Fails during `volume repair`, which keeps the group's mounts and services from starting.
    pub fn ensure_not_repairing(&self) -> Result {
        let Some((node, _)) = self.states.iter().find(|(_, state)| state.repairing) else {
            return Ok(());
        };
        let group = &self.group.name;
        Err(failure!(
            No,
            "group {group} is being repaired",
            help =
                "Restore a backup, or first run on {node}: hotspare volume repair --done {group}"
        ))
    }

    /// Fails if failover is paused, because a group that is stopped would then not start again.
    pub fn ensure_not_paused(&self) -> Result {
        if self.states.values().any(|state| state.paused) {
            fail!(
                No,
                "cannot restart the group while failover is paused",
                help = "Run this first: hotspare resume"
            );
        }
        Ok(())
    }

    pub fn run(&self, plan: &mut Plan, node: &str, action: VolumeAction) {
        plan.run(node, self.request(node, action));
    }

    pub fn run_with_undo(
        &self,
        plan: &mut Plan,
        node: &str,
        action: VolumeAction,
        undo: VolumeAction,
    ) {
        plan.run_with_undo(node, self.request(node, action), self.request(node, undo));
    }

    pub fn stop_replica(&self) -> VolumeAction {
        VolumeAction::StopReplicas {
            volumes: vec![self.volume.name.clone()],
        }
    }

    pub fn stop_all_replicas(&self) -> VolumeAction {
        VolumeAction::StopReplicas {
            volumes: self
                .group
                .volumes
                .iter()
                .map(|volume| volume.name.clone())
                .collect(),
        }
    }

    /// Copies twice while the service runs, so that little is left for the last pass.
    pub fn precopy(&self, plan: &mut Plan, node: &str, action: fn(CopyPass) -> VolumeAction) {
        for since in [None, LAST_PASS.since] {
            self.run(plan, node, action(CopyPass { since, last: false }));
        }
    }

    pub fn ensure_current(&self, plan: &mut Plan, node: &str) {
        plan.wait(Condition::StillCurrent {
            node: node.into(),
            group: self.group.name.clone(),
        });
    }

    /// Stops the group everywhere, so that only `node` has its data afterwards. With `shrink`, the standbys first leave
    /// the in-sync set, which keeps them from taking over even if they reboot (D5).
    pub fn stop_group(&self, plan: &mut Plan, node: &str, shrink: bool) {
        let group = &self.group.name;
        plan.running_on = self
            .primary()
            .ok()
            .map(|primary| (vec![primary], group.clone()));
        self.ensure_current(plan, node);
        for standby in self.others(node) {
            plan.stop_standby(standby, group, false);
            if shrink {
                self.run(plan, standby, self.stop_all_replicas());
            }
        }
        if shrink {
            plan.wait(Condition::OnlyInSync {
                node: node.into(),
                group: group.clone(),
                observer: node.into(),
            });
        }
        plan.stop_primary(node, group);
        self.ensure_current(plan, node);
    }

    /// Waits for the service on `node`, which has committed `base`, and then gives the other nodes `text`.
    pub fn publish(&self, plan: &mut Plan, node: &str, base: &str, text: &str) {
        plan.check_service(&[node.into()], Some(&self.group.name));
        plan.distribute(base, text);
        self.others(node).for_each(|standby| plan.resume(standby));
    }

    /// Ends a reversal in which `node` has committed `text`.
    pub fn finish_reversal(&self, plan: &mut Plan, node: &str, text: &str) {
        self.publish(plan, node, text, text);
        plan.way_back = format!(
            "The data and the configuration of {node} are as before. Correct the cause, and run there:\n  \
             systemctl start {} && hotspare config sync",
            self.group.unit_name("cluster-primary", "target")
        );
    }

    pub fn wait_for_resync(&self, plan: &mut Plan, node: &String) {
        plan.wait(Condition::Resynced {
            node: node.clone(),
            candidates: self.nodes.clone(),
            state: Box::new(self.request(node, VolumeAction::State)),
            asynchronous: self.volume.asynchronous.nodes.contains(node),
        });
    }

    pub fn wait_for_standbys(&self, plan: &mut Plan, primary: &str) {
        self.others(primary)
            .for_each(|node| self.wait_for_resync(plan, node));
    }
}
