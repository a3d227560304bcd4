//! The storage of a voter: register files and quorum disks.

#[macro_use]
extern crate hotspare_host;

mod legacy;
pub mod quorum_disk;
pub mod safeguards;
pub mod store;
