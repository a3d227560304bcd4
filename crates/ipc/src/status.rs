//! The status reply of each daemon. The daemon serialises these types, and every reader deserialises them.
//!
//! Programs of different releases meet during an upgrade, so a new field needs a default.

pub mod lease;
pub mod links;
pub mod volume;
pub mod voter;
pub mod voter_changes;
pub mod voter_problems;

use crate::{Client, ControlError, ControlRequest};
use std::path::Path;
use std::time::Duration;

/// Requests a daemon's status and waits until the reply begins.
fn request(path: &Path, daemon: &'static str, timeout: Duration) -> Result<Client, ControlError> {
    let mut client = Client::connect(path, daemon)?;
    client.send(&ControlRequest::Status)?;
    client.wait(timeout, || {})?;
    Ok(client)
}
