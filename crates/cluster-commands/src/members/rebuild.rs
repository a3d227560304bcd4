//! `hotspare add-node` and `replace-node --copy-from`: gives a new machine its files, ids and replicas.

use crate::file_copy::{FileCopy, check_start};
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::volume::VolumeAction;
use hotspare_rollout::ensure_no_problems;
use hotspare_rollout::migration::Migration;
use hotspare_rollout::procedure::{Plan, SshCluster};
use hotspare_rollout::volume::ClusterVolume;
use hotspare_ui::args::{Confirmation, DataOptions};

#[derive(Default)]
pub struct Rebuild {
    cluster: SshCluster,
    node: String,
    copies: Vec<FileCopy>,
    /// Each volume with the steps that it still needs.
    volumes: Vec<(ClusterVolume, Vec<VolumeAction>)>,
    summary: String,
}

impl Rebuild {
    /// Checks everything for the `node` of the configuration `text`, asks, and prepares the node before it joins.
    pub fn prepare(text: &str, node: &str, source: Option<&str>, yes: bool) -> Result<Self> {
        ensure!(
            Some(node) != source,
            Usage,
            "--copy-from must name another node than {node}"
        );
        let mut rebuild = Self {
            node: node.into(),
            ..Self::default()
        };
        let mut problems = Vec::new();
        for group in parse(text)?.groups_of(node).filter(|it| !it.is_lock()) {
            if let Some(source) = source {
                let copy = FileCopy::prepare(text, group, source, &[node.into()], false)?;
                rebuild.summary += &copy.summary;
                problems.extend(copy.problems.clone());
                rebuild.copies.push(copy);
            }
            for volume in &group.volumes {
                problems.extend(
                    rebuild
                        .plan_volume(text, &volume.name)
                        .err()
                        .map(String::from),
                );
            }
        }
        ensure_no_problems(&problems)?;
        let dry_run = false;
        Confirmation { dry_run, yes }.approve(&rebuild.summary)?;

        rebuild.copies.iter().try_for_each(FileCopy::run)?;
        for (volume, steps) in &rebuild.volumes {
            for step in steps {
                volume.query::<serde_json::Value>(&rebuild.cluster, node, step.clone())?;
            }
        }
        Ok(rebuild)
    }

    fn plan_volume(&mut self, text: &str, name: &str) -> Result {
        let Self { cluster, node, .. } = &*self;
        let mut volume = ClusterVolume::read(cluster, text, name)?;
        let options = DataOptions {
            align_ids: true,
            new_accounts: self
                .copies
                .iter()
                .flat_map(FileCopy::new_accounts)
                .collect(),
            ..DataOptions::default()
        };
        let mut checked = Migration::check(cluster, volume.clone(), &volume.primary()?, &options)?;
        let ids = checked.new_ids.remove(node);
        let mut steps = Vec::from_iter(ids.map(|ids| VolumeAction::AlignIds {
            ids,
            dry_run: false,
        }));

        // An interrupted run may have created the replica.
        if volume.survey(cluster, node)?.replica.is_none() {
            let running = volume.states.values().filter(|it| it.replica.is_some());
            let size = running
                .filter_map(|it| it.capacity)
                .min()
                .unwrap_or_default();
            checked.summary += &volume.check_disk(cluster, node, size, false)?;
            let create = VolumeAction::Create {
                size,
                overwrite: false,
                migration: None,
            };
            steps.extend([
                VolumeAction::StopUnits,
                VolumeAction::ClearMountPoints,
                volume.stop_replica(),
                create,
            ]);
        }
        self.summary += &checked.summary;
        self.volumes.push((volume, steps));
        Ok(())
    }

    /// Waits until the node, which has joined, has its data.
    pub fn finish(&self, text: &str) -> Result {
        let mut plan = Plan::default();
        for (volume, _) in &self.volumes {
            let volume = ClusterVolume::read(&self.cluster, text, &volume.volume.name)?;
            volume.query::<()>(&self.cluster, &self.node, VolumeAction::StartReplicas)?;
            volume.wait_for_resync(&mut plan, &self.node);
        }
        plan.carry_out(&self.cluster)?;
        for copy in &self.copies {
            check_start(&copy.group, std::slice::from_ref(&self.node));
        }
        Ok(())
    }
}
