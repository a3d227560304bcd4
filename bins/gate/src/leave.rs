//! Hands the groups over before a daemon that they need is stopped. `After=` orders only jobs that are queued together.

use crate::systemd::{self, target_dependencies, unit_name};
use hotspare_daemon::{notify, say};
use hotspare_ipc::{Client, ControlReply, ControlRequest, NodeStatus};
use hotspare_os::prelude::*;
use hotspare_os::systemctl::{self, value};
use hotspare_os::{files, paths, wait};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(300);
/// There may be no node that takes over.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs as `ExecStop=` of such a daemon. A restart leaves the groups running, and so does a pause, in which no node
/// would take over.
pub fn run(daemon: &str) -> Result<Exit> {
    let gates = files::names(paths::GATES);
    let groups = Vec::from_iter(gates.filter_map(|it| it.strip_suffix(".open").map(String::from)));
    let is_stop = |jobs: String| jobs.split_whitespace().nth(2) == Some("stop");
    if groups.is_empty() || !systemctl::read("list-jobs --no-legend", &[daemon]).is_ok_and(is_stop)
    {
        return Ok(Exit::Done);
    }

    let volume = daemon
        .strip_prefix("hotspare-replicate@")
        .map(|instance| format!("hotspare-volume@{instance}"));
    let known = lease_status().map_or_default(|status| status.groups);
    let mut stopping = Vec::new();
    for group in &groups {
        if let Some(volume) = &volume
            && !target_dependencies(group, "Wants")?.contains(volume)
        {
            continue;
        }
        let Some((gate, is_stopping)) = running_gate(group) else {
            continue;
        };
        if !is_stopping && known.iter().any(|it| it.name == **group && it.paused) {
            continue;
        }
        stopping.push((group, gate));
        if !is_stopping {
            say!("{group}: releasing the primary role, because {daemon} is stopping");
            systemd::run(
                "start --no-block",
                &[unit_name(group, "cluster-yield", "target")],
            )?;
        }
    }

    let released = Vec::from_iter(stopping.iter().map(|(group, _)| *group));
    let have_stopped = wait::until(TIMEOUT, 100, || {
        notify::extend_timeout(Duration::from_secs(10));
        stopping.retain(|(group, gate)| running_gate(group).is_some_and(|(now, _)| now == *gate));
        stopping.is_empty()
    });
    ensure!(
        have_stopped,
        No,
        "the groups have not stopped within five minutes"
    );
    if daemon.starts_with("hotspare-arbiter") {
        let _ = wait::until(SUCCESSOR_TIMEOUT, 100, || have_successors(&released));
    }
    Ok(Exit::Done)
}

fn lease_status() -> Option<Box<NodeStatus>> {
    match Client::leased().and_then(|mut client| client.call(&ControlRequest::Status)) {
        Ok(ControlReply::Status(status)) => Some(status),
        _ => None,
    }
}

/// Returns whether other nodes serve all of `groups`. Until then, they may need the vote of this one.
fn have_successors(groups: &[&String]) -> bool {
    let Some(status) = lease_status() else {
        return false;
    };
    let mut released = status
        .groups
        .iter()
        .filter(|group| groups.contains(&&group.name));
    released.all(|group| {
        group
            .candidates
            .iter()
            .any(|other| other.serving == Some(true))
    })
}

/// Returns the invocation of the group's gate and whether it has a job, until its stop proof is complete.
fn running_gate(group: &str) -> Option<(String, bool)> {
    let gate = unit_name(group, "cluster-lease", "service");
    let shown = systemd::show("ActiveState,InvocationID,Job", &[gate]).ok()?;
    let has_ended = matches!(value(&shown, "ActiveState"), "inactive" | "failed");
    (!has_ended).then(|| {
        (
            value(&shown, "InvocationID").into(),
            !matches!(value(&shown, "Job"), "" | "0"),
        )
    })
}
