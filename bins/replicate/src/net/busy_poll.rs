//! Adaptive busy-polling before a blocking wait. A small write passes through several processes that each sleep for
//! microseconds. Where idle CPUs halt, especially in virtual machines, the wake-ups took two thirds of the write
//! latency. The spin loop yields on every iteration and backs off when the CPU is contended.

use std::time::{Duration, Instant};

/// Maximum spin time before each sleep.
const MAX_SPIN: Duration = Duration::from_micros(100);
/// A wait shorter than this predicts more work soon.
const SHORT_WAIT: Duration = Duration::from_micros(400);
/// A yield that takes this long indicates CPU contention.
const CONTENDED_YIELD: Duration = Duration::from_micros(500);
/// How long spinning is disabled after contention.
const COOLDOWN: Duration = Duration::from_millis(20);

/// Adaptive busy-polling before a blocking wait.
#[derive(Clone, Copy, Default)]
pub struct BusyPoll {
    /// The last wait was brief.
    busy: bool,
    disabled_until: Option<Instant>,
}

impl BusyPoll {
    /// Spins on `probe` if that is likely to pay off. Returns whether it succeeded. `now` is the clock.
    pub fn spin(&mut self, now: impl Fn() -> Instant, mut probe: impl FnMut() -> bool) -> bool {
        let began = now();
        if !self.busy || self.disabled_until.is_some_and(|until| began < until) {
            return false;
        }
        let mut last = began;
        while last.duration_since(began) < MAX_SPIN {
            if probe() {
                return true;
            }
            std::thread::yield_now();
            let after = now();
            if after.duration_since(last) > CONTENDED_YIELD {
                self.disabled_until = Some(after + COOLDOWN);
                return false;
            }
            last = after;
        }
        false
    }

    /// Records the duration of the last wait.
    pub fn record_wait(&mut self, span: Duration) {
        self.busy = span < SHORT_WAIT;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// Spins with a probe that takes `each` and succeeds on call number `limit`. Returns the call count and the result.
    fn count_probes(
        busy_poll: &mut BusyPoll,
        time: &Cell<Instant>,
        each: Duration,
        limit: usize,
    ) -> (usize, bool) {
        let mut count = 0;
        let found = busy_poll.spin(
            || time.get(),
            || {
                time.set(time.get() + each);
                count += 1;
                count == limit
            },
        );
        (count, found)
    }

    #[test]
    fn spins_briefly_and_only_under_load() {
        let (mut busy_poll, time, each) = (
            BusyPoll::default(),
            Cell::new(Instant::now()),
            MAX_SPIN / 10,
        );
        assert_eq!(
            count_probes(&mut busy_poll, &time, each, 3),
            (0, false),
            "idle so far"
        );
        busy_poll.record_wait(SHORT_WAIT / 2);
        assert_eq!(count_probes(&mut busy_poll, &time, each, 3), (3, true));
        assert_eq!(
            count_probes(&mut busy_poll, &time, each, 100),
            (10, false),
            "spinning is bounded"
        );
        busy_poll.record_wait(SHORT_WAIT);
        assert_eq!(count_probes(&mut busy_poll, &time, each, 3), (0, false));
    }

    #[test]
    fn backs_off_under_cpu_contention() {
        let (mut busy_poll, time) = (BusyPoll::default(), Cell::new(Instant::now()));
        busy_poll.record_wait(Duration::ZERO);
        assert_eq!(
            count_probes(&mut busy_poll, &time, 2 * CONTENDED_YIELD, 3),
            (1, false)
        );
        assert_eq!(
            count_probes(&mut busy_poll, &time, Duration::ZERO, 3),
            (0, false)
        );
        time.set(time.get() + COOLDOWN);
        assert_eq!(
            count_probes(&mut busy_poll, &time, Duration::ZERO, 3),
            (3, true)
        );
    }
}
