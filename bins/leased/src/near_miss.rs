//! Records how close the primary has come to losing its lease, and recommends an outage budget after a near miss.

use crate::messages::span;
use hotspare_core::Timestamp;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::lease::LeaseTerm;
use hotspare_core::timetable::{BUDGET_MAX, Timetable};
use std::collections::VecDeque;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
const HOURS_KEPT: u32 = 24;
/// A renewal is a near miss if at most this many steps of the timetable remained. A punctual one leaves five.
const NEAR_MISS_STEPS: u32 = 2;
/// An interruption that outlasts this many leases is an outage, for which a longer budget is no remedy.
const INTERRUPTION_LEASES_MAX: u32 = 4;

/// One renewal of the lease.
#[derive(Clone, Copy)]
struct Renewal {
    /// The time from sending the previous granted renewal until this one was granted.
    gap: Duration,
    timetable: Timetable,
    may_suspend: bool,
}

impl Renewal {
    fn margin(self) -> Duration {
        let limit = if self.may_suspend {
            self.timetable.lease
        } else {
            self.timetable.kill()
        };
        limit.saturating_sub(self.gap)
    }

    /// Returns the outage budget in seconds with which an interruption as long as the gap is no near miss, whenever it
    /// starts. A lease tolerates five steps, or eight with a suspension.
    fn sufficient_budget(self) -> u128 {
        let tolerated = if self.may_suspend { 8 } else { 5 } - NEAR_MISS_STEPS;
        Timetable::budget_for_step(self.gap / tolerated)
            .as_millis()
            .div_ceil(1000)
    }

    fn warning(self) -> Option<Reason> {
        let outcome = match self.margin() {
            margin if margin > self.timetable.step() * NEAR_MISS_STEPS => return None,
            Duration::ZERO => "which restarted the group".into(),
            margin => format!("{} short of a failover", span(margin)),
        };
        let advice = match Timetable::for_budget(BUDGET_MAX) {
            Some(longest) if longest == self.timetable => String::new(),
            _ => format!(", or set outage-budget \"{}s\"", self.sufficient_budget()),
        };
        let text = format!(
            "its lease went unrenewed for {}, {outcome} (find the stall{advice})",
            span(self.gap)
        );
        Some(Reason::new(Cause::NearMiss, text))
    }
}

/// The most delayed renewals of the last day.
#[derive(Default)]
pub struct LeaseMargins {
    /// The start of each hour and the renewal with its longest gap, the newest first.
    hours: VecDeque<(Timestamp, Renewal)>,
    /// The last lease term ended for lack of renewals.
    expired: bool,
    worst: Option<Renewal>,
}

impl LeaseMargins {
    /// Records that `term` has replaced `previous` on the lease page. Returns the warning if this was a near miss.
    pub fn record(
        &mut self,
        now: Timestamp,
        previous: Option<LeaseTerm>,
        term: LeaseTerm,
    ) -> Option<Reason> {
        let previous = previous?;
        let renewal = Renewal {
            gap: now.longest_since(previous.sent),
            timetable: Timetable::new(previous.lease),
            may_suspend: previous.may_suspend,
        };
        if !term.held {
            if previous.held {
                self.expired = renewal.margin().is_zero();
            }
            return None;
        }

        let renewed =
            previous.held && term.value.epoch == previous.value.epoch && term.sent != previous.sent;
        let resumed = std::mem::take(&mut self.expired)
            && term.value.epoch == previous.value.epoch.next()
            && renewal.gap <= previous.lease * INTERRUPTION_LEASES_MAX;
        if renewed && renewal.may_suspend && renewal.margin().is_zero() {
            return None; // no node could take over, so a longer budget would have changed nothing
        }
        // A gap under the previous outage budget says nothing about the new one.
        if !(renewed || resumed) || term.lease != previous.lease {
            return None;
        }

        match self
            .hours
            .front_mut()
            .filter(|(start, _)| now.longest_since(*start) < HOUR)
        {
            Some((_, worst)) if worst.gap >= renewal.gap => return renewal.warning(),
            Some((_, worst)) => *worst = renewal,
            None => self.hours.push_front((now, renewal)),
        }
        self.update_worst();
        renewal.warning()
    }

