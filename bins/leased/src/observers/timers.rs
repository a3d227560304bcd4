//! Shares the last run of a group's `Persistent=` timers between candidates, so that a failover does not repeat it.

use super::Outcome;
use hotspare_core::Timestamp;
use hotspare_core::id::fnv1a;
use hotspare_ipc::timers::{modified, peer_stamp, set_modified, systemd_stamp};
use hotspare_wire::CandidateReport;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Runs further in the future come from a wrong clock, and would mask all real ones.
const SKEW_MAX: Duration = Duration::from_secs(60);

/// The last known run by timer name.
type LastRuns = BTreeMap<String, SystemTime>;

/// The timers of one group. A thread does the file I/O, because the main loop must not wait for a disk.
#[derive(Default)]
pub struct TimerRuns {
    runs: Arc<Mutex<LastRuns>>,
    worker: Option<JoinHandle<Outcome>>,
}

impl TimerRuns {
    /// Starts tracking `timers`.
    pub fn track(&mut self, timers: &BTreeSet<String>) {
        for timer in timers {
            lock(&self.runs).entry(timer.clone()).or_insert(UNIX_EPOCH);
        }
        if self.worker.is_none() && !timers.is_empty() {
            self.worker = super::spawn_thread("timers", observe(self.runs.clone()))
                .inspect_err(|error| tracing::warn!("cannot track timer runs: {error}"))
                .ok();
        }
    }

    /// Merges the runs that a peer has reported.
    pub fn merge(&self, reported: &BTreeMap<u64, u64>) {
        for (timer, known) in lock(&self.runs).iter_mut() {
            let time = reported
                .get(&fnv1a(timer.as_bytes()))
                .map(|micros| UNIX_EPOCH + Duration::from_micros(*micros));
            if advance(known, time)
                && let Some(worker) = &self.worker
            {
                worker.thread().unpark();
            }
        }
    }

    /// Returns the runs to report: the most recent ones, and one of the others in rotation.
    pub fn report(&self, now: Timestamp) -> BTreeMap<u64, u64> {
        let encode = |(timer, time): (&String, &SystemTime)| {
            Some((
                fnv1a(timer.as_bytes()),
                u64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_micros()).ok()?,
            ))
        };
        let mut runs: Vec<(u64, u64)> = lock(&self.runs)
            .iter()
            .filter_map(encode)
            .filter(|(_, micros)| *micros > 0)
            .collect();
        runs.sort_by_key(|(_, micros)| std::cmp::Reverse(*micros));
        let older = runs.split_off(runs.len().min(CandidateReport::TIMERS_MAX - 1));
        let second = usize::try_from(Duration::from_nanos(now.boot).as_secs()).unwrap_or_default();
        runs.into_iter()
            .chain(second.checked_rem(older.len()).map(|index| older[index]))
            .collect()
    }
}

fn lock(runs: &Mutex<LastRuns>) -> MutexGuard<'_, LastRuns> {
    runs.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Moves `known` forward to a plausible later `time`, and returns whether it did.
fn advance(known: &mut SystemTime, time: Option<SystemTime>) -> bool {
    let later = time.filter(|time| time > known && *time < SystemTime::now() + SKEW_MAX);
    *known = later.unwrap_or(*known);
    later.is_some()
}

/// Exchanges the runs with the stamp files. It blocks.
async fn observe(runs: Arc<Mutex<LastRuns>>) -> Outcome {
    let mut previous = LastRuns::new();
    loop {
        let current = lock(&runs).clone();
        for (timer, known) in &current {
            let mut stored = UNIX_EPOCH;
            for stamp in [systemd_stamp(timer), peer_stamp(timer)] {
                advance(&mut stored, modified(&stamp));
            }
            if stored >= *known {
                advance(
                    lock(&runs).entry(timer.clone()).or_insert(UNIX_EPOCH),
                    Some(stored),
                );
            } else if let Err(error) = set_modified(&peer_stamp(timer), *known)
                && previous.get(timer) != Some(known)
            {
                tracing::warn!("cannot record the last run of {timer}: {error}");
            }
        }
        previous = current;
        std::thread::park_timeout(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_learns_every_run_and_never_goes_back() {
        let with_runs = |seconds: u64| {
            let runs = (1..=10).map(|n| {
                (
                    format!("{n}.timer"),
                    UNIX_EPOCH + Duration::from_secs(n * seconds),
                )
            });
            TimerRuns {
                runs: Arc::new(Mutex::new(runs.collect())),
                worker: None,
            }
        };
        let (primary, standby) = (with_runs(100), with_runs(0));
        for second in 0..10 {
            let now = Timestamp::default().plus(Duration::from_secs(second));
            assert_eq!(primary.report(now).len(), CandidateReport::TIMERS_MAX);
            for peer in [&primary, &with_runs(1), &with_runs(1 << 36)] {
                standby.merge(&peer.report(now));
            }
        }
        assert_eq!(*lock(&standby.runs), *lock(&primary.runs));
    }
}
