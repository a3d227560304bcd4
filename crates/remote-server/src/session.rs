//! The node's end of a session: it stores the recovery of each step, and runs it even if the command has died.
//!
//! A session ends with a reboot, and hotspare-recover.service then runs its recovery. The node starts its groups
//! meanwhile. That is safe after every step, because a standby without the data also has a [`data_change`] marker.

use hotspare_daemon::say;
use hotspare_ipc::data_change;
use hotspare_local_node::{active, control};
use hotspare_os::paths::{RECOVERY, SESSION};
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, process, wait};
use hotspare_remote_protocol::session::{HostAction, Recovery, SessionAction, StandbyWait};
use hotspare_remote_protocol::transport::READY;
use hotspare_remote_protocol::{NodeReply, NodeRequest};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Locked while a command is connected.
const CONNECTED: &str = "connected.lock";
/// Locked while a step or a recovery runs.
const WORKING: &str = "working.lock";
const STATE: &str = "state.json";
const WATCH_REQUEST: &str = "watch.json";
/// The session that hotspare-recover.service watches.
const PREVIOUS_BOOT: u64 = 0;
const POLL_MS: u64 = 200;
/// How long a new command waits for the recovery of an earlier one.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

pub type Handler = fn(NodeRequest) -> Result<NodeReply>;

#[derive(Default, Serialize, Deserialize)]
struct State {
    /// The only session whose steps are accepted.
    id: Option<u64>,
    pending: Option<Recovery>,
    /// An earlier session has stored the pending recovery.
    is_adopted: bool,
    /// The group's epoch when a standby was stopped.
    epoch: u64,
}

impl State {
    fn read() -> State {
        files::read_json(path(STATE)).unwrap_or_else(|_| State {
            id: Some(PREVIOUS_BOOT),
            ..files::read_json(RECOVERY).unwrap_or_default()
        })
    }

    fn save(&self) -> Result {
        let pending = self
            .pending
            .is_some()
            .then(|| serde_json::json!(self).to_string());
        atomic_file::store(RECOVERY.as_ref(), pending.as_deref(), 0o600).writing(RECOVERY)?;
        write(STATE, self)
    }

    fn of(id: u64) -> Result<State> {
        Some(State::read())
            .filter(|state| state.id == Some(id))
            .context(
                Exit::No,
                "the node lost contact with this command and has ended its part",
            )
    }

    fn standby(&self) -> Option<&StandbyWait> {
        self.pending.as_ref()?.standby.as_ref()
    }

    fn must_wait(&self, waited: Duration) -> bool {
        let Some(wait) = self.standby() else {
            return false;
        };
        let group = control::group_status(&wait.group).filter(|group| group.holder.is_some());
        wait.must_wait(group.map(|group| group.epoch > self.epoch), waited)
    }

    /// Makes the wait of a standby without the data durable. Starting the group removes the marker.
    fn mark_standby(&self) -> Result {
        let Some(wait) = self.standby().filter(|wait| !wait.has_data) else {
            return Ok(());
        };
        let marker = data_change::marker(&wait.group);
        atomic_file::store(&marker, Some(&self.epoch.to_string()), 0o644).writing(&marker)
    }

    /// Runs an adopted recovery before that of `request` replaces it, unless `request` stops the same group again.
    fn make_room_for(&mut self, request: &NodeRequest, handler: Handler) -> Result {
        let is_adopted = std::mem::take(&mut self.is_adopted);
        let Some(StandbyWait { group, .. }) = self.standby() else {
            return Ok(());
        };
        let stop = HostAction::StopGroup {
            group: group.clone(),
        };
        if !is_adopted || *request == stop.into() {
            return Ok(());
        }

        ensure!(
            !self.must_wait(Duration::MAX),
            No,
            "an interrupted command has left group {group} stopped; finish that command first"
        );
        self.recover(handler)
    }

    fn recover(&mut self, handler: Handler) -> Result {
        let is_installed = |text: &str| active::file_text().is_some_and(|file| file == text);
        let recovery = self.pending.take().unwrap_or_default();
        let result = recovery.run(is_installed, |request| handler(request.clone()).map(drop));
        if result.is_err() && hotspare_os::systemctl::is_shutting_down()? {
            return result; // The next boot repeats it.
        }
        result.and(self.save())
    }
}

fn path(name: &str) -> PathBuf {
    [SESSION, name].iter().collect()
}

fn write(name: &str, value: &impl Serialize) -> Result {
    files::write_json(path(name), value, 0o600)
}

