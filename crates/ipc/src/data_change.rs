//! The files with which a volume command keeps a standby from taking over, and a replica from starting.

use hotspare_os::paths::{STATE, VOLUMES_RUNTIME};
use std::path::PathBuf;
use std::time::Duration;

/// How long a standby waits for a new lease term. A primary that was told to stop has normally done so by then.
pub const STANDBY_DELAY: Duration = Duration::from_secs(180);

/// Returns the path of a group's marker. It contains the epoch in which the standby was stopped.
#[must_use]
pub fn marker(group: &str) -> PathBuf {
    format!("{STATE}/{group}.data-change").into()
}

/// Returns the file that a command locks while it needs a volume's backing for itself.
#[must_use]
pub fn replica_hold(volume: &str) -> PathBuf {
    format!("{VOLUMES_RUNTIME}/{volume}.hold").into()
}
