//! Formatting of quantities.

use std::time::Duration;

/// Formats a duration in milliseconds, or in seconds from 10 s.
#[must_use]
pub fn ms(span: Duration) -> String {
    if span >= Duration::from_secs(10) {
        format!("{} s", span.as_secs())
    } else {
        format!("{} ms", span.as_millis())
    }
}

/// Formats a size with a binary unit.
pub fn bytes(count: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    let Some((shift, unit)) = units.into_iter().find(|(shift, _)| count >> shift > 0) else {
        return format!("{count} bytes");
    };
    let tenths = (u128::from(count) * 10) >> shift;
    format!("{}.{} {unit}", tenths / 10, tenths % 10)
}
