//! The disk below a replica, with its metadata.

pub mod backing;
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

use std::time::Duration;

/// How long a disk may stall. Disks retry for many seconds before they report an error, which is not worth waiting for
/// while another replica is in sync.
pub const DISK_TIMEOUT: Duration = Duration::from_secs(5);
