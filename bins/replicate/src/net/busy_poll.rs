//! Adaptive busy-polling before a blocking wait. A small write passes through several processes that each sleep for
//! microseconds. Where idle CPUs halt, especially in virtual machines, the wake-ups took two thirds of the write
//! latency. The spin loop yields on every iteration and backs off when the CPU is contended.

use std::time::{Duration, Instant};

/// Maximum spin time before each sleep.
const VIGIL: Duration = Duration::from_micros(50);
/// A wait shorter than this predicts more work soon.
const BRIEF: Duration = Duration::from_micros(200);
/// A yield that takes this long indicates CPU contention.
const CROWDED: Duration = Duration::from_micros(500);
/// How long spinning is disabled after contention.
const REST: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Default)]
pub struct Vigil {
    /// The last wait was brief.
    busy: bool,
    rests_until: Option<Instant>,
}

impl Vigil {
    /// Spins on `probe` if that is likely to pay off. Returns whether it succeeded. `now` is the clock.
    pub fn keep(&mut self, now: impl Fn() -> Instant, mut look: impl FnMut() -> bool) -> bool {
        let began = now();
        if !self.busy || self.rests_until.is_some_and(|until| began < until) {
            return false;
        }
        let mut last = began;
        while last.duration_since(began) < VIGIL {
            if look() {
                return true;
            }
            std::thread::yield_now();
            let after = now();
            if after.duration_since(last) > CROWDED {
                self.rests_until = Some(after + REST);
                return false;
            }
            last = after;
        }
        false
    }

    /// Records the duration of the last wait.
    pub fn waited(&mut self, span: Duration) {
        self.busy = span < BRIEF;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// Spins with a probe that takes `each` and succeeds on call number `most`. Returns the call count and the result.
    fn looks(vigil: &mut Vigil, time: &Cell<Instant>, each: Duration, most: usize) -> (usize, bool) {
        let mut count = 0;
        let found = vigil.keep(
            || time.get(),
            || {
                time.set(time.get() + each);
                count += 1;
                count == most
            },
        );
        (count, found)
    }

    #[test]
    fn spins_briefly_and_only_under_load() {
        let (mut vigil, time, each) = (Vigil::default(), Cell::new(Instant::now()), VIGIL / 10);
        assert_eq!(looks(&mut vigil, &time, each, 3), (0, false), "idle so far");
        vigil.waited(BRIEF / 2);
        assert_eq!(looks(&mut vigil, &time, each, 3), (3, true));
        assert_eq!(looks(&mut vigil, &time, each, 100), (10, false), "spinning is bounded");
        vigil.waited(BRIEF);
        assert_eq!(looks(&mut vigil, &time, each, 3), (0, false));
    }

    #[test]
    fn backs_off_under_cpu_contention() {
        let (mut vigil, time) = (Vigil::default(), Cell::new(Instant::now()));
        vigil.waited(Duration::ZERO);
        assert_eq!(looks(&mut vigil, &time, 2 * CROWDED, 3), (1, false));
        assert_eq!(looks(&mut vigil, &time, Duration::ZERO, 3), (0, false));
        time.set(time.get() + REST);
        assert_eq!(looks(&mut vigil, &time, Duration::ZERO, 3), (3, true));
    }
}
