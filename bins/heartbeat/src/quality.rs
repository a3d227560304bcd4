//! Estimates the lasting loss and delay of a link from its heartbeats.
//!
//! Loss is counted by sequence numbers, so a stalled sender or receiver loses nothing. It takes many separate short
//! gaps to make a link lossy, which a reboot or a partition does not produce. Delay is judged only against the other
//! links to the same peer, which a busy host delays equally.

use hotspare_ipc::status::links::{HEAVY_LOSS_PERCENT, LinkQuality};
use std::collections::VecDeque;
use std::time::Duration;

/// Heartbeats after which a gap is forgotten.
const LOSS_WINDOW: u64 = 240;
const GAPS_MAX: usize = 16;
/// A link is lossy once it has this many gaps of up to [`SHORT_GAP`] heartbeats.
const LOSSY_GAPS: usize = 6;
const SHORT_GAP: u64 = 2;
/// A longer gap is an outage or a restart, and is ignored.
const LONGEST_GAP: u64 = 10;
/// A lossy link has recovered after ten times the usual distance between its gaps, but not before this many heartbeats.
const RECOVERY_MIN: u64 = 30;
/// Received heartbeats for which the peer's report of loss is valid.
const REPORT_LIFETIME: u64 = 10;
const ROUND_TRIPS: usize = 48;
/// A link is slow if its round trip exceeds this multiple of the best link's by [`SLOW_MARGIN`].
const SLOW_FACTOR: u32 = 4;
const SLOW_MARGIN: Duration = Duration::from_millis(5);

/// A run of lost heartbeats.
struct Gap {
    position: u64,
    lost: u64,
}

/// The measurements of one link to one peer.
#[derive(Default)]
pub struct QualityEstimator {
    sequence: Option<u64>,
    /// The number of heartbeats that the peer has sent, without outages.
    position: u64,
    gaps: VecDeque<Gap>,
    /// The percentage of the peer's heartbeats that are lost, while the link is lossy.
    inbound_loss: Option<u64>,
    /// The same figure as reported by the peer, and the position at which it arrived.
    outbound_loss: Option<(u64, u64)>,
    round_trips: VecDeque<Duration>,
    typical_round_trip: Option<Duration>,
    slow: bool,
}

impl QualityEstimator {
    /// Records a received heartbeat.
    pub fn on_beat(&mut self, sequence: u64, round_trip: Option<Duration>) {
        if self
            .sequence
            .is_some_and(|last| sequence <= last && last - sequence <= LONGEST_GAP)
        {
            return; // duplicated or overtaken
        }

        let step = self
            .sequence
            .replace(sequence)
            .and_then(|last| sequence.checked_sub(last));
        let lost = step
            .map(|step| step - 1)
            .filter(|lost| *lost <= LONGEST_GAP)
            .unwrap_or(0);
        self.position += lost + 1;
        if lost > 0 {
            self.gaps.push_front(Gap {
                position: self.position,
                lost,
            });
            self.gaps.truncate(GAPS_MAX);
        }
        self.gaps
            .retain(|gap| self.position - gap.position < LOSS_WINDOW);
        self.update_loss();

        if let Some(round_trip) = round_trip {
            self.round_trips.push_front(round_trip);
            self.round_trips.truncate(ROUND_TRIPS);
            if self.round_trips.len() == ROUND_TRIPS {
                let mut samples: [Duration; ROUND_TRIPS] =
                    std::array::from_fn(|n| self.round_trips[n]);
                self.typical_round_trip = Some(*samples.select_nth_unstable(ROUND_TRIPS / 4).1);
            }
        }
    }

    fn update_loss(&mut self) {
        if self.gaps.len() < LOSSY_GAPS / 2 {
            self.inbound_loss = None;
            return;
        }

        let intervals = self.gaps.len() - 1;
        let span = self.gaps[0].position - self.gaps[intervals].position;
        let clean_for = self.position - self.gaps[0].position;
        if clean_for >= RECOVERY_MIN.max(10 * span / intervals as u64) {
            self.gaps.clear();
            self.inbound_loss = None;
        } else if self.gaps.iter().filter(|gap| gap.lost <= SHORT_GAP).count() >= LOSSY_GAPS {
            let percent = 100
                * self
                    .gaps
                    .iter()
                    .take(intervals)
                    .map(|gap| gap.lost)
                    .sum::<u64>()
                / span;
            // Every change is logged and notified, so the figure follows only large ones and those of the grade.
            let was_heavy = self.inbound_loss >= Some(HEAVY_LOSS_PERCENT);
            let is_heavy = percent
                >= if was_heavy {
                    HEAVY_LOSS_PERCENT * 3 / 4
                } else {
                    HEAVY_LOSS_PERCENT
                };
            let is_close =
                |known: &u64| is_heavy == was_heavy && percent < known * 2 && *known < percent * 2;
            self.inbound_loss = self.inbound_loss.filter(is_close).or(Some(percent));
        }
    }

