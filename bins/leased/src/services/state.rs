//! What is known about a service of a group.

use hotspare_address::queues::Port;
use nix::time::ClockId;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    Running,
    /// It remains active without a main process.
    Exited,
    /// It waits for `RestartSec=`.
    AwaitingRestart,
    /// It is starting, reloading or stopping.
    InTransition,
    #[default]
    Stopped,
}

/// A service as systemd reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    pub unit: String,
    pub invocation: String,
    pub phase: Phase,
    /// The result of this invocation, if it has ended in a failure.
    pub crash: Option<String>,
    /// This invocation has finished its start.
    pub came_up: bool,
    /// `RemainAfterExit=`
    pub remains_active: bool,
    pub main_pid: u32,
    pub cgroup: PathBuf,
    /// The addresses on which socket units listen for it.
    pub sockets: Vec<SocketAddr>,
    pub start_timeout: Duration,
    /// When it became active, on the monotonic clock.
    pub active_since: Duration,
}

impl Service {
    /// Returns the time since the unit last became active.
    pub fn age(&self) -> Duration {
        let now = ClockId::CLOCK_MONOTONIC
            .now()
            .expect("Linux has this clock");
        Duration::from(now).saturating_sub(self.active_since)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Clients wait, and the server does nothing.
    Hung(Port),
    /// New clients wait, but the server works for others.
    Busy(Port),
    /// Clients wait for a server that may still be initialising.
    Starting(Port),
    /// The processes of a unit that remains active have ended.
    Died { was_server: bool },
}

/// A lack of progress, which may be too short to matter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    pub unit: String,
    pub invocation: String,
    pub symptom: Symptom,
    pub since: Instant,
}

impl Stall {
    pub fn is_failure(&self) -> bool {
        matches!(
            self.symptom,
            Symptom::Hung(_) | Symptom::Died { was_server: true }
        )
    }

    pub fn describe(&self) -> String {
        let unit = &self.unit;
        match self.symptom {
            Symptom::Hung(port) => {
                format!("{unit} hangs: clients wait on {port} (systemctl restart {unit})")
            }
            Symptom::Busy(port) => {
                format!("{unit} is busy: new clients wait on {port} (systemctl status {unit})")
            }
            Symptom::Starting(port) => {
                format!("{unit} has accepted no client on {port} yet (systemctl status {unit})")
            }
            Symptom::Died { .. } => {
                format!(
                    "{unit} is active, but its processes have exited (systemctl restart {unit})"
                )
            }
        }
    }
}
