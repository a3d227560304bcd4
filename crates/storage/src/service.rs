//! Inspects, stops and starts the units of a group on this host.

use hotspare_checks::properties::LoadedUnits;
use hotspare_config::{Group, Volume};
use hotspare_core::eligibility::Cause;
use hotspare_daemon::{Failure, identity, shell_quote};
use hotspare_local::ControlRequest;
use hotspare_node::edit::refusal;
use hotspare_node::units::{is_running, property, running_with_dependents};
use hotspare_node::{active, control, node, process};
use hotspare_remote::volume::{Account, DataFacts};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

const STOP_TIMEOUT: Duration = Duration::from_secs(600);
const PROMOTE_TIMEOUT: Duration = Duration::from_secs(30);
/// How deep configuration directories are searched. This also ends symbolic link loops.
pub const DEPTH_MAX: u8 = 6;

/// Collects the accounts and configuration files of the group's units.
pub fn inspect(group: &Group, directories: &[&str]) -> DataFacts {
    let mut facts = DataFacts {
        running: running_with_dependents(&group.units),
        ..DataFacts::default()
    };
    for unit in &group.units {
        let account = |name| Some(property(unit, name)).filter(|value| !value.is_empty());
        facts.accounts.extend(
            account("User")
                .map(Account::User)
                .into_iter()
                .chain(account("Group").map(Account::Group)),
        );
    }
    for path in declared_files(&LoadedUnits::default(), &group.units, directories) {
        digest_tree(Path::new(&path), DEPTH_MAX, &mut facts.files);
    }
    facts.files.retain(|path, _| {
        !directories
            .iter()
            .any(|dir| Path::new(path).starts_with(dir))
    });
    facts
}

/// Lists the unit files, the paths under /etc that the units refer to, and those named after a unit or a data directory.
pub fn declared_files(loaded: &LoadedUnits, units: &[String], directories: &[&str]) -> Vec<String> {
    let mut paths = Vec::new();
    for unit in units.iter().map(|unit| loaded.get(unit)) {
        paths.extend(
            unit.list(&["FragmentPath", "DropInPaths"])
                .into_iter()
                .filter(|path| !path.starts_with("/run/"))
                .map(outside_store),
        );
        let words = ["EnvironmentFiles", "ExecStart"]
            .into_iter()
            .flat_map(|key| unit.get(key).split([' ', '=', '\n']));
        paths.extend(
            words
                .filter(|path| path.starts_with("/etc/"))
                .map(str::to_owned),
        );
    }
    let names = units
        .iter()
        .filter_map(|unit| unit.split(['.', '@']).next());
    for name in names
        .chain(directories.iter().filter_map(|dir| dir.rsplit('/').next()))
        .filter(|name| !name.is_empty())
    {
        paths.extend([
            format!("/etc/{name}"),
            format!("/etc/{name}.conf"),
            format!("/etc/default/{name}"),
        ]);
    }
    paths
}

/// On NixOS, systemd reports a drop-in below the store path of the whole unit directory, which differs between hosts.
fn outside_store(path: String) -> String {
    let name = path
        .strip_prefix("/nix/store/")
        .and_then(|rest| rest.split_once("-system-units/"));
    name.map(|(_, name)| format!("/etc/systemd/system/{name}"))
        .unwrap_or(path)
}

fn digest_tree(path: &Path, depth: u8, digests: &mut BTreeMap<String, u64>) {
    if path.is_file() {
        digests.extend(
            std::fs::read(path)
                .map(|bytes| (path.display().to_string(), hotspare_core::id::fnv1a(&bytes))),
        );
    } else if depth > 0 {
        std::fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .filter(|entry| !hotspare_node::file::is_by_product(&entry.path()))
            .for_each(|entry| digest_tree(&entry.path(), depth - 1, digests));
    }
}

/// Lists the first two levels of directories below `dir`.
pub fn subdirectories(dir: &str) -> Result<Vec<String>, Failure> {
    let arguments = [
        dir,
        "-ignore_readdir_race",
        "-mindepth",
        "1",
        "-maxdepth",
        "2",
        "-type",
        "d",
    ];
    Ok(process::run("find", &arguments)?
        .lines()
        .map(str::to_owned)
        .collect())
}

/// Checks whether the last component of `path` has the short form of `host` as a word, as in `rabbit@alpha`.
pub fn is_named_after(path: &str, host: &str) -> bool {
    let words = |text: Option<&str>| {
        format!(
            " {} ",
            text.unwrap_or_default()
                .replace(|it: char| !it.is_alphanumeric(), " ")
        )
    };
    words(path.rsplit('/').next()).contains(&words(host.split('.').next()))
}

/// Looks up an account with getent, which also covers NSS modules that a static binary cannot load.
pub fn resolve_id(account: &Account) -> Option<u32> {
    let (database, name) = match account {
        Account::User(name) => ("passwd", name),
        Account::Group(name) => ("group", name),
    };
    name.parse().ok().or_else(|| {
        process::output("getent", &[database, "--", name])?
            .split(':')
            .nth(2)?
            .parse()
            .ok()
    })
}

fn systemctl(verb: &str, units: &[String]) -> Result<(), Failure> {
    if units.is_empty() {
        return Ok(());
    }
    let arguments: Vec<&str> = [verb, "--"]
        .into_iter()
        .chain(units.iter().map(String::as_str))
        .collect();
    process::run("systemctl", &arguments).map(drop)
}

/// Stops the group's units, and returns those that were running.
pub fn stop_units(group: &Group) -> Result<Vec<String>, Failure> {
    let units = running_with_dependents(&group.units);
    systemctl("stop", &units).map(|()| units)
}

/// Starts units outside a cluster.
pub fn start_units(units: &[String]) -> Result<(), Failure> {
    let _ = systemctl("reset-failed", units);
    systemctl("start", units)
}

