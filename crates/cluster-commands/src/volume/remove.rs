//! `hotspare volume remove`: take a volume out of the cluster. Its disks are never erased.

use hotspare_config::PATH;
use hotspare_daemon::shell_quote;
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_remote_protocol::volume::VolumeAction;
use hotspare_rollout::procedure::{Cluster, Plan, start_primary};
use hotspare_rollout::volume::{ClusterVolume, Configurations, LAST_PASS};
use hotspare_rollout::volume_config;

pub fn plan(
    cluster: &dyn Cluster,
    configs: &Configurations,
    name: &str,
    discard: bool,
) -> Result<Plan> {
    let newest = &configs.newest;
    // After an interrupted run, only the nodes that it has not reached still have the volume.
    let mut texts = [newest]
        .into_iter()
        .chain(configs.nodes.iter().map(|(_, state)| &state.active));
    let text = texts.find(|text| parse(text).is_ok_and(|config| config.volume(name).is_some()));
    let mut volume = ClusterVolume::read(cluster, text.unwrap_or(newest), name)?;
    let group = &volume.group.name.clone();

    let mut plan = Plan::default();
    plan.subject = Some(name.into());
    plan.result =
        format!("volume {name} is removed; these disks are no longer used and were not erased:\n");
    plan.result.extend(
        volume
            .nodes
            .iter()
            .map(|node| format!("  {node}: {}\n", volume.backing(node))),
    );
    if volume.text != *newest {
        let was_discarded = parse(newest)?
            .group(group)
            .is_none_or(|it| it.candidates.len() > 1);
        let committed = Vec::from_iter(
            volume
                .nodes
                .iter()
                .filter(|it| configs.of(it) == newest)
                .cloned(),
        );
        let node = match (volume.primary(), &committed[..]) {
            (_, [node])
                if parse(newest)?
                    .group(group)
                    .is_some_and(|it| it.removed_data.is_none()) =>
            {
                // The interrupted run has not seen the service start.
                let (volume, at, text) = (volume.clone(), node.clone(), newest.clone());
                plan.reversal = Some(Box::new(move |cluster| {
                    reverse(cluster, volume.clone(), &at, &text, was_discarded)
                }));
                node.clone()
            }
            (primary, _) => primary?,
        };
        if was_discarded {
            describe(&mut plan, &volume, &node, true)?;
            ensure!(
                discard,
                No,
                "an interrupted run has removed volume {name} without its data; finish it with --discard",
                help = "{}",
                plan.way_back
            );
        }
        plan.summary =
            format!("The removal of volume {name} will be completed on the remaining nodes.\n");
        volume.publish(
            &mut plan,
            &node,
            newest,
            &volume.confirm_removal(cluster, newest)?,
        );
        return Ok(plan);
    }

    volume.ensure_not_repairing()?;
    volume.ensure_not_paused()?;
    let is_running = volume.primary().is_ok();
    let node = &volume
        .primary()
        .or_else(|failure| node_with_data(cluster, &mut volume)?.ok_or(failure))?;
    describe(&mut plan, &volume, node, discard)?;
    let mut removed = volume_config::remove(newest, group, name, (!discard).then_some(node))?;
    if !discard
        && volume.group.volumes.len() > 1
        && let Some(generation) = volume.generation(cluster)
    {
        removed = volume_config::confirm_removal(&removed, group, &generation)?;
    }
    let confirmed = volume.confirm_removal(cluster, &removed)?;
    for (name, _) in &configs.nodes {
        cluster.call(
            name,
            &NodeRequest::Check {
                text: confirmed.clone(),
            },
        )?;
    }

    if !discard {
        volume.survey(cluster, node)?;
        volume.query::<()>(cluster, node, VolumeAction::CheckExport)?;
        if is_running {
            volume.precopy(&mut plan, node, VolumeAction::Export);
        }
    }
    volume.stop_group(&mut plan, node, is_running);
    if !discard {
        volume.run(&mut plan, node, volume.stop_replica());
        volume.run_with_undo(
            &mut plan,
            node,
            VolumeAction::Export(LAST_PASS),
            VolumeAction::CancelExport,
        );
    }

    // The in-sync set outlives the volume until the removal is confirmed. That keeps the standbys from taking over, and
    // the replicas valid. A group that is down cannot shrink the set, so it has to drop it.
    let text = if is_running {
        removed
    } else {
        confirmed.clone()
    };
    plan.commit(node, configs.of(node), &text, vec![start_primary(group)]);
    volume.publish(&mut plan, node, &text, &confirmed);
    if is_running {
        let node = node.clone();
        plan.reversal = Some(Box::new(move |cluster| {
            reverse(cluster, volume.clone(), &node, &text, discard)
        }));
    }
    Ok(plan)
}

