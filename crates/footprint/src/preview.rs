//! What this node can tell about a group before `setup` creates it.

use super::files::{Survey, add_roots};
use super::hints::{self, Hints};
use super::learned::{search_data, written_directories};
use super::{activity, choice, load, places};
use hotspare_checks::programs::try_new_checks;
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::{Config, Group, Node, is_own_unit};
use hotspare_local_node::{slice, units};
use hotspare_os::cmd;
use hotspare_os::{prelude::*, process};
use hotspare_remote_protocol::footprint::{Accepted, Preview};
use hotspare_units::membership;
use hotspare_volume_steps::scope::LocalScope;
use hotspare_volume_steps::service::declared_files;
use nix::unistd::User;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub fn gather(
    config: &Config,
    me: &Node,
    group: &Group,
    scope: &LocalScope,
) -> io::Result<Preview> {
    let mut preview = Preview {
        findings: hotspare_checks::preview(config, me, group),
        ..Preview::default()
    };
    if !group.candidates.contains(&me.name) {
        return Ok(preview);
    }

    let active = hotspare_local_node::active::last_applied();
    let before = active.as_ref().and_then(|it| it.group(&group.name));
    // One uplink that passes is enough.
    preview.failing_checks = try_new_checks(before, group, group.uplinks.iter());
    if preview.failing_checks.len() < group.uplinks.len() {
        preview.failing_checks.clear();
    }
    preview
        .failing_checks
        .extend(try_new_checks(before, group, group.checks.iter()));

    let loaded = LoadedUnits::query(&group.units);
    let mut members = [
        group.units.clone(),
        membership::expected(&loaded, &group.units),
    ]
    .concat();
    members.retain(|unit| {
        !unit.contains("@.") && group.replica.as_ref().is_none_or(|it| it.unit != *unit)
    });
    let mounts: Vec<&str> = group
        .mounts()
        .map(|mount| mount.mount_point.as_str())
        .collect();
    let survey = Survey::take(scope);
    let mut applications = BTreeSet::new();

    for unit in &members {
        let known = declared_files(&loaded, std::slice::from_ref(unit), &mounts);
        let hints = Hints::gather(&loaded.get(unit), known, scope, &survey)?;
        let (stored, writable) = directories(unit, &hints, scope);
        let with_unit = |path: PathBuf| (path.display().to_string(), unit.clone());
        preview.data.extend(stored.into_iter().map(with_unit));
        preview.writable.extend(writable.into_iter().map(with_unit));
        add_roots(&mut preview.roots, hints.roots);
        applications.extend(hints.applications);

        if !group.addresses.is_empty() {
            preview.warnings.extend(wildcard_warning(unit)?);
        }
    }

    let members: Vec<String> = members
        .iter()
        .map(|unit| loaded.get(unit).get("Id").to_owned())
        .collect();
    preview.sync_paths = choice::sync_paths(&preview.roots, &applications, &members, scope)?;
    let written = || preview.data.keys().chain(preview.writable.keys());
    preview
        .sync_paths
        .retain(|path| !written().any(|it| Path::new(it).starts_with(path)));
    let accepted: Accepted = load(group, "accepted")?;
    for directories in [&mut preview.data, &mut preview.writable] {
        directories.retain(|path, _| !accepted.data.contains(path));
    }
    if !mounts.is_empty() {
        preview
            .warnings
            .extend(other_users(group, &mounts, &members)?);
    }
    Ok(preview)
}

/// Returns the local directories in which `unit` has data, and those that it declares writable.
pub fn directories(unit: &str, hints: &Hints, scope: &LocalScope) -> (Vec<PathBuf>, Vec<PathBuf>) {
    let name = |path: PathBuf| places::data_directory(&path, &scope.excluded);
    let files = hints.declared.union(&hints.probable);
    let files = files.flat_map(|it| search_data(it, Duration::MAX, scope));
    let open = written_directories(unit, scope).into_iter();
    let stored = files
        .filter_map(|file| file.parent().map(PathBuf::from))
        .chain(open.map(PathBuf::from));
    let writable = hints.declared.iter().cloned();
    let writable = writable.filter(|it| !scope.excluded.iter().any(|at| at.starts_with(it)));
    (
        stored.filter_map(name).collect(),
        writable.filter_map(name).collect(),
    )
}