    /// Forgets the renewals that are a day old.
    pub fn expire(&mut self, now: Timestamp) {
        while self
            .hours
            .back()
            .is_some_and(|(start, _)| now.longest_since(*start) >= HOUR * HOURS_KEPT)
        {
            self.hours.pop_back();
            self.update_worst();
        }
    }

    fn update_worst(&mut self) {
        self.worst = self
            .hours
            .iter()
            .map(|(_, renewal)| *renewal)
            .max_by_key(|renewal| renewal.gap);
    }

    /// Returns the least time that remained before the gate would have killed the group.
    pub fn least(&self) -> Option<Duration> {
        self.worst.map(Renewal::margin)
    }

    /// Returns the warning about the closest near miss.
    pub fn warning(&self) -> Option<Reason> {
        self.worst?.warning()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::ballot::LeaseRecord;
    use hotspare_core::{Epoch, Incarnation, NodeId};

    const LEASE: Duration = Duration::from_millis(1200);

    fn at(ms: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_millis(ms))
    }

    /// Publishes lease terms, each given by its time, its epoch and whether it is held.
    fn publish(terms: &[(u64, u64, bool)]) -> LeaseMargins {
        let mut margins = LeaseMargins::default();
        let mut previous: Option<LeaseTerm> = None;
        for &(ms, epoch, held) in terms {
            let value = LeaseRecord::lease_term(
                Epoch(epoch),
                NodeId(1),
                Incarnation {
                    boot: 1,
                    nonce: epoch,
                },
            );
            let sent = if held { at(ms) } else { previous.unwrap().sent };
            let term = LeaseTerm {
                value,
                sent,
                lease: LEASE,
                held,
                may_suspend: false,
            };
            margins.record(at(ms), previous.replace(term), term);
        }
        margins
    }

    #[test]
    fn a_retried_renewal_is_recorded_without_a_warning() {
        let margins = publish(&[(0, 1, true), (450, 1, true), (650, 1, true)]);
        assert_eq!(
            (margins.least(), margins.warning()),
            (Some(Duration::from_millis(375)), None)
        );
    }

    #[test]
    fn a_near_miss_is_reported_for_a_day() {
        let mut margins = publish(&[(0, 1, true), (800, 1, true), (1200, 1, true)]);
        margins.expire(at(86_000_000));
        assert!(
            margins
                .warning()
                .unwrap()
                .text
                .contains("outage-budget \"4s\"")
        );
        margins.expire(at(87_000_000));
        assert_eq!((margins.least(), margins.warning()), (None, None));
    }

    #[test]
    fn only_a_brief_expiry_followed_by_resuming_counts() {
        let warns = |ended, resumed, epoch| {
            publish(&[(0, 1, true), (ended, 1, false), (resumed, epoch, true)]).warning()
        };
        assert!(warns(900, 2000, 2).unwrap().text.contains("restarted"));
        assert_eq!(
            [
                warns(300, 2000, 2),
                warns(900, 60_000, 2),
                warns(900, 2000, 3)
            ],
            [None, None, None]
        );
    }

    #[test]
    fn the_recommended_budget_is_valid_and_survives_the_interruption() {
        for gap in [300, 1100, 1363, 7000, 25_000].map(Duration::from_millis) {
            let seconds = Renewal {
                may_suspend: false,
                gap,
                timetable: Timetable::new(LEASE),
            }
            .sufficient_budget();
            let timetable = Timetable::for_budget(Duration::from_secs(seconds as u64)).unwrap();
            assert!(
                timetable.attempt(0).unwrap() + gap <= timetable.kill(),
                "{gap:?}"
            );
        }
    }
}
