//! Handles stray units: units of a group that run on a standby, or outside the group's slice on the primary.
//! The unprivileged lease client detects them and has systemd run this as root.
//!
//! - If the gate is closed, they are stopped and their remaining processes are killed.
//! - If the gate is open, their cgroups are first registered with the gate, and then they are restarted in the slice.

use crate::slice::LIST_MAX;
use hotspare_host::invocation::value;
use hotspare_daemon::{Exit, Failure, Priority, cgroup, clock, journal, message_id};
use hotspare_host::atomic_file;
use hotspare_local::gate_files::{external_cgroups, file, open_file};
use hotspare_local::strays;
use hotspare_host::systemctl::split_list;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// How long a stray unit may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for systemd to remove an empty cgroup.
const PRUNE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Polling slows down to this, because each query competes with the stop commands for the processor.
const LONGEST_POLL_INTERVAL: Duration = Duration::from_millis(800);
const PROPERTIES: &str = "Id,ActiveState,SubState,Job,ControlGroup,Slice,Result,ActiveEnterTimestampMonotonic,RemainAfterExit,MainPID";

/// The state of a group's unit, as systemd reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    pub name: String,
    /// Neither inactive nor failed.
    pub active: bool,
    /// Starting, stopping or reloading.
    in_transition: bool,
    /// A job for it is waiting or running.
    pub queued: bool,
    /// It ran and exited successfully, which indicates a manual stop.
    stopped: bool,
    /// It remains active without a main process, and is running its stop commands.
    undoing: bool,
    /// Its current cgroup.
    directory: Option<PathBuf>,
    /// The slice for its next start.
    slice: String,
}

impl Unit {
    fn read(properties: &str) -> Option<Unit> {
        let name = Some(value(properties, "Id"))
            .filter(|name| !name.is_empty())?
            .to_owned();
        let directory = cgroup::unit_directory(value(properties, "ControlGroup"))
            .filter(|directory| directory.ends_with(&name));
        let active = !matches!(value(properties, "ActiveState"), "inactive" | "failed");
        let in_transition = matches!(
            value(properties, "ActiveState"),
            "activating" | "deactivating" | "reloading"
        );
        let ended = value(properties, "ActiveState") == "inactive"
            && value(properties, "Result") == "success";
        let ran = !matches!(value(properties, "ActiveEnterTimestampMonotonic"), "" | "0");
        Some(Unit {
            active,
            in_transition,
            queued: !matches!(value(properties, "Job"), "" | "0"),
            stopped: ended && ran,
            undoing: matches!(
                ["RemainAfterExit", "MainPID", "SubState"].map(|name| value(properties, name)),
                ["yes", "0", "stop" | "stop-post"]
            ),
            directory,
            slice: value(properties, "Slice").into(),
            name,
        })
    }

    fn has_processes(&self) -> bool {
        self.directory.as_deref().is_some_and(cgroup::populated)
    }

    /// Returns whether only its stop commands run. In `slice`, the gate has already killed every other process.
    fn is_cleaning_up(&self, slice: &str) -> bool {
        self.undoing
            && self
                .directory
                .as_ref()
                .is_some_and(|it| it.starts_with(cgroup::slice_directory(slice)))
    }

    /// Returns the unit's current or next cgroup if that is outside `slice`.
    fn outside(&self, slice: &str) -> Option<PathBuf> {
        let within = cgroup::slice_directory(slice);
        let own = |directory: &Path| {
            !directory.starts_with(&within)
                && !directory.starts_with(cgroup::slice_directory("hotspare.slice"))
        };
        if !self.name.ends_with(".service") {
            return None;
        }
        let next = Some(cgroup::slice_directory(&self.slice).join(&self.name))
            .filter(|_| !self.slice.is_empty());
        let now = self.directory.clone().filter(|_| self.has_processes());
        now.filter(|directory| own(directory))
            .or(next.filter(|directory| own(directory)))
    }
}

fn systemctl(arguments: &[&str]) -> Result<String, Failure> {
    let done = Command::new("systemctl")
        .args(arguments)
        .env_remove("NOTIFY_SOCKET")
        .output()
        .map_err(Exit::OsErr.context("cannot run systemctl"))?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&done.stderr);
    Err(Failure::new(
        Exit::OsErr,
        format!("systemctl {}: {}", arguments.join(" "), stderr.trim()),
    ))
}

pub fn systemctl_on(verb: &[&str], units: &[&str]) -> Result<String, Failure> {
    systemctl(&[verb, &["--"], units].concat())
}

/// Lists the units that the group's primary target wants or that are part of it, and any other unit in its slice.
fn members(group: &str) -> Result<Vec<String>, Failure> {
    let mut members = target_dependencies(group, "Wants,ConsistsOf")?;
    let slice = cgroup::slice_directory(&format!("cluster-{group}.slice"));
    members.extend(strays::units_in(&slice).filter(|unit| cgroup::populated(&slice.join(unit))));
    members.sort_unstable();
    members.dedup();
    Ok(members)
}

