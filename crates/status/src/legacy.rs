//! Recovers structured data from the text that earlier releases send. These formats are frozen, and they are read only
//! when there is no structured field.

use hotspare_core::eligibility::{Cause, Reason};
use hotspare_core::takeover::{Evidence, FenceEvidence, VoteEvidence};
use hotspare_ipc::health::NOT_WELL;
use hotspare_ipc::{FULL, OUT};
use hotspare_wire::CandidateCondition;
use std::time::Duration;

/// Derives a candidate's reasons from its `state` sentence.
pub fn reasons(condition: Option<CandidateCondition>, state: &str) -> Vec<Reason> {
    let (state, health) = state
        .split_once(NOT_WELL)
        .map_or((state, None), |(state, health)| (state, Some(health)));
    let cause = match (condition, state) {
        (_, OUT) => Some(Cause::Out),
        (_, FULL) => Some(Cause::Full),
        (_, "" | "leads") => None,
        (
            Some(
                CandidateCondition::Primary
                | CandidateCondition::Incomplete
                | CandidateCondition::Unready,
            ),
            _,
        ) => Some(Cause::Other),
        _ => None,
    };
    let health = health.map(|text| Reason::new(Cause::Unhealthy, text));
    cause
        .map(|cause| Reason::new(cause, state))
        .into_iter()
        .chain(health)
        .collect()
}

/// Extracts the unit from a failure report. Every release sends `UNIT`, `UNIT (RESULT)` or `UNIT: DETAILS`, and a
/// failure that is not a unit's has no dot in its first word.
pub fn failed_unit(what: &str) -> Option<&str> {
    what.split([' ', ','])
        .next()
        .map(|unit| unit.trim_end_matches(':'))
        .filter(|unit| unit.contains('.'))
}

/// Derives `HOTSPARE_SILENT_USEC` from the `HOTSPARE_REASON` of a heartbeat record.
pub fn silence_us(reason: &str) -> Option<u64> {
    let seconds = reason
        .strip_prefix("silent for ")?
        .strip_suffix('s')?
        .parse()
        .ok()?;
    Duration::try_from_secs_f64(seconds)
        .ok()?
        .as_micros()
        .try_into()
        .ok()
}

/// Returns the failed unit or resource of a failure report, for display.
pub fn failed_subject(what: &str) -> &str {
    failed_unit(what).unwrap_or(if what.is_empty() { "a service" } else { what })
}

/// Returns the evidence of a candidate that reports only the `voters` that it reaches.
pub fn evidence(voters: &[String]) -> Evidence<String> {
    let votes = voters
        .iter()
        .map(|voter| (voter.clone(), VoteEvidence::OlderRelease))
        .collect();
    Evidence {
        votes,
        fence: Some(FenceEvidence::Passed),
    }
}
