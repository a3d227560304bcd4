//! The local side of a group's new bind mounts: their data and their users.

use hotspare_config::parts::{Parts, other_state_directory};
use hotspare_config::{BindMount, Group};
use hotspare_nixos_state::Spec;
use hotspare_os::{mounts, process};
use hotspare_rollout::machine;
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
        .find(|path| !path.is_symlink() && hotspare_nixos_state::has_data(path, spec))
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

pub fn count(unit: &str, directory: &str) -> u64 {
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
