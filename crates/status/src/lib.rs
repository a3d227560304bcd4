//! The state of the cluster: a snapshot, its assessment, forecasts and history.

/// Builds a [`verdict::Diagnosis`] from the name of a [`verdict::DiagnosisKind`] and a formatted headline.
macro_rules! finding {
    ($cause:ident, $($text:tt)+) => {
        $crate::verdict::Diagnosis::new($crate::verdict::DiagnosisKind::$cause, format!($($text)+))
    };
}

mod absence;
pub mod action;
pub mod assessment;
pub mod doctor;
pub mod explanation;
pub mod failure;
pub mod forecast;
pub mod group;
pub mod metrics;
pub mod notify;
#[cfg(test)]
#[path = "../../../tests/words/mod.rs"]
mod samples;
pub mod settled;
pub mod shutdown;
pub mod snapshot;
#[cfg(test)]
pub mod tests;
pub mod timeline;
pub mod verdict;
pub mod views;
pub mod volumes;

/// Returns the `names` that `is_chosen` accepts.
fn select(names: &[String], is_chosen: impl Fn(&String) -> bool) -> Vec<String> {
    names
        .iter()
        .filter(|name| is_chosen(name))
        .cloned()
        .collect()
}
