//! Measures the write latency of a backing from the writes that it receives anyway.

use std::collections::VecDeque;
use std::time::Duration;

/// Samples that a latency is based on. There is at most one per second, and none while the volume is idle.
const SAMPLES: usize = 9;
const SAMPLE_LIFETIME: Duration = Duration::from_secs(600);
/// A disk is slow if it takes at least this long, and [`SLOW_FACTOR`] times as long as another replica's.
pub const SLOW_MIN: Duration = Duration::from_millis(100);
const SLOW_FACTOR: u32 = 10;

/// The operations that are timed independently, so that many writes cannot hide a few flushes.
#[derive(Clone, Copy)]
pub enum Operation {
    Write,
    Flush,
}

/// Times one operation of each kind at a time, which needs neither an allocation nor a clock reading of its own.
#[derive(Default)]
pub struct WriteTimer {
    /// The job that is being timed, its start, and the length of the disk's queue with it.
    pending: [Option<(u64, Duration, usize)>; 2],
    /// The sum of the latencies since the last sample in microseconds, and the sum of their squares.
    sum: u128,
    squares: u128,
}

impl WriteTimer {
    pub fn start(&mut self, now: Duration, id: u64, operation: Operation, queued: usize) {
        self.pending[operation as usize].get_or_insert((id, now, queued.max(1)));
    }

    pub fn finish(&mut self, now: Duration, id: u64) {
        for pending in &mut self.pending {
            if let Some((_, started, queued)) = pending.take_if(|(timed, ..)| *timed == id) {
                // Under load, the whole queue forms at the slowest disk, however little slower that is.
                let latency = (now.saturating_sub(started).as_micros() / queued as u128).max(1);
                self.sum += latency;
                self.squares += latency * latency;
            }
        }
    }

    /// Returns the mean latency since the last call, weighted by the time spent waiting.
    pub fn take_sample(&mut self) -> Option<Duration> {
        let mean = std::mem::take(&mut self.squares).checked_div(std::mem::take(&mut self.sum))?;
        Some(Duration::from_micros(mean as u64))
    }
}

/// The recent samples of one disk. A stall of any length is one sample, and so does not move the median.
#[derive(Default)]
pub struct LatencyHistory(VecDeque<(Duration, Duration)>);

impl LatencyHistory {
    pub fn record(&mut self, now: Duration, latency: Duration) {
        self.0.push_front((now, latency));
        self.0.truncate(SAMPLES);
    }

    /// Returns the median, if there are enough recent samples.
    pub fn median(&self, now: Duration) -> Option<Duration> {
        let recent = self.0.iter().filter(|(at, _)| now < *at + SAMPLE_LIFETIME);
        let mut latencies: Vec<Duration> = recent.map(|(_, latency)| *latency).collect();
        (latencies.len() == SAMPLES).then(|| *latencies.select_nth_unstable(SAMPLES / 2).1)
    }
}

/// Returns whether a disk is far slower than the fastest replica's. One that `was_slow` has to recover clearly.
pub fn is_slow(latency: Duration, fastest: Duration, was_slow: bool) -> bool {
    latency >= SLOW_MIN.max(fastest * SLOW_FACTOR) / if was_slow { 2 } else { 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn waiting_in_a_queue_is_not_latency() {
        let mut timer = WriteTimer::default();
        timer.start(Duration::ZERO, 1, Operation::Write, 128);
        timer.finish(MS * 30 * 128, 1);
        assert_eq!(timer.take_sample(), Some(MS * 30));
    }

    #[test]
    fn cached_writes_do_not_hide_a_slow_flush() {
        let mut timer = WriteTimer::default();
        timer.start(Duration::ZERO, 1000, Operation::Flush, 1);
        for id in 0..100 {
            timer.start(MS * id, id.into(), Operation::Write, 1);
            timer.finish(MS * (id + 1), id.into());
        }
        timer.finish(MS * 900, 1000);
        assert_eq!(
            [timer.take_sample(), timer.take_sample()],
            [Some(Duration::from_micros(810_100)), None]
        );
    }

    #[test]
    fn the_median_ignores_stalls_and_expires() {
        let mut history = LatencyHistory::default();
        let mut record = |latency, count| {
            (0..count).for_each(|_| history.record(Duration::ZERO, MS * latency));
            history.median(Duration::ZERO)
        };
        assert_eq!(
            [record(1, 8), record(1500, 4), record(1500, 1)],
            [None, Some(MS), Some(MS * 1500)]
        );
        assert_eq!(history.median(SAMPLE_LIFETIME), None);
    }

    #[test]
    fn a_disk_is_slow_only_in_both_absolute_and_relative_terms() {
        assert!(is_slow(MS * 1500, MS * 8, false));
        assert!(!is_slow(MS * 1500, MS * 400, false));
        assert_eq!(
            [false, true].map(|was_slow| is_slow(MS * 70, MS, was_slow)),
            [false, true]
        );
    }
}
