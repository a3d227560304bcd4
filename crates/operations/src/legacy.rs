//! Recovers typed values from the text in released messages. These formats are frozen.

use hotspare_core::eligibility::{Cause, Reason};

/// Returns the cause of a peer's `reason` in a group with the replica `unit`.
///
/// Every release reports a stopped replica unit with the code of any other missing prerequisite. That code is part of
/// the JSON status, and `force` in earlier releases depends on it.
pub fn cause(reason: &Reason, unit: &str) -> Cause {
    match reason.cause {
        Cause::NotStandby if reason.text.starts_with(&format!("{unit} is not running")) => {
            Cause::Replica
        }
        cause => cause,
    }
}