/// Checks that units which were just started do not fail right away.
pub fn check_units(units: &[String]) -> Result<(), Failure> {
    std::thread::sleep(STABLE_TIME);
    let has_failed = |unit: &&String| {
        // A oneshot or a service that starts on demand may have exited normally.
        let may_exit =
            property(unit, "Type") == "oneshot" || !property(unit, "TriggeredBy").is_empty();
        let state = property(unit, "SubState");
        matches!(state.as_str(), "failed" | "auto-restart")
            || (state == "dead" && !may_exit)
            || !matches!(property(unit, "NRestarts").as_str(), "" | "0")
    };
    match units.iter().find(has_failed) {
        Some(unit) => Err(refusal(format!(
            "{unit} has not started again\nSee: journalctl -u {}",
            shell_quote(unit)
        ))),
        None => Ok(()),
    }
}

/// Returns the group as the active configuration defines it, if this node is a candidate.
fn own_group(name: &str) -> Option<Group> {
    let config = active::running_config().or_else(node::config)?;
    let me = &identity::this_node(&config, None).ok()?.name;
    config
        .groups_of(me)
        .find(|group| group.name == name)
        .cloned()
}

pub fn stop_group(name: &str) -> Result<(), Failure> {
    let Some(group) = own_group(name) else {
        return Ok(());
    };
    systemctl(
        "stop",
        &[
            group.unit_name("cluster-primary", "target"),
            group.unit_name("cluster-standby", "target"),
        ],
    )?;
    // The gate stops last, once it has proved that nothing of the group is left.
    let started = Instant::now();
    while is_running(&group.unit_name("cluster-lease", "service")) {
        if started.elapsed() > STOP_TIMEOUT {
            return Err(refusal(format!(
                "group {} did not stop\nSee: systemctl list-jobs",
                group.name
            )));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Fails if a stopped group would start with other volumes than the configuration has. The generator keeps the previous
/// units if it cannot load the file in time.
pub fn ensure_units_match() -> Result<(), Failure> {
    let Some((config, me)) = node::config_and_name() else {
        return Ok(());
    };
    for group in config
        .groups_of(&me)
        .filter(|group| !is_running(&group.unit_name("cluster-lease", "service")))
    {
        let loaded = property(
            &group.unit_name("cluster-primary", "target"),
            "Wants,Requires",
        );
        let loaded = loaded
            .split_whitespace()
            .filter(|unit| unit.starts_with("hotspare-volume@"));
        if loaded.map(str::to_owned).collect::<BTreeSet<_>>()
            != group.volumes.iter().map(Volume::unit).collect()
        {
            let help = "For the cause, run: hotspare events";
            return Err(refusal(format!(
                "systemd has not loaded the new units of group {}\n{help}",
                group.name
            )));
        }
    }
    Ok(())
}

/// Waits until the write protection of mount points matches the configuration. It is otherwise updated in the
/// background, which would race with renaming a directory or starting a service in it.
pub fn settle_mount_points() {
    if is_running("hotspare-leased.service") {
        // The first start may join a run that began before the last change.
        for _ in 0..2 {
            let _ = process::run("systemctl", &["start", "hotspare-reconcile.service"]);
        }
    }
}

/// Starts the group as the active configuration defines it, if this node is still a candidate.
pub fn start_group(name: &str) -> Result<(), Failure> {
    let _ = std::fs::remove_file(hotspare_local::data_change::marker(name));
    settle_mount_points();
    let Some(group) = &own_group(name) else {
        return Ok(());
    };
    let replicas = start_replicas(group);
    // Starting the standby target would demote a primary.
    if !is_running(&group.unit_name("cluster-lease", "service")) {
        systemctl("start", &[group.unit_name("cluster-standby", "target")])?;
    }
    replicas
}

/// Starts the group, and waits a while for it to have a lease holder. This is a planned start, so a backoff, a pause or the
/// limit on failovers must not delay it. The command checks the outcome, which includes a replica that fails to start.
pub fn start_primary(name: &str) -> Result<(), Failure> {
    start_group(name).unwrap_or_else(|failure| say!("{}", failure.message));
    let Some((_, me)) = node::config_and_name() else {
        return Ok(());
    };
    let started = Instant::now();
    while let Some(group) = control::group_status(name).filter(|group| group.holder.is_none())
        && started.elapsed() < PROMOTE_TIMEOUT
    {
        let mut reasons = group
            .candidates
            .iter()
            .filter(|it| it.name == me)
            .flat_map(|it| it.reasons.iter().flatten());
        if reasons.any(|reason| {
            matches!(
                reason.cause,
                Cause::Backoff | Cause::Paused | Cause::TooManyFailovers
            )
        }) {
            let _ = control::call(&ControlRequest::Switchover {
                group: name.into(),
                to: Some(me.clone()),
            });
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

pub fn start_replicas(group: &Group) -> Result<(), Failure> {
    control_replicas(
        "start",
        &group
            .volumes
            .iter()
            .map(|volume| volume.name.clone())
            .collect::<Vec<_>>(),
    )
}

pub fn control_replicas(verb: &str, volumes: &[String]) -> Result<(), Failure> {
    systemctl(
        verb,
        &volumes
            .iter()
            .map(|name| format!("hotspare-replicate@{name}.service"))
            .collect::<Vec<_>>(),
    )
}

/// How long a service must keep running to count as started.
pub const STABLE_TIME: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    #[test]
    fn a_nixos_drop_in_is_named_by_its_path_in_etc() {
        let path =
            super::outside_store("/nix/store/abc-system-units/a.service.d/overrides.conf".into());
        assert_eq!(path, "/etc/systemd/system/a.service.d/overrides.conf");
    }
}
