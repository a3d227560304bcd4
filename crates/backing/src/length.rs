//! Records the size of a backing when its metadata was written. Internal metadata is at the end, so it could not be
//! found after the backing has grown.

use hotspare_daemon::{Exit, Failure};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Returns the state directory, which holds one size record per volume.
pub fn directory() -> PathBuf {
    std::env::var_os("STATE_DIRECTORY")
        .map_or_else(|| "/var/lib/hotspare-replicate".into(), PathBuf::from)
}

pub fn path(dir: &Path, volume: &str) -> PathBuf {
    dir.join(format!("{volume}.length"))
}

/// Returns the recorded size, or `None` if the record is missing or unreadable.
pub fn recorded(dir: &Path, volume: &str) -> Option<u64> {
    fs::read_to_string(path(dir, volume))
        .ok()?
        .trim()
        .parse()
        .ok()
}

/// Removes the record.
///
/// # Errors
/// Fails if the file cannot be removed.
pub fn forget(dir: &Path, volume: &str) -> io::Result<()> {
    match fs::remove_file(path(dir, volume)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Records that the metadata is at the end of a backing of `bytes`.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn record(dir: &Path, volume: &str, bytes: u64) -> io::Result<()> {
    if recorded(dir, volume) == Some(bytes) {
        return Ok(());
    }
    fs::create_dir_all(dir)?;
    let (path, fresh) = (path(dir, volume), dir.join(format!(".{volume}.length")));
    let mut file = File::create(&fresh)?;
    file.write_all(format!("{bytes}\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(&fresh, &path)?;
    File::open(dir)?.sync_all()
}

/// Checks the backing's size against the record.
///
/// # Errors
/// Fails if the backing has shrunk.
pub fn check_not_shrunk(shown: &str, noted: Option<u64>, total: u64) -> Result<(), Failure> {
    match noted.filter(|noted| *noted > total) {
        None => Ok(()),
        Some(noted) => Err(Failure::new(
            Exit::DataErr,
            format!(
                "{shown} had {noted} bytes and has shrunk to {total}\nRestore its previous size."
            ),
        )),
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
