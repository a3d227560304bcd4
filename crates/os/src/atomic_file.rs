//! Atomic, durable file replacement. A full disk or a power failure leaves the old file intact. Permissions do not
//! depend on the caller's umask.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{Error, ErrorKind, Result, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Replaces `path` with a file that contains `bytes` and has `mode`.
pub fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    write_as(path, bytes, |file| {
        file.set_permissions(Permissions::from_mode(mode))
    })
}

/// Durably writes a marker together with its directory, or removes it.
pub fn store(path: &Path, text: Option<&str>, mode: u32) -> Result<()> {
    let directory = path.with_file_name("");
    match text {
        Some(text) => {
            create_directory(&directory).and_then(|()| write(path, text.as_bytes(), mode))
        }
        None if path.exists() => {
            std::fs::remove_file(path).and_then(|()| File::open(directory)?.sync_all())
        }
        None => Ok(()),
    }
}

/// Like [`write()`], but `prepare` sets up the new file while it is still empty and private.
pub fn write_as(
    path: &Path,
    bytes: &[u8],
    prepare: impl FnOnce(&File) -> Result<()>,
) -> Result<()> {
    if std::fs::metadata(path).is_ok_and(|found| {
        found.file_type().is_char_device() || found.file_type().is_block_device()
    }) {
        return Err(Error::new(
            ErrorKind::InvalidInput,
            "refusing to replace a device with a regular file",
        ));
    }
    let fresh = path.with_added_extension("new");
    let _ = std::fs::remove_file(&fresh);
    let put = || {
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&fresh)?;
        prepare(&file)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        std::fs::rename(&fresh, path)
    };
    put().inspect_err(|_| drop(std::fs::remove_file(&fresh)))?;
    let directory = path
        .parent()
        .filter(|directory| !directory.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// Creates a directory and any missing parents with mode 0755.
pub fn create_directory(path: &Path) -> Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), create_directory)?;
    match std::fs::create_dir(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        made => made.and_then(|()| std::fs::set_permissions(path, Permissions::from_mode(0o755))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn a_failed_write_leaves_only_the_old_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.state");
        write(&path, b"old", 0o640).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o7777, 0o640);
        let full = |_: &File| Err(ErrorKind::StorageFull.into());
        assert_eq!(
            write_as(&path, b"new", full).unwrap_err().kind(),
            ErrorKind::StorageFull
        );
        assert_eq!(std::fs::read(&path).unwrap(), b"old");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
        let device = directory.path().join("null");
        std::os::unix::fs::symlink("/dev/null", &device).unwrap();
        assert!(
            write(&device, b"new", 0o644).is_err() && device.is_symlink(),
            "a device must not be replaced"
        );
    }

    #[test]
    fn directory_modes_ignore_the_umask() {
        let directory = tempfile::tempdir().unwrap();
        let inner = directory.path().join("etc/hotspare");
        let umask = nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
        let made = super::create_directory(&inner);
        nix::sys::stat::umask(umask);
        made.unwrap();
        for path in [inner.as_path(), inner.parent().unwrap()] {
            assert_eq!(std::fs::metadata(path).unwrap().mode() & 0o777, 0o755);
        }
    }
}
