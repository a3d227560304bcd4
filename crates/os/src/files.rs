//! Common file operations.

use crate::{Context, Result, atomic_file};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Turns "not found" into `None`, and keeps every other error.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns how much a backup may still write to the file system of `file`. It leaves 5 %, or 4 GiB of a large one,
/// which is more than the health monitor requires of a primary.
pub fn spare_bytes(file: impl std::os::fd::AsFd) -> io::Result<u64> {
    let space = rustix::fs::fstatvfs(file)?;
    let reserve = (space.f_blocks / 20)
        .saturating_mul(space.f_frsize)
        .clamp(16 << 20, 4 << 30);
    Ok(space
        .f_bavail
        .saturating_mul(space.f_frsize)
        .saturating_sub(reserve))
}

/// Removes a file if it exists.
pub fn remove(path: impl AsRef<Path>) -> io::Result<()> {
    if_exists(fs::remove_file(path)).map(drop)
}

/// Lists the paths in a directory, in no particular order. An unreadable directory counts as empty.
pub fn list(directory: impl AsRef<Path>) -> std::vec::IntoIter<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    Vec::from_iter(entries.map(|entry| entry.path())).into_iter()
}

/// Like [`list`], but returns the file names that are UTF-8.
pub fn names(directory: impl AsRef<Path>) -> std::vec::IntoIter<String> {
    let names = list(directory).filter_map(|path| Some(path.file_name()?.to_str()?.into()));
    Vec::from_iter(names).into_iter()
}

/// Returns the text of a file, which is empty if it cannot be read.
pub fn read_or_empty(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Reads a file that holds one value, as in sysfs. Surrounding whitespace is ignored.
pub fn value<T: std::str::FromStr>(path: impl AsRef<Path>) -> Option<T> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

pub fn read_json<T: serde::de::DeserializeOwned>(path: impl AsRef<Path>) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Replaces a file atomically and durably.
pub fn write(path: impl AsRef<Path>, bytes: impl AsRef<[u8]>, mode: u32) -> Result {
    atomic_file::write(path.as_ref(), bytes.as_ref(), mode).writing(path)
}

/// Like [`write()`], with compact JSON and no final newline.
pub fn write_json(path: impl AsRef<Path>, value: &impl serde::Serialize, mode: u32) -> Result {
    write(&path, serde_json::to_vec(value).writing(&path)?, mode)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_file_differs_from_an_invalid_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a");
        assert_eq!(if_exists(read_json::<u8>(&path)).unwrap(), None);
        remove(&path).unwrap();

        write_json(&path, &300, 0o600).unwrap();
        assert!(if_exists(read_json::<u8>(&path)).is_err());
        assert_eq!(value(&path), Some(300));
        assert!(names(&directory).eq(["a"]));
        assert!(remove(&directory).is_err());
    }
}
