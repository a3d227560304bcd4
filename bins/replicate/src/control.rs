//! The control protocol of the replication daemon (one JSON object per line) and the paths of its runtime files.
//! `hotspare-replicate serve`, a unit of the primary role, uses it to promote and demote the replica.

use hotspare_ipc::calls::RequestType;
pub use hotspare_ipc::status::volume::{
    ReplicaStatus, ReplicationLag, ResyncProgress, VolumeStatus as Status, WriteStall, path,
};
use hotspare_ipc::{Client, ControlError};
use hotspare_os::paths::REPLICAS_DIR;
use hotspare_os::prelude::*;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

pub const INVALID_REPLY: &str = "invalid reply from the replication daemon";

/// A request on the control socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum EngineRequest {
    Status,
    /// Promotes the replica for the lifetime of this connection. Answered once I/O can be served.
    Serve,
    /// Compares all replicas. Answered on completion.
    Verify,
    /// Sends a snapshot to the caller's socket `VOLUME.backup`. Answered at the start, and again after a failure.
    Backup,
    /// Deletes the saved versions, and lets a resync continue without saving.
    Discard,
    /// Grows the volume to the capacity of the smallest replica. Answered on completion or failure.
    Resize,
    /// Suspends I/O to the local backing, for a drill.
    Stall {
        seconds: u64,
    },
}

/// A reply on the control socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum EngineReply {
    /// Also sent to the device server about once a second, as a keepalive.
    Status(Box<Status>),
    Serving {
        epoch: u64,
    },
    Verified {
        compared: u64,
        differ: u64,
        /// Replicas that were disconnected or out of date during part of the run.
        #[serde(default)]
        missed: Vec<String>,
    },
    Resized {
        bytes: u64,
    },
    Sending {
        bytes: u64,
    },
    Stalled,
    Discarded,
    /// The request was refused, or the promotion has ended.
    Refused {
        reason: String,
    },
}

impl EngineReply {
    pub fn refused(reason: impl ToString) -> Self {
        Self::Refused {
            reason: reason.to_string(),
        }
    }
}

/// Connects to the local daemon and sends a request.
pub fn connect(volume: &str, request: &EngineRequest) -> Result<Client> {
    let explain = |error| explain(volume, error);
    let mut client = Client::connect(&path(volume), "hotspare-replicate").map_err(explain)?;
    client.send(request).map_err(explain)?;
    Ok(client)
}

/// Reads the next reply.
pub fn receive(volume: &str, client: &mut Client) -> Result<EngineReply> {
    let line = client.line().map_err(|error| explain(volume, error))?;
    serde_json::from_str(&line).context(Exit::Protocol, INVALID_REPLY)
}

/// Describes an error of the connection. The device server retries after [`Exit::Unavailable`].
fn explain(volume: &str, error: ControlError) -> Failure {
    match error {
        ControlError::Denied { path, source } => failure!(
            NoPerm,
            "cannot connect to {path} without root privileges: {source}"
        ),
        ControlError::Stuck { path, .. } => failure!(
            TempFail,
            "cannot connect to {path}: the replication daemon is not accepting connections"
        ),
        ControlError::Absent { path, source, .. } => failure!(
            Unavailable,
            "cannot connect to the replication daemon at {path}: {source}",
            help = "Start it with: systemctl start hotspare-replicate@{volume}.service"
        ),
        ControlError::HungUp => {
            failure!(Unavailable, "the replication daemon closed the connection")
        }
        ControlError::Lost(error) if error.kind() != io::ErrorKind::WouldBlock => failure!(
            Unavailable,
            "lost the connection to the replication daemon: {error}"
        ),
        _ => failure!(Unavailable, "the replication daemon is not responding"),
    }
}

/// Returns the path of a file that belongs to a volume or a device.
pub fn runtime_file(name: &str, extension: &str) -> PathBuf {
    format!("{REPLICAS_DIR}/{name}.{extension}").into()
}

/// Returns the path of the NBD socket between the device server and the engine.
pub fn engine_path(volume: &str) -> PathBuf {
    runtime_file(volume, "engine")
}

/// Returns the path of the NBD socket that the device server offers to applications.
pub fn nbd_path(volume: &str) -> PathBuf {
    runtime_file(volume, "nbd")
}

/// Returns the path of the device server's lock file.
pub fn lock_path(volume: &str) -> PathBuf {
    runtime_file(volume, "holder")
}

/// Returns the path of the file that counts early exits of the daemon.
pub fn backoff_path(volume: &str) -> PathBuf {
    runtime_file(volume, "starts")
}

/// Returns the path of the engine's crash record.
pub fn crash_record_path(volume: &str) -> PathBuf {
    runtime_file(volume, "record")
}

/// Returns the path of the file that exists while the volume is served. The group's units require it to start.
pub fn open_path(volume: &str) -> PathBuf {
    runtime_file(volume, "open")
}

/// Binds a socket at `path`, replacing a stale one.
pub fn bind(path: &Path, mode: u32) -> io::Result<UnixListener> {
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    Ok(listener)
}

impl RequestType for EngineRequest {
    type Answer = EngineReply;

    fn error_reply(reason: String) -> EngineReply {
        EngineReply::Refused { reason }
    }

    fn is_cancellable(&self) -> bool {
        true
    }
}
