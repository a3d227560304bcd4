//! Turns the disk of a DRBD resource into a replica, and back. Only the metadata changes.

use crate::context::LocalVolume;
use crate::{disk, probe, sandbox};
use hotspare_backing::external::ExternalMetadata;
use hotspare_backing::offline;
use hotspare_local_node::control;
use hotspare_os::prelude::*;
use hotspare_os::{files, process, wait};
use hotspare_remote_protocol::adoption::{DrbdMount, DrbdResource, DrbdStep};
use std::path::Path;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs `drbdadm` with a verb and a resource, which may be empty.
type Drbdadm<'a> = &'a dyn Fn(&str, &str) -> Result<String>;

fn drbdadm(verb: &str, resource: &str) -> Result<String> {
    let program =
        process::find_tool("drbdadm").context(Exit::Unavailable, "drbdadm is not installed")?;
    Ok(std::process::Command::new(program)
        .args(verb.split(' '))
        .args(resource.split_whitespace())
        .run()?
        .trim()
        .into())
}

/// Checks whether the disk `states` are those of two up-to-date replicas. A tiebreaker of DRBD 9 has no disk.
fn is_in_sync(states: &str) -> bool {
    let mut states = Vec::from_iter(states.split(['/', '\n']).map(str::trim));
    let is_local_current = states.first() == Some(&"UpToDate");
    states.retain(|it| *it != "Diskless");
    is_local_current && states == ["UpToDate"; 2]
}

fn names(drbdadm: Drbdadm<'_>) -> Result<Vec<String>> {
    // Unlike `sh-resource all`, this succeeds if there are none.
    let listed = drbdadm("sh-resources", "")
        .help("Correct DRBD's configuration, and repeat the command.")?;
    Ok(listed.split_whitespace().map(String::from).collect())
}

#[derive(PartialEq)]
enum Role {
    Primary,
    Secondary,
    Down,
}

fn role(drbdadm: Drbdadm<'_>, name: &str) -> Result<Role> {
    let devices = drbdadm("sh-dev", name)?;
    match drbdadm("role", name) {
        Ok(role) if role.starts_with("Primary") => Ok(Role::Primary),
        Ok(role) if role.starts_with("Secondary") => Ok(Role::Secondary),
        // The query also fails for a resource that is down, but that has no device.
        Err(failure) if devices.lines().any(|it| Path::new(it).exists()) => Err(failure),
        _ => Ok(Role::Down),
    }
}

/// Checks whether the content of a primary's `device` is known to end before a replica's internal metadata.
fn has_room(device: &str, disk_bytes: u64) -> Result<bool> {
    let room = offline::data_bytes(disk_bytes);
    let head = probe::head(device, offline::PROBE_LEN)?;
    let fits = |signature: &offline::Signature| signature.end(&head).is_some_and(|end| end <= room);
    Ok(probe::capacity(device)? <= room && offline::scan(Path::new(device))?.iter().all(fits))
}

/// Lists the mounts of `device` in the `table` of the kernel or in fstab.
fn mounts(table: &str, device: &str) -> Vec<DrbdMount> {
    let listed = process::output("findmnt", &[table, "--json", "--list", "--source", device]);
    let parse = |text: String| {
        let mut all: serde_json::Value = serde_json::from_str(&text).ok()?;
        serde_json::from_value(all["filesystems"].take()).ok()
    };
    listed.and_then(parse).unwrap_or_default()
}

/// Describes the resources that are up.
pub fn resources() -> Result<Vec<DrbdResource>> {
    if process::find_tool("drbdadm").is_none() {
        return Ok(Vec::new());
    }
    describe_resources(&drbdadm)
}

fn describe_resources(drbdadm: Drbdadm<'_>) -> Result<Vec<DrbdResource>> {
    let mut found = Vec::new();
    for name in names(drbdadm)? {
        let role = role(drbdadm, &name)?;
        if role == Role::Down {
            continue;
        }
        let first = |verb| {
            drbdadm(verb, &name).map(|all| all.lines().next().unwrap_or_default().to_owned())
        };
        let device = first("sh-dev")?;
        let disk = first("sh-ll-dev")?;
        let state = drbdadm("dstate", &name)?;
        let mut mounted = mounts("--kernel", &device);
        let obstacle = if drbdadm("sh-dev", &name)? != device {
            Some("has several volumes; move its data with --data instead".into())
        } else if !is_in_sync(&state) {
            Some(format!(
                "has the disk states {state}; wait until both disks are up to date"
            ))
        } else if mounted.len() > 1 {
            Some("is mounted several times; unmount all but one, and add `bind` lines later".into())
        } else {
            mounts("--fstab", &device)
                .pop()
                .map(|_| "is in /etc/fstab; remove that line".into())
        };

        let disk_bytes = probe::capacity(&disk).unwrap_or(0);
        found.push(DrbdResource {
            // A secondary cannot be read, and external metadata suits any content.
            has_room: has_room(&device, disk_bytes).unwrap_or(false),
            is_primary: role == Role::Primary,
            mount: mounted.pop(),
            name,
            device,
            disk,
            disk_bytes,
            obstacle,
        });
    }
    Ok(found)
}

