//! The marker with which a volume command keeps a standby from taking over, even after a reboot.

use hotspare_host::paths::STATE;
use std::path::PathBuf;
use std::time::Duration;

/// How long a standby waits for a new lease term. A primary that was told to stop has normally done so by then.
pub const STANDBY_DELAY: Duration = Duration::from_secs(180);

/// Returns the path of a group's marker. It contains the epoch in which the standby was stopped.
#[must_use]
pub fn marker(group: &str) -> PathBuf {
    format!("{STATE}/{group}.data-change").into()
}
