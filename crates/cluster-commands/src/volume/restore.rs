//! `hotspare volume restore`: replace a volume's data on all nodes with a backup image.
//!
//! The current data is saved in an image first. The other replicas also keep it until the service runs on the backup.

use hotspare_daemon::shell_quote;
use hotspare_os::paths::VOLUMES;
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_remote_protocol::volume::{ImageFacts, VolumeAction};
use hotspare_rollout::procedure::{Cluster, Condition, Plan, start_primary};
use hotspare_rollout::volume::{ClusterVolume, Configurations};
use hotspare_rollout::volume_config;

#[derive(Clone)]
pub struct Restore {
    pub volume: String,
    /// The node that has the image, and that becomes primary.
    pub node: String,
    pub image: String,
    /// The directory in which the current data is saved, unless it is discarded.
    pub keep_in: Option<String>,
}

impl Restore {
    pub fn plan(&self, cluster: &dyn Cluster, configs: &Configurations) -> Result<Plan> {
        let Restore {
            volume: name,
            node: me,
            image,
            ..
        } = self;
        let mut volume = ClusterVolume::read(cluster, &configs.newest, name)?;
        let group = &volume.group.name.clone();
        ensure!(
            volume.nodes.contains(me),
            No,
            "this node has no replica; run this on {}",
            volume.nodes.join(" or ")
        );

        let facts: ImageFacts = volume.query(
            cluster,
            me,
            VolumeAction::CheckImage {
                image: image.clone(),
            },
        )?;
        let generation = volume.survey(cluster, me)?.replica.map(|it| it.generation);
        let configs_differ = configs
            .nodes
            .iter()
            .any(|(_, it)| !it.runs(&configs.newest));
        let mut replicas_differ = false;
        for node in &volume.nodes.clone() {
            replicas_differ |= volume
                .survey(cluster, node)?
                .replica
                .map(|it| it.generation)
                != generation;
        }

        let state = &volume.states[me];
        let mut plan = Plan::default();
        plan.subject = Some(name.clone());
        plan.keeps_note = state.restoring.is_some();
        let mut text = volume.text.clone();
        let has_run =
            volume.primary().is_ok() || generation.is_some_and(|generation| generation != 0);
        if state.restoring.as_ref() == Some(&facts.id) && has_run {
            let can_finish = if replicas_differ {
                state.is_primary()
            } else {
                configs_differ
            };
            if !can_finish {
                fail!(
                    No,
                    "an interrupted run may already have restored {image}, and the service has run since",
                    help = "If {me} is not primary, make it primary and repeat this command to \
                            finish that run.\nTo restore it again, first run on {me}: rm \
                            {VOLUMES}/{name}.restore"
                );
            }
            plan.result =
                "The interrupted restore is finished. The image was not written again.\n".into();
            plan.summary = format!(
                "An interrupted run has restored {image} on {me}. Only the other nodes will change.\n"
            );
            if !state.is_primary() {
                // A standby that was already rebuilt has taken over.
                plan.distribute(&text, &text);
                volume.run(&mut plan, me, VolumeAction::EndRestore);
                return Ok(plan);
            }
        } else {
            if let Some(generation) = volume.generation(cluster) {
                text = volume_config::abandon(
                    &text,
                    group,
                    &generation,
                    me,
                    hotspare_config::AbandonedGeneration::RESTORED,
                )?;
            }
            self.replace_data(cluster, &mut volume, &mut plan, facts)?;
            plan.result = format!("volume {name} is restored\n");
            cluster.preview(&text)?;
            plan.commit(me, configs.of(me), &text, vec![start_primary(group)]);
            plan.check_service(std::slice::from_ref(me), Some(group));
        }

        if volume.states[me].restoring.is_some() {
            plan.way_back += &format!(
                "\nAn earlier restore was interrupted. The data from before that one is in the file that it saved, \
                 named {name}.before-restore with or without a number."
            );
        }

        // The `abandon` line tells the standbys that their data is replaced on purpose.
        volume.text.clone_from(&text);
        self.rebuild_standbys(cluster, &volume, &mut plan)?;
        plan.distribute(&text, &text);
        volume.run(&mut plan, me, VolumeAction::EndRestore);
        volume.wait_for_standbys(&mut plan, me);
        Ok(plan)
    }

