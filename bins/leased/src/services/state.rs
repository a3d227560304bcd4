//! What is known about a service of a group.

use hotspare_address::queues::Port;
use hotspare_core::eligibility::{Cause, Reason};
use nix::errno::Errno;
use std::collections::BTreeMap;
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

/// A service or probe as systemd reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    pub unit: String,
    pub invocation: String,
    /// The configuration names it.
    pub is_listed: bool,
    /// It has listened on a port on the previous primary.
    pub is_known_server: bool,
    pub phase: Phase,
    /// The result of this invocation, if it has ended in a failure.
    pub crash: Option<String>,
    /// This invocation has finished its start.
    pub came_up: bool,
    /// `RemainAfterExit=`
    pub remains_active: bool,
    /// Its start ends only after its initialisation. Some servers send `READY=1` before they load their application.
    pub is_forking: bool,
    pub main_pid: u32,
    pub cgroup: PathBuf,
    /// The addresses on which socket units listen for it.
    pub sockets: Vec<SocketAddr>,
    pub start_timeout: Duration,
    /// When its last start began.
    pub started: Option<Instant>,
    /// When a start was last requested, even if this node was a standby and skipped it.
    pub requested: Option<Instant>,
    /// When it last became active, and when it last ceased to be.
    pub entered: Option<Instant>,
    pub left: Option<Instant>,
    /// When its last reload command ended. The server may only then begin to load its application again.
    pub reloaded: Option<Instant>,
    /// `Restart=` has started it after a clean exit, or is about to.
    pub is_recurring: bool,
    /// It has been stopped, and has not failed or finished.
    pub was_stopped: bool,
    /// Its process ended without a stop job, as after `mysqladmin shutdown`.
    pub has_exited: bool,
    /// The result of a permanent failure that fails the role.
    pub failure: Option<String>,
    /// The units with which it stops.
    pub needs: Vec<String>,
    /// The units that it starts, and without which it keeps running.
    pub wants: Vec<String>,
    /// The `StatusErrno=` and `StatusText=` of a probe whose last check has failed.
    pub error: Option<(Errno, String)>,
}

impl Service {
    /// Returns the time since the unit last became active.
    pub fn age(&self, now: Instant) -> Duration {
        self.entered.map_or(Duration::MAX, |at| now - at)
    }

    /// Returns for how long its last invocation has been active.
    pub fn lifetime(&self, now: Instant) -> Duration {
        let Some(entered) = self.entered else {
            return Duration::ZERO;
        };
        match self.left {
            _ if self.is_active() => now - entered,
            Some(left) if self.started.is_none_or(|at| at < left) => left - entered,
            _ => Duration::ZERO,
        }
    }

    pub fn was_killed(&self) -> bool {
        self.failure.as_deref() == Some("signal")
    }

    pub fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::Exited)
    }
}

/// What the scanner must sample. It is empty unless this node is the primary.
#[derive(Clone, Default)]
pub struct ScanRequest {
    pub services: Vec<Service>,
    pub has_failing_probe: bool,
}

/// What the scanner has found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scan {
    pub stalls: Vec<Stall>,
    /// The invocations that have listened on a port.
    pub servers: Vec<String>,
    /// The ports on which each unit listens.
    pub ports: BTreeMap<String, Vec<Port>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Clients wait, and a process of the server is stopped.
    Suspended(Port),
    /// Clients wait, although the server has no other.
    Hung(Port),
    /// New clients wait, but the server has others.
    Busy(Port),
    /// A new server has not accepted its clients, or does not listen yet.
    Starting(Option<Port>),
    /// The processes of a unit that remains active have ended.
    Died { was_server: bool },
    /// The server has clients that can delay a failing probe.
    Occupied,
    /// The service computes while a probe fails or clients wait.
    Computing,
    /// Clients wait on the Unix socket with this inode, whose owner is not known yet.
    UnknownSocket(u32),
}

/// A lack of progress, which may be too short to matter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    pub unit: String,
    pub invocation: String,
    pub symptom: Symptom,
    pub since: Instant,
    /// When the server last made progress.
    pub progressed: Instant,
}

impl Stall {
    pub fn new(service: &Service, symptom: Symptom, since: Instant) -> Self {
        Self {
            unit: service.unit.clone(),
            invocation: service.invocation.clone(),
            symptom,
            since,
            progressed: since,
        }
    }

    pub fn reason(&self, cause: Cause) -> Option<Reason> {
        let (what, verb) = match self.symptom {
            Symptom::Hung(port) | Symptom::Suspended(port) => {
                (format!("hangs: clients wait on {port}"), "restart")
            }
            Symptom::Busy(port) => (format!("is busy: new clients wait on {port}"), "status"),
            Symptom::Starting(Some(port)) => {
                (format!("has accepted no client on {port} yet"), "status")
            }
            Symptom::Starting(None) => ("does not listen yet".into(), "status"),
            Symptom::Died { .. } => ("is active, but its processes have exited".into(), "restart"),
            Symptom::Occupied | Symptom::Computing | Symptom::UnknownSocket(_) => return None,
        };
        let unit = &self.unit;
        let reason = Reason::new(cause, format!("{unit} {what}")).with_unit(unit);
        Some(reason.with_command(format!("systemctl {verb} {unit}")))
    }
}
