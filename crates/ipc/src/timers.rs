//! Stamp files, whose modification time is the last run of a `Persistent=` timer.

use hotspare_os::paths::STATE;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Returns the stamp that systemd maintains.
#[must_use]
pub fn systemd_stamp(timer: &str) -> PathBuf {
    format!("/var/lib/systemd/timers/stamp-{timer}").into()
}

/// Returns the stamp in which the lease client records runs on other nodes.
#[must_use]
pub fn peer_stamp(timer: &str) -> PathBuf {
    format!("{STATE}/stamp-{timer}").into()
}

/// Reads a stamp.
#[must_use]
pub fn modified(stamp: &Path) -> Option<SystemTime> {
    stamp.symlink_metadata().ok()?.modified().ok()
}

/// Creates or updates a stamp.
pub fn set_modified(stamp: &Path, time: SystemTime) -> io::Result<()> {
    std::fs::create_dir_all(stamp.with_file_name(""))?;
    std::fs::File::options()
        .append(true)
        .create(true)
        .open(stamp)?
        .set_modified(time)
}
