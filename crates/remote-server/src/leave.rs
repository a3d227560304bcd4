//! Takes this node out of its cluster.

use crate::ARBITER;
use crate::firewall::Firewall;
use hotspare_bus::jobs::{self, Job};
use hotspare_config::{Address, Config, Group, PATH};
use hotspare_daemon::say;
use hotspare_daemon::{identity, permissions};
use hotspare_local_node::generations::Lock;
use hotspare_local_node::revisions::RevisionStore;
use hotspare_local_node::{active, node};
use hotspare_os::prelude::*;
use hotspare_os::{files, paths, process};
use hotspare_remote_protocol::adoption::SCRIPT_UNITS;
use hotspare_rollout::retire;
use hotspare_volume_steps::service;
use std::path::{Path, PathBuf};

/// Leaves the cluster, after handing this node's groups to another node if one is left.
pub fn leave(keep: &[String], keeps_addresses: bool) -> Result {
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
    retire::disable_units(&retired)?;

    retire::release_mount_points(&[&kept[..], &retired].concat())?;
    retire::release_units(&kept)?;
    crate::keepalived::remove_scripts();
    forget(config.as_ref())?;
    // They include private keys.
    let _ = std::fs::remove_dir_all(hotspare_footprint::copy::sandbox::backups());

    let has_addresses = |it: &&&Group| keeps_addresses && !it.addresses.is_empty();
    let mut addressed = kept.iter().filter(has_addresses);
    let added = me.map_or(Ok(()), |me| {
        addressed.try_for_each(|it| keep_addresses(&it.on(&me.name)))
    });

    let units = kept.iter().flat_map(|group| &group.units);
    for unit in units.filter(|it| !it.starts_with(SCRIPT_UNITS)) {
        let _ = jobs::set_enabled(unit, true);
        Job::Start.run_if_present(unit)?;
    }
    added
}

/// Installs and starts a unit that assigns the addresses of a former group.
fn keep_addresses(group: &Group) -> Result {
    let mut text = format!(
        "[Unit]\nDescription=Addresses of the former group {}\nWants=network-online.target\n\
         After=network-online.target\nBefore={}\n\n[Install]\nWantedBy=multi-user.target\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\n",
        group.name,
        group.units.join(" ")
    );
    for Address { net, interface, .. } in &group.addresses {
        text += &format!(
            "ExecStart=ip address replace {net} dev {interface}\nExecStop=ip address delete {net} dev {interface}\n"
        );
    }
    let unit = format!("service-address-{}.service", group.name);
    files::write(format!("/etc/systemd/system/{unit}"), text, 0o644)?;
    jobs::daemon_reload()?;
    jobs::set_enabled(&unit, true)?;
    Job::Restart.run(&[&unit])
}

/// Undoes `setup`, which has not enabled or disabled any of the user's units.
pub fn withdraw(database: Option<&str>, units: &[String]) -> Result {
    if let Some((config, me)) = node::config_and_name() {
        let groups: Vec<_> = config.groups_of(&me).collect();
        stop_daemons()?;
        Job::Stop.run(&["cluster-follow*.service", "hotspare-tunnel@*"])?;
        for replica in groups.iter().flat_map(|group| &group.replica) {
            Job::Stop.run(&[&replica.unit])?;
        }
        retire::release_mount_points(&groups)?;
        retire::release_units(&groups)?;
        forget(Some(&config))?;
    }

    let released = database
        .map(|unit| process::run("hotspare-database", &["release", "--", unit]))
        .transpose();
    // The command checks the units when all nodes have left.
    service::start_units(units).unwrap_or_else(|failure| say!("{failure}"));
    released.map(drop)
}

/// A witness may also vote in other clusters.
pub fn votes_elsewhere() -> bool {
    !permissions::other_cluster_files().is_empty()
}

fn stop_daemons() -> Result {
    let active = active::text();
    if !active.is_empty() {
        files::write(paths::CONFIG_BACKUP, active, 0o600)?;
    }

    Job::Stop.run(&[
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
            ARBITER,
            "hotspare-health.service",
            "hotspare-quorum-warning.service",
        ]);
    }
    for unit in units {
        switch_off(unit)?;
    }
    Job::Stop.run(&[
        "hotspare-replicate@*.service",
        "hotspare-quorum-disk@*.service",
        hotspare_footprint::UNIT,
        "hotspare-*.path",
        "cluster-take*.path",
        "cluster-yield*.path",
        "cluster-check-[0-9]*.service",
        "cluster-uplink-[0-9]*.service",
    ])?;
    Ok(())
}

/// Removes the configuration and the state of the cluster.
fn forget(config: Option<&Config>) -> Result {
    let lock = Lock::acquire()?;
    let mut files = Vec::from([PATH, paths::MEMBERS, paths::RECOVERY].map(PathBuf::from));
    for group in config.iter().flat_map(|config| &config.groups) {
        files.extend(hotspare_ipc::health::start_check_files(&group.name));
        files.extend(hotspare_footprint::state_files(group));
        // A new cluster must not inherit the last lease term or its backoff.
        files.extend(
            files::list(paths::RUNTIME)
                .filter(|it| it.file_stem().is_some_and(|it| *it == *group.name)),
        );
    }
    files.extend(files::list(paths::STATE)); // Pause state and failover history.
    for file in files {
        let _ = std::fs::remove_file(file);
    }

    if let Some(config) = config {
        let _ = std::fs::remove_dir_all(Path::new(paths::ARBITER_STATE).join(&config.cluster));
        Firewall::active()
            .filter(|_| !votes_elsewhere())
            .iter()
            .for_each(|firewall| firewall.close(config));
    }

    lock.clear();
    RevisionStore::system().clear();
    jobs::daemon_reload()?;
    if votes_elsewhere() {
        Job::Restart.run_if_present(ARBITER)?;
    }
    Ok(())
}

/// Stops a unit, also for the next boot.
pub fn switch_off(unit: &str) -> Result {
    jobs::set_enabled(unit, false)?;
    Job::Stop.run(&[unit])
}
