//! Judges the containers, virtual machines and login sessions of a running unit by the cgroups that they are in.

use super::{CommandLine, SCRIPT_DEPTH, with_scripts};
use crate::properties::{LoadedUnits, start_commands};
use hotspare_bus::Unit;
use hotspare_config::Group;
use hotspare_daemon::cgroup;
use hotspare_os::known_services::WORKLOADS;
use hotspare_os::{files, procfs};
use hotspare_units::membership;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// A unit can become active this many microseconds before its workload starts.
const START_DELAY: u64 = 10_000_000;
/// Until this many microseconds after the boot, unrelated workloads start too.
const BOOT_TIME: u64 = 120_000_000;
const MICROSECONDS_PER_TICK: u64 = 10_000;
/// How the cgroup of a session of `su` or `runuser` begins.
const SESSION: &str = "session-c";

/// Describes a workload of the running `group` that is outside its slice.
pub fn find_escape(group: &Group) -> Option<String> {
    let loaded = LoadedUnits::query(&group.units);
    let slice = format!("cluster-{}.slice", group.name);
    let members = membership::expected(&loaded, &group.units);
    let mut units = group.units.iter().chain(&members);
    units.find_map(|name| escape_of(name, &loaded.get(name), &slice))
}

fn escape_of(name: &str, unit: &Unit, slice: &str) -> Option<String> {
    let commands = start_commands(unit);
    let commands = commands
        .iter()
        .flat_map(|it| with_scripts(it, SCRIPT_DEPTH));
    let commands = Vec::from_iter(commands.filter(|_| unit.state() == "active"));
    let lines = commands.iter().map(|it| CommandLine::parse(it));
    let lines = Vec::from_iter(lines.filter(|it| !it.stays_in(slice)));
    let began: u64 = unit.value("InactiveExitTimestampMonotonic");
    let start = began..=unit.value::<u64>("ActiveEnterTimestampMonotonic") + START_DELAY;

    WORKLOADS.iter().find_map(|(programs, verbs, prefix, fix)| {
        let has = |line: &CommandLine, words: &str| line.has(&Vec::from_iter(words.split(' ')));
        lines
            .iter()
            .find(|it| has(it, programs) && has(it, verbs))?;
        let mut all = Vec::new();
        collect(cgroup::root(), prefix, &mut all);
        let all = Vec::from_iter(
            all.into_iter()
                .filter_map(|it| Some((start_time(&it)?, it))),
        );
        let escaped = escaped(
            &all,
            &cgroup::slice_directory(slice),
            &start,
            *prefix == SESSION,
        )?;
        let place = escaped.file_name()?.to_string_lossy();
        let fix = fix.replace("SLICE", slice);
        Some(format!(
            "{name} runs {place:.24} outside the gate, so it can run on two nodes ({fix})"
        ))
    })
}

/// Lists the cgroups below `directory` whose names begin with `prefix`.
fn collect(directory: &Path, prefix: &str, found: &mut Vec<PathBuf>) {
    for path in files::list(directory).filter(|it| it.is_dir()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        match name.starts_with(prefix) && !name.ends_with(".slice") && !name.ends_with(".service") {
            true => found.push(path),
            false => collect(&path, prefix, found),
        }
    }
}

/// Returns when the oldest process of a cgroup has started.
fn start_time(directory: &Path) -> Option<u64> {
    let processes = cgroup::processes(directory).into_iter();
    let oldest = processes.filter_map(procfs::start_time).min()?;
    Some(u64::try_from(oldest.as_micros()).ok()? + MICROSECONDS_PER_TICK)
}

/// Returns one of `all` workloads that is in no group's slice, and that has started with the unit. A container can be
/// older, because its engine restarts it. It then counts if the unit's `slice` has none.
fn escaped<'a>(
    all: &'a [(u64, PathBuf)],
    slice: &Path,
    start: &RangeInclusive<u64>,
    is_session: bool,
) -> Option<&'a PathBuf> {
    let groups = cgroup::slice_directory("cluster.slice");
    let outside = || all.iter().filter(|(_, it)| !it.starts_with(&groups));
    let has_own = all.iter().any(|(_, it)| it.starts_with(slice));
    let is_telling = !has_own || *start.start() > BOOT_TIME;
    let started = outside().find(|(at, _)| is_telling && start.contains(at));
    let older = outside().next().filter(|_| !has_own && !is_session);
    started.or(older).map(|(_, path)| path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_has_escaped_if_it_started_with_the_unit_or_the_slice_has_none() {
        let slice = cgroup::slice_directory("cluster-web.slice");
        let [own, other, outside] = ["cluster-web.slice", "cluster-db.slice", "system.slice"]
            .map(|it| cgroup::slice_directory(it).join("docker-1.scope"));
        let late = 2 * BOOT_TIME;
        for (workloads, began, is_session, expected) in [
            (vec![(late, &own), (1, &outside)], late, false, false),
            (vec![(late, &own), (late, &outside)], late, false, true),
            (vec![(1, &own), (1, &outside)], 1, false, false),
            (vec![(late, &other), (1, &outside)], late, false, true),
            (vec![(late, &other)], late, false, false),
            (vec![(1, &outside)], late, true, false),
            (vec![(1, &outside)], 1, true, true),
        ] {
            let all = Vec::from_iter(workloads.iter().map(|(at, it)| (*at, (*it).clone())));
            let found = escaped(&all, &slice, &(began..=began + 1), is_session);
            assert_eq!(found.is_some(), expected, "{all:?}");
        }
    }
}
