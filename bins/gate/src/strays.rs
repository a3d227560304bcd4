//! Handles stray units: units of a group that run on a standby, or outside the group's slice on the primary.
//! The unprivileged lease client detects them and has systemd run this as root.
//!
//! - If the gate is closed, they are stopped and their remaining processes are killed.
//! - If the gate is open, their cgroups are first registered with the gate, and then they are restarted in the slice.

use crate::slice::LIST_MAX;
use crate::systemd::{self, PROPERTIES, Unit, query_units, target_dependencies, unit_name};
use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, cgroup, clock, journal, message_id};
use hotspare_ipc::gate_files::{external_cgroups, file, open_file};
use hotspare_ipc::strays::{self, OpenSockets, Recovery, RecoveryAction};
use hotspare_os::files;
use hotspare_os::prelude::*;
use hotspare_os::systemctl::value;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long a stray unit may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for systemd to remove an empty cgroup.
const PRUNE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Polling slows down to this, because each query competes with the stop commands for the processor.
const LONGEST_POLL_INTERVAL: Duration = Duration::from_millis(800);

/// Lists the units that the group's primary target wants or that are part of it, and any other unit in its slice.
fn members(group: &str) -> Result<Vec<String>> {
    let mut members = target_dependencies(group, "Wants,ConsistsOf")?;
    let slice = cgroup::slice_directory(&format!("cluster-{group}.slice"));
    members.extend(strays::units_in(&slice).filter(|unit| cgroup::populated(&slice.join(unit))));
    members.sort_unstable();
    members.dedup();
    Ok(members)
}

fn names(units: &[Unit]) -> Vec<&str> {
    units.iter().map(|unit| unit.name.as_str()).collect()
}

/// Handles the groups that the lease client has reported (hotspare-strays.service).
pub fn handle_reported() -> Result<Exit> {
    let groups = strays::named().context(
        Exit::OsErr,
        "cannot read the list of groups with stray units",
    )?;
    let mut done: Vec<_> = Recovery::pending().iter().map(recover).collect();
    done.extend(groups.iter().map(|group| handle_group(group)));
    done.into_iter()
        .collect::<Result<Vec<()>, _>>()
        .map(|_| Exit::Done)
}

fn handle_group(group: &str) -> Result {
    let members = members(group)?;
    if open_file(group).exists() {
        adopt(group, &members)
    } else {
        stop(group, &members)
    }
}

/// Restarts or kills a service of a running group, unless it has been restarted since the request.
fn recover(request: &Recovery) -> Result {
    let unit = request.unit.as_str();
    if let RecoveryAction::Revive { failed_at } = request.action {
        crate::restart::revive(&request.group, unit, failed_at)
            .unwrap_or_else(|failure| say_error!("{failure}"));
        return Ok(());
    }
    if request.action == RecoveryAction::ResetFailed && !open_file(&request.group).exists() {
        let members = members(&request.group)?;
        let units = Vec::from_iter(members.iter().map(String::as_str));
        systemd::run("reset-failed", &units).unwrap_or_else(|failure| say_error!("{failure}"));
        return Ok(());
    }

    let shown = systemd::show(&format!("{PROPERTIES},InvocationID"), &[unit])?;
    let is_replica =
        value(&shown, "Slice") == hotspare_config::Group::replica_slice(&request.group);
    let is_member = is_replica || members(&request.group)?.contains(&request.unit);
    if is_member && request.action == RecoveryAction::FinishStop {
        crate::retry::start(&request.group, unit).unwrap_or_else(|failure| say_error!("{failure}"));
        return Ok(());
    }
    if !is_member
        || !open_file(&request.group).exists()
        || value(&shown, "InvocationID") != request.invocation
    {
        return Ok(());
    }

    match request.action {
        RecoveryAction::Kill => Unit::read(&shown).iter().for_each(kill),
        RecoveryAction::ListSockets { wanted } => {
            let directory = cgroup::unit_directory(value(&shown, "ControlGroup"));
            let processes = directory.iter().flat_map(|it| cgroup::processes(it));
            let sockets = OpenSockets {
                invocation: request.invocation.clone(),
                wanted,
                inodes: processes.flat_map(socket_inodes).collect(),
            };
            files::write_json(OpenSockets::file(unit), &sockets, 0o644)?;
        }
        _ => {
            // This start must not use up the unit's start limit, or replace the stop job of a handover.
            let done = systemd::run("reset-failed", &[unit])
                .and_then(|()| systemd::run("try-restart --no-block --job-mode=fail", &[unit]));
            if let Err(failure) = done {
                say_error!("{failure}");
            }
        }
    }
    Ok(())
}

fn socket_inodes(pid: u32) -> impl Iterator<Item = u32> {
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter();
    descriptors.flatten().flatten().filter_map(|entry| {
        let target = entry.path().read_link().ok()?;
        let inode = target.to_str()?.strip_prefix("socket:[")?;
        inode.trim_end_matches(']').parse().ok()
    })
}

fn kill(unit: &Unit) {
    if let Some(directory) = &unit.directory
        && unit.has_processes()
        && let Err(error) = std::fs::write(directory.join("cgroup.kill"), "1")
    {
        say_error!(
            "cannot kill the processes in {}: {error}",
            directory.display()
        );
    }
}