/// Finds a node with all data of a group that is down.
fn node_with_data(cluster: &dyn Cluster, volume: &mut ClusterVolume) -> Result<Option<String>> {
    let generation = volume.generation(cluster);
    for node in volume.nodes.clone() {
        if !volume.is_current(&node) {
            continue;
        }
        let Some(replica) = volume
            .survey(cluster, &node)?
            .replica
            .filter(|it| it.consistent)
        else {
            continue;
        };
        // A replica that was never promoted has the data only if no other node is in sync.
        let state = &volume.states[&node];
        let is_first =
            replica.generation == 0 && state.in_sync().len() <= 1 && state.restoring.is_none();
        if is_first || generation == Some(format!("{:x}", replica.generation)) {
            return Ok(Some(node));
        }
    }
    Ok(None)
}

fn describe(plan: &mut Plan, volume: &ClusterVolume, node: &str, discard: bool) -> Result {
    let name = &volume.volume.name;
    let group = &volume.group.name;
    let directories = hotspare_volume_steps::directories::data_directories(&volume.volume);
    let backing = shell_quote(volume.backing(node));

    match &volume.volume.mount {
        _ if discard => {
            plan.summary =
                format!("Group {group} will restart without the data of volume {name}.\n");
            plan.way_back = format!(
                "To undo this, add the volume again on other disks, and run on {node}: hotspare volume restore {name} \
                 --from {backing}"
            );
        }
        Some(mount) if volume_config::is_plain(&volume.volume) => {
            plan.summary = format!(
                "Volume {name} will be copied to the local directory {} on {node}.\n\
                 Group {group} will restart once, with {node} as its only candidate: no other node will have the data.\n",
                directories.join(" and ")
            );
            let disk = |node: &String| {
                format!(
                    " --disk {}",
                    shell_quote(format!("{node}={}", volume.backing(node)))
                )
            };
            plan.way_back = format!(
                "To undo this, list the candidates {} in {PATH} on {node}, and run there:\n  \
                 hotspare volume add {name} --group {group}{} --format {}{} --overwrite\n\
                 Mount options and lines with `node=` must also be added again; see `hotspare config diff`.",
                volume.nodes.join(" and "),
                volume_config::data_arguments(&volume.volume),
                shell_quote(&mount.kind),
                volume.nodes.iter().map(disk).collect::<String>()
            );
            if volume.group.volumes.len() > 1 {
                plan.way_back = "To undo this, see \"Remove a volume\" in volumes.md.".into();
            }
        }
        _ => {
            fail!(
                No,
                "cannot copy volume {name} to a local directory: it is not a single plain file system",
                help = "Move the data that you need, then run: hotspare volume remove {name} --discard"
            );
        }
    }
    Ok(())
}

fn reverse(
    cluster: &dyn Cluster,
    mut volume: ClusterVolume,
    node: &str,
    committed: &str,
    discard: bool,
) -> Result<Plan> {
    let mut plan = Plan::default();
    volume.stop_group(&mut plan, node, false);
    let mut finish = vec![start_primary(&volume.group.name)];
    if discard {
        finish.insert(0, volume.request(node, VolumeAction::ClearMountPoints));
    } else {
        volume.run(&mut plan, node, VolumeAction::CheckExportUnchanged);
        finish.insert(0, volume.request(node, VolumeAction::CancelExport));
    }

    // The group's other volumes have moved its checkpoint on, so this one returns as a new volume would (R12).
    let has_siblings = volume.group.volumes.len() > 1;
    if has_siblings {
        for name in &volume.nodes.clone() {
            if volume.survey(cluster, name)?.replica.is_none() {
                fail!(
                    No,
                    "{name}: {} no longer holds its replica",
                    volume.backing(name)
                );
            }
        }
        volume.run(&mut plan, node, VolumeAction::Readopt);
    }

    plan.commit(node, committed, &volume.text, finish);
    for standby in volume.others(node).filter(|_| has_siblings) {
        plan.check_service(&[node.into()], Some(&volume.group.name));
        volume.run(
            &mut plan,
            standby,
            VolumeAction::Create {
                size: 0,
                overwrite: true,
                migration: None,
            },
        );
    }
    volume.finish_reversal(&mut plan, node, &volume.text);
    plan.result = "The service runs on the volume again.".into();
    Ok(plan)
}
