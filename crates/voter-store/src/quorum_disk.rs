//! Access to a quorum disk.

pub mod format;
mod scsi;
pub mod store;
