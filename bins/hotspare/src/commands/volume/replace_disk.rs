//! `hotspare volume replace-disk`: rebuild one node's replica on a new disk.

use crate::args::Confirmation;
use crate::change::distribute::distribute;
use crate::change::edit::refusal;
use crate::change::volume::ClusterVolume;
use crate::change::volume_config;
use crate::remote::volume::VolumeAction;
use crate::remote::{self, DrillAction, NodeRequest};
use crate::ui::format::bytes;
use hotspare_daemon::{Exit, Failure};

pub fn run(
    current: &ClusterVolume,
    node: &str,
    disk: Option<&str>,
    overwrite: bool,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    let (name, group) = (&current.volume.name, &current.group.name);
    if !current.nodes.iter().any(|known| known == node) {
        let message = format!("{node} has no replica of {name} (replicas: {})", current.nodes.join(", "));
        return Err(Failure::new(Exit::Usage, message));
    }
    let states = current.states()?;
    let mut primary = current.primary(&states)?;
    if states[&primary].in_sync().iter().all(|member| member == node) {
        return Err(refusal(format!("cannot replace the disk: {node} has the only in-sync replica of {name}")));
    }
    let text = disk.map(|disk| volume_config::set_backing(&current.text, group, name, node, disk)).transpose()?;
    let cluster = ClusterVolume::new(text.unwrap_or_else(|| current.text.clone()), name)?;
    let backing = cluster.volume.backings[node].path.display();
    // The smallest backing of a running replica is known to hold both the data and the metadata.
    let running = states.values().filter(|state| !state.replica.is_null());
    let size = running.filter_map(|state| state.capacity).min().unwrap_or_default();
    let capacity: u64 = cluster.query(node, VolumeAction::CheckDisk { size, overwrite })?;
    if capacity < size {
        return Err(refusal(format!("{node}: {backing} has {}, but {} is needed", bytes(capacity), bytes(size))));
    }
    if disk.is_some() {
        distribute(&cluster.text, true, true)?;
    }
    let effect = if primary == node { "The group is switched over first" } else { "The service keeps running" };
    if !confirmation.approve(&format!("{node}: the replica of {name} will be rebuilt on {backing}. {effect}.\n"))? {
        return Ok(());
    }
    if primary == node {
        let request = NodeRequest::Drill { act: DrillAction::Switchover { group: group.clone() } };
        remote::call(node, &request).map_err(|error| error.into_failure(node))?;
        primary = current.primary(&current.states()?)?;
    }
    let rebuild = || {
        cluster.run(node, VolumeAction::StopReplicas { volumes: vec![name.clone()] })?;
        cluster.run(node, VolumeAction::Create { size, overwrite, migration: None })?;
        disk.map_or(Ok(()), |_| distribute(&cluster.text, false, true).map(drop))
    };
    rebuild().and(cluster.run(node, VolumeAction::StartReplicas))?;
    cluster.wait_in_sync(&primary, node)?;
    say!("{node}: the replica of {name} on {backing} is up to date");
    Ok(())
}
