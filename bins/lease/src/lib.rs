//! hotspare-lease: cluster-wide locks for scripts.
//!
//! Most commands send a request to the lease client and exit, and `watch` repeats its request. `hold` waits for the
//! lease and starts the command. It then watches the lease page and its signals, kills the process tree when the hold
//! ends, and sends the stop proof.

mod args;
mod connection;
mod hold;
mod in_sync;

use args::{Args, Command};
use hotspare_daemon::{run, try_print};
use hotspare_daemon::{say, say_error};
use hotspare_ipc::{Client, ControlError, ControlReply, ControlRequest, GroupStatus};
use hotspare_os::prelude::*;
use serde_json::json;
use std::process::ExitCode;
use std::time::Duration;

/// Polling interval of `watch`.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long the lease client may take to answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a handover. The lease client times out slightly earlier and reports the cause.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(130);

/// Runs the command.
pub fn main() -> ExitCode {
    run(|args: Args| match args.command {
        Command::Hold {
            group,
            timeout,
            strict,
            command,
        } => hold::hold(&group, timeout, strict, &command),
        Command::Watch { group, json } => watch(&group, json),
        Command::Release { group } => release(group),
        Command::InSync {
            group,
            nodes,
            epoch: Some(epoch),
            stamp,
            timeout,
            ..
        } => in_sync::record(
            &group,
            epoch,
            &nodes,
            stamp.unwrap_or(0),
            Duration::from_secs(timeout),
        ),
        Command::InSync {
            group,
            timeout,
            json,
            ..
        } => in_sync::show(&group, Duration::from_secs(timeout), json),
        Command::Show { group, json } => {
            let (node, status) = group_status(&group)?;
            say!("{}", line(&node, &status, json));
            Ok(if status.holder.as_ref() == Some(&node) {
                Exit::Done
            } else {
                Exit::No
            })
        }
    })
}

/// Sends a request to the lease client and prints a notice if the reply is slow.
fn call(request: &ControlRequest, what: &str, timeout: Duration) -> Result<ControlReply> {
    let failure = |error: ControlError| {
        let exit = if error.is_transient() {
            Exit::TempFail
        } else {
            Exit::Unavailable
        };
        Failure::new(exit, error)
    };
    let mut client = Client::leased().map_err(failure)?;
    let sent = client.send(request);
    let waits = || {
        say_error!(
            "hotspare-lease: waiting for {what} (timeout {} s)",
            timeout.as_secs()
        )
    };
    client.wait(timeout, waits).map_err(failure)?;
    client
        .receive()
        .map_err(|error| failure(sent.err().unwrap_or(error)))
}

fn group_status(group: &str) -> Result<(String, GroupStatus)> {
    let status = match call(&ControlRequest::Status, "hotspare-leased", REPLY_TIMEOUT)? {
        ControlReply::Status(status) => status,
        ControlReply::Refused { reason, .. } => fail!(TempFail, "refused: {reason}"),
        other => {
            fail!(Protocol, "unexpected reply {other:?}");
        }
    };

    let known: Vec<_> = status
        .groups
        .iter()
        .map(|group| group.name.clone())
        .collect();
    match status.groups.into_iter().find(|known| known.name == group) {
        Some(found) => Ok((status.node, found)),
        None => Err(failure!(
            Usage,
            "unknown group \"{group}\" (available: {})",
            known.join(", ")
        )),
    }
}

fn line(node: &str, status: &GroupStatus, json: bool) -> String {
    let here = status.holder.as_deref() == Some(node);
    if json {
        let GroupStatus {
            name,
            holder,
            epoch,
            quorum,
            ..
        } = status;
        return json!({"group": name, "holder": holder, "here": here, "epoch": epoch, "quorum": quorum}).to_string();
    }
    let holder = status.holder.as_deref().unwrap_or("nobody");
    let place = if here { " (this node)" } else { "" };
    format!(
        "{}: {holder}{place}, epoch {}{}",
        status.name,
        status.epoch,
        if status.quorum { "" } else { ", no quorum" }
    )
}

fn watch(group: &str, json: bool) -> Result<Exit> {
    let mut last = String::new();
    loop {
        let (node, status) = group_status(group)?;
        let now = line(&node, &status, json);
        if now != last {
            if !try_print(format_args!("{now}\n"))? {
                return Ok(Exit::Done); // the reader of the pipe has seen enough
            }
            last = now;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn release(group: String) -> Result<Exit> {
    let (node, status) = group_status(&group)?;
    ensure!(
        status.holder.as_ref() == Some(&node),
        No,
        "this node does not hold {group}"
    );

    let what = format!("{group} to move");
    match call(
        &ControlRequest::Switchover { group, to: None },
        &what,
        HANDOVER_TIMEOUT,
    )? {
        ControlReply::Done { text } => {
            say!("{text}");
            Ok(Exit::Done)
        }
        ControlReply::Refused { reason, .. } => Err(Failure::new(Exit::TempFail, reason)),
        other => Err(rejection(other)),
    }
}

/// Converts an error reply, or an unexpected one.
fn rejection(reply: ControlReply) -> Failure {
    match reply {
        ControlReply::Error { reason, denied } => {
            Failure::new(if denied { Exit::NoPerm } else { Exit::Usage }, reason)
        }
        other => failure!(Protocol, "unexpected reply {other:?}"),
    }
}
