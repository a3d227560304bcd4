//! Tells the file systems that the cluster depends on from those that are merely mounted on its nodes.

use super::space::Mount;
use hotspare_bus::Unit;
use hotspare_checks::properties::{LoadedUnits, MANAGED, binds, directories, start_commands};
use hotspare_config::Group;
use hotspare_ipc::health::{Finding, Grade};
use hotspare_os::paths;
use hotspare_units::membership;
use std::path::{Path, PathBuf};

/// The directories that systemd and hotspare write to.
const SYSTEM: [&str; 5] = [
    "/",
    paths::RUNTIME,
    paths::STATE,
    "/var/log",
    paths::ARBITER_STATE,
];

/// Turns the critical findings of `mounts` that nothing is known to use into warnings.
pub fn demote_unused(mut found: Vec<Finding>, mounts: &[Mount], groups: &[&Group]) -> Vec<Finding> {
    let of_groups = std::cell::LazyCell::new(|| paths_of_groups(groups));
    for finding in found
        .iter_mut()
        .filter(|it| it.grade == Grade::Bad && it.group.is_none())
    {
        let is_on_it = |path: &Path| {
            let holder = mounts
                .iter()
                .map(|mount| &mount.place)
                .filter(|place| path.starts_with(place))
                .max();
            holder == Some(&finding.what)
        };
        // A service that names `/` or `/var/lib` does not use everything below it.
        let is_below = |path: &Path| {
            path.components().count() > 3 && Path::new(&finding.what).starts_with(path)
        };

        if !SYSTEM.map(Path::new).into_iter().any(is_on_it)
            && !of_groups.iter().any(|it| is_on_it(it) || is_below(it))
        {
            finding.grade = Grade::Warn;
        }
    }
    found
}

fn paths_of_groups(groups: &[&Group]) -> Vec<PathBuf> {
    let loaded = LoadedUnits::prefetch(groups);
    let mut paths = Vec::new();
    for group in groups {
        let mut units = [group.units.clone(), group.standby_units.clone()].concat();
        units.extend(group.replica.iter().map(|replica| replica.unit.clone()));
        units.extend(membership::expected(&loaded, &units));
        paths.extend(
            units
                .iter()
                .flat_map(|unit| paths_of_unit(unit, &loaded.get(unit))),
        );
        paths.extend(
            group
                .volumes
                .iter()
                .flat_map(|it| it.backings.values())
                .map(|it| PathBuf::from(&it.path)),
        );
    }
    paths.iter().filter_map(|path| resolve(path)).collect()
}

/// Returns `None` if `path` does not exist. The monitor may lack the permission to find out.
fn resolve(path: &Path) -> Option<PathBuf> {
    path.try_exists()
        .unwrap_or(true)
        .then(|| path.canonicalize().unwrap_or_else(|_| path.into()))
}

/// Returns the paths that a unit names, and the conventional directories for its name and its user.
fn paths_of_unit(unit: &str, properties: &Unit) -> Vec<PathBuf> {
    let mut words = properties.list(&["ReadWritePaths", "RequiresMountsFor", "Environment"]);
    words.push(properties.value("WorkingDirectory"));
    for bind in binds(properties).into_iter().filter(|it| it.is_writable) {
        words.extend([bind.source, bind.destination]);
    }
    words.extend(
        start_commands(properties)
            .join(" ")
            .split_whitespace()
            .map(String::from),
    );
    for (key, base) in MANAGED {
        words.extend(directories(properties, key, base));
    }
    let mut paths: Vec<PathBuf> = words
        .iter()
        .flat_map(|word| word.split(':'))
        .filter_map(|word| Some(word[word.find('/')?..].into()))
        .collect();

    let stem = unit.split(['.', '@']).next().unwrap_or(unit);
    for base in MANAGED
        .map(|(_, base)| base)
        .into_iter()
        .chain(["/var/spool", "/srv"])
    {
        let names = properties.get("User").split_whitespace().chain([stem]);
        paths.extend(names.map(|name| Path::new(base).join(name)));
    }
    paths
}
