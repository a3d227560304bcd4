//! Makes an unmounted mount point refuse writes, so that no data lands on the local disk instead of the volume.
//!
//! The directory and everything below it get the immutable attribute (`chattr +i`). Unlike permissions it also stops
//! root, and it applies from the moment of an unmount and across reboots. It does not affect a file system mounted on top.

use hotspare_os::files;
use hotspare_os::paths::PROTECTED_MOUNTS;
use hotspare_os::prelude::*;
use rustix::fs::{
    AtFlags, CWD, Dir, FileType, IFlags, Mode, OFlags, StatxAttributes, StatxFlags, ioctl_getflags,
    ioctl_setflags, openat, statat, statx,
};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

fn record(path: &Path) -> PathBuf {
    Path::new(PROTECTED_MOUNTS).join(hotspare_config::unit_of_path(
        &path.to_string_lossy(),
        "mount",
    ))
}

/// Protects `path` unless something is mounted on it. A failure is only logged, since it must not prevent a takeover.
pub fn protect(path: &Path) {
    let attempt = || -> io::Result<()> {
        std::fs::create_dir_all(path)?;
        let directory = open_directory(path)?;
        if !record(path).is_symlink() {
            std::fs::create_dir_all(PROTECTED_MOUNTS)?;
            std::os::unix::fs::symlink(path, record(path))?;
        }
        set_immutable(&directory, true)
    };
    if let Err(error) = attempt() {
        eprintln!(
            "cannot write-protect the mount point {}: {error}, proceeding",
            path.display()
        );
    }
}

/// Makes `path` writable again, if it was protected and nothing is mounted on it.
pub fn release(path: &Path) -> Result {
    if record(path).is_symlink() && unprotect(path)? {
        std::fs::remove_file(record(path))
            .context(Exit::OsErr, format!("cannot update {PROTECTED_MOUNTS}"))?;
    }
    Ok(())
}

/// Clears the attributes. Returns false if a mount hides the directory.
fn unprotect(path: &Path) -> Result<bool> {
    let attempt = || -> io::Result<bool> {
        if !path.exists() {
            return Ok(true);
        }
        let directory = open_directory(path)?;
        // A file system without attributes was never protected.
        if ioctl_getflags(&directory).is_ok() {
            set_immutable(&directory, false)?;
        }
        Ok(!is_mount_root(&directory)?)
    };
    attempt().context(
        Exit::OsErr,
        format!("cannot make {} writable", path.display()),
    )
}

/// Releases every protected directory that is not in `keep`.
pub fn release_except(keep: &[&Path]) -> Result {
    recorded()
        .filter(|path| !keep.contains(&path.as_path()))
        .map(|path| release(&path))
        .fold(Ok(()), Result::and)
}

/// Lifts the protection until [`resume`], for package scripts that modify their data directory on every node.
pub fn suspend() -> Result<Exit> {
    let mut empty = Vec::new();
    for path in recorded() {
        let is_unmounted = open_directory(&path)
            .and_then(|it| is_mount_root(&it))
            .is_ok_and(|it| !it);
        empty.extend((is_unmounted && files::list(&path).len() == 0).then(|| path.clone()));
        std::fs::create_dir_all(hotspare_os::paths::GATES).writing(suspended_flag())?;
        files::write_json(suspended_flag(), &empty, 0o644)?;
        unprotect(&path)?;
    }
    Ok(Exit::Done)
}

pub fn resume() -> Exit {
    let empty: Vec<PathBuf> = files::read_json(suspended_flag()).unwrap_or_default();
    for path in recorded().filter(|it| empty.contains(it)) {
        if let Err(error) = move_new_files(&path) {
            eprintln!("cannot empty the mount point {}: {error}", path.display());
        }
    }
    let _ = std::fs::remove_file(suspended_flag());
    recorded().for_each(|path| protect(&path));
    Exit::Done
}

/// Moves away what a package has created in a mount point, such as a new database, which its next upgrade would take
/// for the real one. Only the latest set of such files is kept.
fn move_new_files(path: &Path) -> io::Result<()> {
    if is_mount_root(&open_directory(path)?)? || files::list(path).len() == 0 {
        return Ok(());
    }
    let kept = path.with_added_extension("hotspare-package");
    files::if_exists(std::fs::remove_dir_all(&kept))?;
    rustix::fs::mkdir(&kept, Mode::RWXU)?;
    eprintln!(
        "hotspare: {} is not mounted here, so its new files are moved to {}",
        path.display(),
        kept.display()
    );
    files::names(path).try_for_each(|name| std::fs::rename(path.join(&name), kept.join(name)))
}

/// Returns whether a package operation has lifted the protection.
#[must_use]
pub fn is_suspended() -> bool {
    suspended_flag().exists()
}

fn suspended_flag() -> PathBuf {
    crate::gate_files::file("all", "unprotected")
}

fn recorded() -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(PROTECTED_MOUNTS)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| std::fs::read_link(entry.path()).ok())
}

fn open_directory(path: &Path) -> io::Result<OwnedFd> {
    Ok(openat(
        CWD,
        path,
        OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC,
        Mode::empty(),
    )?)
}

fn is_mount_root(file: &OwnedFd) -> io::Result<bool> {
    Ok(statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::empty())?
        .stx_attributes
        .contains(StatxAttributes::MOUNT_ROOT))
}

/// Walks the tree by file descriptor, so that a concurrent mount or a symbolic link cannot redirect it. A directory is
/// marked after its contents, so an immutable one is known to be complete.
fn set_immutable(file: &OwnedFd, immutable: bool) -> io::Result<()> {
    if is_mount_root(file)? {
        return Ok(());
    }
    let flags = ioctl_getflags(file)?;
    if flags.contains(IFlags::IMMUTABLE) {
        if immutable {
            return Ok(());
        }
        ioctl_setflags(file, flags - IFlags::IMMUTABLE)?;
    }
    if FileType::from_raw_mode(rustix::fs::fstat(file)?.st_mode).is_dir() {
        for entry in Dir::read_from(file)? {
            let name = entry?.file_name().to_owned();
            let Ok(stat) = statat(file, &name, AtFlags::SYMLINK_NOFOLLOW) else {
                continue;
            };
            let kind = FileType::from_raw_mode(stat.st_mode);
            // A file with several links may be in use outside this tree.
            if (kind.is_dir() && !matches!(name.to_bytes(), b"." | b".."))
                || (kind.is_file() && stat.st_nlink == 1)
            {
                let child = openat(
                    file,
                    &name,
                    OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC,
                    Mode::empty(),
                )?;
                set_immutable(&child, immutable)?;
            }
        }
    }
    if immutable {
        ioctl_setflags(file, flags | IFlags::IMMUTABLE)?;
    }
    Ok(())
}
