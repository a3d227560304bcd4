//! Exponential backoff for daemon restarts and peer connections that keep failing early, so that a persistent fault
//! neither floods the journal nor stalls the peers. systemd's `RestartSteps=` is unsuitable: it never resets, even for
//! a daemon that is killed once a month, and older versions lack it.

use hotspare_daemon::say_error;
use hotspare_os::files;
use std::path::Path;
use std::time::Duration;

/// An attempt that lasts this long counts as a success.
const MIN_UPTIME: Duration = Duration::from_secs(10);
/// Consecutive failures that are retried without delay, as after a kill or a pulled cable.
const IMMEDIATE_RETRIES: u32 = 4;
const INITIAL_DELAY: Duration = Duration::from_millis(250);
/// Interval of the checks that can end a delay early.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// A count of consecutive early failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backoff(u32);

impl Backoff {
    /// Records an attempt that ended after `lasted`.
    pub fn after(self, lasted: Duration) -> Backoff {
        Backoff(if lasted < MIN_UPTIME {
            self.0.saturating_add(1)
        } else {
            0
        })
    }

    /// Returns the delay before the next attempt, capped at `limit`.
    pub fn pause(self, limit: Duration) -> Duration {
        let doubled = self
            .0
            .checked_sub(IMMEDIATE_RETRIES + 1)
            .map(|times| INITIAL_DELAY * (1 << times.min(16)));
        doubled.unwrap_or_default().min(limit)
    }
}

/// Delays start-up if the previous starts all failed early. `file` holds the count until [`reset`]. A manual start is
/// not delayed, and the delay ends when `probe` changes, for example because the disk appeared or the configuration
/// changed.
pub fn delay_start<T: PartialEq>(
    file: &Path,
    unit: &str,
    now: impl Fn() -> Duration,
    probe: impl Fn() -> T,
) {
    const MAX_DELAY: Duration = Duration::from_secs(30);
    let former = files::read_or_empty(file);
    let former = former
        .trim()
        .split_once(' ')
        .and_then(|(count, began)| Some((count.parse().ok()?, began.parse().ok()?)));
    let failures = former.map_or(Backoff(0), |(count, began)| {
        Backoff(count).after(now().saturating_sub(Duration::from_millis(began)))
    });

    let pause = failures.pause(MAX_DELAY);
    if !pause.is_zero() && restarted(unit) {
        say_error!(
            "exited shortly after starting {} times in a row; retrying in {} s",
            failures.0,
            pause.as_secs_f32()
        );
        let until = now() + pause;
        let seen = probe();
        while now() < until && probe() == seen {
            std::thread::sleep(PROBE_INTERVAL);
        }
    }

    if let Err(error) = std::fs::write(file, format!("{} {}\n", failures.0, now().as_millis())) {
        say_error!(
            "cannot write {}: {error}; restart backoff is disabled",
            file.display()
        );
    }
}

/// Resets the count after a successful run.
pub fn reset(file: &Path) {
    let _ = std::fs::remove_file(file);
}

/// Returns whether systemd is known to have restarted `unit` automatically.
fn restarted(unit: &str) -> bool {
    hotspare_bus::Unit::read(unit).is_ok_and(|unit| unit.value::<u32>("NRestarts") != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_grows_with_early_failures_and_resets_on_success() {
        let (mut failures, mut pauses, limit) =
            (Backoff::default(), Vec::new(), Duration::from_secs(5));
        for _ in 0..11 {
            failures = failures.after(Duration::from_millis(100));
            pauses.push(failures.pause(limit).as_millis());
        }
        assert_eq!(pauses, [0, 0, 0, 0, 250, 500, 1000, 2000, 4000, 5000, 5000]);
        assert_eq!(Backoff(u32::MAX).after(Duration::ZERO).pause(limit), limit);
        assert_eq!(failures.after(MIN_UPTIME).pause(limit), Duration::ZERO);
    }

    #[test]
    fn failed_starts_are_counted_until_reset() {
        let dir = tempfile::tempdir().unwrap();
        let (file, at) = (dir.path().join("data.starts"), Duration::from_secs);
        let start = |now: u64| delay_start(&file, "no-such-unit.service", || at(now), || ());
        let count = || {
            std::fs::read_to_string(&file)
                .unwrap()
                .split(' ')
                .next()
                .unwrap()
                .to_owned()
        };
        for (now, expected) in [(100, "0"), (101, "1"), (103, "2"), (113, "0"), (114, "1")] {
            start(now);
            assert_eq!(count(), expected, "at {now}");
        }
        std::fs::write(&file, "nonsense").unwrap();
        start(115);
        assert_eq!(count(), "0");
        reset(&file);
        assert!(!file.exists());
    }
}
