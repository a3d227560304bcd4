//! `hotspare volume restore`: replace a volume's data on all nodes with a backup image.
//!
//! The other replicas keep the current data until the group has started on the restored one.

use crate::args::Confirmation;
use crate::change::distribute::distribute;
use crate::change::edit::refusal;
use crate::change::volume::{ClusterVolume, SignalGuard, ensure_not_paused};
use crate::change::volume_config;
use crate::local::node::config_and_name;
use crate::remote::volume::{VolumeAction, VolumeState};
use hotspare_daemon::{Exit, Failure};
use std::io::IsTerminal;
use std::path::Path;

pub fn run(cluster: &ClusterVolume, image: &Path, confirmation: Confirmation) -> Result<(), Failure> {
    let (name, group) = (&cluster.volume.name, &cluster.group.name);
    let me = config_and_name().map(|(_, me)| me).filter(|me| cluster.nodes.contains(me));
    let me =
        &me.ok_or_else(|| refusal(format!("this node has no replica; run this on {}", cluster.nodes.join(" or "))))?;
    let image = image.canonicalize().map_err(Exit::Usage.context(format!("cannot read {}", image.display())))?;
    cluster.run(me, VolumeAction::WriteImage { image: image.clone(), dry_run: true })?;
    let states = cluster.states()?;
    ensure_not_paused(&states)?;
    ensure_other_volumes_current(cluster, me)?;
    if let Some(node) = cluster.others(me).find(|node| states[*node].capacity < states[me].capacity) {
        return Err(refusal(format!(
            "the disk on {node} is missing or smaller than this node's\nRestore on the node with the smallest disk."
        )));
    }
    let text = match cluster.generation() {
        Some(generation) => volume_config::abandon(&cluster.text, group, &generation, me, "restored from a backup")?,
        None => cluster.text.clone(),
    };
    distribute(&text, true, true)?;
    let interactive = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
    if !(confirmation.yes || confirmation.dry_run || interactive) {
        return Err(Failure::new(Exit::Usage, "a restore discards the current data; confirm it with --yes"));
    }
    let plan = format!(
        "Group {group} will stop, and volume {name} will be replaced with {} on all nodes.\n\
         Everything written since that backup will be lost.\n",
        image.display()
    );
    if !confirmation.approve(&plan)? {
        return Ok(());
    }
    let guard = SignalGuard::new();
    let primary = cluster.primary(&states).unwrap_or_else(|_| me.clone());
    let restored = promote_image(cluster, me, &primary, &image, &text);
    let started =
        cluster.nodes.iter().map(|node| cluster.run(node, VolumeAction::StartGroup)).fold(Ok(()), Result::and);
    restored.and(started)?;
    drop(guard);
    cluster.wait_all_in_sync(me)?;
    say!("volume {name} is restored, and {me} is primary");
    Ok(())
}

/// The group's other volumes continue from this node's replicas (D0), so those must have every write.
fn ensure_other_volumes_current(cluster: &ClusterVolume, me: &String) -> Result<(), Failure> {
    if cluster.group.volumes.len() > 1 && !cluster.states()?.values().all(|state| state.in_sync().contains(me)) {
        return Err(refusal(format!(
            "{me} is not in sync, so the group's other volumes would lose data\nRestore on an in-sync node."
        )));
    }
    Ok(())
}

fn promote_image(cluster: &ClusterVolume, me: &String, primary: &str, image: &Path, text: &str) -> Result<(), Failure> {
    let volumes: Vec<String> = cluster.group.volumes.iter().map(|volume| volume.name.clone()).collect();
    let stop_replicas = VolumeAction::StopReplicas { volumes: volumes.clone() };
    cluster.stop_standbys(primary)?;
    cluster.run(primary, VolumeAction::StopGroup)?;
    ensure_other_volumes_current(cluster, me)?;
    cluster.run(me, stop_replicas.clone())?;
    cluster.with_progress::<()>(
        me,
        VolumeAction::WriteImage { image: image.into(), dry_run: false },
        "writing the image",
    )?;
    distribute(text, false, true)?;
    cluster.run(me, VolumeAction::StartGroup)?;
    cluster.wait(me, "the group to start", VolumeState::is_primary)?;
    for node in cluster.others(me) {
        cluster.wait(node, "the new in-sync set", |state| state.in_sync() == [me.as_str()])?;
        cluster.run(node, stop_replicas.clone())?;
        for name in &volumes {
            let volume = ClusterVolume::new(text.into(), name)?;
            let size = volume.state(me)?.capacity.unwrap_or_default();
            volume.run(node, VolumeAction::Create { size, overwrite: true, migration: None })?;
        }
    }
    Ok(())
}
