//! The node's end of a session: it stores the recovery of each step, and runs it even if the command has died.
//!
//! A session does not survive a reboot. A node that boots starts its groups anyway. That is safe after every step,
//! because a standby without the data also has a [`data_change`] marker.

use hotspare_daemon::{Exit, Failure};
use hotspare_host::atomic_file;
use hotspare_local::data_change;
use hotspare_node::edit::refusal;
use hotspare_node::{active, control, process};
use hotspare_remote::session::{HostAction, Recovery, SessionAction};
use hotspare_remote::{NodeReply, NodeRequest, READY, exchange};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const DIRECTORY: &str = "/run/hotspare-session";
/// Locked while a command is connected.
const CONNECTED: &str = "connected.lock";
/// Locked while a step or a recovery runs.
const WORKING: &str = "working.lock";
const STATE: &str = "state.json";
const WATCH_REQUEST: &str = "watch.json";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a new command waits for the recovery of an earlier one.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

pub type Handler = fn(NodeRequest) -> Result<NodeReply, Failure>;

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
        fs::read(path(STATE))
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default()
    }

    fn of(id: u64) -> Result<State, Failure> {
        let state = Some(State::read()).filter(|state| state.id == Some(id));
        state.ok_or_else(|| {
            refusal("the node lost contact with this command and has ended its part")
        })
    }

    fn must_wait(&self, waited: Duration) -> bool {
        let Some(wait) = self
            .pending
            .as_ref()
            .and_then(|recovery| recovery.standby.as_ref())
        else {
            return false;
        };
        let group = control::group_status(&wait.group).filter(|group| group.holder.is_some());
        wait.must_wait(group.map(|group| group.epoch > self.epoch), waited)
    }

    /// Makes the wait of a standby without the data durable. Starting the group removes the marker.
    fn mark_standby(&self) -> Result<(), Failure> {
        let wait = self
            .pending
            .as_ref()
            .and_then(|recovery| recovery.standby.as_ref());
        let Some(marker) = wait
            .filter(|it| !it.has_data)
            .map(|it| data_change::marker(&it.group))
        else {
            return Ok(());
        };
        let directory = marker
            .parent()
            .map_or(Ok(()), atomic_file::create_directory);
        let written = directory
            .and_then(|()| atomic_file::write(&marker, self.epoch.to_string().as_bytes(), 0o644));
        written.map_err(Exit::CantCreate.context(format!("cannot write {}", marker.display())))
    }

    /// Runs an adopted recovery before that of `request` replaces it, unless `request` stops the same group again.
    fn make_room_for(&mut self, request: &NodeRequest, handler: Handler) -> Result<(), Failure> {
        let is_adopted = std::mem::take(&mut self.is_adopted);
        let group = self
            .pending
            .as_ref()
            .and_then(|it| Some(it.standby.as_ref()?.group.clone()));
        match group.filter(|group| {
            is_adopted
                && *request
                    != HostAction::StopGroup {
                        group: group.clone(),
                    }
                    .into()
        }) {
            Some(group) if self.must_wait(Duration::MAX) => Err(refusal(format!(
                "an interrupted command has left group {group} stopped; finish that command first"
            ))),
            Some(_) => self.recover(handler),
            None => Ok(()),
        }
    }

    fn recover(&mut self, handler: Handler) -> Result<(), Failure> {
        let is_installed = |text: &str| active::file_text().is_some_and(|file| file == text);
        let recovery = self.pending.take().unwrap_or_default();
        recovery
            .run(is_installed, |request| handler(request.clone()).map(drop))
            .and(write(STATE, self))
    }
}

fn path(name: &str) -> PathBuf {
    [DIRECTORY, name].iter().collect()
}

fn write(name: &str, value: &impl Serialize) -> Result<(), Failure> {
    let bytes = serde_json::to_vec(value).expect("serialization cannot fail");
    atomic_file::write(&path(name), &bytes, 0o600)
        .map_err(Exit::CantCreate.context(format!("cannot write {DIRECTORY}/{name}")))
}

fn lock(name: &str, timeout: Duration) -> Result<File, Failure> {
    let file = fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(DIRECTORY);
    let file = file.and_then(|()| File::create(path(name)));
    let file =
        file.map_err(Exit::CantCreate.context(format!("cannot create {DIRECTORY}/{name}")))?;
    let started = Instant::now();
    while file.try_lock().is_err() {
        if started.elapsed() >= timeout {
            return Err(refusal(
                "another command is working on this node; try again when it has finished",
            ));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(file)
}

pub fn handle(id: u64, action: SessionAction, handler: Handler) -> Result<NodeReply, Failure> {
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
                write(STATE, &state)?;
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
                write(
                    STATE,
                    &State {
                        pending: None,
                        ..state
                    },
                )?; // No group is left to start.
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
    let started = Instant::now();
    while State::read()
        .pending
        .is_some_and(|recovery| recovery.standby.is_none())
        && started.elapsed() < RECOVERY_TIMEOUT
    {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Completes the recovery of an earlier session, or adopts it if it has to wait, and then holds this one open.
fn hold(id: u64, handler: Handler) -> Result<(), Failure> {
    let _connected = lock(CONNECTED, 10 * POLL_INTERVAL)?;
    let working = lock(WORKING, RECOVERY_TIMEOUT)?;
    let mut state = State {
        id: Some(id),
        is_adopted: true,
        ..State::read()
    };
    if state.must_wait(Duration::ZERO) {
        start_watcher(id)?;
        write(STATE, &state)?;
    } else {
        state.recover(handler)?;
    }
    drop(working);
    say!("{READY}");
    exchange::wait_while_caller_is_alive();
    Ok(())
}

/// Starts the watcher in a unit of its own, so that it outlives the command, its terminal and its ssh connection.
fn start_watcher(id: u64) -> Result<(), Failure> {
    let unit = format!("hotspare-recover-{id:016x}.service");
    if process::output("systemctl", &["is-active", "--quiet", &unit]).is_some() {
        return Ok(());
    }
    write(
        WATCH_REQUEST,
        &NodeRequest::Session {
            id,
            act: SessionAction::Watch,
        },
    )?;
    let program =
        std::env::current_exe().map_err(Exit::OsErr.context("cannot find this program"))?;
    let arguments = [
        &format!("--unit={unit}"),
        "--description=Recovery from an interrupted hotspare command",
        "--collect",
        "--service-type=exec",
        "--setenv=PATH",
        "--property=IgnoreOnIsolate=yes",
        "--property=RestartForceExitStatus=SIGTERM SIGKILL",
        &format!("--property=StandardInput=file:{DIRECTORY}/{WATCH_REQUEST}"),
        &program.to_string_lossy(),
        "node",
    ];
    process::run("systemd-run", &arguments).map(drop)
}

fn watch(id: u64, handler: Handler) -> Result<(), Failure> {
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
        std::thread::sleep(POLL_INTERVAL);
    }
}
