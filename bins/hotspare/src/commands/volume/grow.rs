//! `hotspare volume grow`: enlarge the backings, the volume and its file system while the service runs.

use crate::args::Confirmation;
use crate::change::edit::refusal;
use crate::change::volume::ClusterVolume;
use crate::remote::volume::VolumeAction;
use crate::ui::format::bytes;
use hotspare_daemon::Failure;

pub fn run(cluster: &ClusterVolume, size: Option<u64>, confirmation: Confirmation) -> Result<(), Failure> {
    let (name, states) = (&cluster.volume.name, cluster.states()?);
    let primary = cluster.primary(&states)?;
    let before = states[&primary].replica["bytes"].as_u64().unwrap_or_default();
    if size.is_some_and(|size| size < before) {
        return Err(refusal(format!("volume {name} has {} and cannot shrink", bytes(before))));
    }
    cluster.nodes.iter().try_for_each(|node| cluster.run(node, VolumeAction::Extend { size, dry_run: true }))?;
    let smallest = states.values().filter_map(|state| state.capacity).min();
    let target = bytes(size.max(smallest).unwrap_or_default());
    if !confirmation.approve(&format!(
        "Volume {name} ({}) will grow to fill {target}. The service keeps running.\n",
        bytes(before)
    ))? {
        return Ok(());
    }
    for node in cluster.others(&primary).chain([&primary]) {
        cluster.run(node, VolumeAction::Extend { size, dry_run: false })?;
        cluster.wait_all_in_sync(&primary)?;
    }
    let after: u64 = cluster.query(&primary, VolumeAction::Resize)?;
    if after == before {
        say!("volume {name} already fills its disks ({}); use --size or enlarge them", bytes(after));
    } else {
        say!("volume {name} now has {}", bytes(after));
    }
    if cluster.volume.mount.is_none() || cluster.volume.stack.has_devices() {
        say!("The volume is not a plain file system. Grow the layers on it with their own tools.");
    }
    Ok(())
}
