//! Finds the versions of a service's programs.

use super::{files, places};
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::Group;
use hotspare_os::{prelude::*, process};
use hotspare_protocol::footprint::Versions;
use hotspare_units::membership;
use hotspare_volume_steps::scope::LocalScope;
use std::collections::{BTreeMap, BTreeSet};
use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::SystemTime;

/// Returns when a package was last installed or removed.
pub fn last_change() -> Option<SystemTime> {
    std::fs::metadata("/var/lib/dpkg/status")
        .ok()?
        .modified()
        .ok()
}

/// Runs dpkg-query, which is slow, once for each state of its database. Without dpkg, nothing is packaged.
fn query(arguments: Vec<String>) -> String {
    type Cache = BTreeMap<(SystemTime, Vec<String>), String>;
    static CACHE: Mutex<Cache> = Mutex::new(Cache::new());
    let Some(state) = last_change() else {
        return String::new();
    };
    let mut cache = CACHE.lock().expect("no holder panics");
    cache.retain(|(at, _), _| *at == state);
    let entry = cache
        .entry((state, arguments))
        .or_insert_with_key(|(_, arguments)| {
            let output = std::process::Command::new("dpkg-query")
                .args(arguments)
                .capture();
            output
                .map(|it| process::text(&it.stdout))
                .unwrap_or_default()
        });
    entry.clone()
}

/// Returns the installed packages, without the essential ones such as the shell.
fn packages() -> Versions {
    let format = "${Package} ${Version} ${Essential} ${db:Status-Status}\n";
    let parse = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, _, "yes", _] | [.., "config-files" | "not-installed"] => None,
        [name, version, ..] => Some((name.into(), version.into())),
        _ => None,
    };
    query(vec!["-Wf".into(), format.into()])
        .lines()
        .filter_map(parse)
        .collect()
}

fn digest(program: &Path, scope: &LocalScope) -> Option<String> {
    let is_program =
        (places::is_content(program) || program.starts_with("/usr")) && scope.is_direct(program);
    let content = is_program.then(|| files::content(program))?.ok()?;
    Some(format!("{ARCH}-{:08x}", files::digest(&content) >> 32))
}

/// Returns the packages that provide the group's units, programs and `sync-path` files, and its other programs.
pub fn of_group(group: &Group, scope: &LocalScope) -> Versions {
    let loaded = LoadedUnits::query(&group.units);
    let mut paths = BTreeSet::from_iter(group.sync_paths.clone());
    let mut programs = Vec::new();
    for name in group
        .units
        .iter()
        .chain(&membership::expected(&loaded, &group.units))
    {
        let unit = loaded.get(name);
        paths.extend(Some(unit.value::<String>("FragmentPath")).filter(|it| !it.is_empty()));
        programs.extend(
            unit.commands(&["ExecStart"])
                .iter()
                .map(|it| PathBuf::from(&it.path)),
        );
        programs.extend(std::fs::read_link(format!(
            "/proc/{}/exe",
            unit.value::<u32>("MainPID")
        )));
    }
    let programs = programs
        .iter()
        .filter(|it| it.is_absolute())
        .filter_map(|it| scope.resolve(it, &mut Vec::new()));
    let mut programs = BTreeSet::from_iter(programs.map(|it| it.display().to_string()));
    paths.extend(programs.clone());

    let owners = query(["-S".into()].into_iter().chain(paths).collect());
    let mut names = BTreeSet::new();
    for (packages, path) in owners.lines().filter_map(|line| line.split_once(": ")) {
        names.extend(packages.split(", ").filter_map(|it| it.split(':').next()));
        programs.remove(path);
    }
    let mut versions = packages();
    versions.retain(|name, _| names.contains(name.as_str()));
    programs.retain(|it| !group.syncs(it));
    versions.extend(
        programs
            .into_iter()
            .filter_map(|it| Some((it.clone(), digest(Path::new(&it), scope)?))),
    );
    versions
}

/// Describes how this node's programs differ from `theirs`.
pub fn differences(theirs: &Versions, scope: &LocalScope) -> Vec<String> {
    let own = packages();
    let compare = |(name, version): (&String, &String)| {
        match own.get(name) {
        _ if name.starts_with('/') => (version.starts_with(ARCH) && digest(Path::new(name), scope).as_ref() != Some(version))
            .then(|| format!("the program {name} differs (install the same one)")),
        Some(own) => (own != version).then(|| format!("{name} has version {own} instead of {version} (apt install {name}, on the older node)")),
        None => (!own.is_empty()).then(|| format!("{name} is not installed (apt install {name})")),
    }
    };
    theirs.iter().filter_map(compare).collect()
}