fn lock(name: &str, timeout: Duration) -> Result<File> {
    let file = fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(SESSION)
        .and_then(|()| File::create(path(name)))
        .cannot(Exit::CantCreate, "create", path(name))?;
    ensure!(
        wait::until(timeout, POLL_MS, || file.try_lock().is_ok()),
        No,
        "another command is working on this node; try again when it has finished"
    );
    Ok(file)
}

pub fn handle(id: u64, action: SessionAction, handler: Handler) -> Result<NodeReply> {
    match action {
        SessionAction::Hold => hold(id, handler)?,
        SessionAction::Watch => watch(id, handler)?,
        SessionAction::Step { request, recovery } => {
            let _working = lock(WORKING, RECOVERY_TIMEOUT)?;
            let mut state = State::of(id)?;
            if !recovery.is_empty()
                && (state.is_adopted || state.pending.as_ref() != Some(&recovery))
            {
                state.make_room_for(&request, handler)?;
                start_watcher(id)?;
                let group = recovery
                    .standby
                    .as_ref()
                    .and_then(|wait| control::group_status(&wait.group));
                state.epoch = group.map_or(u64::MAX, |group| group.epoch);
                state.pending = Some(*recovery);
                state.save()?;
                state.mark_standby()?;
            }

            let leaves = matches!(
                *request,
                NodeRequest::Host {
                    act: HostAction::Withdraw { .. }
                }
            );
            let result = handler(*request);
            if leaves && (result.is_ok() || active::file_text().is_none()) {
                state.pending = None;
                state.save()?; // No group is left to start.
            }
            return result;
        }
        SessionAction::Resume { force } => {
            let _working = lock(WORKING, RECOVERY_TIMEOUT)?;
            let mut state = State::of(id)?;
            if (force && !state.is_adopted)
                || !state.must_wait(if force { Duration::MAX } else { Duration::ZERO })
            {
                state.recover(handler)?;
            }
        }
    }
    Ok(NodeReply::Done)
}

/// Waits a while for the recovery from a command that has just died, so that the facts of this host are not transient.
pub fn wait_for_recovery() {
    let _ = wait::until(RECOVERY_TIMEOUT, POLL_MS, || {
        // Nothing recovers at boot on a host that has not joined a cluster yet.
        !path(WORKING).exists()
            || State::read()
                .pending
                .is_none_or(|recovery| recovery.standby.is_some())
    });
}

/// Completes the recovery of an earlier session, or adopts it if it has to wait, and then holds this one open.
fn hold(id: u64, handler: Handler) -> Result {
    let _connected = lock(CONNECTED, Duration::from_secs(2))?;
    let working = lock(WORKING, RECOVERY_TIMEOUT)?;
    let mut state = State {
        id: Some(id),
        is_adopted: true,
        ..State::read()
    };
    if state.must_wait(Duration::ZERO) {
        start_watcher(id)?;
        state.save()?;
    } else {
        state.recover(handler)?;
    }
    drop(working);

    say!("{READY}");
    hotspare_remote_protocol::transport::wait_while_caller_is_alive();
    Ok(())
}

/// Starts the watcher in a unit of its own, so that it outlives the command, its terminal and its ssh connection.
fn start_watcher(id: u64) -> Result {
    let unit = format!("hotspare-recover-{id:016x}.service");
    if hotspare_bus::unit::is_active(&unit) {
        return Ok(());
    }
    write(
        WATCH_REQUEST,
        &NodeRequest::Session {
            id,
            act: SessionAction::Watch,
        },
    )?;

    cmd!(
        "systemd-run",
        format!("--unit={unit}"),
        "--description=Recovery from an interrupted hotspare command",
        "--collect",
        "--service-type=exec",
        "--setenv=PATH",
        "--property=IgnoreOnIsolate=yes",
        "--property=RestartForceExitStatus=SIGTERM SIGKILL",
        format!("--property=StandardInput=file:{SESSION}/{WATCH_REQUEST}"),
        process::current_exe()?,
        "node"
    )
    .run()
    .map(drop)
}

fn watch(id: u64, handler: Handler) -> Result {
    drop(lock(CONNECTED, Duration::MAX)?);
    let ended = Instant::now();
    loop {
        let working = lock(WORKING, Duration::MAX)?;
        let Ok(mut state) = State::of(id) else {
            return Ok(());
        };
        if !state.must_wait(ended.elapsed()) {
            if state.pending.is_some() {
                say!("The command was interrupted. Returning this node to service.");
            }
            state.id = None;
            return state.recover(handler);
        }
        drop(working);
        std::thread::sleep(Duration::from_millis(POLL_MS));
    }
}
