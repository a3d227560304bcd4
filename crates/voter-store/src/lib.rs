//! The storage of a voter: register files and quorum disks.

#[macro_use]
extern crate hotspare_os;

pub mod quorum_disk;
pub mod store;
