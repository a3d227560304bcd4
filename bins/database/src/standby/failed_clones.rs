//! Ends the attempts to clone when they keep failing in the same way, because each one reads all of the primary's data.

use crate::adapter::is_same_problem;

const ATTEMPTS_MAX: u32 = 3;

/// The latest series of equal failures under one primary.
#[derive(Default)]
pub struct FailedClones {
    epoch: u64,
    cause: String,
    count: u32,
}

impl FailedClones {
    pub fn add(&mut self, epoch: u64, cause: &str) {
        if epoch != self.epoch || !is_same_problem(cause, &self.cause) {
            self.count = 0;
        }
        self.epoch = epoch;
        self.cause = cause.into();
        self.count += 1;
    }

    /// Returns why another attempt in this epoch is pointless.
    pub fn persistent_cause(&self, epoch: u64) -> Option<&str> {
        (epoch == self.epoch && self.count >= ATTEMPTS_MAX).then_some(&self.cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_equal_failures_end_the_attempts_until_the_primary_changes() {
        let mut failed = FailedClones::default();
        for cause in [
            "connection lost",
            "log overwritten at 17",
            "log overwritten at 230",
        ] {
            failed.add(1, cause);
            assert_eq!(failed.persistent_cause(1), None);
        }
        failed.add(1, "log overwritten at 4");
        assert_eq!(failed.persistent_cause(1), Some("log overwritten at 4"));
        assert_eq!(failed.persistent_cause(2), None);
    }
}
