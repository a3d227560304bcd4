//! The status of hotspare-replicate.

use crate::ControlError;
use hotspare_os::paths::REPLICAS_DIR;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The replication status of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeStatus {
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
    /// Bytes that this process has discarded or zeroed, also for requests that are still running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zeroed: Option<u64>,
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
    /// The typical time of a write to the local backing, if the volume has had enough recent writes.
    pub write_usec: Option<u64>,
    /// A digest of the settings that the engine has loaded. Only the same release can compare it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<String>,
}

/// The replica that blocks writes, and for how long it has done so.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteStall {
    pub node: String,
    pub milliseconds: u64,
}

/// The state of a peer replica, as seen from this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The peer's address on the link in use.
    pub link: Option<std::net::IpAddr>,
    /// The typical time of a write to the peer's backing. Only known on the primary.
    pub write_usec: Option<u64>,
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
    Path::new(REPLICAS_DIR).join(format!("{volume}.sock"))
}

/// Returns the status of the local replica of `volume`.
pub fn query(volume: &str, timeout: Duration) -> Result<VolumeStatus, ControlError> {
    Ok(serde_json::from_str(
        &super::request(&path(volume), "hotspare-replicate", timeout)?.line()?,
    )?)
}
