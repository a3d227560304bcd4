//! The local side of a group's new bind mounts: their data, their users and their import.

use hotspare_cluster::machine;
use hotspare_config::parts::{Parts, other_state_directory};
use hotspare_config::{BindMount, Group};
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_os::{mounts, process};
use hotspare_state::Spec;
use hotspare_units::unit_files::UnitFiles;
use std::path::{Path, PathBuf};

/// Returns both paths that a directory can have, depending on `DynamicUser=`.
fn paths(path: &str) -> impl Iterator<Item = PathBuf> {
    [path.to_owned()]
        .into_iter()
        .chain(other_state_directory(path))
        .map(PathBuf::from)
}

pub fn is_mounted(path: impl AsRef<Path>) -> bool {
    mounts::read().is_ok_and(|all| all.iter().any(|it| it.target == path.as_ref()))
}

/// Returns whether the volume has the directory.
pub fn exists(bind: &BindMount) -> bool {
    is_mounted(&bind.parent.mount_point) && paths(&bind.source).any(|path| path.is_dir())
}

/// Returns the local directory that the mount would hide, if it has data.
pub fn local_data(bind: &BindMount, spec: Option<&Spec>) -> Option<PathBuf> {
    paths(&bind.mount.mount_point)
        .find(|path| !path.is_symlink() && hotspare_state::has_data(path, spec))
}

/// Returns the services among `units` that use the directory. If that is unknown, all of them count, unless the
/// directory has come with a new one.
pub fn users(group: &Group, bind: &BindMount, units: &Parts, additions: &Parts) -> Parts {
    let place = &bind.mount.mount_point;
    let is_service = |unit: &&String| unit.ends_with(".service");
    let services = units.iter().filter(is_service).cloned();

    let known = Spec::installed(&group.name).map(|spec| spec.users(place));
    if let Some(known) = known {
        return services.filter(|unit| known.contains(unit)).collect();
    }
    if !additions.iter().any(|unit| is_service(&unit)) {
        return services.collect();
    }
    let unit_files = UnitFiles::system();
    services
        .filter(|unit| machine::uses(&unit_files, group, unit, place))
        .collect()
}

/// Returns the bytes that a copy of `directory` takes.
pub fn usage(directory: &str) -> u64 {
    count("-B1", directory)
}

fn count(unit: &str, directory: &str) -> u64 {
    let output = process::output("du", &["-sx", unit, "--", directory]).unwrap_or_default();
    output
        .split('\t')
        .next()
        .and_then(|it| it.parse().ok())
        .unwrap_or(0)
}

/// Removes the link that leads from one path of a directory on the volume to the other.
pub fn remove_links(source: &str) {
    for link in paths(source).filter(|it| it.is_symlink()) {
        let _ = std::fs::remove_file(link);
    }
}

/// Fails if the import of `binds` would, so that no service is stopped in vain.
pub fn check(binds: &[&BindMount], spec: Option<&Spec>) -> Result {
    let (mut needed, mut inodes) = (0, 0);
    for bind in binds {
        let root = &bind.parent.mount_point;
        ensure!(is_mounted(root), No, "{root} is not mounted");
        spec.map_or(Ok(()), |spec| {
            spec.check_new_directory(&bind.mount.mount_point)
        })?;
        let Some(local) = local_data(bind, spec) else {
            continue;
        };
        let local = local.to_string_lossy();
        spec.map_or(Ok(()), |spec| spec.check_links(&local))?;
        needed += usage(&local);
        hotspare_volume_steps::ensure_free_space(root, needed).map_err(|failure| {
            failure!(No, "cannot import {local}: {failure}; enlarge the volume")
        })?;

        // A file system that allocates its inodes on demand reports none.
        inodes += count("--inodes", &local);
        let stats = nix::sys::statvfs::statvfs(root.as_str()).reading(root)?;
        let free = stats.files_free();
        ensure!(
            stats.files() == 0 || inodes <= free,
            No,
            "cannot import {local}: {root} needs {inodes} inodes, but only {free} are free; enlarge the volume"
        );
    }
    Ok(())
}

/// Copies the local directories to the volume, or none of them. Their services run locally again after a failure, which
/// would outdate a copy.
pub fn import(binds: &[&BindMount], spec: Option<&Spec>) -> Result {
    let id_map = spec.map_or_default(Spec::id_map);
    for (done, bind) in binds.iter().enumerate() {
        let local = local_data(bind, spec);
        if let Some(local) = &local {
            say!(
                "copying {} to the volume; the original stays below the mount point",
                local.display()
            );
        }
        let local = local.unwrap_or_else(|| bind.mount.mount_point.clone().into());
        let result = hotspare_state::import(
            &local,
            bind.parent.mount_point.as_ref(),
            bind.source.as_ref(),
            &id_map.at(&bind.mount.mount_point),
        );
        if result.is_err() {
            for bind in &binds[..done] {
                std::fs::remove_dir_all(&bind.source).cannot(
                    Exit::IoErr,
                    "remove",
                    &bind.source,
                )?;
            }
            return result;
        }
    }
    Ok(())
}