pub(crate) fn run(local: &LocalVolume, step: &DrbdStep) -> Result {
    match step {
        DrbdStep::Check(resource) => {
            drbdadm("get-gi", &resource.name)?;
            check_replica(local)
        }
        DrbdStep::Release(DrbdResource { name, device, .. }) => {
            process::run("umount", &[device])?;
            ensure!(
                is_in_sync(&drbdadm("dstate", name)?),
                No,
                "the disks of {name} are no longer both up to date"
            );
            drbdadm("down", name).map(drop)
        }
        DrbdStep::Convert { first } => convert(&drbdadm, local, *first),
        DrbdStep::Recreate(DrbdResource {
            name,
            disk,
            is_primary,
            ..
        }) => {
            drbdadm("down", name)?;
            match &local.place()?.metadata {
                Some(file) => files::remove(file).writing(file)?,
                None if *is_primary => {
                    offline::erase_metadata(Path::new(disk), &local.volume.name).writing(disk)?
                }
                None => {}
            }
            drbdadm("create-md --force", name)?;
            drbdadm("up", name)?;
            if *is_primary {
                await_peer(name);
                drbdadm("primary --force", name)?;
            }
            Ok(())
        }
        DrbdStep::Resume(DrbdResource {
            name,
            device,
            mount,
            ..
        }) => {
            drbdadm("adjust", name)?;
            await_peer(name);
            drbdadm("primary", name)?;
            if let Some(it) = mount
                .as_ref()
                .filter(|_| mounts("--kernel", device).is_empty())
            {
                process::run(
                    "mount",
                    &["-t", &it.fstype, "-o", &it.options, device, &it.target],
                )?;
            }
            Ok(())
        }
    }
}

/// Gives the peer time to connect. With a fencing policy, a promotion would otherwise try to fence it.
fn await_peer(name: &str) {
    let is_connected = |state: &str| {
        ![
            "Connecting",
            "WFConnection",
            "WFReportParams",
            "Unconnected",
        ]
        .contains(&state)
    };
    let _ = wait::until(CONNECT_TIMEOUT, 200, || {
        drbdadm("cstate", name).is_ok_and(|it| it.lines().any(is_connected))
    });
}

/// Fails if a replica could not be created on the disk, or be opened by its daemon. DRBD may still be using the disk.
fn check_replica(local: &LocalVolume) -> Result {
    let place = local.place()?;
    let path = local.backing()?;
    probe::survey(local)?;
    probe::ensure_no_writer(path)?;
    if let Some(file) = &place.metadata {
        ExternalMetadata::open(file, &place.path).annotate(|failure| failure.help = None).help(
            "The disk has no room for internal metadata. Correct this, or copy the data to a new volume with --data and without --adopt.",
        )?;
        let total = probe::capacity(path)?;
        let name = &file.display().to_string();
        disk::ensure_persistent(name)?;
        disk::ensure_free_space(name, total - offline::data_bytes(total))?;
        sandbox::ensure_writable(&local.volume.name, file)?;
    }
    sandbox::ensure_writable(&local.volume.name, &place.path)
}

fn resource_on(drbdadm: Drbdadm<'_>, disk: &str) -> Result<Option<String>> {
    for name in names(drbdadm)? {
        if drbdadm("sh-ll-dev", &name)? == disk {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

fn has_metadata(drbdadm: Drbdadm<'_>, name: &str) -> Result<bool> {
    let Err(failure) = drbdadm("get-gi", name) else {
        return Ok(true);
    };
    // Only `dump-md` tells missing metadata from other causes.
    match drbdadm("dump-md", name) {
        Err(cause) if cause.message.contains("No valid meta data found") => Ok(false),
        _ => Err(failure),
    }
}

fn convert(drbdadm: Drbdadm<'_>, local: &LocalVolume, first: bool) -> Result {
    let path = local.backing()?;
    let name = resource_on(drbdadm, path)?;
    // DRBD's tools cannot open a disk that the replica's daemon is already using.
    let is_served = control::volume_status(&local.volume.name).is_ok()
        && probe::ensure_no_writer(path).is_err();
    // A replica beside valid metadata of DRBD is left from an earlier adoption.
    let is_drbd = match &name {
        Some(name) if !is_served => has_metadata(drbdadm, name)?,
        _ => false,
    };
    if !is_drbd && probe::survey(local)?.replica.is_some() {
        return Ok(());
    }
    let name = &name.ok_or_else(|| failure!(No, "{path} belongs to no DRBD resource"))?;
    ensure!(
        role(drbdadm, name)? != Role::Primary,
        No,
        "{name} has been promoted again, so it may have writes that the volume lacks",
        help = "Save them, and run: drbdadm secondary {name}"
    );

    if is_drbd {
        check_replica(local)?; // An interrupted adoption may be repeated much later.
        drbdadm("down", name)?;
        drbdadm("-- --force wipe-md", name)?;
    }
    if first {
        return local.create_replica(&["--first", "--again"]);
    }
    disk::erase(local, &["--destroy", "last-copy"])
}

#[cfg(test)]
mod tests;
