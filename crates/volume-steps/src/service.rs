//! Inspects, stops and starts the units of a group on this host.

use super::tree;
use hotspare_bus::Unit;
use hotspare_bus::jobs::{self, Job};
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::{Group, Volume};
use hotspare_core::eligibility::Cause;
use hotspare_daemon::say;
use hotspare_daemon::{identity, shell_quote};
use hotspare_ipc::ControlRequest;
use hotspare_local_node::units::{is_running, running_with_dependents};
use hotspare_local_node::{control, node};
use hotspare_os::prelude::*;
use hotspare_os::{files, process, wait};
use hotspare_remote_protocol::volume::{Account, DataFacts};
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
        accounts: named_accounts(group),
        ..DataFacts::default()
    };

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

/// Returns the accounts that the group's units, and the jobs of its timers, are set to run as.
pub fn named_accounts(group: &Group) -> BTreeSet<Account> {
    let loaded = LoadedUnits::query(&group.units);
    let jobs = group
        .units
        .iter()
        .flat_map(|it| loaded.get(it).list(&["Triggers"]));
    let mut accounts = BTreeSet::new();
    for unit in jobs.chain(group.units.clone()).map(|it| loaded.get(&it)) {
        let account = |key| Some(unit.value::<String>(key)).filter(|name| !name.is_empty());
        accounts.extend(account("User").map(Account::User));
        accounts.extend(account("Group").map(Account::Group));
    }
    accounts
}

/// Lists the unit files, the paths under /etc that the units refer to, and those named after a unit or a data directory.
pub fn declared_files(loaded: &LoadedUnits, units: &[String], directories: &[&str]) -> Vec<String> {
    let mut paths = Vec::new();
    for unit in units.iter().map(|unit| loaded.get(unit)) {
        paths.extend(
            [unit.value::<String>("FragmentPath")]
                .into_iter()
                .chain(unit.list(&["DropInPaths"]))
                .filter(|path| !path.is_empty() && !path.starts_with("/run/"))
                .filter(|path| !path.ends_with(hotspare_os::unit_block::NAME))
                .map(outside_store),
        );

        let environment: Vec<(String, bool)> = unit.value("EnvironmentFiles");
        let commands = unit.commands(&["ExecStart"]);
        let arguments = commands
            .iter()
            .flat_map(|it| [&it.path].into_iter().chain(&it.argv));
        let words = environment
            .iter()
            .map(|(path, _)| path)
            .chain(arguments)
            .flat_map(|text| {
                text.split([' ', '=', '\n'])
                    .chain(text.contains(' ').then_some(text.as_str()))
            });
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
        files::list(path)
            .filter(|entry| !hotspare_local_node::file::is_by_product(entry))
            .for_each(|entry| digest_tree(&entry, depth - 1, digests));
    }
}

