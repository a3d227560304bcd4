//! Starts and stops units as jobs on systemd's private bus, which needs root.
//!
//! A NixOS switch re-executes systemd at any time, so a call that loses its connection is repeated.

use crate::blocking::Connection;
use crate::unit;
use hotspare_os::prelude::*;
use serde::{Serialize, de::DeserializeOwned};
use zbus::{OwnedObjectPath, Type};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    Start,
    /// A start that fails instead of cancelling a conflicting job.
    StartIfIdle,
    /// A unit that systemd has forgotten counts as stopped.
    Stop,
    Restart,
    /// A restart of a unit that is running.
    TryRestart,
}

impl Job {
    /// Runs the job for each unit or pattern, and fails unless all of them succeed.
    pub fn run(self, units: &[impl AsRef<str>]) -> Result {
        self.submit(units, true)
    }

    /// Queues the job for each unit, without waiting for the results.
    pub fn queue(self, units: &[impl AsRef<str>]) -> Result {
        self.submit(units, false)
    }

    /// Runs the job, unless the unit is not installed.
    pub fn run_if_present(self, unit: &str) -> Result {
        unless_absent(unit, self.run(&[unit]))
    }

    fn submit(self, units: &[impl AsRef<str>], waits: bool) -> Result {
        let (verb, method, mode) = match self {
            Job::Start => ("start", "StartUnit", "replace"),
            Job::StartIfIdle => ("start", "StartUnit", "fail"),
            Job::Stop => ("stop", "StopUnit", "replace"),
            Job::Restart => ("restart", "RestartUnit", "replace"),
            Job::TryRestart => ("restart", "TryRestartUnit", "replace"),
        };
        let mut names = Vec::new();
        for unit in units.iter().map(AsRef::as_ref) {
            if unit.contains('*') {
                names.extend(unit::list(unit)?.into_iter().map(|it| it.name));
            } else {
                names.push(unit::full_name(unit));
            }
        }
        if names.is_empty() {
            return Ok(());
        }

        let failures = with_manager(|systemd| {
            let (mut jobs, mut failures) = (Vec::new(), Vec::new());
            for unit in &names {
                match call::<OwnedObjectPath>(systemd, method, &(unit, mode)) {
                    Ok(job) => jobs.push((unit, job)),
                    Err(zbus::Error::Failure(_)) if self == Job::Stop && !unit::is_loaded(unit) => {
                    }
                    Err(zbus::Error::Failure(why)) => {
                        failures.push(format!("cannot {verb} {unit}: {why}"))
                    }
                    Err(error) => return Err(error),
                }
            }
            for (unit, job) in jobs.iter().filter(|_| waits) {
                let result = systemd.await_job(job)?;
                if result != "done" && result != "skipped" {
                    failures.push(format!("cannot {verb} {unit}: its job ended with \"{result}\" (journalctl -u {unit})"));
                }
            }
            Ok(failures)
        })?;
        ensure!(failures.is_empty(), Unavailable, "{}", failures.join("\n"));
        Ok(())
    }
}

fn unless_absent(unit: &str, result: Result) -> Result {
    let is_absent = || unit::Unit::read(unit).is_ok_and(|it| it.get("LoadState") == "not-found");
    if result.is_err() && is_absent() {
        Ok(())
    } else {
        result
    }
}

/// Changes the links of a unit, if it is installed. Only `systemctl` also changes those of a SysV script.
pub fn set_enabled(unit: &str, is_enabled: bool) -> Result {
    let verb = if is_enabled { "enable" } else { "disable" };
    unless_absent(unit, hotspare_os::systemctl::run(verb, unit))
}

/// Runs the generators and loads all units again.
pub fn daemon_reload() -> Result {
    with_manager(|systemd| call(systemd, "Reload", &()))
}

/// Sends `signal` to the main process of `unit`.
pub fn signal(unit: &str, signal: i32) -> Result {
    with_manager(|systemd| call(systemd, "KillUnit", &(unit, "main", signal)))
}

/// Sends `signal` to all processes of `unit`.
pub fn kill(unit: &str, signal: i32) -> Result {
    with_manager(|systemd| call(systemd, "KillUnit", &(unit, "all", signal)))
}

pub fn reset_failed(unit: &str) -> Result {
    with_manager(|systemd| call(systemd, "ResetFailedUnit", &unit::full_name(unit)))
}

fn call<T: DeserializeOwned + Type>(
    systemd: &mut Connection,
    method: &str,
    arguments: &(impl Serialize + Type),
) -> zbus::Result<T> {
    systemd.call("", "org.freedesktop.systemd1.Manager", method, arguments)
}

fn with_manager<T>(calls: impl Fn(&mut Connection) -> zbus::Result<T>) -> Result<T> {
    Connection::command(calls).context(Exit::Unavailable, "cannot control systemd")
}