pub fn unit_name(group: &str, stem: &str, kind: &str) -> String {
    match group {
        "default" => format!("{stem}.{kind}"),
        name => format!("{stem}@{name}.{kind}"),
    }
}

pub fn target_dependencies(group: &str, properties: &str) -> Result<Vec<String>, Failure> {
    let properties = systemctl(&[
        "show",
        "-p",
        properties,
        &unit_name(group, "cluster-primary", "target"),
    ])?;
    let names = [
        value(&properties, "Wants"),
        value(&properties, "ConsistsOf"),
    ];
    let mut names: Vec<String> = names.iter().flat_map(|names| split_list(names)).collect();
    names.retain(|name| *name != unit_name(group, "cluster-lease", "service"));
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

pub fn query_units(names: &[String]) -> Result<Vec<Unit>, Failure> {
    if names.is_empty() {
        return Ok(Vec::new()); // without arguments, systemctl would show the manager
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let properties = systemctl_on(&["show", "-p", PROPERTIES], &names)?;
    Ok(properties.split("\n\n").filter_map(Unit::read).collect())
}

fn names(units: &[Unit]) -> Vec<&str> {
    units.iter().map(|unit| unit.name.as_str()).collect()
}

/// Returns whether a service of the group is restarting or manually stopped. Package upgrades stop first and start later.
pub fn is_stopped(group: &str) -> bool {
    let listed =
        |unit: &Unit| unit.name.ends_with(".service") && !unit.name.starts_with("cluster-");
    let units = target_dependencies(group, "Wants")
        .and_then(|members| query_units(&members))
        .unwrap_or_default();
    open_file(group).exists()
        && units
            .iter()
            .any(|unit| listed(unit) && (unit.in_transition || unit.stopped))
}

/// Queues a start job for `unit`.
pub fn start(unit: &str) -> Result<(), Failure> {
    systemctl_on(&["start", "--no-block"], &[unit]).map(drop)
}

/// Handles the groups that the lease client has reported (hotspare-strays.service).
pub fn handle_reported() -> Result<Exit, Failure> {
    let groups = strays::named()
        .map_err(Exit::OsErr.context("cannot read the list of groups with stray units"))?;
    let mut done: Vec<_> = strays::Recovery::pending().iter().map(recover).collect();
    done.extend(groups.iter().map(|group| handle_group(group)));
    done.into_iter()
        .collect::<Result<Vec<()>, _>>()
        .map(|_| Exit::Done)
}

fn handle_group(group: &str) -> Result<(), Failure> {
    let members = members(group)?;
    if open_file(group).exists() {
        adopt(group, &members)
    } else {
        stop(group, &members)
    }
}

/// Restarts or kills a service of a running group, unless it has been restarted since the request.
fn recover(request: &strays::Recovery) -> Result<(), Failure> {
    let unit = request.unit.as_str();
    if let strays::RecoveryAction::Revive { failed_at } = request.action {
        crate::restart::revive(&request.group, unit, failed_at)
            .unwrap_or_else(|failure| eprintln!("{}", failure.message));
        return Ok(());
    }

    let shown = systemctl_on(&["show", "-p", PROPERTIES, "-p", "InvocationID"], &[unit])?;
    let is_replica =
        value(&shown, "Slice") == hotspare_config::Group::replica_slice(&request.group);
    let is_member = is_replica || members(&request.group)?.contains(&request.unit);
    if !is_member
        || !open_file(&request.group).exists()
        || value(&shown, "InvocationID") != request.invocation
    {
        return Ok(());
    }

    match request.action {
        strays::RecoveryAction::Kill => Unit::read(&shown).iter().for_each(kill),
        // The job mode keeps this from replacing the stop job of a handover.
        strays::RecoveryAction::Restart | strays::RecoveryAction::Revive { .. } => {
            if let Err(failure) =
                systemctl_on(&["try-restart", "--no-block", "--job-mode=fail"], &[unit])
            {
                eprintln!("{}", failure.message);
            }
        }
    }
    Ok(())
}

fn kill(unit: &Unit) {
    if let Some(directory) = unit.directory.as_ref().filter(|_| unit.has_processes())
        && let Err(error) = std::fs::write(directory.join("cgroup.kill"), "1")
    {
        eprintln!(
            "cannot kill the processes in {}: {error}",
            directory.display()
        );
    }
}

/// Stops the group's units on a node that is not primary.
fn stop(group: &str, members: &[String]) -> Result<(), Failure> {
    let runs = |unit: &Unit| unit.active || unit.has_processes();
    let strays: Vec<Unit> = query_units(members)?.into_iter().filter(runs).collect();
    // Check the gate last, because a new one may have started these units. Otherwise the lease client reports them again.
    if strays.is_empty() || cgroup::is_gate_running(&unit_name(group, "cluster-lease", "service")) {
        return Ok(());
    }
    let text = format!(
        "stopped {} because this node is not the primary",
        names(&strays).join(", ")
    );
    log_action(group, Priority::Warning, &text, &names(&strays));
    // Killing is not enough, because systemd does not check conditions again for Restart=.
    systemctl_on(&["stop", "--no-block"], &names(&strays))?;
    let members: Vec<String> = strays.iter().map(|unit| unit.name.clone()).collect();
    let slice = format!("cluster-{group}.slice");
    let end = clock::now().plus(STOP_TIMEOUT);
    let mut pause = POLL_INTERVAL;
    loop {
        let mut left: Vec<Unit> = query_units(&members)?.into_iter().filter(runs).collect();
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
        systemctl_on(&["start", "--no-block"], &names(&strays))?; // this node has become primary
    }
    Ok(())
}

/// Brings units that run outside the slice on the primary under the gate's control.
fn adopt(group: &str, members: &[String]) -> Result<(), Failure> {
    let slice = format!("cluster-{group}.slice");
    let known = std::fs::read_to_string(external_cgroups(group)).unwrap_or_default();
    let units = query_units(members)?;
    let found: Vec<(&Unit, PathBuf)> = units
        .iter()
        .filter_map(|unit| Some((unit, unit.outside(&slice)?)))
        .collect();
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
    systemctl_on(&["stop"], &names(&movable))?;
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
    systemctl_on(&["start"], &names(&before))?;
    let units = query_units(members)?;
    register_cgroups(
        group,
        &units
            .iter()
            .filter_map(|unit| Some((unit, unit.outside(&slice)?)))
            .collect::<Vec<_>>(),
    )
}

/// Registers cgroups outside the slice, so that the gate kills them too.
fn register_cgroups(group: &str, found: &[(&Unit, PathBuf)]) -> Result<(), Failure> {
    let (path, failed) = (external_cgroups(group), || {
        format!("cannot write {}", external_cgroups(group).display())
    });
    if found.is_empty() {
        let _ = std::fs::remove_file(path);
        return Ok(());
    }
    let text: String = found
        .iter()
        .map(|(_, directory)| format!("{}\n", directory.display()))
        .collect();
    if text.len() >= LIST_MAX {
        return Err(Failure::new(
            Exit::No,
            format!("{group}: too many units run outside the group's slice"),
        ));
    }
    atomic_file::write(&path, text.as_bytes(), 0o644).map_err(Exit::CantCreate.context(failed()))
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
        && let Err(error) = atomic_file::write(
            &file(group, "strays"),
            format!("{text}\n").as_bytes(),
            0o644,
        )
    {
        eprintln!("cannot write {}: {error}", file(group, "strays").display());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unit(group: &str, slice: &str) -> Unit {
        let properties =
            format!("Id=web.service\nActiveState=active\nControlGroup={group}\nSlice={slice}\n");
        Unit::read(&properties).unwrap()
    }

    #[test]
    fn reads_the_actual_cgroup() {
        let web = unit("/system.slice/web.service", "cluster-default.slice");
        assert_eq!(
            web.directory,
            Some(cgroup::root().join("system.slice/web.service"))
        );
        assert_eq!(
            web.outside("cluster-default.slice"),
            None,
            "no process is there, and the next will be in the slice"
        );
        assert_eq!(unit("/", "x.slice").directory, None);
        assert_eq!(
            unit("/system.slice", "x.slice").directory,
            None,
            "a shared cgroup must never be killed"
        );
    }

    #[test]
    fn a_clean_exit_is_a_manual_stop() {
        let stopped = |text: &str| {
            Unit::read(&format!("Id=web.service\n{text}"))
                .unwrap()
                .stopped
        };
        assert!(stopped(
            "ActiveState=inactive\nResult=success\nActiveEnterTimestampMonotonic=7"
        ));
        assert!(
            !stopped("ActiveState=inactive\nResult=success\nActiveEnterTimestampMonotonic=0"),
            "it never ran"
        );
        assert!(!stopped(
            "ActiveState=failed\nResult=exit-code\nActiveEnterTimestampMonotonic=7"
        ));
    }

    #[test]
    fn only_the_stop_commands_of_a_oneshot_in_the_slice_are_cleanup() {
        let cleanup = "Id=web.service\nRemainAfterExit=yes\nMainPID=0\nSubState=stop\n\
            ControlGroup=/cluster.slice/cluster-default.slice/web.service\n";
        let is_cleanup = |text: &str| {
            Unit::read(text)
                .unwrap()
                .is_cleaning_up("cluster-default.slice")
        };
        assert!(is_cleanup(cleanup));
        for (from, to) in [
            ("=yes", "=no"),
            ("PID=0", "PID=7"),
            ("=stop", "=start"),
            ("cluster-default", "system"),
        ] {
            assert!(!is_cleanup(&cleanup.replace(from, to)), "{to}");
        }
    }

    #[test]
    fn detects_a_slice_override_before_the_unit_starts() {
        let web = unit("", "web.slice");
        assert_eq!(
            web.outside("cluster-default.slice"),
            Some(cgroup::root().join("web.slice/web.service"))
        );
        assert_eq!(
            unit("", "hotspare.slice").outside("cluster-default.slice"),
            None,
            "our own"
        );
        assert_eq!(
            Unit {
                name: "web.socket".into(),
                ..web
            }
            .outside("cluster-default.slice"),
            None
        );
    }
}
