//! The state of the cluster: a snapshot, its assessment, forecasts and history.

pub mod absence;
pub mod assessment;
pub mod forecast;
pub mod group;
pub mod legacy;
pub mod snapshot;
#[cfg(test)]
pub mod tests;
pub mod timeline;
pub mod verdict;
