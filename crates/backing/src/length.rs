//! Records the size of a backing when its metadata was written. Internal metadata is at the end, so it could not be
//! found after the backing has grown.

use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, paths};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Returns the state directory, which holds one size record per volume.
pub fn directory() -> PathBuf {
    std::env::var_os("STATE_DIRECTORY").map_or_else(|| paths::REPLICATE_STATE.into(), PathBuf::from)
}

pub fn path(dir: &Path, volume: &str) -> PathBuf {
    dir.join(format!("{volume}.length"))
}

/// Returns the recorded size, or `None` if the record is missing or unreadable.
pub fn recorded(dir: &Path, volume: &str) -> Option<u64> {
    files::value(path(dir, volume))
}

/// Removes the record.
pub fn forget(dir: &Path, volume: &str) -> io::Result<()> {
    files::remove(path(dir, volume))
}

/// Records that the metadata is at the end of a backing of `bytes`.
pub fn record(dir: &Path, volume: &str, bytes: u64) -> io::Result<()> {
    if recorded(dir, volume) == Some(bytes) {
        return Ok(());
    }
    fs::create_dir_all(dir)?;
    atomic_file::write(&path(dir, volume), format!("{bytes}\n").as_bytes(), 0o644)
}

/// Fails if the backing is smaller than the record says.
pub fn check_not_shrunk(shown: &str, noted: Option<u64>, total: u64) -> Result {
    match noted.filter(|noted| *noted > total) {
        None => Ok(()),
        Some(noted) => fail!(
            DataErr,
            "{shown} had {noted} bytes and has shrunk to {total}",
            help = "Restore its previous size."
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_is_recorded_and_shrinking_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let inside = dir.path().join("new");
        assert_eq!(recorded(&inside, "data"), None);
        for bytes in [7, 8, 8] {
            record(&inside, "data", bytes).unwrap();
            assert_eq!(recorded(&inside, "data"), Some(bytes));
        }
        fs::write(path(&inside, "data"), "much").unwrap();
        assert_eq!(recorded(&inside, "data"), None);
        assert!(
            check_not_shrunk("/dev/x", Some(8), 8).is_ok()
                && check_not_shrunk("/dev/x", None, 8).is_ok()
        );
        assert!(
            check_not_shrunk("/dev/x", Some(9), 8)
                .unwrap_err()
                .message
                .contains("had 9 bytes")
        );
    }
}
