//! Access to a quorum disk.

pub mod format;
pub mod scsi;
pub mod store;
