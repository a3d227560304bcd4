//! The disk below a replica, with its metadata.

pub mod backing;
mod backlog;
pub mod buffer;
mod direct;
pub mod external;
pub mod fingerprint;
pub mod job;
pub mod length;
pub mod offline;
mod restored;
pub mod ring;
pub mod signatures;
