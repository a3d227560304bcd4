//! Takes this node out of its cluster.

use super::systemctl;
use hotspare_cluster::retire;
use hotspare_config::{Config, PATH};
use hotspare_daemon::{Exit, Failure, active_config, identity, permissions};
use hotspare_host::atomic_file;
use hotspare_node::node::{self, REGISTERS};
use hotspare_node::revisions::RevisionStore;
use hotspare_node::{active, file, local_data, process};
use hotspare_remote::firewall::Firewall;
use hotspare_storage::service;
use std::path::Path;

/// The state directory of hotspare-leased.
const STATE: &str = "/var/lib/hotspare";

/// Leaves the cluster, after handing this node's groups to another node if one is left.
pub fn leave(keep: &[String]) -> Result<(), Failure> {
    let config = node::config();
    stop_daemons()?;
    let (kept, mut retired): (Vec<_>, Vec<_>) = config
        .iter()
        .flat_map(|config| &config.groups)
        .partition(|group| keep.contains(&group.name));
    let me = config
        .as_ref()
        .and_then(|config| identity::this_node(config, None).ok());
    retired.retain(|group| me.is_none_or(|me| group.candidates.contains(&me.name)));
    if let Some((config, me)) = config.as_ref().zip(me) {
        retire::block_former_units(config, &me.name)?
            .iter()
            .for_each(|line| eprintln!("{line}"));
    }
    retire::unblock_units(&kept);
    retire::disable_units(&retired)?
        .iter()
        .for_each(|line| eprintln!("{line}"));
    let own = [kept, retired].concat();
    retire::release_mount_points(&own)?;
    forget(config.as_ref())?;
    // The units are no longer gated, so each must be enabled on only one host.
    for group in own {
        let stays = keep.contains(&group.name);
        for unit in &group.units {
            let _ = systemctl(&[if stays { "enable" } else { "disable" }, "--", unit]);
            if stays {
                systemctl(&["start", "--", unit])?;
            }
        }
    }
    Ok(())
}

/// Undoes `setup`, which has not enabled or disabled any of the user's units.
pub fn withdraw(database: Option<&str>, units: &[String]) -> Result<(), Failure> {
    if let Some((config, me)) = node::config_and_name() {
        let groups: Vec<_> = config.groups_of(&me).collect();
        stop_daemons()?;
        systemctl(&[
            "stop",
            "hotspare-replicate@*.service",
            "cluster-follow*.service",
        ])?;
        for replica in groups.iter().flat_map(|group| &group.replica) {
            systemctl(&["stop", "--", &replica.unit])?;
        }
        retire::release_mount_points(&groups)?;
        forget(Some(&config))?;
    }
    let released = database
        .map(|unit| process::run("hotspare-database", &["release", "--", unit]))
        .transpose();
    // The command checks the units when all nodes have left.
    service::start_units(units).unwrap_or_else(|failure| say!("{}", failure.message));
    released.map(drop)
}

/// A witness may also vote in other clusters.
pub fn votes_elsewhere() -> bool {
    !permissions::other_cluster_files().is_empty()
}

fn stop_daemons() -> Result<(), Failure> {
    let active = active::text();
    if !active.is_empty() {
        let failed = Exit::CantCreate.context(format!("cannot write {}", file::BACKUP));
        atomic_file::write(Path::new(file::BACKUP), active.as_bytes(), 0o600).map_err(failed)?;
    }
    systemctl(&[
        "stop",
        "hotspare-enter*.service",
        "cluster-standby*.target",
        "cluster-primary*.target",
    ])?;
    let mut units = vec![
        "hotspare-leased.service",
        "hotspare-heartbeat.service",
        "hotspare-doctor.timer",
    ];
    if !votes_elsewhere() {
        units.extend([
            "hotspare.target",
            "hotspare-arbiter.service",
            "hotspare-health.service",
        ]);
    }
    for unit in units {
        systemctl(&["disable", "--now", unit])?;
    }
    systemctl(&[
        "stop",
        "hotspare-quorum-disk@*.service",
        hotspare_footprint::UNIT,
    ])?;
    Ok(())
}

/// Removes the configuration and the state of the cluster.
fn forget(config: Option<&Config>) -> Result<(), Failure> {
    let mut files = active_config::last_good_paths(Path::new(PATH));
    files.extend(active::previous_path(Path::new(PATH)));
    files.extend(
        [
            PATH,
            local_data::RECORD,
            hotspare_units::membership::DISCOVERED_FILE,
        ]
        .map(Into::into),
    );
    let groups = config.iter().flat_map(|config| &config.groups);
    files.extend(groups.flat_map(|group| hotspare_local::health::start_check_files(&group.name)));
    files.extend(
        config
            .iter()
            .flat_map(|config| &config.groups)
            .flat_map(hotspare_footprint::state_files),
    );
    files
        .iter()
        .for_each(|file| drop(std::fs::remove_file(file)));
    for entry in std::fs::read_dir(STATE).into_iter().flatten().flatten() {
        let _ = std::fs::remove_file(entry.path()); // Pause state and failover history.
    }
    if let Some(config) = config {
        let _ = std::fs::remove_dir_all(Path::new(REGISTERS).join(&config.cluster));
        Firewall::active()
            .filter(|_| !votes_elsewhere())
            .iter()
            .for_each(|firewall| firewall.close(config));
    }
    RevisionStore::system().clear();
    systemctl(&["daemon-reload"])?;
    if votes_elsewhere() {
        systemctl(&["restart", "hotspare-arbiter.service"])?;
    }
    Ok(())
}
