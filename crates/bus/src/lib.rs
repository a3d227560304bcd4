//! The D-Bus interfaces that the daemons publish, and proxies for systemd.
//!
//! Lease decisions never wait for the bus. While it is unavailable, nothing is published and the last known unit states
//! apply.
#![forbid(unsafe_code)]

mod blocking;
pub mod control1;
pub mod heartbeat1;
pub mod lease1;
mod name;
pub mod replicate1;
pub mod systemd;
pub mod unit;

pub use name::own;
pub use unit::Unit;
