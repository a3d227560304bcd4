//! The commands `claim` and `free`.

use crate::reservation::disk::Disk;
use crate::reservation::{self, LeaseGuarded, Reservations};
use hotspare_config::Config;
use hotspare_daemon::clock;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::page::{LeaseState, LeaseWatch};
use hotspare_os::prelude::*;
use std::path::Path;

/// Reserves `device` so that no other node can write to it.
pub fn claim(config: &Config, group: Option<&str>, device: &Path, me: &str) -> Result<Exit> {
    let shown = device.display();
    let own = reservation::key(&config.cluster, me);

    let mut lease = group
        .map(LeaseWatch::open)
        .transpose()
        .map_err(|why| Failure::new(Exit::No, why))?;
    let held = || {
        lease
            .as_mut()
            .is_none_or(|lease| lease.check(clock::now()) == LeaseState::Valid)
    };

    let mut disk = Disk::open(device)?;
    let mut guarded = LeaseGuarded(&mut disk.paths, held);
    let claimed = reservation::claim(&mut guarded, own, &keys(config))?;

    disk.invalidate_cache()?;
    for why in disk.update_multipathd(own) {
        say_error!("hotspare-fence: {shown}: {why}");
    }

    let from = if claimed.preempted.is_empty() {
        "none".into()
    } else {
        claimed.preempted.join(", ")
    };
    say!("{shown}: reserved for {me} (preempted: {from})");
    for key in claimed.foreign_keys {
        say_error!(
            "hotspare-fence: {shown}: the key {key:#x} also has write access but belongs to no configured node\n\
             If it is left over from a removed node, preempt it with sg_persist or nvme resv-acquire."
        );
    }
    Ok(Exit::Done)
}

/// Checks the preconditions of [`claim`] without changing the disk.
pub fn free(config: &Config, device: &Path, me: Option<&str>) -> Result<Exit> {
    let shown = device.display();

    let mut disk = Disk::open_read_only(device)?;
    let mut others = keys(config);
    others.retain(|(name, _)| me.is_some_and(|me| *name != me));
    if disk.is_permitted() {
        disk.paths.is_registered_with(reservation::UNUSED_KEY)?; // Any reply shows support for reservations.
        reservation::check_unique_initiator(&mut disk.paths, &others)?;
        say!("{shown}: supports reservations and is not in use on this node");
    } else {
        say!("{shown}: not in use on this node (run as root to check support for reservations)");
    }
    Ok(Exit::Done)
}

/// Returns the name and the reservation key of every node.
fn keys(config: &Config) -> Vec<(&str, u64)> {
    config
        .nodes
        .iter()
        .map(|node| (&*node.name, reservation::key(&config.cluster, &node.name)))
        .collect()
}