    /// Adds the steps up to the commit.
    fn replace_data(
        &self,
        cluster: &dyn Cluster,
        volume: &mut ClusterVolume,
        plan: &mut Plan,
        facts: ImageFacts,
    ) -> Result {
        let Restore {
            volume: name,
            node: me,
            image,
            ..
        } = self;
        let group = &volume.group.name.clone();
        volume.ensure_not_paused()?;
        // The group's other volumes continue from this node's replicas (D0), so those must have every write.
        let has_siblings = volume.group.volumes.len() > 1;
        if has_siblings && !volume.is_current(me) {
            fail!(
                No,
                "{me} is not in sync, so the group's other volumes would lose data",
                help = "Restore on an in-sync node."
            );
        }

        plan.summary = format!(
            "Group {group} will stop, and volume {name} will be replaced with {image} ({}) on all nodes.\n\
             Everything written since that backup will be missing from it.\n{}",
            facts.content,
            check_replica(cluster, volume, me, 0)?
        );

        let kept = self.choose_copy(cluster, volume)?;
        let primary = volume.primary().ok();
        let mut last = primary.as_ref().unwrap_or(me);
        if last != me && volume.is_current(me) {
            // A reversal runs on this node too, so it must be able to run the service.
            plan.summary += &format!("The group is switched over to {me} first.\n");
            plan.resume(me);
            plan.run(
                me,
                NodeRequest::Switchover {
                    group: group.clone(),
                    to: Some(me.clone()),
                },
            );
            last = me;
        }
        if primary.is_some() && last == me && kept.as_ref().is_some_and(|(node, _)| node == me) {
            volume.stop_group(plan, me, true);
        } else {
            // A rollback needs the other replicas, so they stay in the in-sync set.
            volume
                .others(last)
                .chain([last])
                .for_each(|node| match node {
                    _ if node == me => plan.stop_primary(node, group),
                    _ => plan.stop_standby(node, group, true),
                });
        }

        plan.running_on =
            (primary.is_some() || kept.is_none()).then(|| (volume.nodes.clone(), group.clone()));
        volume
            .nodes
            .iter()
            .for_each(|node| volume.run(plan, node, volume.stop_all_replicas()));
        if has_siblings {
            volume.ensure_current(plan, me);
        }

        if let Some((node, path)) = &kept {
            self.keep_copy(volume, plan, node, path);
        } else {
            plan.summary += "No copy of the current data is kept, so this cannot be undone.\n";
        }

        let saved = kept.filter(|(node, _)| node == me).map(|(_, path)| path);
        let write = VolumeAction::WriteImage {
            image: image.clone(),
            dry_run: false,
            id: Some(facts.id),
        };
        volume.run_with_undo(plan, me, write, VolumeAction::RevertImage { saved });
        Ok(())
    }

    /// Saves the replica of `node` in `path`, and plans the way back to it.
    fn keep_copy(&self, volume: &ClusterVolume, plan: &mut Plan, node: &String, path: &String) {
        let name = &self.volume;
        if volume.is_current(node) {
            volume.ensure_current(plan, node);
        }
        volume.run(
            plan,
            node,
            VolumeAction::SaveImage {
                image: path.clone(),
            },
        );

        let what = if volume.is_current(node) {
            "the current data"
        } else {
            "its outdated replica"
        };
        plan.summary +=
            &format!("{node}: {what} will be kept in {path} until you delete that file.\n");
        let undo = format!(
            "run on {node}: hotspare volume restore {name} --from {}",
            shell_quote(path)
        );
        let purpose = if volume.is_current(node) {
            "To undo this"
        } else {
            "To use the outdated replica instead"
        };
        let directory = shell_quote(self.keep_in.as_deref().unwrap_or_default());
        plan.way_back = format!(
            "{purpose}, {undo} --keep-in {directory}\nWithout room for another image, {undo} --discard"
        );

        let back = Restore {
            node: node.clone(),
            image: path.clone(),
            ..self.clone()
        };
        let text = volume.text.clone();
        let way_back = plan.way_back.clone();
        if volume.primary().is_ok() {
            plan.reversal = Some(Box::new(move |cluster| {
                let mut plan = back.plan(cluster, &Configurations::read(cluster, &text, false)?)?;
                plan.way_back.clone_from(&way_back);
                plan.reversal = None;
                plan.result = format!(
                    "The service runs on its previous data, which is also kept in {}. Anything that it wrote \
                         to the restored backup is only in the newest image beside that file.",
                    back.image
                );
                Ok(plan)
            }));
        }
    }

