//! The control protocol of the replication daemon (one JSON object per line) and the paths of its runtime files.
//! `hotspare-replicate serve`, a unit of the primary role, uses it to promote and demote the replica.

use hotspare_local::calls::RequestType;
use serde::{Deserialize, Serialize};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

/// The runtime directory, shared by all volumes.
pub use hotspare_local::REPLICAS_DIR as RUNTIME_DIR;

/// A request on the control socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum EngineRequest {
    Status,
    /// Promotes the replica for the lifetime of this connection. Answered once I/O can be served.
    Serve,
    /// Compares all replicas. Answered on completion.
    Verify,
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
    Stalled,
    /// The request was refused, or the promotion has ended.
    Refused {
        reason: String,
    },
}

/// The replication status of a volume, as printed by `status --json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub volume: String,
    pub group: String,
    pub backing: String,
    pub bytes: u64,
    /// Capacity of the local backing, in bytes.
    #[serde(default)]
    pub room: u64,
    /// Logical and physical sector size, in bytes.
    #[serde(default)]
    pub sectors: Option<(u32, u32)>,
    /// "primary" or "replica".
    pub role: String,
    /// The latest event, as a sentence for humans.
    pub state: String,
    pub epoch: u64,
    pub whole: bool,
    pub generation: String,
    pub requests: usize,
    /// The backing was rolled back and is still consistent: it has not been written since the rollback was detected.
    #[serde(default)]
    pub restored: bool,
    /// Bytes that would need a resync if this node lost power now.
    pub after_a_crash: u64,
    pub copies: Vec<ReplicaStatus>,
    /// Verified and total blocks, while a verification runs.
    pub verifying: Option<(u64, u64)>,
    /// Seconds since this process last received a message from the primary.
    #[serde(default)]
    pub heard_seconds: Option<u64>,
    /// Set while writes are blocked by a peer.
    #[serde(default)]
    pub waits: Option<WriteStall>,
}

/// The replica that blocks writes, and for how long it has done so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteStall {
    pub node: String,
    pub milliseconds: u64,
}

/// The state of a peer replica, as seen from this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    pub node: String,
    pub connected: bool,
    /// The replica is up to date.
    pub joined: bool,
    /// The replica is in the in-sync set and may become primary. Only known on the primary.
    pub counts: Option<bool>,
    /// Upper bound of the out-of-sync bytes.
    pub differs: u64,
    /// The lag of an asynchronous replica. Only known on the primary.
    #[serde(default)]
    pub behind: Option<ReplicationLag>,
    /// Set during a resync.
    pub resync: Option<ResyncProgress>,
}

/// The lag of an asynchronous replica, and its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationLag {
    /// Bytes not yet replicated. Only known while the replica is streaming.
    pub bytes: u64,
    /// Age of the oldest unreplicated write, or the time since streaming stopped.
    pub milliseconds: u64,
    pub bytes_most: u64,
    pub milliseconds_most: u64,
}

/// The progress of a resync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResyncProgress {
    pub bytes_left: u64,
    /// Averaged over at least one second. 0 if not yet known.
    pub bytes_per_second: u64,
    pub seconds_left: Option<u64>,
}

/// Returns the path of the control socket.
pub fn path(volume: &str) -> PathBuf {
    Path::new(RUNTIME_DIR).join(format!("{volume}.sock"))
}

/// Returns the path of the NBD socket between the device server and the engine.
pub fn engine_path(volume: &str) -> PathBuf {
    Path::new(RUNTIME_DIR).join(format!("{volume}.engine"))
}

/// Returns the path of the NBD socket that the device server offers to applications.
pub fn nbd_path(volume: &str) -> PathBuf {
    Path::new(RUNTIME_DIR).join(format!("{volume}.nbd"))
}

/// Returns the path of the device server's lock file.
pub fn lock_path(volume: &str) -> PathBuf {
    Path::new(RUNTIME_DIR).join(format!("{volume}.holder"))
}

/// Returns the path of the file that counts early exits of the daemon.
pub fn backoff_path(volume: &str) -> PathBuf {
    Path::new(RUNTIME_DIR).join(format!("{volume}.starts"))
}

/// Returns the path of the file that exists while the volume is served. The group's units require it to start.
pub fn open_path(volume: &str) -> PathBuf {
    Path::new(RUNTIME_DIR).join(format!("{volume}.open"))
}

/// Binds a socket at `path`, replacing a stale one.
///
/// # Errors
/// Fails if the socket cannot be created.
pub fn bind(path: &Path, mode: u32) -> io::Result<UnixListener> {
    let _ = std::fs::remove_file(path);
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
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
