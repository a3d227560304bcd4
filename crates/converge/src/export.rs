//! `hotspare export`: returns the data of the volumes to the primary's local directories, before hotspare is disabled.

use crate::directories;
use hotspare_bus::jobs::{self, Job};
use hotspare_config::{Group, Mount};
use hotspare_daemon::say;
use hotspare_ipc::deployment::{self, establish};
use hotspare_ipc::{ControlRequest, mount_point};
use hotspare_local_node::units::running_with_dependents;
use hotspare_local_node::{control, edit, node};
use hotspare_os::prelude::*;
use hotspare_os::{files, process, wait};
use hotspare_ui::args::Confirmation;
use hotspare_ui::prompt::confirm;
use hotspare_units::names::UnitNames;
use hotspare_units::{membership, mounts};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(120);
const UNDO: &str = "hotspare resume";

pub fn run(Confirmation { dry_run, yes }: Confirmation) -> Result<Exit> {
    edit::require_root()?;
    let (config, me) =
        node::config_and_name().context(Exit::Config, "this host is not in a cluster")?;
    let groups = Vec::from_iter(
        config
            .groups_of(&me)
            .filter_map(|it| deployment::running(&it.name)),
    );
    let with_data = Vec::from_iter(groups.iter().filter(|it| places(it).next().is_some()));
    ensure!(
        !with_data.is_empty(),
        No,
        "no group with a mounted volume runs on {me}",
        help = "Run this on the primary, which `hotspare status` names."
    );

    let mut needed = 0;
    for place in with_data
        .iter()
        .flat_map(|it| places(it))
        .map(|it| &it.mount_point)
    {
        ensure!(
            directories::is_mounted(place),
            No,
            "{place} is not mounted; wait until the group has started"
        );
        needed += directories::usage(place);
        hotspare_volume_steps::ensure_free_space(&staging(place).to_string_lossy(), needed)?;
        say!("{place} will be copied to the local disk.");
    }
    say!(
        "Failover will be paused, and these services stay down until hotspare is disabled on {me}."
    );
    if dry_run {
        return Ok(Exit::Done);
    } else if !yes {
        confirm("Continue?")?;
    }

    control::into_result(control::call(&ControlRequest::Pause { on: true })?)?;
    files::write(node::export_marker(), "", 0o644)?;
    for group in with_data {
        export(group).help(format!(
            "The volume still has the data. To start the group again, run: {UNDO}"
        ))?;
    }
    hotspare_rollout::retire::release_units(&Vec::from_iter(&groups))?;
    say!("The data is on {me}. Disable hotspare on all nodes now, and the services on all others.");
    say!("To keep the cluster instead, run: {UNDO}");
    Ok(Exit::Done)
}

/// Returns the mounts that services use. The default mount point of a state volume only holds the sources of others.
fn places(group: &Group) -> impl Iterator<Item = &Mount> {
    let is_replicated = |mount: &&Mount| {
        group
            .volumes
            .iter()
            .any(|it| it.mounts().any(|own| own == *mount))
    };
    mounts::outer(group)
        .filter(is_replicated)
        .filter(|it| !it.mount_point.starts_with("/srv/hotspare/"))
}

fn staging(place: &str) -> PathBuf {
    Path::new(place).with_added_extension("hotspare-export")
}

fn export(group: &Group) -> Result {
    let members = membership::gated(&[group])
        .into_values()
        .flatten()
        .map(|(unit, _)| unit);
    let units = Vec::from_iter(group.units.iter().cloned().chain(members));
    let running = running_with_dependents(&units);
    Job::Stop.run(&running)?;
    let copy = |mount: &Mount| {
        let copy = staging(&mount.mount_point);
        let _ = fs::remove_dir_all(&copy);
        cmd!("cp", "-aT", "--", &mount.mount_point, &copy).run()?;
        cmd!("sync", "-f", &copy).run().map(drop)
    };
    places(group)
        .try_for_each(copy)
        .inspect_err(|_| drop(Job::Start.run(&running)))?;

    // The directories leave the volume, so that they are imported again if hotspare stays or returns.
    let binds = Vec::from_iter(
        group
            .binds()
            .filter(|bind| places(group).any(|it| *it == bind.mount)),
    );
    for bind in &binds {
        Job::Stop.run(&[&bind.mount.unit()])?;
        replace(&bind.mount.mount_point)?;
    }
    if !binds.is_empty() {
        establish(
            &group.name,
            &group.volumes.iter().map(|it| it.part()).collect(),
        )?;
    }
    for bind in &binds {
        let source = fs::canonicalize(&bind.source).reading(&bind.source)?;
        set_aside(&source, "exported")?;
        directories::remove_links(&bind.source);
    }

    Job::Start.run(&[&UnitNames(group).standby()])?;
    for mount in places(group).filter(|mount| binds.iter().all(|it| it.mount != **mount)) {
        replace(&mount.mount_point)?;
    }
    hotspare_nixos_state::forget_locations(&Vec::from_iter(
        group.mounts().map(|it| it.mount_point.clone()),
    ))?;
    jobs::daemon_reload()
}

/// Puts the copy in the place of the mount point, and keeps what that has hidden.
fn replace(place: &str) -> Result {
    let is_unmounted = wait::until(UNMOUNT_TIMEOUT, 100, || !directories::is_mounted(place));
    ensure!(is_unmounted, TempFail, "{place} is still mounted");
    mount_point::release(place.as_ref())?;
    if fs::remove_dir(place).is_err() {
        set_aside(place.as_ref(), "hotspare-old")?;
    }
    fs::rename(staging(place), place).cannot(Exit::IoErr, "replace", place)?;
    process::run("sync", &["-f", place]).map(drop)
}

fn set_aside(path: &Path, suffix: &str) -> Result {
    let name = path.with_added_extension(suffix);
    let unused = hotspare_volume_steps::unused_path(&name.to_string_lossy());
    fs::rename(path, unused).cannot(Exit::IoErr, "rename", path)
}