    /// Chooses the node and the file in which the best replica is saved.
    fn choose_copy(
        &self,
        cluster: &dyn Cluster,
        volume: &mut ClusterVolume,
    ) -> Result<Option<(String, String)>> {
        let Some(directory) = self.keep_in.clone() else {
            return Ok(None);
        };

        let mut copies = Vec::new();
        for node in volume.nodes.clone() {
            let disk = volume.survey(cluster, &node)?;
            if let Some(replica) = disk
                .replica
                .filter(|it| it.consistent || it.generation != 0)
            {
                let is_backup = replica.generation == 0 && volume.states[&node].restoring.is_some();
                copies.push((
                    (
                        replica.consistent && !is_backup,
                        volume.is_current(&node),
                        node == self.node,
                    ),
                    node,
                ));
            }
        }
        let Some((_, node)) = copies.into_iter().max() else {
            return Ok(None);
        };

        let reject = |why: String, help: &str| {
            failure!(
                No,
                "cannot keep the current data: {why}\n{help}, or give that data up with --discard."
            )
        };
        if volume.states[&node].capacity > volume.states[&self.node].capacity
            && volume.primary().is_ok()
        {
            let why = format!("it could not be restored on {node}, whose disk is larger");
            return Err(reject(why, "Wait until this node is in sync"));
        }
        let path = volume.query(cluster, &node, VolumeAction::ChooseImagePath { directory });
        let path = path.map_err(|failure| {
            reject(
                failure.to_string(),
                "Free some space, choose another directory with --keep-in",
            )
        })?;
        Ok(Some((node, path)))
    }

    /// Replicas of different generations reject each other (R6), so those of the standbys are created again.
    fn rebuild_standbys(
        &self,
        cluster: &dyn Cluster,
        volume: &ClusterVolume,
        plan: &mut Plan,
    ) -> Result {
        let me = &self.node;
        let group = &volume.group.name;
        let all = volume
            .group
            .volumes
            .iter()
            .map(|it| ClusterVolume::read(cluster, &volume.text, &it.name));
        let mut all = all.collect::<Result<Vec<_>>>()?;

        for node in volume.others(me) {
            volume.run_with_undo(
                plan,
                node,
                volume.stop_all_replicas(),
                VolumeAction::StartReplicas,
            );
        }
        for node in volume.others(me) {
            plan.wait(Condition::OnlyInSync {
                node: me.clone(),
                group: group.clone(),
                observer: node.clone(),
            });
            for each in &mut all {
                // Only the restored volume grows to the size of this node's disk.
                let is_restored = each.volume.name == self.volume;
                let size = each.states[node]
                    .capacity
                    .filter(|_| !is_restored)
                    .or(each.states[me].capacity);
                let size = size.unwrap_or_default();
                plan.summary += &check_replica(cluster, each, node, size)?;
                each.run(
                    plan,
                    node,
                    VolumeAction::Create {
                        size,
                        overwrite: true,
                        migration: None,
                    },
                );
            }
        }

        for node in volume.others(me) {
            volume.run(plan, node, VolumeAction::EndRestore); // It may have had a restore of its own.
            volume.run(plan, node, VolumeAction::StartGroup);
            plan.resume(node);
        }
        Ok(())
    }
}

/// Checks that a restore may overwrite a node's disk: it must hold that node's replica, or nothing.
fn check_replica(
    cluster: &dyn Cluster,
    volume: &mut ClusterVolume,
    node: &str,
    size: u64,
) -> Result<String> {
    let disk = volume.survey(cluster, node)?;
    if let Some(content) = disk.content.filter(|_| disk.replica.is_none()) {
        let name = &volume.volume.name;
        fail!(
            No,
            "{node}: {} is not its replica of {name} ({content})",
            volume.backing(node),
            help = "If it is the right disk, run there: hotspare volume create {name} --again"
        );
    }
    volume.check_disk(cluster, node, size, true)
}
