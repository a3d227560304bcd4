//! The D-Bus interfaces that the daemons publish, and proxies for systemd.
//!
//! Lease decisions never wait for the bus. While it is unavailable, nothing is published and the last known unit states
//! apply.
#![forbid(unsafe_code)]

mod blocking;
pub mod config1;
pub mod control1;
pub mod heartbeat1;
pub mod jobs;
pub mod lease1;
mod publisher;
pub mod replicate1;
pub mod systemd;
pub mod unit;

pub use publisher::Publisher;
pub use unit::Unit;
