//! Controls the database's systemd unit.

use crate::process::{self, Owner};
use crate::{Result, error};
use std::process::Command;

#[derive(Clone)]
pub struct Unit(pub String);

impl Unit {
    fn systemctl(&self, arguments: &[&str]) -> Result<String> {
        process::output(Command::new("systemctl").args(arguments).args(["--", &self.0]))
    }

    pub fn property(&self, name: &str) -> Result<String> {
        self.systemctl(&["show", "--value", "-p", name])
    }

    /// Returns the words of `ExecStart=`.
    pub fn command_line(&self) -> Result<Vec<String>> {
        let start = self.property("ExecStart")?;
        let line = start.split_once("argv[]=").and_then(|(_, rest)| rest.split(" ; ignore_errors=").next());
        Ok(line.unwrap_or_default().split_whitespace().map(str::to_owned).collect())
    }

    /// Returns the user that the unit runs as.
    pub fn owner(&self) -> Result<Owner> {
        match self.property("User")?.as_str() {
            "" => Err(error(format!("{} does not exist, or does not set User=", self.0))),
            name => Owner::named(name),
        }
    }

    pub fn state(&self) -> Result<String> {
        self.property("ActiveState")
    }

    /// Returns whether the unit has failed and no job is about to restart it, or its start can no longer succeed.
    pub fn has_failed(&self) -> Result<bool> {
        let properties = self.systemctl(&["show", "-p", "ActiveState,SubState,Job,MainPID,ControlPID"])?;
        Ok(is_failure(&properties))
    }

    fn reset_start_limit(&self) {
        let _ = self.systemctl(&["reset-failed"]); // fails if the unit is not loaded
    }

    /// Starts the unit, regardless of the start limit.
    pub fn start(&self) -> Result<()> {
        self.reset_start_limit();
        self.systemctl(&["start"]).map(drop)
    }

    pub fn stop(&self) -> Result<()> {
        self.systemctl(&["stop"]).map(drop)
    }

    /// Queues a restart, regardless of the start limit.
    pub fn restart(&self) -> Result<()> {
        self.reset_start_limit();
        self.systemctl(&["restart", "--no-block"]).map(drop)
    }
}

/// If the start of a forking service is killed, systemd can keep waiting for the PID file.
/// Debian's PostgreSQL unit has no start timeout, so it would wait forever.
fn is_failure(properties: &str) -> bool {
    let value = |name| hotspare_daemon::invocation::value(properties, name);
    (value("ActiveState") == "failed" && matches!(value("Job"), "" | "0"))
        || (value("SubState") == "start" && value("MainPID") == "0" && value("ControlPID") == "0")
}
