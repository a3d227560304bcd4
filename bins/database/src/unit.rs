//! Controls the database's systemd unit.

use crate::error;
use crate::process::Owner;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use hotspare_os::process::one_line;
use hotspare_os::systemctl;
use nix::libc::{CLD_KILLED, SIGTERM};
use std::fmt;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

/// How long [`Unit::is_busy`] watches the unit.
const SAMPLE_TIME: Duration = Duration::from_secs(2);
/// A server that only waits and refuses logins uses less than this fraction of a core.
const BUSY_CPU_DIVISOR: u32 = 8;

#[derive(Clone)]
pub struct Unit(pub String);

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Unit {
    /// A failure can become a status line.
    fn control(&self, verb: &str) -> Result {
        systemctl::run(verb, &self.0).map_err(|failure| error(one_line(&failure.to_string())))
    }

    pub fn read(&self) -> Result<hotspare_bus::Unit> {
        hotspare_bus::Unit::read(&self.0).with_exit(Exit::No)
    }

    /// Returns a string property.
    pub fn property(&self, name: &str) -> Result<String> {
        Ok(self.read()?.get(name).into())
    }

    pub fn main_pid(&self) -> Result<u32> {
        Ok(self.read()?.value("MainPID"))
    }

    /// Returns the words of the first `ExecStart=`, including those within a script for `sh -c`.
    pub fn command_line(&self) -> Result<Vec<String>> {
        let commands = self.read()?.commands(&["ExecStart"]);
        let argv = commands.iter().take(1).flat_map(|command| &command.argv);
        Ok(argv.flat_map(|argument| words(argument)).collect())
    }

    /// Returns whether the unit has failed and no job is about to restart it, or its start can no longer succeed.
    ///
    /// If the start of a forking service is killed, systemd can keep waiting for the PID file. Without a start timeout,
    /// as in Debian's PostgreSQL unit, it would wait forever.
    pub fn has_failed(&self) -> Result<bool> {
        let unit = self.read()?;
        let pids: [u32; 2] = [unit.value("MainPID"), unit.value("ControlPID")];
        Ok((unit.state() == "failed" && !unit.has_job())
            || (unit.get("SubState") == "start" && pids == [0, 0]))
    }

    /// Returns whether a stop has interrupted the last start. systemd then marks the unit as failed.
    pub fn start_was_cancelled(&self) -> Result<bool> {
        let unit = self.read()?;
        let commands = unit.commands(&["ExecStartPre", "ExecStart"]);
        let was_terminated = commands
            .iter()
            .any(|command| (command.code, command.status) == (CLD_KILLED, SIGTERM));
        Ok(unit.get("Result") == "signal" && was_terminated)
    }

    /// Returns whether a job is stopping the unit and will not start it again.
    pub fn has_stop_job(&self) -> Result<bool> {
        let units = hotspare_bus::unit::list(&self.0.replace('\\', r"\\"))?;
        Ok(units.iter().any(|unit| unit.job_type == "stop"))
    }

    /// Describes a server that `hotspare setup` cannot inspect.
    pub fn stopped_problem(&self) -> String {
        format!("{self} has data but is not running; run: systemctl start {self}")
    }

    /// Returns the user that the unit runs as.
    pub fn owner(&self) -> Result<Owner> {
        match self.property("User")?.as_str() {
            "" => Err(failure!(No, "{self} does not exist, or does not set User=")),
            name => Owner::named(name),
        }
    }

    pub fn state(&self) -> Result<String> {
        self.property("ActiveState")
    }

    fn reset_start_limit(&self) {
        let _ = self.control("reset-failed"); // fails if the unit is not loaded
    }

    /// Starts the unit, regardless of the start limit.
    pub fn start(&self) -> Result {
        self.reset_start_limit();
        self.control("start")
    }

    pub fn stop(&self) -> Result {
        self.control("stop")
    }

    /// Stops the unit, and kills it whenever it is neither stopped nor busy after `timeout`.
    ///
    /// systemd skips `ExecStop=` for a unit that is still starting, and signals all its processes. PostgreSQL can hang
    /// after that, and its unit has a stop timeout of an hour.
    pub fn stop_or_kill(&self, timeout: Duration) -> Result {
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
            say_error!("killing {self}, which does not stop");
            let _ = self.control("kill --signal=KILL"); // fails if it has just stopped
        }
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
    pub fn restart(&self) -> Result {
        self.reset_start_limit();
        self.control("restart --no-block")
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

pub fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(String::from).collect()
}
