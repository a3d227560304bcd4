//! Small jobs that the shipped units run.

#[macro_use]
extern crate hotspare_daemon;

pub mod control_bus;
pub mod hostname;
pub mod keep;
pub mod reconcile;