/// Stops the group's units on a node that is not primary.
fn stop(group: &str, members: &[String]) -> Result {
    let runs = |unit: &Unit| unit.active || unit.has_processes();
    let strays: Vec<Unit> = query_units(members)?.into_iter().filter(runs).collect();
    // Check the gate last, because a new one may have started these units. Otherwise the lease client reports them again.
    if strays.is_empty() || cgroup::is_gate_running(&unit_name(group, "cluster-lease", "service")) {
        return Ok(());
    }

    let strays = names(&strays);
    let text = format!(
        "stopped {} because this node is not the primary",
        strays.join(", ")
    );
    log_action(group, Priority::Warning, &text, &strays);
    // Killing is not enough, because systemd does not check conditions again for Restart=.
    systemd::run("stop --no-block", &strays)?;

    let slice = format!("cluster-{group}.slice");
    let end = clock::now().plus(STOP_TIMEOUT);
    let mut pause = POLL_INTERVAL;
    loop {
        let mut left: Vec<Unit> = query_units(&strays)?.into_iter().filter(runs).collect();
        let late = clock::now().any_past(end);
        // A killed cleanup would make this node ineligible, so only the unit's own timeout limits it.
        left.retain(|unit| !(late && unit.is_cleaning_up(&slice)));
        // Once the gate is open, the units run legitimately and must not be killed.
        if left.is_empty() || open_file(group).exists() {
            break;
        }

        left.iter()
            .filter(|unit| late || !unit.active)
            .for_each(kill);
        std::thread::sleep(pause);
        pause = LONGEST_POLL_INTERVAL.min(pause * 2);
    }

    if open_file(group).exists() {
        systemd::run("start --no-block", &strays)?; // this node has become primary
    }
    Ok(())
}

/// Brings units that run outside the slice on the primary under the gate's control.
fn adopt(group: &str, members: &[String]) -> Result {
    let slice = format!("cluster-{group}.slice");
    let known = files::read_or_empty(external_cgroups(group));
    let units = query_units(members)?;
    let found = outside(&units, &slice);
    register_cgroups(group, &found)?;

    let fresh = |directory: &Path| !known.lines().any(|line| Path::new(line) == directory);
    let (movable, fixed): (Vec<_>, Vec<_>) = found
        .iter()
        .filter(|(_, directory)| fresh(directory)) // try each cgroup only once
        .partition(|(unit, _)| unit.slice == slice);
    for (unit, directory) in fixed {
        let text = format!(
            "{} overrides Slice= and runs in {}; the gate also covers that cgroup",
            unit.name,
            directory.display()
        );
        log_action(group, Priority::Notice, &text, &[]);
    }

    let movable: Vec<Unit> = movable
        .into_iter()
        .map(|(unit, _)| Unit::clone(unit))
        .collect();
    if movable.is_empty() {
        return Ok(());
    }
    let text = format!(
        "restarting {} in the group's slice, so that the gate can stop it",
        names(&movable).join(", ")
    );
    log_action(group, Priority::Notice, &text, &names(&movable));
    systemd::run("stop", &names(&movable))?;

    // systemd reuses the old cgroup for as long as it exists.
    let end = clock::now().plus(PRUNE_TIMEOUT);
    while movable.iter().any(|unit| {
        unit.directory
            .as_ref()
            .is_some_and(|directory| directory.exists())
    }) && !clock::now().any_past(end)
    {
        movable.iter().for_each(kill);
        std::thread::sleep(POLL_INTERVAL / 10);
    }

    // The stop has also stopped their dependents, or cancelled the start jobs of those that were still waiting.
    let before: Vec<Unit> = units
        .iter()
        .filter(|unit| unit.active || unit.queued)
        .cloned()
        .collect();
    systemd::run("start", &names(&before))?;
    register_cgroups(group, &outside(&query_units(members)?, &slice))
}

/// Returns the units that run outside `slice`, with their cgroups.
fn outside<'a>(units: &'a [Unit], slice: &str) -> Vec<(&'a Unit, PathBuf)> {
    units
        .iter()
        .filter_map(|unit| Some((unit, unit.outside(slice)?)))
        .collect()
}

/// Registers cgroups outside the slice, so that the gate kills them too.
fn register_cgroups(group: &str, found: &[(&Unit, PathBuf)]) -> Result {
    let path = external_cgroups(group);
    if found.is_empty() {
        let _ = std::fs::remove_file(path);
        return Ok(());
    }
    let text: String = found
        .iter()
        .map(|(_, directory)| format!("{}\n", directory.display()))
        .collect();
    ensure!(
        text.len() < LIST_MAX,
        No,
        "{group}: too many units run outside the group's slice"
    );
    files::write(path, text, 0o644)
}

/// Logs an action, and keeps it for `hotspare doctor` unless the `stopped` units were running before the group existed.
fn log_action(group: &str, priority: Priority, text: &str, stopped: &[&str]) {
    let fields = [("GROUP", group.to_owned()), ("REASON", text.to_owned())];
    journal::record_now(
        message_id::STRAYS,
        priority,
        format!("{group}: {text}"),
        &fields,
    );
    if !strays::predate_first_primary(group, stopped)
        && let Err(failure) = files::write(file(group, "strays"), format!("{text}\n"), 0o644)
    {
        say_error!("{failure}");
    }
}
