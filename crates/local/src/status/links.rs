//! The status of hotspare-heartbeat.

use crate::{ControlError, HEARTBEAT};
use hotspare_core::heartbeat::Health;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

/// The state of one link to a peer, or a change of that state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStatus {
    pub peer: String,
    pub link: String,
    pub state: Health,
    /// The previous state, in an event.
    pub was: Option<Health>,
    pub round_trip_usec: Option<u64>,
    #[serde(default)]
    pub loss_percent: u32,
    /// The peer receives this node's heartbeats.
    #[serde(default)]
    pub hears_us: bool,
    /// The time since the last heartbeat, without stalls of the local daemon. `heard_ms` includes them.
    pub silent_ms: Option<u64>,
    pub heard_ms: Option<u64>,
    /// The digest of the peer's configuration.
    pub config: Option<String>,
}

/// Returns the state of every link.
///
/// # Errors
/// Fails if the daemon does not reply in time, or if the reply is invalid.
pub fn query(timeout: Duration) -> Result<Vec<LinkStatus>, ControlError> {
    let mut client = super::request(Path::new(HEARTBEAT), "hotspare-heartbeat", timeout)?;
    let mut links = Vec::new();
    loop {
        match client.line() {
            Err(ControlError::HungUp) => return Ok(links),
            line => links.push(serde_json::from_str(&line?)?),
        }
    }
}
