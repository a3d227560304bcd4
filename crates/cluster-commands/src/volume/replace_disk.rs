//! `hotspare volume replace-disk`: rebuild one node's replica on a new disk.

use hotspare_daemon::shell_quote;
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_remote_protocol::volume::VolumeAction;
use hotspare_rollout::procedure::{Cluster, Plan};
use hotspare_rollout::volume::{ClusterVolume, Configurations};
use hotspare_rollout::volume_config;

pub fn plan(
    cluster: &dyn Cluster,
    configs: &Configurations,
    name: &str,
    node: &String,
    disk: Option<&str>,
    overwrite: bool,
) -> Result<Plan> {
    let current = ClusterVolume::read(cluster, &configs.newest, name)?;
    let group = &current.group.name;
    ensure!(
        current.nodes.contains(node),
        Usage,
        "{node} has no replica of {name} (replicas: {})",
        current.nodes.join(", ")
    );
    let primary = &current.primary()?;
    let in_sync = current.states[primary].in_sync();
    let Some(peer) = [primary]
        .into_iter()
        .chain(in_sync)
        .find(|member| *member != node && !in_sync.is_empty())
    else {
        fail!(
            No,
            "cannot replace the disk: {node} has the only in-sync replica of {name}"
        );
    };

    let old = current.backing(node);
    let mut plan = Plan::default();
    plan.subject = Some(format!("{name}.{node}.disk"));
    let mut volume = current.clone();
    if let Some(disk) = disk.filter(|disk| *disk != old) {
        volume = ClusterVolume::read(
            cluster,
            &volume_config::set_backing(&current.text, group, name, node, disk)?,
            name,
        )?;
        // A push would refuse a disk that is not ready, or a primary that moves. This plan takes care of both.
        cluster.preview(&current.text)?;
        let text = volume.text.clone();
        cluster.call(node, &NodeRequest::Check { text })?;
        plan.way_back = format!(
            "To undo this, run: hotspare volume replace-disk {name} {node} --disk {} --overwrite",
            shell_quote(&old)
        );
    }

    let backing = volume.backing(node);
    let is_moved = backing != old;
    let replica = volume
        .survey(cluster, node)?
        .replica
        .filter(|_| current.states[node].replica.is_some());
    // An earlier run may have created the replica, which is then running.
    if !is_moved && !overwrite && replica.is_some_and(|it| disk.is_some() || !it.consistent) {
        plan.summary = format!("{node}: {backing} already holds the replica of {name}.\n");
    } else {
        // The smallest backing of a running replica is known to hold both the data and the metadata.
        let running = current
            .states
            .values()
            .filter(|state| state.replica.is_some());
        let size = running
            .filter_map(|state| state.capacity)
            .min()
            .unwrap_or_default();
        plan.summary = volume.check_disk(cluster, node, size, overwrite)?;
        if primary == node {
            current.ensure_not_repairing()?;
            current.ensure_not_paused()?;
            plan.summary += "The group is switched over first.\n";
            plan.run(
                node,
                NodeRequest::Switchover {
                    group: group.clone(),
                    to: Some(peer.clone()),
                },
            );
        } else {
            plan.summary += "The service keeps running.\n";
        }

        volume.ensure_current(&mut plan, peer);
        volume.run_with_undo(
            &mut plan,
            node,
            volume.stop_replica(),
            VolumeAction::StartReplicas,
        );
        let create = VolumeAction::Create {
            size,
            overwrite,
            migration: None,
        };
        if is_moved {
            // Creating the replica replaces this node's record of the old one, so it follows the commit.
            volume.run(&mut plan, node, VolumeAction::CheckDisk { size, overwrite });
            let finish = [volume.stop_replica(), create, VolumeAction::StartReplicas];
            plan.commit(
                node,
                configs.of(node),
                &volume.text,
                finish.map(|it| volume.request(node, it)).into(),
            );
        } else {
            volume.run(&mut plan, node, create);
        }
    }

    plan.resume(node);
    if disk.is_some() || (configs.of(node) == configs.newest && configs.of(peer) != configs.newest)
    {
        plan.distribute(&volume.text, &volume.text);
    }
    volume.wait_for_resync(&mut plan, node);
    plan.result = format!("{node}: the replica of {name} on {backing} is up to date\n");
    Ok(plan)
}
