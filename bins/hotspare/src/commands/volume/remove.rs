//! `hotspare volume remove`: take a volume out of the cluster. Its disks are never erased.

use crate::args::Confirmation;
use crate::change::distribute::distribute;
use crate::change::edit::refusal;
use crate::change::volume::{ClusterVolume, ensure_not_paused};
use crate::change::volume_config;
use crate::local::file::ensure_config_writable;
use crate::remote::volume::VolumeAction;
use hotspare_daemon::Failure;

pub fn run(cluster: &ClusterVolume, discard: bool, confirmation: Confirmation) -> Result<(), Failure> {
    ensure_config_writable()?;
    let (name, group, states) = (&cluster.volume.name, &cluster.group.name, cluster.states()?);
    ensure_not_paused(&states)?;
    let primary = &cluster.primary(&states)?;
    let is_last = cluster.group.volumes.len() == 1;
    let is_plain = !cluster.volume.stack.has_devices() && cluster.volume.stack.binds.is_empty();
    let plan = match &cluster.volume.mount {
        _ if discard => format!("Group {group} will restart without the data of volume {name}.\n"),
        Some(mount) if is_last && is_plain => format!(
            "Volume {name} will be copied to the local directory {} on {primary}.\n\
             Group {group} will restart once, with {primary} as its only candidate: no other node will have the data.\n",
            mount.mount_point
        ),
        _ => {
            let reason =
                if is_last { "it is not a single plain file system" } else { "local data would not follow a failover" };
            return Err(refusal(format!(
                "cannot copy volume {name} to a local directory: {reason}\n\
                 Move the data that you need, then run: hotspare volume remove {name} --discard"
            )));
        }
    };
    let mut text = volume_config::remove(&cluster.text, group, name, (!discard).then_some(primary))?;
    if is_last && let Some(generation) = cluster.generation() {
        text = volume_config::confirm_removal(&text, group, &generation)?;
    }
    if !confirmation.approve(&plan)? {
        return Ok(());
    }
    let last_pass = (!discard).then(|| cluster.precopy(primary, VolumeAction::Export)).transpose()?;
    cluster.with_downtime(primary, || {
        cluster.stop_standbys(primary)?;
        cluster.run(primary, VolumeAction::StopGroup)?;
        if let Some(last_pass) = last_pass {
            cluster.run(primary, VolumeAction::StopReplicas { volumes: vec![name.clone()] })?;
            cluster.with_progress::<u64>(primary, last_pass, "last pass, service stopped")?;
        }
        distribute(&text, false, true).map(drop)
    })?;
    say!("volume {name} is removed; these disks are no longer used and were not erased:");
    cluster.volume.backings.iter().for_each(|(node, backing)| say!("  {node}: {}", backing.path.display()));
    Ok(())
}
