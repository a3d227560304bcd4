//! The record of a service's unfinished stop, and the unit that repeats its stop commands.

use crate::timers::modified;
use hotspare_os::paths::RUNTIME;
use std::path::PathBuf;
use std::time::Duration;

pub struct StopRetry {
    /// The lease client writes this file, and a successful attempt removes it.
    pub marker: PathBuf,
    pub unit: String,
    /// It is rewritten for each attempt.
    pub unit_file: PathBuf,
}

impl StopRetry {
    #[must_use]
    pub fn new(service: &str) -> Self {
        let unit = format!("hotspare-stop-{service}");
        Self {
            marker: format!("{RUNTIME}/{service}.unclean").into(),
            unit_file: format!("/run/systemd/system/{unit}").into(),
            unit,
        }
    }

    /// Returns the time since the failure.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        modified(&self.marker)?.elapsed().ok()
    }

    /// Returns whether to make an attempt now. The intervals double.
    #[must_use]
    pub fn is_due(&self) -> bool {
        modified(&self.marker).is_some_and(|failed| {
            let last = modified(&self.unit_file).and_then(|at| at.duration_since(failed).ok());
            last.is_none_or(|last| self.age() > Some(last * 2 + Duration::from_secs(2)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timers::set_modified;

    #[test]
    fn attempts_back_off_until_the_next_failure() {
        let directory = tempfile::tempdir().unwrap();
        let retry = StopRetry {
            marker: directory.path().join("marker"),
            unit: String::new(),
            unit_file: directory.path().join("unit"),
        };
        let ago = |seconds| std::time::SystemTime::now() - Duration::from_secs(seconds);
        assert!(!retry.is_due());

        set_modified(&retry.marker, ago(100)).unwrap();
        assert!(retry.is_due());
        for (attempt, expected) in [(101, true), (60, true), (30, false)] {
            set_modified(&retry.unit_file, ago(attempt)).unwrap();
            assert_eq!(retry.is_due(), expected, "{attempt}");
        }
    }
}
