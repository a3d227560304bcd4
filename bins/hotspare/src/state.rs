//! The state of the cluster: a snapshot, its assessment, forecasts and history.

pub mod assessment;
pub mod forecast;
pub mod legacy;
pub mod snapshot;
pub mod timeline;
