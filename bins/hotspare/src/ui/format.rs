//! Formatting of quantities.

use std::time::Duration;

/// A span in milliseconds, or in seconds if it is long.
#[must_use]
pub fn ms(span: Duration) -> String {
    if span >= Duration::from_secs(10) { format!("{} s", span.as_secs()) } else { format!("{} ms", span.as_millis()) }
}
