//! Tells a crash loop from a single crash.

use super::state::Service;
use std::time::{Duration, Instant};

/// Two crashes are a loop if they are at most this far apart. Three may each be twice as far apart.
const REPEAT_TIME: Duration = Duration::from_secs(30);
/// A shorter burst is no loop, because many services exit until the database that starts with them is ready.
const BURST_TIME: Duration = Duration::from_secs(12);

/// The crashes of a service since it last ran stably.
pub struct Crashes {
    pub began: Instant,
    /// The first crash that counts towards a loop.
    first: Instant,
    pub last: Instant,
    pub count: u32,
    pub result: String,
    is_excused: bool,
}

impl Crashes {
    pub fn new(now: Instant) -> Self {
        Self {
            began: now,
            first: now,
            last: now,
            count: 0,
            result: String::new(),
            is_excused: false,
        }
    }

    pub fn record(&mut self, result: &str, now: Instant) {
        if std::mem::take(&mut self.is_excused) {
            self.first = now;
        }
        self.last = now;
        self.count += 1;
        self.result = result.into();
    }

    /// Keeps the crashes so far from counting towards a loop.
    pub fn excuse(&mut self) {
        self.is_excused = true;
    }

    pub fn is_loop(&self) -> bool {
        let span = self.last - self.first;
        !self.is_excused && span >= BURST_TIME && (self.count > 2 || span <= REPEAT_TIME)
    }

    /// Returns whether it is too early to call the service healthy.
    pub fn are_recent(&self, now: Instant) -> bool {
        self.count > 1 || now - self.last < REPEAT_TIME
    }

    /// Counts a burst that the service has got over as one crash. Returns whether another crash would be unrelated,
    /// which also holds after a burst at the start of the lease term.
    pub fn settle(&mut self, service: &Service, term_began: Instant, now: Instant) -> bool {
        if !service.came_up {
            return false; // A start can take long to fail.
        }
        if self.count > 1 && self.last - self.first < BURST_TIME && now - self.last >= BURST_TIME {
            let is_initial = self.first - term_began < BURST_TIME;
            self.first = self.last;
            self.count = 1;
            return is_initial;
        }
        now - self.last >= REPEAT_TIME * 2
    }

    pub fn describe(&self, unit: &str) -> String {
        let what = if self.count == 1 {
            "has just crashed"
        } else {
            "keeps crashing"
        };
        format!(
            "{unit} {what} with result '{}' (journalctl -u {unit})",
            self.result
        )
    }
}
