//! Reads the subject of a candidate's failure report.

/// Extracts the unit from a failure report. That is `UNIT`, `UNIT (RESULT)` or `UNIT: DETAILS`, and a
/// failure that is not a unit's has no dot in its first word.
pub fn failed_unit(what: &str) -> Option<&str> {
    what.split([' ', ','])
        .next()
        .map(|unit| unit.trim_end_matches(':'))
        .filter(|unit| unit.contains('.'))
}

/// Returns the failed unit or resource of a failure report, for display.
pub fn failed_subject(what: &str) -> &str {
    failed_unit(what).unwrap_or(if what.is_empty() { "a service" } else { what })
}