/// Lists the first two levels of directories below `dir`.
pub fn subdirectories(dir: &str) -> Result<Vec<String>> {
    Ok(tree::find(dir, "-mindepth 1 -maxdepth 2 -type d")?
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

/// Stops the group's units in reverse order, and returns those that were running. Outside the group, systemd does not
/// know that order.
pub fn stop_units(group: &Group) -> Result<Vec<String>> {
    let units = running_with_dependents(&group.units);
    for unit in units.iter().rev() {
        Job::Stop.run(&[unit])?;
    }
    Ok(units)
}

/// Starts units outside a cluster.
pub fn start_units(units: &[String]) -> Result {
    units.iter().for_each(|it| drop(jobs::reset_failed(it)));
    // A socket cannot start after its service.
    let (sockets, others): (Vec<_>, Vec<_>) = units.iter().partition(|it| it.ends_with(".socket"));
    let results = sockets
        .into_iter()
        .chain(others)
        .map(|unit| Job::Start.run(&[unit]));
    Vec::from_iter(results).into_iter().collect()
}

/// Checks that units which were just started do not fail right away.
pub fn check_units(units: &[String]) -> Result {
    std::thread::sleep(STABLE_TIME);
    for name in units {
        let unit = Unit::read(name).unwrap_or_default();
        // A oneshot or a service that starts on demand may have exited normally.
        let may_exit = unit.get("Type") == "oneshot" || !unit.list(&["TriggeredBy"]).is_empty();
        let state = unit.get("SubState");
        if matches!(state, "failed" | "auto-restart")
            || (state == "dead" && !may_exit)
            || unit.value::<u32>("NRestarts") > 0
        {
            fail!(
                No,
                "{name} has not started again",
                help = "See: journalctl -u {}",
                shell_quote(name)
            );
        }
    }
    Ok(())
}

/// Returns the group as the active configuration defines it, if this node is a candidate.
fn own_group(name: &str) -> Option<Group> {
    let config = node::config()?;
    let me = &identity::this_node(&config, None).ok()?.name;
    config
        .groups_of(me)
        .find(|group| group.name == name)
        .cloned()
}

fn is_gate_running(group: &Group) -> bool {
    is_running(&group.unit_name("cluster-lease", "service"))
}

pub fn stop_group(name: &str) -> Result {
    let Some(group) = &own_group(name) else {
        return Ok(());
    };
    Job::Stop.run(&[
        group.unit_name("cluster-primary", "target"),
        group.unit_name("cluster-standby", "target"),
    ])?;

    // The gate stops last, once it has proved that nothing of the group is left.
    ensure!(
        wait::until(STOP_TIMEOUT, 100, || !is_gate_running(group)),
        No,
        "group {name} did not stop",
        help = "See: systemctl list-jobs"
    );
    Ok(())
}

/// Fails if a stopped group would start with other volumes than the configuration has. The generator keeps the previous
/// units if it cannot load the file in time.
pub fn ensure_units_match() -> Result {
    let Some((config, me)) = node::config_and_name() else {
        return Ok(());
    };
    for group in config
        .groups_of(&me)
        .filter(|group| !is_gate_running(group))
    {
        let target = Unit::read(&group.unit_name("cluster-primary", "target")).unwrap_or_default();
        let loaded = target
            .list(&["Wants", "Requires"])
            .into_iter()
            .filter(|unit| unit.starts_with("hotspare-volume@"));
        if loaded.collect::<BTreeSet<_>>() != group.volumes.iter().map(Volume::unit).collect() {
            fail!(
                No,
                "systemd has not loaded the new units of group {}",
                group.name,
                help = "For the cause, run: hotspare events"
            );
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
            let _ = Job::Start.run(&["hotspare-reconcile.service"]);
        }
    }
}

/// Starts the group as the active configuration defines it, if this node is still a candidate.
pub fn start_group(name: &str) -> Result {
    let _ = std::fs::remove_file(hotspare_ipc::data_change::marker(name));
    settle_mount_points();
    let Some(group) = &own_group(name) else {
        return Ok(());
    };
    let replicas = start_replicas(group);
    // Starting the standby target would demote a primary.
    if !is_gate_running(group) {
        Job::Start.run(&[group.unit_name("cluster-standby", "target")])?;
    }
    replicas
}

/// Starts the group, and waits a while for it to have a lease holder. This is a planned start, so a stop, a backoff, a pause or the
/// limit on failovers must not delay it. The command checks the outcome, which includes a replica that fails to start.
pub fn start_primary(name: &str) -> Result {
    start_group(name).unwrap_or_else(|failure| say!("{failure}"));
    let Some((_, me)) = node::config_and_name() else {
        return Ok(());
    };

    let (group, on) = (name.into(), false);
    let _ = control::call(&ControlRequest::Stop { group, on });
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

pub fn start_replicas(group: &Group) -> Result {
    control_replicas(Job::Start, group.volumes.iter().map(|volume| &volume.name))
}

pub fn control_replicas<'a>(job: Job, volumes: impl IntoIterator<Item = &'a String>) -> Result {
    job.run(
        &volumes
            .into_iter()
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
