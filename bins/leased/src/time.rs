//! Conversions of times.

use hotspare_daemon::clock;
use std::time::Duration;

/// Returns the time on the boot clock.
pub fn uptime() -> Duration {
    Duration::from_nanos(clock::now().boot)
}

pub fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