    pub fn inbound_loss(&self) -> Option<u64> {
        self.inbound_loss
    }

    /// Records the peer's [`QualityEstimator::inbound_loss`].
    pub fn on_loss_report(&mut self, percent: u64) {
        self.outbound_loss = Some((percent.min(100), self.position));
    }

    /// Returns the time that three quarters of the recent round trips took at least.
    pub fn round_trip(&self) -> Option<Duration> {
        self.typical_round_trip
    }

    /// Compares the link with the fastest working one to the same peer.
    pub fn compare(&mut self, fastest: Option<Duration>) {
        let limit = fastest
            .map(|fastest| (fastest * SLOW_FACTOR + SLOW_MARGIN) / if self.slow { 2 } else { 1 });
        self.slow = self
            .round_trip()
            .zip(limit)
            .is_some_and(|(own, limit)| own >= limit);
    }

    pub fn quality(&self) -> LinkQuality {
        let outbound = self
            .outbound_loss
            .filter(|(_, at)| self.position - at <= REPORT_LIFETIME);
        LinkQuality {
            loss_percent: self.inbound_loss.max(outbound.map(|(percent, _)| percent)),
            round_trip_usec: self.round_trip().map(|time| time.as_micros() as u64),
            slow: self.slow,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::rng::Rng;

    fn receive(link: &mut QualityEstimator, sequences: impl Iterator<Item = u64>) -> Option<u64> {
        sequences.for_each(|sequence| link.on_beat(sequence, None));
        link.quality().loss_percent
    }

    #[test]
    fn random_loss_is_detected_and_clears() {
        for (percent, beats) in [(8, 240), (30, 80), (60, 80)] {
            for seed in 0..20 {
                let mut rng = Rng::new(seed);
                let mut link = QualityEstimator::default();
                let loss = receive(
                    &mut link,
                    (0..beats).filter(|_| rng.bits() % 100 >= percent),
                );
                assert!(
                    loss.is_some_and(|loss| (percent / 3..percent * 3).contains(&loss)),
                    "{percent}: {loss:?}"
                );
                assert_eq!(receive(&mut link, beats..2 * beats), None);
            }
        }
    }

    #[test]
    fn a_small_change_shows_when_it_crosses_the_limit_of_heavy_loss() {
        let mut link = QualityEstimator::default();
        for (start, period, heavy) in [(0, 12, false), (480, 8, true), (960, 16, false)] {
            let loss = receive(&mut link, (start..start + 480).filter(|n| n % period != 0));
            assert_eq!(loss.map(|loss| loss >= HEAVY_LOSS_PERCENT), Some(heavy));
        }
    }

    #[test]
    fn partitions_reboots_duplicates_and_rare_loss_do_not_count() {
        let patterns: [Vec<u64>; 5] = [
            (0..2000).filter(|n| n % 10 >= 4).collect(),
            (0..2000).filter(|n| n % 40 >= 30).collect(),
            (0..2000).map(|n| n % 20 + n / 20 % 3 * 1_000_000).collect(),
            (0..2000).map(|n| n / 2).collect(),
            (0..2000).filter(|n| n % 100 != 0).collect(),
        ];
        for pattern in patterns {
            let mut link = QualityEstimator::default();
            assert!(
                pattern
                    .into_iter()
                    .all(|n| receive(&mut link, n..=n).is_none())
            );
        }
    }

    #[test]
    fn loss_in_the_other_direction_counts_while_the_peer_reports_it() {
        let mut link = QualityEstimator::default();
        link.on_loss_report(25);
        assert_eq!(
            (receive(&mut link, 0..5), link.inbound_loss()),
            (Some(25), None)
        );
        assert_eq!(receive(&mut link, 5..15), None);
    }

    #[test]
    fn only_a_lasting_delay_that_another_link_lacks_is_slow() {
        let is_slow = |milliseconds: fn(u64) -> u64, fastest| {
            let mut link = QualityEstimator::default();
            (0..100).for_each(|n| link.on_beat(n, Some(Duration::from_millis(milliseconds(n)))));
            link.compare(Some(Duration::from_millis(fastest)));
            link.quality().slow
        };
        assert!(is_slow(|_| 50, 1));
        assert!(!is_slow(|_| 50, 20) && !is_slow(|_| 3, 0));
        assert!(!is_slow(|n| n % 3 * 400, 0), "a busy host");
        assert!(!is_slow(|n| n / 70 * 400, 0), "a burst of traffic");
    }
}
