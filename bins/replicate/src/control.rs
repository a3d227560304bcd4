//! The control protocol of the replication daemon (one JSON object per line) and the paths of its runtime files.
//! `hotspare-replicate serve`, a unit of the primary role, uses it to promote and demote the replica.

use hotspare_local::calls::RequestType;
pub use hotspare_local::status::volume::{
    ReplicaStatus, ReplicationLag, ResyncProgress, VolumeStatus as Status, WriteStall, path,
};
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

/// Returns the path of the engine's crash record.
pub fn crash_record_path(volume: &str) -> PathBuf {
    Path::new(RUNTIME_DIR).join(format!("{volume}.record"))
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
