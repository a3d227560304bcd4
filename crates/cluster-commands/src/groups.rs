//! `hotspare stop`, `start` and `restart`. The candidates share and store a group's stop like its pause.

use crate::pause::request_pause;
use hotspare_daemon::say;
use hotspare_ipc::{ControlRequest, GroupStatus, Role};
use hotspare_local_node::control::{call, group_status, into_result};
use hotspare_os::{prelude::*, wait};
use hotspare_remote::interrupts;
use hotspare_rollout::switchover::wait_for_start;
use hotspare_status::snapshot::Snapshot;
use hotspare_ui::args::Confirmation;
use hotspare_wire::CandidateCondition::{Incomplete, Stopping};
use std::time::{Duration, Instant};

/// How long the other candidates may take to follow, apart from stopping services and waiting for a lease.
const FOLLOW_TIME: Duration = Duration::from_secs(10);
/// How long a start waits for a last primary that may be gone. The lease is free, so that node needs only one vote.
const HEAD_START: Duration = Duration::from_secs(3);

pub fn stop(name: &str, confirmation: Confirmation) -> Result<Exit> {
    let group = status(name)?;
    let is_down = group.is_stopped && group.holder.is_none();
    if confirmation.proceeds(!is_down, &format!("stop {name}")) {
        stop_and_wait(&group)?;
        say!("{name} is stopped until you run: hotspare start {name}");
    }
    Ok(Exit::Done)
}

pub fn start(name: &str, confirmation: Confirmation) -> Result<Exit> {
    let group = status(name)?;
    ensure!(
        group.is_stopped || group.holder.is_some(),
        Down,
        "{name} is down, although `hotspare stop` has not stopped it",
        help = "For the cause, run: hotspare status"
    );
    // During a pause, a primary keeps a group whose units have failed or were stopped.
    let running = group.holder.clone().filter(|_| !group.is_stopped);
    let is_broken = match running.map(|primary| await_services(name, primary)) {
        Some(Ok(_)) => is_incomplete(name),
        Some(Err(failure)) if failure.exit != Exit::No => return Err(failure),
        outcome => outcome.is_some(),
    };
    if is_broken {
        return restart(name, confirmation);
    }
    match confirmation.proceeds(group.is_stopped, &format!("start {name}")) {
        true => start_and_wait(&group),
        false => Ok(Exit::Done),
    }
}

fn is_incomplete(name: &str) -> bool {
    Snapshot::collect().is_ok_and(|snapshot| {
        let states = snapshot.groups();
        let mut states = states.iter().filter(|it| it.group.name == name);
        states.any(|it| it.with(Incomplete).next().is_some())
    })
}

pub fn restart(name: &str, confirmation: Confirmation) -> Result<Exit> {
    let group = status(name)?;
    if group.holder.is_none() {
        return start(name, confirmation);
    }
    if !confirmation.proceeds(true, &format!("restart {name}")) {
        return Ok(Exit::Done);
    }
    interrupts::defer(); // The group would otherwise stay stopped.
    stop_and_wait(&group)?;
    start_and_wait(&group)
}

/// Returns the group's status. Without quorum, the others could learn of a request long after this command has failed.
fn status(name: &str) -> Result<GroupStatus> {
    let snapshot = Snapshot::collect()?;
    let group = snapshot
        .leased?
        .groups
        .into_iter()
        .find(|it| it.name == name);
    let group = group.filter(|it| !matches!(it.role, Role::Lock | Role::Holder));
    let group = group.ok_or_else(|| {
        failure!(
            Usage,
            "there is no group \"{name}\" with a service",
            help = "To list the groups, run: hotspare status"
        )
    })?;
    ensure!(
        group.quorum,
        TempFail,
        "this node has no quorum",
        help = "Run: hotspare status"
    );
    crate::storage_maintenance::ensure_no_repair(Some(&group.name))?;
    Ok(group)
}

fn request_stop(name: &str, on: bool) -> Result {
    let group = name.into();
    into_result(call(&ControlRequest::Stop { group, on })?).map(drop)
}

fn stop_and_wait(group: &GroupStatus) -> Result {
    let name = &group.name;
    ensure!(
        group.pin.is_none(),
        No,
        "cannot stop {name}, because its primary is pinned",
        help = "First run: hotspare resume"
    );
    request_stop(name, true)?;

    let patience = FOLLOW_TIME + Duration::from_millis(group.lease_ms) * 2;
    let mut progress = Instant::now();
    while progress.elapsed() < patience {
        std::thread::sleep(Duration::from_millis(200));
        let Ok(snapshot) = Snapshot::collect() else {
            continue;
        };
        let is_free = snapshot
            .local_group(name)
            .is_some_and(|it| it.holder.is_none());
        for state in snapshot.groups().iter().filter(|it| it.group.name == *name) {
            if state.is_stopped() && is_free {
                return Ok(());
            } else if state.with(Stopping).next().is_some() {
                progress = Instant::now();
            }
        }
    }
    request_stop(name, false)?;
    fail!(
        TempFail,
        "{name} has not stopped, and the request was withdrawn",
        help = "Check that `hotspare status` reaches the primary, and that all nodes have the same version."
    )
}

/// Starts the group during a pause, in which only its last primary may do so. If that does not, any node may.
fn start_and_wait(group: &GroupStatus) -> Result<Exit> {
    let name = &group.name;
    let lease = Duration::from_millis(group.lease_ms);
    let holder = || group_status(name)?.holder;
    interrupts::defer(); // The group would otherwise stay paused.
    request_pause(Some(name), true)?;
    request_stop(name, false)?;
    let is_expected = group.paused || group.holder.is_some();
    let head_start = if is_expected {
        FOLLOW_TIME + lease
    } else {
        HEAD_START
    };
    let mut primary = wait::poll(head_start, 50, holder, Option::is_some);
    if !group.paused {
        request_pause(Some(name), false)?;
    }
    interrupts::deliver();
    if !group.paused {
        primary = wait::poll(FOLLOW_TIME * 3 + lease, 50, holder, Option::is_some);
    }

    let primary = primary
        .context(
            Exit::Down,
            format!("{name} is no longer stopped, but no node has started it"),
        )
        .help("For the cause, run: hotspare status")?;
    await_services(name, primary)
}

fn await_services(name: &str, primary: String) -> Result<Exit> {
    let message = format!("{primary} is the primary of {name}");
    wait_for_start(name.into(), Some(primary), message)
}
