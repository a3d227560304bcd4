//! Formatting of quantities.

use std::time::Duration;

/// Formats a duration in milliseconds, or in seconds from 10 s.
#[must_use]
pub fn ms(span: Duration) -> String {
    if span >= Duration::from_secs(10) { format!("{} s", span.as_secs()) } else { format!("{} ms", span.as_millis()) }
}
