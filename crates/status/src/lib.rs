//! The state of the cluster: a snapshot, its assessment, forecasts and history.

#[macro_use]
extern crate hotspare_daemon;

pub mod absence;
pub mod assessment;
pub mod doctor;
pub mod forecast;
pub mod group;
pub mod legacy;
pub mod metrics;
pub mod notify;
#[cfg(test)]
#[path = "../../../tests/words/mod.rs"]
mod samples;
pub mod shutdown;
pub mod snapshot;
#[cfg(test)]
pub mod tests;
pub mod timeline;
pub mod verdict;
pub mod views;
