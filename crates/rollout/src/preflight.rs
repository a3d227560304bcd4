//! Errors for changes that are refused before they start.

use hotspare_os::prelude::*;
use std::cell::Cell;

thread_local! {
    static HAS_CHANGED: Cell<bool> = const { Cell::new(false) };
}

/// Records that this command is about to change something, so that no later refusal denies that.
pub fn begin_changes() {
    HAS_CHANGED.set(true);
}

pub fn preflight_error(problems: &[String]) -> Failure {
    if HAS_CHANGED.get() {
        return failure!(No, "cannot continue:\n  {}", problems.join("\n  "));
    }
    failure!(No, "no changes were made:\n  {}", problems.join("\n  "))
}

pub fn ensure_no_problems(problems: &[String]) -> Result {
    if !problems.is_empty() {
        return Err(preflight_error(problems));
    }
    Ok(())
}

/// Returns early with a [`preflight_error`] for one formatted problem.
#[macro_export]
macro_rules! refuse {
    ($($problem:tt)+) => {
        return Err($crate::preflight_error(&[format!($($problem)+)]))
    };
}
