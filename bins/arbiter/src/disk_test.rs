//! Tests that the registers can be written, which renewals never do. The result is reported and never affects a vote.
//!
//! The test has its own thread and its own file, so that it neither delays a renewal nor endangers a register.

use hotspare_config::Config;
use hotspare_core::takeover::{DISK_TEST_INTERVAL, VoteEvidence, write_limit};
use std::collections::VecDeque;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// The interval after a failed or slow test.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The fastest of this many writes is reported, so that one busy moment raises no alarm.
const SAMPLES: usize = 3;
/// How long the first test may delay the start of the arbiter.
const START_DELAY: Duration = Duration::from_millis(20);

/// The recent tests.
#[derive(Default)]
struct Results {
    durations: VecDeque<Duration>,
    errno: Option<u32>,
    running_since: Option<Instant>,
}

impl Results {
    fn record(&mut self, result: &io::Result<Duration>) {
        self.running_since = None;
        self.errno = result
            .as_ref()
            .err()
            .map(|error| error.raw_os_error().unwrap_or_default().unsigned_abs());
        if let Ok(duration) = result {
            self.durations.push_front(*duration);
            self.durations.truncate(SAMPLES);
        }
    }

    fn evidence(&self, now: Instant) -> VoteEvidence {
        match (self.errno, self.durations.iter().min()) {
            (Some(errno), _) => VoteEvidence::WriteFailed { errno },
            _ if self
                .running_since
                .is_some_and(|since| now > since + DISK_TEST_INTERVAL) =>
            {
                VoteEvidence::Stalled
            }
            (None, Some(fastest)) => VoteEvidence::Written {
                ms: fastest.as_millis().try_into().unwrap_or(u32::MAX),
            },
            (None, None) => VoteEvidence::Untested,
        }
    }
}

/// The periodic test of the directory with one cluster's registers.
#[derive(Clone)]
pub struct DiskTest {
    directory: PathBuf,
    results: Arc<Mutex<Results>>,
}

impl DiskTest {
    pub fn new(directory: &Path) -> DiskTest {
        DiskTest {
            directory: directory.to_owned(),
            results: Arc::default(),
        }
    }

    /// Starts testing. Without a thread, the disk remains untested.
    pub fn start(&self, config: &Config) {
        let limit = config
            .groups
            .iter()
            .map(|group| write_limit(group.outage_budget, 1))
            .min()
            .unwrap_or(Duration::MAX);
        let services = config.groups.iter().filter(|group| !group.is_lock());
        let registers: Vec<PathBuf> = services
            .map(|group| hotspare_voter_store::store::path(&self.directory, &group.name))
            .collect();

        let (done, first_result) = mpsc::sync_channel(1);
        let test = self.clone();
        let thread = std::thread::Builder::new()
            .name("disk-test".into())
            .spawn(move || {
                loop {
                    let is_good = test.run(&registers).is_ok_and(|duration| duration <= limit);
                    let _ = done.try_send(());
                    std::thread::sleep(if is_good {
                        DISK_TEST_INTERVAL
                    } else {
                        RETRY_INTERVAL
                    });
                }
            });
        match thread {
            Ok(_) => drop(first_result.recv_timeout(START_DELAY)),
            Err(error) => tracing::warn!("cannot start the disk test: {error}"),
        }
    }

    pub fn evidence(&self) -> VoteEvidence {
        self.results().evidence(Instant::now())
    }

    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, registers: &[PathBuf]) -> io::Result<Duration> {
        self.results().running_since = Some(Instant::now());
        let result = self.write(registers);
        let had_failed = self.results().errno.is_some();
        self.results().record(&result);

        let directory = self.directory.display();
        match &result {
            Err(error) if !had_failed => {
                tracing::error!(
                    "cannot write to {directory}: {error}; this voter cannot take part in a \
                     failover"
                );
            }
            Ok(_) if had_failed => tracing::info!("{directory} is writable again"),
            _ => {}
        }
        result
    }

    /// Overwrites a file in place, as a vote does, and returns the time taken.
    fn write(&self, registers: &[PathBuf]) -> io::Result<Duration> {
        registers
            .iter()
            .try_for_each(|path| OpenOptions::new().write(true).open(path).map(drop))?;
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.directory.join(".disk-test"))?;

        let began = Instant::now();
        // The content changes, because some storage skips a write that changes nothing.
        file.write_all(&hotspare_daemon::clock::now().boot.to_be_bytes())?;
        file.sync_data()?;
        Ok(began.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_delays_are_reported() {
        let now = Instant::now();
        let mut results = Results::default();
        for (took, ms) in [(2, 2), (900, 2), (800, 2), (850, 800), (3, 3)] {
            results.record(&Ok(Duration::from_millis(took)));
            assert_eq!(results.evidence(now), VoteEvidence::Written { ms });
        }
        results.running_since = Some(now);
        assert_eq!(
            results.evidence(now + DISK_TEST_INTERVAL * 2),
            VoteEvidence::Stalled
        );
    }

    #[test]
    fn a_register_that_cannot_be_opened_fails_the_test() {
        let directory = tempfile::tempdir().unwrap();
        let test = DiskTest::new(directory.path());
        let registers = [directory.path().join("default.register")];
        assert_eq!(test.evidence(), VoteEvidence::Untested);
        test.run(&registers).unwrap_err();
        assert_eq!(test.evidence(), VoteEvidence::WriteFailed { errno: 2 });
        std::fs::write(&registers[0], "vote").unwrap();
        test.run(&registers).unwrap();
        assert!(matches!(test.evidence(), VoteEvidence::Written { .. }));
        assert_eq!(std::fs::read(&registers[0]).unwrap(), b"vote");
    }
}
