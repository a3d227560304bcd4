//! The node side of cluster-wide volume commands: disks, directories and units on this host.

mod accounts;
pub mod backup;
pub mod backup_series;
mod comparison;
mod context;
pub mod directories;
mod directory;
mod disk;
pub mod drbd;
mod export;
mod image;
pub mod new_accounts;
pub mod ownership;
mod probe;
mod rsync;
mod sandbox;
pub mod scope;
pub mod service;
mod tree;
mod writers;

pub use directory::ensure_rsync;
pub use disk::{
    allocate, allocated, ensure_free_space, ensure_persistent, keep_mounts_private, unused_path,
};
pub use rsync::DirectoryCopy;

use context::LocalVolume;
use hotspare_bus::jobs::Job;
use hotspare_daemon::say;
use hotspare_local_node::{active, control};
use hotspare_os::prelude::*;
use hotspare_remote_protocol::adoption::DrbdStep;
use hotspare_remote_protocol::volume::{DiskIdentity, VolumeAction, VolumeState};
use serde_json::{Value, json};

/// Runs one step for the volume `name` of the configuration `text`, and returns its result as JSON.
pub fn handle(
    text: &str,
    name: &str,
    action: VolumeAction,
    disk: Option<DiskIdentity>,
) -> Result<String> {
    run(&LocalVolume::new(text, name, disk)?, action).map(|value| value.to_string())
}

fn run(local: &LocalVolume, action: VolumeAction) -> Result<Value> {
    use VolumeAction::*;

    let _lock = (!matches!(action, State | Survey))
        .then(|| local.lock())
        .transpose()?;
    // A boot, a push or an upgrade can start the daemon at any time.
    let needs_hold = match &action {
        Drbd { step } => !matches!(step, DrbdStep::Check(_)),
        SetAside | SaveImage { .. } | WriteImage { .. } | RevertImage { .. } => true,
        _ => false,
    };
    let _hold = needs_hold.then(|| local.hold_replica()).transpose()?;

    match action {
        State => return Ok(json!(state(local))),
        Survey => return Ok(json!(probe::survey(local)?)),
        CheckImage { image } => return Ok(json!(image::check(local, &image)?)),
        ChooseImagePath { directory } => {
            return Ok(json!(image::choose_path(local, &directory)?));
        }
        InspectData { source } => {
            return Ok(json!(directory::inspect(local, source)?));
        }
        FindMissing { files } => return Ok(json!(comparison::find_missing(files))),
        ListAccounts => return Ok(json!(directory::accounts_in_use(local)?)),
        ResolveIds { accounts } => {
            return Ok(accounts.iter().map(service::resolve_id).collect());
        }
        AlignIds { ids, dry_run } => {
            return Ok(json!(accounts::align(&local.group, &ids, dry_run)?));
        }
        CheckDisk { size, overwrite } => {
            return Ok(json!(disk::check(local, size, overwrite)?));
        }
        Import(pass) => return Ok(json!(directory::import(local, pass)?)),
        Export(pass) => return Ok(json!(export::copy(local, pass)?)),
        SetAside => return Ok(json!(directory::end_migration(local)?)),
        StopUnits => return Ok(json!(service::stop_units(&local.group)?)),
        Resize => return Ok(json!(disk::resize(local)?)),
        Create {
            size,
            overwrite,
            migration,
        } => disk::create(local, size, overwrite, migration)?,
        CheckExport => export::check(local)?,
        Readopt => {
            probe::verify(local).and_then(|_| local.create_replica(&["--first", "--again"]))?
        }
        ClearMountPoints => export::clear_mount_points(local)?,
        Reclaim => export::reclaim(local)?,
        CheckExportUnchanged => export::ensure_unchanged(local)?,
        CancelExport => export::cancel(local)?,
        StopGroup => service::stop_group(&local.group.name)?,
        StartGroup => service::start_group(&local.group.name)?,
        StartUnits { units } => {
            service::start_units(&units).and_then(|()| service::check_units(&units))?
        }
        StopReplicas { volumes } => service::control_replicas(Job::Stop, &volumes)?,
        StartReplicas => service::start_replicas(&local.group)?,
        Extend { size, dry_run } => disk::extend(local, size, dry_run)?,
        Trim => disk::trim(local).unwrap_or_else(|failure| {
            say!("the initial sync includes the free space: {failure}");
        }),
        SaveImage { image } => image::save(local, &image)?,
        WriteImage {
            image,
            dry_run: true,
            ..
        } => drop(image::check(local, &image)?),
        WriteImage { image, id, .. } => image::write(local, &image, id.as_deref())?,
        RevertImage { saved } => image::revert(local, saved.as_deref())?,
        Drbd { step } => drbd::run(local, &step)?,
        EndRestore => local.set_restoring(None)?,
    }
    Ok(Value::Null)
}

fn state(local: &LocalVolume) -> VolumeState {
    let status = control::status(control::call);
    VolumeState {
        configured: local.is_configured(),
        migration: local.marker().map(|marker| marker.role),
        restoring: local.restoring(),
        repairing: hotspare_ipc::gate_files::file(&local.group.name, "maintenance").exists(),
        paused: (status.iter().flat_map(|it| &it.groups))
            .any(|it| it.name == local.group.name && it.paused),
        group: status.and_then(|status| {
            status
                .groups
                .into_iter()
                .find(|group| group.name == local.group.name)
        }),
        generation: recorded_generation(&local.group.name),
        capacity: local.backing().and_then(probe::capacity).ok(),
        replica: control::volume_status(&local.volume.name).ok(),
    }
}

fn recorded_generation(group: &str) -> Option<(u64, String)> {
    let record = active::voter_status()?.group(group)?.record()?.clone();
    Some((record.epoch, record.generation?))
}
