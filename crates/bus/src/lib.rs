//! The D-Bus interfaces that the daemons publish, and proxies for systemd.
//!
//! Lease decisions never wait for the bus. While it is unavailable, nothing is published and the last known unit states
//! apply.
#![forbid(unsafe_code)]

pub mod control1;
pub mod heartbeat1;
pub mod lease1;
mod name;
pub mod replicate1;
pub mod systemd;

pub use name::own;