/// Warns of UDP sockets for which the kernel chooses the source address, unless the server does.
fn wildcard_warning(unit: &str) -> io::Result<Option<String>> {
    let listeners = activity::listeners(&slice::unit_descriptors(unit))?;
    let wildcards = listeners
        .iter()
        .filter(|it| it.protocol == "UDP" && it.address.ip().is_unspecified());
    Ok(wildcards.map(|it| it.address.port()).min().map(|port| {
        format!(
            "{unit} listens on UDP port {port} of the wildcard address, so it may reply from the node's own address, \
             which clients reject. If it does, bind it to the floating address"
        )
    }))
}

/// Lists the paths that a service names in its unit, or has open.
pub fn used_paths(service: &hotspare_bus::Unit) -> Vec<PathBuf> {
    let mut paths = hints::writable(service);
    paths.extend(hints::arguments(service));
    if service.state() == "active" {
        let open = slice::unit_descriptors(service.get("Id"));
        paths.extend(open.into_iter().map(|it| it.target));
    }
    paths
}

/// Describes the units, cron jobs and local clients outside the group that use the directories `mounts`.
fn other_users(group: &Group, mounts: &[&str], members: &[String]) -> io::Result<BTreeSet<String>> {
    let mut services =
        units::loaded_services().ok_or_else(|| io::Error::other("cannot list the services"))?;
    services.retain(|unit| !members.contains(unit) && !is_own_unit(unit));
    let loaded = LoadedUnits::query(&services);

    let mut warnings = BTreeSet::new();
    let mut warn = |user: &str, paths: Vec<PathBuf>, fix: &str| {
        for mount in mounts {
            if paths.iter().any(|path| path.starts_with(mount)) {
                warnings.insert(format!(
                    "{user} also uses {mount}, which only the primary will have. {fix}"
                ));
            }
        }
    };
    for unit in services {
        warn(
            &unit,
            used_paths(&loaded.get(&unit)),
            "Add it, or the unit that triggers it, with --unit",
        );
    }
    let target = group.unit_name("cluster-primary", "target");
    let fix = format!(
        "On every node, begin its commands with `systemctl -q is-active {target} || exit 0;`"
    );
    for file in cron_files() {
        let text = process::text(&std::fs::read(&file).unwrap_or_default());
        let mut paths = hints::paths_in(&text);
        paths.extend(
            mounts
                .iter()
                .map(PathBuf::from)
                .filter(|it| is_job_of(it, &file, &text)),
        );
        warn(&file.to_string_lossy(), paths, &fix);
    }

    for mount in mounts {
        // Sockets, pipes and sticky drop directories exist for other programs.
        let tests = "-maxdepth 2 ( -type s,p -o -type d -perm -1020 ) -print -quit";
        if cmd!("find", mount)
            .args(tests.split(' '))
            .run()
            .is_ok_and(|found| !found.trim().is_empty())
        {
            warnings.insert(format!(
                "{mount} has sockets or drop directories. Local clients that use them will fail or hang on a standby"
            ));
        }
    }
    Ok(warnings)
}

/// Checks whether a cron file is named after `directory`, or has a job of that directory's owner.
fn is_job_of(directory: &Path, file: &Path, text: &str) -> bool {
    let uid = directory.metadata().map_or(0, |it| it.uid());
    let owner = User::from_uid(uid.into())
        .ok()
        .flatten()
        .filter(|_| uid != 0);
    let jobs = text.lines().filter(|line| !line.starts_with('#'));
    let mut users = jobs.filter_map(|line| {
        line.split_whitespace()
            .nth(if line.starts_with('@') { 1 } else { 5 })
    });
    file.file_name() == directory.file_name()
        || owner
            .is_some_and(|owner| file.ends_with(&owner.name) || users.any(|it| it == owner.name))
}

fn cron_files() -> impl Iterator<Item = PathBuf> {
    let system =
        ["d", "hourly", "daily", "weekly", "monthly"].map(|name| format!("/etc/cron.{name}"));
    let directories = system
        .into_iter()
        .chain(["/var/spool/cron", "/var/spool/cron/crontabs"].map(String::from));
    directories
        .flat_map(hotspare_os::files::list)
        .chain(["/etc/crontab".into()])
        .filter(|path| path.is_file())
}
