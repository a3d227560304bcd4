//! Ends the writable life of a group's replica unit together with the lease term (U2).
//!
//! The unit runs in both roles, so it has a slice of its own. From just before the gate opens until the stop proof, a file
//! names that slice as one of the group's cgroups. Without the file, the gate and the proof leave the unit alone.

use crate::args::Args;
use crate::slice::Slice;
use hotspare_config::Group;
use hotspare_daemon::cgroup;
use hotspare_daemon::say_error;
use hotspare_ipc::gate_files::{file, open_file};
use hotspare_os::prelude::*;
use hotspare_os::{files, systemctl};
use std::path::PathBuf;
use std::time::Duration;

/// How long a clean stop may delay a switchover. The stop proof then kills the unit.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

fn list(args: &Args) -> PathBuf {
    file(&args.group, "replica")
}

/// Extends `slice` to the replica unit while it is registered. The group's slice is checked first, so a replica that
/// starts after both were found empty has no process left to promote it.
pub fn cover(slice: Slice, args: &Args) -> Slice {
    if args.replica.is_some() {
        slice.with_external_cgroups(list(args))
    } else {
        slice
    }
}

/// Puts the replica unit under the gate's control.
pub fn register(args: &Args) -> Result {
    if args.replica.is_none() {
        return Ok(());
    }
    let line = format!(
        "{}\n",
        cgroup::slice_directory(&Group::replica_slice(&args.group)).display()
    );
    files::write(list(args), line, 0o644)
}

/// Stops the replica unit cleanly, unless the gate has closed and killed it.
pub fn stop(args: &Args) -> Result<Exit> {
    let unit = match &args.replica {
        Some(unit) if open_file(&args.group).exists() => unit,
        _ => return Ok(Exit::Done),
    };
    let stopped = systemctl::command("stop", &[unit])
        .run_within(STOP_TIMEOUT)
        .with_exit(Exit::OsErr)?;
    if stopped.is_none() {
        say_error!(
            "{unit} did not stop within {} s and will be killed",
            STOP_TIMEOUT.as_secs()
        );
    }
    Ok(Exit::Done)
}

/// Starts the replica unit again after the stop proof, and releases it from the gate. It takes a restart, because systemd
/// may not have noticed the kill yet.
pub fn restart(args: &Args) {
    let unit = match &args.replica {
        Some(unit) if list(args).exists() => unit,
        _ => return,
    };
    // The job is refused during a shutdown, and systemctl logs why.
    if let Err(error) = systemctl::command("restart --no-block", &[unit]).status() {
        say_error!("cannot restart {unit}: cannot run systemctl: {error}");
    }
    let _ = std::fs::remove_file(list(args));
}
