//! Polls for conditions that have no notification. The clock stops during suspend, so leases must not depend on it.

use std::time::{Duration, Instant};

/// Yields at once, and then after each pause of `interval_ms` milliseconds, until `timeout` has passed.
pub fn attempts(timeout: Duration, interval_ms: u64) -> impl Iterator<Item = ()> {
    let began = Instant::now();
    let pause = Duration::from_millis(interval_ms);
    let retries =
        std::iter::from_fn(move || (began.elapsed() < timeout).then(|| std::thread::sleep(pause)));
    std::iter::once(()).chain(retries)
}

/// Returns whether `condition` became true within `timeout`.
#[must_use]
pub fn until(timeout: Duration, interval_ms: u64, mut condition: impl FnMut() -> bool) -> bool {
    attempts(timeout, interval_ms).any(|()| condition())
}

/// Repeats `attempt` until `is_final` accepts its result or `timeout` has passed. Returns the last result.
pub fn poll<T>(
    timeout: Duration,
    interval_ms: u64,
    mut attempt: impl FnMut() -> T,
    is_final: impl Fn(&T) -> bool,
) -> T {
    let mut retries = attempts(timeout, interval_ms).skip(1);
    loop {
        let result = attempt();
        if is_final(&result) || retries.next().is_none() {
            return result;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tries_at_least_once_and_stops_at_success_or_timeout() {
        assert_eq!(attempts(Duration::ZERO, 60_000).count(), 1);
        assert!(!until(Duration::from_millis(5), 1, || false));

        let mut numbers = 1..;
        assert_eq!(
            poll(Duration::MAX, 1, || numbers.next(), |n| *n == Some(3)),
            Some(3)
        );
        assert_eq!(
            poll(Duration::ZERO, 1, || numbers.next(), |_| false),
            Some(4)
        );
    }
}
