//! Finds the versions of a service's programs.

use super::{files, places};
use hotspare_bus::Unit;
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::Group;
use hotspare_os::{prelude::*, process};
use hotspare_remote_protocol::footprint::Versions;
use hotspare_units::membership;
use hotspare_volume_steps::scope::LocalScope;
use std::collections::{BTreeMap, BTreeSet};
use std::env::consts::ARCH;
use std::io;
use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::sync::Mutex;
use std::time::SystemTime;

/// Returns when a package was last installed or removed. While dpkg runs, it writes only to its journal.
pub fn last_change() -> Option<SystemTime> {
    let modified = |path| std::fs::metadata(path).ok()?.modified().ok();
    modified("/var/lib/dpkg/status").max(modified("/var/lib/dpkg/updates"))
}

/// Runs dpkg-query, which is slow, once for each state of its database. Without dpkg, nothing is packaged.
fn query(arguments: Vec<String>) -> io::Result<String> {
    type Cache = BTreeMap<(SystemTime, Vec<String>), String>;
    static CACHE: Mutex<Cache> = Mutex::new(Cache::new());
    let (Some(state), Some(program)) = (last_change(), process::find("dpkg-query")) else {
        return Ok(String::new());
    };
    let mut cache = CACHE.lock().expect("no holder panics");
    cache.retain(|(at, _), _| *at == state);
    let key = (state, arguments);
    if let Some(known) = cache.get(&key) {
        return Ok(known.clone());
    }
    let output = Command::new(program).args(&key.1).capture()?;
    // Status 1 means that a path belongs to no package.
    if !matches!(output.status.code(), Some(0 | 1)) {
        let cause = process::one_line(&process::text(&output.stderr));
        return Err(io::Error::other(format!("dpkg-query failed: {cause}")));
    }
    Ok(cache
        .entry(key)
        .or_insert(process::text(&output.stdout))
        .clone())
}

/// Returns the installed packages, without the essential ones such as the shell.
pub fn packages() -> io::Result<Versions> {
    let format = "${Package} ${Version} ${Essential} ${db:Status-Status}\n";
    let parse = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, _, "yes", _] | [.., "config-files" | "not-installed"] => None,
        [name, version, ..] => Some((name.into(), version.into())),
        _ => None,
    };
    let lines = query(vec!["-Wf".into(), format.into()])?;
    Ok(lines.lines().filter_map(parse).collect())
}

/// Returns the packages that provide any of `paths`.
pub fn owners<'a>(paths: impl IntoIterator<Item = &'a str>) -> io::Result<BTreeSet<String>> {
    let mut arguments = vec!["-S".to_owned()];
    arguments.extend(
        paths
            .into_iter()
            .filter(|it| !it.is_empty())
            .map(String::from),
    );
    let found = if arguments.len() > 1 {
        query(arguments)?
    } else {
        String::new()
    };
    let lists = found
        .lines()
        .filter_map(|line| Some(line.split_once(": ")?.0));
    Ok(lists
        .flat_map(|it| it.split(", "))
        .map(String::from)
        .collect())
}

fn digest(program: &Path, scope: &LocalScope) -> Option<String> {
    let is_program =
        (places::is_content(program) || program.starts_with("/usr")) && scope.is_direct(program);
    let content = is_program.then(|| files::content(program))?.ok()?;
    Some(format!("{ARCH}-{:08x}", files::digest(&content) >> 32))
}

/// Returns the group's listed units and their expected members.
pub fn units(group: &Group) -> Vec<Rc<Unit>> {
    let loaded = LoadedUnits::query(&group.units);
    let members = membership::expected(&loaded, &group.units);
    let names = group.units.iter().chain(&members);
    names.map(|name| loaded.get(name)).collect()
}

fn resolve(program: &Path, scope: &LocalScope) -> Option<String> {
    if !program.is_absolute() {
        return None;
    }
    let real = scope.resolve(program, &mut Vec::new())?;
    Some(real.display().to_string())
}

fn started_by(units: &[Rc<Unit>], scope: &LocalScope) -> BTreeSet<String> {
    let commands = units.iter().flat_map(|unit| unit.commands(&["ExecStart"]));
    commands
        .filter_map(|command| resolve(Path::new(&command.path), scope))
        .collect()
}

/// Returns the programs that the group's units start.
pub fn programs(group: &Group, scope: &LocalScope) -> BTreeSet<String> {
    started_by(&units(group), scope)
}

/// Returns the packages that provide the group's units, programs and `sync-path` files, and its other programs.
pub fn of_group(group: &Group, scope: &LocalScope) -> io::Result<Versions> {
    let units = units(group);
    let mut programs = started_by(&units, scope);
    let mut paths = BTreeSet::from_iter(group.sync_paths.clone());
    for unit in &units {
        paths.insert(unit.value("FragmentPath"));
        let pid: u32 = unit.value("MainPID");
        if let Ok(running) = std::fs::read_link(format!("/proc/{pid}/exe")) {
            programs.extend(resolve(&running, scope));
        }
    }
    paths.extend(programs.clone());
    paths.remove("");
    if paths.is_empty() {
        return Ok(Versions::new());
    }

    let owners = query(["-S".into()].into_iter().chain(paths).collect())?;
    let mut names = BTreeSet::new();
    for (packages, path) in owners.lines().filter_map(|line| line.split_once(": ")) {
        names.extend(packages.split(", ").filter_map(|it| it.split(':').next()));
        programs.remove(path);
    }
    let mut versions = packages()?;
    versions.retain(|name, _| names.contains(name.as_str()));
    programs.retain(|it| !group.syncs(it));
    versions.extend(
        programs
            .into_iter()
            .filter_map(|it| Some((it.clone(), digest(Path::new(&it), scope)?))),
    );
    Ok(versions)
}

/// Describes how this node's programs differ from `theirs`.
pub fn differences(theirs: &Versions, scope: &LocalScope) -> io::Result<Vec<String>> {
    let own = packages()?;
    let compare = |(name, version): (&String, &String)| {
        match own.get(name) {
        _ if name.starts_with('/') && scope.contains(Path::new(name)) && !Path::new(name).exists() => {
            Some(format!("the program {name} is missing (install it, or copy it with rsync -aR)"))
        }
        _ if name.starts_with('/') => (version.starts_with(ARCH) && digest(Path::new(name), scope).as_ref() != Some(version))
            .then(|| format!("the program {name} differs (install the same one)")),
        Some(own) => (own != version).then(|| format!("{name} has version {own} instead of {version} (apt install {name}, on the older node)")),
        None => (!own.is_empty()).then(|| format!("{name} is not installed (apt install {name})")),
    }
    };
    Ok(theirs.iter().filter_map(compare).collect())
}
