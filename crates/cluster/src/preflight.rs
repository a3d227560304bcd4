//! Errors for changes that are refused before they start.

use hotspare_os::prelude::*;

pub fn preflight_error(problems: &[String]) -> Failure {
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
