//! Hands the groups over before a daemon that they need is stopped. `After=` orders only jobs that are queued together.

use crate::systemd::{self, target_dependencies, unit_name};
use hotspare_daemon::{notify, say};
use hotspare_ipc::{Client, ControlReply, ControlRequest};
use hotspare_os::prelude::*;
use hotspare_os::systemctl::{self, value};
use hotspare_os::{files, paths, wait};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(300);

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
    let status = Client::leased().and_then(|mut it| it.call(&ControlRequest::Status));
    let is_paused = matches!(status, Ok(ControlReply::Status(it)) if it.paused);
    let mut stopping = Vec::new();
    for group in &groups {
        if let Some(volume) = &volume
            && !target_dependencies(group, "Wants")?.contains(volume)
        {
            continue;
        }
        let Some((gate, is_stopping)) = running_gate(group).filter(|it| it.1 || !is_paused) else {
            continue;
        };
        stopping.push((group, gate));
        if !is_stopping {
            say!("{group}: releasing the primary role, because {daemon} is stopping");
            systemd::run(
                "start --no-block",
                &[unit_name(group, "cluster-yield", "target")],
            )?;
        }
    }

    let have_stopped = wait::until(TIMEOUT, 100, || {
        notify::extend_timeout(Duration::from_secs(10));
        stopping.retain(|(group, gate)| running_gate(group).is_some_and(|it| it.0 == *gate));
        stopping.is_empty()
    });
    ensure!(
        have_stopped,
        No,
        "the groups have not stopped within five minutes"
    );
    if daemon.starts_with("hotspare-arbiter") {
        std::thread::sleep(Duration::from_secs(2)); // the successor needs this vote
    }
    Ok(Exit::Done)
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
