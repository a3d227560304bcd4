//! Parsing of durations and byte sizes.

use std::time::Duration;

const HELP: &str = "use a number and a unit in quotes: \"500ms\", \"1.5s\", \"1min\"";

/// Parses a duration in systemd's syntax: `"1500ms"`, `"1.5s"`, `"1min 30s"`.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    duration(text).ok()
}

/// Parses a duration on a command line, which must not be zero.
pub fn parse_interval(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text)
        .filter(|span| !span.is_zero())
        .ok_or("expected a number and a unit, for example 500ms, 2s or 1min")
}

/// Parses a duration.
///
/// Returns a suggested fix.
pub fn duration(text: &str) -> Result<Duration, String> {
    let between = |c: char| c == ',' || c.is_whitespace();
    let mut rest = text.trim();
    let mut total: u128 = 0;
    while !rest.is_empty() {
        let end = rest
            .find(|c: char| !c.is_ascii_digit() && !matches!(c, '.' | ','))
            .unwrap_or(rest.len());
        let (number, after) = rest.split_at(end);
        let after = after.trim_start();
        let (word, more) = after.split_at(
            after
                .find(|c: char| !c.is_alphabetic())
                .unwrap_or(after.len()),
        );
        if word.is_empty() && after.is_empty() && number.starts_with(|c: char| c.is_ascii_digit()) {
            return Err(format!("add a unit: \"{number}s\" or \"{number}ms\""));
        }
        total = total.saturating_add(scale(number, unit_nanos(word).ok_or(HELP)?)?);
        rest = more.trim_start_matches(between);
    }
    let total = u64::try_from(total)
        .ok()
        .filter(|_| !text.trim().is_empty());
    total
        .map(Duration::from_nanos)
        .ok_or_else(|| HELP.to_owned())
}

/// Multiplies the decimal `number` by `unit` nanoseconds. A decimal comma is accepted.
fn scale(number: &str, unit: u128) -> Result<u128, String> {
    let (whole, part) = number.split_once(['.', ',']).unwrap_or((number, "0"));
    let digits = |text: &str| {
        text.bytes().all(|byte| byte.is_ascii_digit()) && (1..=9).contains(&text.len())
    };
    if !digits(part) || !(digits(whole) || whole.is_empty() && number.len() > 1) {
        return Err(HELP.into());
    }
    if part.len() == 3 && !whole.trim_start_matches('0').is_empty() {
        return Err(format!(
            "\"{number}\" could be {whole}{part} or a decimal fraction; write it without a separator"
        ));
    }
    let value = |text: &str| text.parse::<u128>().unwrap_or(0);
    Ok(value(whole) * unit
        + value(part) * unit / 10_u128.pow(u32::try_from(part.len()).expect("at most 9")))
}

/// Returns the length of a systemd time unit in nanoseconds. `M` is rejected because systemd reads it as months.
fn unit_nanos(word: &str) -> Option<u128> {
    let seconds = |seconds: u128| Some(seconds * 1_000_000_000);
    match word.to_lowercase().as_str() {
        _ if word == "M" => None,
        "us" | "µs" | "μs" | "usec" => Some(1_000),
        "ms" | "msec" | "msecs" | "millisecond" | "milliseconds" => Some(1_000_000),
        "s" | "sec" | "secs" | "second" | "seconds" => seconds(1),
        "m" | "min" | "mins" | "minute" | "minutes" => seconds(60),
        "h" | "hr" | "hrs" | "hour" | "hours" => seconds(3600),
        "d" | "day" | "days" => seconds(86400),
        "w" | "week" | "weeks" => seconds(7 * 86400),
        _ => None,
    }
}

/// Parses a byte size: `"4096"`, `"64MiB"`, `"1GiB"`.
#[must_use]
pub fn parse_bytes(text: &str) -> Option<u64> {
    let text = text.trim();
    let digits = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let shift = match text[digits..].trim_start().to_lowercase().as_str() {
        "" => 0,
        "kib" | "k" => 10,
        "mib" | "m" => 20,
        "gib" | "g" => 30,
        "tib" | "t" => 40,
        _ => return None,
    };
    text[..digits].parse::<u64>().ok()?.checked_mul(1 << shift)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unambiguous_duration_notations_are_accepted() {
        for text in [
            "1500ms",
            "1.5s",
            "1,5s",
            "1.5 s",
            "1.50 sec",
            "1s 500ms",
            "1s, 500 ms",
            "1500 MS",
            "0.025min",
            " 1.5\u{a0}s ",
        ] {
            assert_eq!(
                parse_duration(text),
                Some(Duration::from_millis(1500)),
                "{text}"
            );
        }
        for text in [
            "",
            "s",
            "2",
            "2 x",
            "-1s",
            "1.s",
            ",s",
            "1..5s",
            "5M",
            "99999999999999999999s",
            "1.500s",
            "1,500ms",
        ] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        assert!(duration("2").unwrap_err().contains("\"2s\""));
        assert!(
            duration("1,500ms")
                .unwrap_err()
                .contains("without a separator")
        );
        assert_eq!(parse_duration("0.500s"), Some(Duration::from_millis(500)));
    }
}
