//! Replaces a configuration file with that of another node.

use super::{create_private_directory, files, places};
use hotspare_os::paths::FOOTPRINT_STATE;
use hotspare_os::prelude::*;
use hotspare_protocol::footprint::{Content, Entry};
use hotspare_protocol::volume::Account;
use hotspare_volume_steps::ownership::ACLS;
use hotspare_volume_steps::scope::LocalScope;
use hotspare_volume_steps::service::resolve_id;
use rustix::io::Errno;
use std::fs::{self, File, Permissions};
use std::io::{self, Error, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown, lchown, symlink};
use std::path::{Path, PathBuf};

/// The largest file that fits in a request.
const SIZE_MAX: usize = 2 * hotspare_config::limits::FILE;

pub fn read(path: &Path, scope: &LocalScope) -> io::Result<Vec<u8>> {
    if !places::is_compared(path) || !scope.is_direct(path) {
        return Err(Error::other("it is not a configuration file"));
    }
    let content = files::content(path)?;
    if content.len() > SIZE_MAX {
        return Err(Error::other(format!(
            "it is larger than {} KiB; compare and copy it manually",
            SIZE_MAX >> 10
        )));
    }
    Ok(content)
}

/// Replaces `old` with `new`, and returns the path of the backup. A directory is removed only if it is empty.
pub fn replace(
    path: &Path,
    old: Option<&Entry>,
    new: Option<&Entry>,
    content: &[u8],
    scope: &LocalScope,
) -> io::Result<Option<PathBuf>> {
    let parts = path
        .parent()
        .zip(path.file_name())
        .filter(|_| places::can_copy(path) && scope.contains(path));
    let (parent, name) = parts.ok_or_else(|| Error::other("it is not a configuration file"))?;

    // The service's user may own a parent directory. An open directory cannot be swapped for a link.
    let directory = File::open(parent)?;
    let handle = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
    if handle.read_link()? != parent {
        return Err(Error::other(
            "its directory is a symbolic link on this node",
        ));
    }

    let target = handle.join(name);
    let is_outdated = new.is_some_and(
        |new| matches!(new.content, Content::File(digest) if digest != files::digest(content)),
    );
    if is_outdated || files::entry(&target)?.as_ref() != old {
        return Err(Error::other(
            "it has changed meanwhile; run the command again",
        ));
    }

    let is_dangling = |path: &Path| {
        scope
            .resolve(path, &mut Vec::new())
            .is_some_and(|real| !real.exists())
    };
    if let Some(Entry {
        content: Content::Link(link),
        ..
    }) = new
        && is_dangling(&parent.join(link))
        && !(old.is_some() && is_dangling(path))
    {
        return Err(Error::other(format!(
            "it would become a link to {link}, which does not exist on this node"
        )));
    }

    let backup = old
        .filter(|old| old.content != Content::Directory)
        .map(|_| back_up(path))
        .transpose()?;
    match new {
        None if backup.is_some() => fs::remove_file(&target)?,
        None => fs::remove_dir(&target)?,
        Some(new) if new.content == Content::Directory => create(&target, new, content)?,
        Some(new) => {
            let fresh = handle.join(format!(".hotspare-{}", std::process::id()));
            let result = create(&fresh, new, content).and_then(|()| fs::rename(&fresh, &target));
            result.inspect_err(|_| drop(fs::remove_file(&fresh)))?;
        }
    }

    // An existing directory keeps its label, and so do its entries.
    if new.is_some() && old.is_none_or(|old| old.content != Content::Directory) {
        hotspare_daemon::selinux::restore_labels(path);
    }
    directory.sync_all().map(|()| backup)
}

/// Keeps the backup outside /etc, where a wildcard could include it in the configuration.
fn back_up(path: &Path) -> io::Result<PathBuf> {
    let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ");
    let backup = PathBuf::from(format!("{FOOTPRINT_STATE}/backup{}.{time}", path.display()));
    let parent = backup.parent().expect("it is below the state directory");
    create_private_directory(parent)?;
    cmd!("cp", "-aT", "--", path, &backup).run()?;
    rustix::fs::syncfs(File::open(parent)?)?;
    Ok(backup)
}

fn create(path: &Path, entry: &Entry, content: &[u8]) -> io::Result<()> {
    let uid = resolve_id(&Account::User(entry.user.clone()));
    let gid = resolve_id(&Account::Group(entry.group.clone()));
    if uid.and(gid).is_none() {
        return Err(Error::other(format!(
            "its owner {}:{} does not exist on this node",
            entry.user, entry.group
        )));
    }

    let file = match &entry.content {
        Content::Store(_) => return Err(Error::other("NixOS manages it")),
        Content::Present => return Err(Error::other("it is not configuration")),
        Content::Mounted => return Err(Error::other("it is on a volume or a network file system")),
        Content::Link(target) => {
            return symlink(target, path).and_then(|()| lchown(path, uid, gid));
        }
        Content::Directory => {
            create_private_directory(path)?;
            File::options()
                .read(true)
                .custom_flags(nix::libc::O_NOFOLLOW | nix::libc::O_DIRECTORY)
                .open(path)?
        }
        Content::File(_) => {
            let mut file = File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)?;
            file.write_all(content).map(|()| file)?
        }
    };

    // The original has no ACL, but a new file inherits the default one of its directory.
    for name in ACLS {
        match rustix::fs::fremovexattr(&file, name) {
            Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    fchown(&file, uid, gid)?;
    file.set_permissions(Permissions::from_mode(entry.mode))?;
    file.sync_all()
}
