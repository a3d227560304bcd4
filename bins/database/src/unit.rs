//! Controls the database's systemd unit.

use crate::process::{self, Owner};
use crate::{Result, error};
use hotspare_host::invocation::LastInvocation;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// How long [`Unit::is_busy`] watches the unit.
const SAMPLE_TIME: Duration = Duration::from_secs(2);
/// A server that only waits and refuses logins uses less than this fraction of a core.
const BUSY_CPU_DIVISOR: u32 = 8;

#[derive(Clone)]
pub struct Unit(pub String);

impl Unit {
    fn systemctl(&self, arguments: &[&str]) -> Result<String> {
        process::output(
            Command::new("systemctl")
                .args(arguments)
                .args(["--", &self.0]),
        )
    }

    pub fn property(&self, name: &str) -> Result<String> {
        self.systemctl(&["show", "--value", "-p", name])
    }

    /// Returns the words of `ExecStart=`.
    pub fn command_line(&self) -> Result<Vec<String>> {
        let start = self.property("ExecStart")?;
        let line = start
            .split_once("argv[]=")
            .and_then(|(_, rest)| rest.split(" ; ignore_errors=").next());
        Ok(line
            .unwrap_or_default()
            .split_whitespace()
            .map(str::to_owned)
            .collect())
    }

    /// Returns the user that the unit runs as.
    pub fn owner(&self) -> Result<Owner> {
        match self.property("User")?.as_str() {
            "" => Err(error(format!(
                "{} does not exist, or does not set User=",
                self.0
            ))),
            name => Owner::named(name),
        }
    }

    pub fn state(&self) -> Result<String> {
        self.property("ActiveState")
    }

    /// Returns whether the unit has failed and no job is about to restart it, or its start can no longer succeed.
    pub fn has_failed(&self) -> Result<bool> {
        let properties =
            self.systemctl(&["show", "-p", "ActiveState,SubState,Job,MainPID,ControlPID"])?;
        Ok(is_failure(&properties))
    }

    /// Returns whether a unit that has failed was killed during a stop job.
    pub fn was_stopped(&self) -> Result<bool> {
        Ok(
            LastInvocation::read(&self.systemctl(&["show", "-p", LastInvocation::PROPERTIES])?)
                .was_stopped(),
        )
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

    /// Stops the unit, and kills it whenever it is neither stopped nor busy after `timeout`.
    ///
    /// systemd skips `ExecStop=` for a unit that is still starting, and signals all its processes. PostgreSQL can hang
    /// after that, and its unit has a stop timeout of an hour.
    pub fn stop_or_kill(&self, timeout: Duration) -> Result<()> {
        let (stopped, wait) = channel::<()>();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                while wait.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
                    self.kill_unless_busy();
                }
            });
            let result = self.stop();
            drop(stopped);
            result
        })
    }

    /// Kills the unit if it is stopping and does nothing.
    pub fn kill_unless_busy(&self) {
        if !self.is_busy() && self.state().is_ok_and(|state| state == "deactivating") {
            eprintln!("killing {}, which does not stop", self.0);
            let _ = self.systemctl(&["kill", "--signal=KILL"]); // fails if it has just stopped
        }
    }

    /// Returns whether a job is stopping the unit and will not start it again.
    pub fn has_stop_job(&self) -> Result<bool> {
        Ok(self
            .systemctl(&["list-jobs", "--no-legend"])?
            .split_whitespace()
            .nth(2)
            == Some("stop"))
    }

    /// Watches the unit for a moment, and returns whether it computes, or reads or writes more than a log would.
    pub fn is_busy(&self) -> bool {
        let before = self.usage();
        std::thread::sleep(SAMPLE_TIME);
        before.zip(self.usage()).is_some_and(|(before, after)| {
            after.cpu.saturating_sub(before.cpu) > SAMPLE_TIME / BUSY_CPU_DIVISOR
                || after.disk_bytes.saturating_sub(before.disk_bytes) > 256 << 10
        })
    }

    fn usage(&self) -> Option<Usage> {
        let read = |path: String| std::fs::read_to_string(path).ok();
        let group = format!(
            "/sys/fs/cgroup{}",
            self.property("ControlGroup")
                .ok()
                .filter(|it| !it.is_empty())?
        );
        let cpu =
            Duration::from_micros(counter(&read(format!("{group}/cpu.stat"))?, "usage_usec "));
        // The I/O controller is usually off.
        let processes = read(format!("{group}/cgroup.procs"))?;
        let counters = processes
            .lines()
            .filter_map(|pid| read(format!("/proc/{pid}/io")));
        let disk_bytes = counters
            .map(|io| counter(&io, "read_bytes: ") + counter(&io, "write_bytes: "))
            .sum();
        Some(Usage { cpu, disk_bytes })
    }

    /// Queues a restart, regardless of the start limit.
    pub fn restart(&self) -> Result<()> {
        self.reset_start_limit();
        self.systemctl(&["restart", "--no-block"]).map(drop)
    }
}

struct Usage {
    cpu: Duration,
    disk_bytes: u64,
}

fn counter(text: &str, label: &str) -> u64 {
    text.lines()
        .find_map(|line| line.strip_prefix(label)?.parse().ok())
        .unwrap_or(0)
}

/// If the start of a forking service is killed, systemd can keep waiting for the PID file.
/// Debian's PostgreSQL unit has no start timeout, so it would wait forever.
fn is_failure(properties: &str) -> bool {
    let value = |name| hotspare_host::invocation::value(properties, name);
    (value("ActiveState") == "failed" && matches!(value("Job"), "" | "0"))
        || (value("SubState") == "start" && value("MainPID") == "0" && value("ControlPID") == "0")
}
