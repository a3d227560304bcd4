//! The storage of a voter: register files and quorum disks.

pub mod quorum_disk;
pub mod store;
