//! The status of hotspare-heartbeat.

use crate::ControlError;
use hotspare_core::heartbeat::Health;
use hotspare_os::paths::HEARTBEAT;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

/// The loss from which a node's only link delays a failover.
pub const HEAVY_LOSS_PERCENT: u64 = 10;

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
    /// The digest of the peer's configuration, or that of this node if their settings are the same.
    pub config: Option<String>,
    /// `None` for the heartbeat disk.
    pub quality: Option<LinkQuality>,
}

/// The lasting condition of a network link, without outages and brief delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkQuality {
    /// The approximate loss in the worse direction, if the link is lossy.
    pub loss_percent: Option<u64>,
    /// The lower quartile of the recent round trips.
    pub round_trip_usec: Option<u64>,
    /// The round trip is far longer than on another link to the same peer.
    pub slow: bool,
}

impl LinkQuality {
    /// Describes what is wrong, as a predicate for the link's name.
    #[must_use]
    pub fn problem(self) -> Option<String> {
        let loss = self
            .loss_percent
            .map(|percent| format!("loses about {percent} % of its packets"));
        loss.or_else(|| self.slow.then(|| "is far slower than another link".into()))
    }
}

/// Returns the state of every link.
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
