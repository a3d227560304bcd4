//! Derives all deadlines from the lease duration, in 48ths of it (docs/internals/protocol.md).
//!
//! ```text
//!  0       8     13  18  23      28        33        38        43.4          48
//!  |-------|-----|---|---|-------|---------|---------|---------|-------------|
//!  sent  renew     retries   begin stop   kill   self-fence  nothing runs  voters may grant
//! ```

use std::time::Duration;

/// The bound on how far two clocks may run apart, in percent (docs/internals/protocol.md, what this does not cover).
pub const RHO_PERCENT: u32 = 5;
/// The shortest supported lease.
pub const LEASE_MIN: Duration = Duration::from_millis(500);
/// The longest supported lease.
pub const LEASE_MAX: Duration = Duration::from_secs(60);
/// The shortest supported outage budget.
const BUDGET_MIN: Duration = Duration::from_millis(550);
/// The longest supported outage budget.
pub const BUDGET_MAX: Duration = Duration::from_secs(66);
/// The default outage budget, which excludes the start of the service.
pub const BUDGET_DEFAULT: Duration = Duration::from_secs(2);

/// The deadlines and intervals of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timetable {
    /// L: how long a voter promises.
    pub lease: Duration,
}

impl Timetable {
    /// The number of attempts to renew a lease before its kill deadline.
    pub const ATTEMPTS: u32 = 8;

    /// The timetable for a lease of `lease`.
    #[must_use]
    pub fn new(lease: Duration) -> Timetable {
        assert!(
            (LEASE_MIN..=LEASE_MAX).contains(&lease),
            "lease {lease:?} outside {LEASE_MIN:?}..{LEASE_MAX:?}"
        );
        Timetable { lease }
    }

    /// Returns the timetable that fits `budget`, or `None` if that is out of range. The lease takes 8/11 of it, which
    /// leaves the rest to the vote and to systemd's jobs.
    #[must_use]
    pub fn for_budget(budget: Duration) -> Option<Timetable> {
        let lease = Duration::from_millis(u64::try_from(budget.as_millis() * 8 / 11).ok()?);
        (BUDGET_MIN..=BUDGET_MAX)
            .contains(&budget)
            .then(|| Timetable::new(lease.max(LEASE_MIN)))
    }

    /// Returns the outage budget whose step lasts `step`, or else the longest one.
    #[must_use]
    pub fn budget_for_step(step: Duration) -> Duration {
        (step * 66 / 5).min(BUDGET_MAX)
    }

    /// Returns `n` 48ths of the lease. They are exact multiples, so that periods stay aligned.
    fn parts(self, n: u32) -> Duration {
        self.lease / 48 * n
    }

    /// The time between two attempts, and between two measures of the gate.
    #[must_use]
    pub fn step(self) -> Duration {
        self.parts(5)
    }

    /// The interval of renewals, of hellos and of a candidate's requests to the voters, which all share a wakeup. A
    /// stall that is shorter than the rest of the lease moves no group.
    #[must_use]
    pub fn period(self) -> Duration {
        self.parts(8)
    }

    /// Returns the offset of attempt `n` (0 is the renewal) from the last granted round, or `None` after the last.
    /// Retries are four times as frequent once addresses are withdrawn, so that a partition that ends then restarts
    /// nothing.
    #[must_use]
    pub fn attempt(self, n: u32) -> Option<Duration> {
        match n {
            0..=4 => Some(self.period() + self.step() * n),
            5..Self::ATTEMPTS => Some(self.begin_stop() + self.step() * (n - 4) / 4),
            _ => None,
        }
    }

    /// The reversible step: the address drops traffic.
    #[must_use]
    pub fn begin_stop(self) -> Duration {
        self.parts(28)
    }

    /// The irreversible step: everything in the group's slice is killed.
    #[must_use]
    pub fn kill(self) -> Duration {
        self.parts(33)
    }

    /// The last step: the machine reboots if processes remain.
    #[must_use]
    pub fn self_fence(self) -> Duration {
        self.parts(38)
    }

    /// How long the peer of a fence pair may leave a request unanswered. That leaves two steps to fence it.
    #[must_use]
    pub fn pair_silence(self) -> Duration {
        self.step() * 3
    }

