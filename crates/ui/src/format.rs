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

pub fn span(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{:.1} s", Duration::from_millis(ms).as_secs_f64()),
        10_000..120_000 => format!("{} s", ms / 1000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}
