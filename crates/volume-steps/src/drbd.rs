//! Turns the disk of a DRBD resource into a replica, and back. Only the metadata changes.

use crate::context::LocalVolume;
use crate::{disk, probe};
use hotspare_backing::offline;
use hotspare_os::prelude::*;
use hotspare_os::{files, process};
use hotspare_protocol::adoption::{DrbdMount, DrbdResource, DrbdStep};
use std::path::Path;

const IN_SYNC: &str = "UpToDate/UpToDate";

fn drbdadm(verb: &str, resource: &str) -> Result<String> {
    let program =
        process::find_tool("drbdadm").context(Exit::Unavailable, "drbdadm is not installed")?;
    Ok(std::process::Command::new(program)
        .args(verb.split(' '))
        .arg(resource)
        .run()?
        .trim()
        .into())
}

fn names() -> Vec<String> {
    let listed = drbdadm("sh-resource", "all").unwrap_or_default();
    listed.split_whitespace().map(String::from).collect()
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
    let mut found = Vec::new();
    for name in names() {
        let role = drbdadm("role", &name).unwrap_or_default();
        if !role.starts_with("Primary") && !role.starts_with("Secondary") {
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
        } else if state != IN_SYNC {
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
            has_room: disk_bytes > 0
                && probe::capacity(&device).is_ok_and(|it| it <= offline::data_bytes(disk_bytes)),
            is_primary: role.starts_with("Primary"),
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
        DrbdStep::Release(DrbdResource { name, device, .. }) => {
            process::run("umount", &[device])?;
            ensure!(
                drbdadm("dstate", name)? == IN_SYNC,
                No,
                "the disks of {name} are no longer both up to date"
            );
            drbdadm("down", name).map(drop)
        }
        DrbdStep::Convert { first } => convert(local, *first),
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

fn convert(local: &LocalVolume, first: bool) -> Result {
    let path = local.backing()?;
    let all = names();
    let name = all
        .iter()
        .find(|name| drbdadm("sh-ll-dev", name).is_ok_and(|disk| disk == path));
    // A replica beside valid metadata of DRBD is left from an earlier adoption.
    let is_drbd = name.is_some_and(|name| drbdadm("get-gi", name).is_ok());
    if !is_drbd && probe::survey(local)?.replica.is_some() {
        return Ok(());
    }
    let name = name.ok_or_else(|| failure!(No, "{path} belongs to no DRBD resource"))?;
    ensure!(
        !drbdadm("role", name).is_ok_and(|role| role.starts_with("Primary")),
        No,
        "{name} has been promoted again, so it may have writes that the volume lacks",
        help = "Save them, and run: drbdadm secondary {name}"
    );

    if is_drbd {
        drbdadm("down", name)?;
        drbdadm("-- --force wipe-md", name)?;
    }
    if first {
        return local.create_replica(&["--first", "--again"]);
    }
    disk::erase(local, &["--destroy", "last-copy"])
}