    /// How long to listen before a node counts as silent. It spans two hellos.
    #[must_use]
    pub fn listening_time(self) -> Duration {
        self.step() * 4
    }

    /// The remaining lease at a voter once the holder is past its kill deadline and last retry.
    #[must_use]
    pub fn expiry_margin(self) -> Duration {
        self.step() * 5 / 2
    }

    /// How long the holder treats its lease as valid after it sent a renewal that was granted (H2).
    #[must_use]
    pub fn holder_validity(self) -> Duration {
        self.lease * (100 - RHO_PERCENT) / (100 + RHO_PERCENT)
    }

    /// How long after its start a voter that lost its memory may still owe a lease (docs/internals/protocol.md).
    #[must_use]
    pub fn quarantine(self) -> Duration {
        self.lease * (100 + 2 * RHO_PERCENT) / 100
    }

    /// The kernel lifetime of an address in whole seconds, as a backstop.
    #[must_use]
    pub fn address_lifetime(self) -> Duration {
        Duration::from_secs(self.lease.as_secs() + u64::from(self.lease.subsec_nanos() > 0) + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_are_in_order_and_the_last_leaves_room() {
        for ms in [500, 1000, 1818, 2000, 5000, 60_000] {
            let t = Timetable::new(Duration::from_millis(ms));
            let steps = [
                t.attempt(0).unwrap(),
                t.attempt(1).unwrap(),
                t.attempt(2).unwrap(),
                t.attempt(3).unwrap(),
                t.begin_stop(),
                t.attempt(5).unwrap(),
                t.attempt(7).unwrap(),
                t.kill(),
                t.self_fence(),
                t.holder_validity(),
                t.lease,
            ];
            assert!(steps.is_sorted_by(|a, b| a < b), "{steps:?}");
            assert_eq!(t.attempt(4), Some(t.begin_stop()));
            assert_eq!(t.attempt(8), None);
            // The whole argument: the slowest holder's belief ends before the fastest voter's promise does.
            assert!(t.holder_validity() * (100 + RHO_PERCENT) <= t.lease * (100 - RHO_PERCENT));
        }
    }

    #[test]
    fn the_whole_table_of_a_lease_of_1200_ms() {
        let ms = Duration::from_millis;
        let t = Timetable::new(ms(1200));
        let attempts: Vec<Option<u128>> = (0..9).map(|n| Some(t.attempt(n)?.as_millis())).collect();
        let wanted = [200, 325, 450, 575, 700, 731, 762, 793].map(Some);
        assert_eq!(attempts, [&wanted[..], &[None]].concat());
        assert_eq!(
            [t.step(), t.begin_stop(), t.kill(), t.self_fence()],
            [125, 700, 825, 950].map(ms)
        );
        assert_eq!([t.quarantine(), t.period()], [1320, 200].map(ms));
        assert_eq!(t.holder_validity().as_micros(), 1_085_714);
        let lifetime = |lease| Timetable::new(ms(lease)).address_lifetime().as_secs();
        assert_eq!(
            [500, 1000, 1818, 2000].map(lifetime),
            [2, 2, 3, 3],
            "whole seconds, and one to spare"
        );
    }

    #[test]
    #[should_panic(expected = "outside")]
    fn rejects_lease_out_of_range() {
        let _ = Timetable::new(Duration::from_millis(499));
    }

    #[test]
    fn budgets() {
        let lease = |ms| {
            Some(
                Timetable::for_budget(Duration::from_millis(ms))?
                    .lease
                    .as_millis(),
            )
        };
        assert_eq!(
            [540, 550, 700, 2000, 66_000, 67_000].map(lease),
            [None, Some(500), Some(509), Some(1454), Some(48_000), None]
        );
    }

    #[test]
    fn the_default_tolerates_a_stall_of_1200_ms() {
        let t = Timetable::for_budget(BUDGET_DEFAULT).unwrap();
        let margins = [
            t.lease - t.period(),
            t.kill() - t.period(),
            t.self_fence() - t.kill(),
        ];
        assert_eq!(margins.map(|it| it.as_millis()), [1211, 757, 151]);
        assert_eq!(Timetable::budget_for_step(t.step()).as_millis(), 1999);
    }
}
