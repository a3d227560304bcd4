//! Small jobs that the shipped units run.

pub mod control_bus;
pub mod hostname;
pub mod keep;
pub mod migrate;
pub mod reconcile;
mod side_units;
