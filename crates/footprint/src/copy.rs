//! Replaces a file with that of another node.

use super::tree::Pinned;
use super::{create_private_directory, files, places};
use base64::prelude::{BASE64_STANDARD, Engine};
use hotspare_config::Group;
use hotspare_os::files::if_exists;
use hotspare_os::paths::FOOTPRINT_STATE;
use hotspare_os::prelude::*;
use hotspare_protocol::footprint::{Content, Entry};
use hotspare_protocol::volume::Account;
use hotspare_volume_steps::ownership::ACLS;
use hotspare_volume_steps::scope::LocalScope;
use hotspare_volume_steps::service::resolve_id;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions};
use std::io::{self, Error, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown, lchown, symlink};
use std::path::{Component, Path, PathBuf};

/// The largest file that fits in a request.
pub const SIZE_MAX: usize = 2 * hotspare_config::limits::FILE;
/// The number of backups of one file, so that frequent changes cannot fill the disk. The first is always kept.
const BACKUPS_MAX: usize = 100;

/// Returns the content of a file in base64.
pub fn read(group: &Group, name: &str, scope: &LocalScope) -> io::Result<String> {
    let path = Path::new(name);
    if !(places::is_compared(path) || group.syncs(name)) || !scope.is_direct(path) {
        return Err(Error::other("it is not a configuration file"));
    }
    let content = files::content(path)?;
    if content.len() > SIZE_MAX {
        return Err(Error::other(format!(
            "it is larger than {} KiB; compare and copy it manually",
            SIZE_MAX >> 10
        )));
    }
    Ok(BASE64_STANDARD.encode(content))
}

/// Sorts files after their directories, then links, and then removals from the inside out.
pub fn order(path: &str, new: Option<&Entry>) -> usize {
    new.map_or(usize::MAX - path.len(), |it| {
        matches!(it.content, Content::Link(_)).into()
    })
}

#[derive(Serialize, Deserialize)]
pub struct Replacement {
    pub path: String,
    pub old: Option<Entry>,
    pub new: Option<Entry>,
    /// In base64.
    pub content: String,
}

fn has_changed() -> Error {
    Error::other("it has changed meanwhile; run the command again")
}

impl Replacement {
    /// Runs a step of a command, and returns the path of the backup.
    pub fn run(&self, group: &Group, scope: &LocalScope) -> io::Result<Option<PathBuf>> {
        let path = Path::new(&self.path);
        let is_synced = group.syncs(&self.path);
        let is_parent = self.old.is_none()
            && group
                .sync_paths
                .iter()
                .any(|it| Path::new(it).starts_with(path));
        if !(is_synced || is_parent || places::can_copy(path))
            || !scope.is_direct(&path.with_file_name(""))
            || !scope.contains(path)
        {
            return Err(Error::other(
                "it is not a configuration file, or its directory is a symbolic link on this node",
            ));
        }

        let is_dangling = |path: &Path| {
            scope
                .resolve(path, &mut Vec::new())
                .is_some_and(|real| !real.exists())
        };
        if let Some(Content::Link(link)) = self.new.as_ref().map(|it| &it.content)
            && !is_synced
            && is_dangling(&path.with_file_name(link))
            && !(self.old.is_some() && is_dangling(path))
        {
            return Err(Error::other(format!(
                "it would become a link to {link}, which does not exist on this node"
            )));
        }
        let backup = self.back_up()?;
        self.apply().map(|()| backup)
    }

    /// Checks whether the file is still the old one.
    pub fn is_due(&self) -> io::Result<bool> {
        Ok(files::entry(Path::new(&self.path))? == self.old)
    }

    /// Keeps the backup outside /etc, where a wildcard could include it in the configuration.
    pub fn back_up(&self) -> io::Result<Option<PathBuf>> {
        self.back_up_in(&Path::new(FOOTPRINT_STATE).join("backup"))
    }

    fn back_up_in(&self, root: &Path) -> io::Result<Option<PathBuf>> {
        let Some(old) = self
            .old
            .as_ref()
            .filter(|it| it.content != Content::Directory)
        else {
            return Ok(None);
        };
        let path = Path::new(&self.path);
        let original = Pinned::open(path)?;
        if original
            .read()?
            .is_none_or(|(it, _)| it.content != old.content)
        {
            return Err(has_changed());
        }

        let parent = &create_backup_directory(root, &path.with_file_name(""))?;
        let name = path.file_name().ok_or(ErrorKind::InvalidInput)?;
        let stem = format!("{}.", parent.join(name).display());
        let backup = format!(
            "{stem}{}",
            jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ")
        );
        // Both branches fail if the name is taken, even by a link.
        if let Content::Link(target) = &old.content {
            let owner = original.0.metadata()?;
            symlink(target, &backup)?;
            lchown(&backup, Some(owner.uid()), Some(owner.gid()))?;
        } else {
            let file = File::create_new(&backup)?;
            cmd!("cp", "-aLT", "/proc/self/fd/0", &backup)
                .stdin(File::open(original.path())?)
                .run()
                .inspect_err(|_| drop(fs::remove_file(&backup)))?;
            file.sync_all()?;
        }
        File::open(parent)?.sync_all()?;

        let mut all: Vec<String> = hotspare_os::files::list(parent)
            .filter(|it| it.is_symlink() || it.is_file())
            .map(|it| it.display().to_string())
            .collect();
        all.retain(|it| it.starts_with(&stem) && it.len() == backup.len() && *it != backup);
        all.sort();
        if all.len() >= BACKUPS_MAX {
            fs::remove_file(&all[1])?;
        }
        Ok(Some(backup.into()))
    }

    /// Replaces the file atomically. The service's user may own its directory, so nothing is trusted by its name.
    pub fn apply(&self) -> io::Result<()> {
        let path = Path::new(&self.path);
        let directory = Pinned::open(&path.with_file_name("."))?;
        let target = directory
            .path()
            .join(path.file_name().ok_or(ErrorKind::InvalidInput)?);
        if files::entry(&target)? != self.old {
            return Err(has_changed());
        }

        let is_directory = |it: &Entry| it.content == Content::Directory;
        match &self.new {
            None if !self.old.as_ref().is_some_and(is_directory) => fs::remove_file(&target)?,
            // It stays if it has files that are not compared.
            None => match fs::remove_dir(&target) {
                Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {}
                result => result?,
            },
            Some(new) if is_directory(new) && self.old.is_some() => {
                let pinned = Pinned::open(path)?;
                if pinned.read()?.map(|it| it.0).filter(is_directory) != self.old {
                    return Err(has_changed());
                }
                set_access(&pinned, new)?;
            }
            Some(new) => {
                // With this ending, a file that a power failure leaves behind is ignored.
                let name = format!(".hotspare-{:x}~", hotspare_daemon::clock::seed());
                let fresh = directory.path().join(&name);
                self.create(&fresh, &path.with_file_name(name), new)
                    .and_then(|()| fs::rename(&fresh, &target))
                    .inspect_err(|_| {
                        drop(fs::remove_file(&fresh).or_else(|_| fs::remove_dir(&fresh)))
                    })?;
                hotspare_daemon::selinux::restore_labels(path);
            }
        }
        File::open(directory.path())?.sync_all()
    }

    /// Creates `fresh`, whose path without links is `real`.
    fn create(&self, fresh: &Path, real: &Path, entry: &Entry) -> io::Result<()> {
        let content = BASE64_STANDARD
            .decode(&self.content)
            .map_err(Error::other)?;
        match &entry.content {
            Content::File(digest) if *digest == files::digest(&content) => {
                let mut file = File::options()
                    .write(true)
                    .create_new(true)
                    .mode(0o600)
                    .open(fresh)?;
                file.write_all(&content)?;
                return set_access(&Pinned(file), entry);
            }
            Content::File(_) => return Err(has_changed()),
            Content::Link(target) => symlink(target, fresh)?,
            Content::Directory => rustix::fs::mkdir(fresh, rustix::fs::Mode::RWXU)?,
            _ => return Err(Error::other("it is not a local configuration file")),
        }
        let pinned = Pinned::open(real)?;
        let is_new = pinned
            .read()?
            .is_some_and(|(it, _)| it.content == entry.content)
            && (entry.content != Content::Directory
                || fs::read_dir(pinned.path())?.next().is_none());
        if is_new {
            set_access(&pinned, entry)
        } else {
            Err(has_changed())
        }
    }
}

/// Creates the counterpart of `directory` below `root`, which no other user can enter.
///
/// The service's user can name a directory after an earlier backup, which may be a link to anywhere. Such a directory
/// gets a `~` after its name.
fn create_backup_directory(root: &Path, directory: &Path) -> io::Result<PathBuf> {
    let mut path = root.to_path_buf();
    for component in directory.components() {
        match component {
            Component::RootDir => continue,
            Component::Normal(name) => path.push(name),
            _ => return Err(ErrorKind::InvalidInput.into()),
        }
        while if_exists(path.symlink_metadata())?.is_some_and(|it| !it.is_dir()) {
            path.as_mut_os_string().push("~");
        }
    }
    create_private_directory(&path)?;
    Ok(path)
}

fn set_access(file: &Pinned, entry: &Entry) -> io::Result<()> {
    let uid = resolve_id(&Account::User(entry.user.clone()));
    let gid = resolve_id(&Account::Group(entry.group.clone()));
    if uid.and(gid).is_none() {
        return Err(Error::other(format!(
            "its owner {}:{} does not exist on this node",
            entry.user, entry.group
        )));
    }
    // This path leads to a link itself, and not to its target.
    let path = &file.path();
    chown(path, uid, gid)?;
    if matches!(entry.content, Content::Link(_)) {
        return Ok(());
    }

    // The original has no ACL, but a new file inherits the default one of its directory.
    for name in ACLS {
        match rustix::fs::removexattr(path, name) {
            Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    fs::set_permissions(path, Permissions::from_mode(entry.mode))?;
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removal(path: &Path) -> Replacement {
        Replacement {
            path: path.display().to_string(),
            old: files::entry(path).unwrap(),
            new: None,
            content: String::new(),
        }
    }

    #[test]
    fn earlier_backup_neither_redirects_nor_blocks_a_later_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let back_up = |file: &Path| removal(file).back_up_in(&path("backup"));
        fs::create_dir(path("outside")).unwrap();
        symlink(path("outside"), path("link")).unwrap();
        symlink(path("outside/missing"), path("dangling")).unwrap();
        fs::write(path("file"), "old").unwrap();

        for name in ["link", "dangling", "file"] {
            let earlier = back_up(&path(name)).unwrap().unwrap();
            let namesake = directory.path().join(earlier.file_name().unwrap());
            let key = namesake.join("sub/key");
            fs::create_dir_all(namesake.join("sub")).unwrap();
            fs::write(&key, "key").unwrap();
            fs::set_permissions(&key, Permissions::from_mode(0o640)).unwrap();

            let later = back_up(&key);
            assert_eq!(fs::read_dir(path("outside")).unwrap().count(), 0);
            let later = later.unwrap().unwrap();
            assert!(later.canonicalize().unwrap().starts_with(path("backup")));
            assert_eq!(files::entry(&later).unwrap(), files::entry(&key).unwrap());
            assert_eq!(
                files::entry(&earlier).unwrap(),
                files::entry(&path(name)).unwrap()
            );
        }
    }

    #[test]
    fn file_behind_a_link_is_not_backed_up() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir(path("outside")).unwrap();
        fs::write(path("outside/key"), "key").unwrap();
        symlink("outside", path("link")).unwrap();

        assert!(
            removal(&path("link/key"))
                .back_up_in(&path("backup"))
                .is_err()
        );
        assert!(!path("backup").exists());
    }

    #[test]
    fn pruning_keeps_the_first_backup_and_skips_directories() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("file");
        let root = directory.path().join("backup");
        let earlier = |number: usize| {
            PathBuf::from(format!(
                "{}{}.20200101T000000.{number:03}Z",
                root.display(),
                file.display()
            ))
        };
        fs::write(&file, "old").unwrap();
        fs::create_dir_all(earlier(1)).unwrap();
        for number in (2..=BACKUPS_MAX).chain([0]) {
            symlink(&file, earlier(number)).unwrap();
        }

        removal(&file).back_up_in(&root).unwrap();
        assert_eq!(
            [0, 1, 2, 3].map(|it| earlier(it).exists()),
            [true, true, false, true]
        );
    }

    #[test]
    fn nothing_is_written_through_a_link_or_over_another_version() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir(path("outside")).unwrap();
        fs::write(path("model"), "new").unwrap();
        symlink("outside", path("link")).unwrap();
        let copy = |from: &str, to: &str| Replacement {
            path: path(to).display().to_string(),
            old: None,
            new: files::entry(&path(from)).unwrap(),
            content: BASE64_STANDARD.encode("new"),
        };

        assert!(copy("model", "link/file").apply().is_err());
        assert!(copy("model", "link").apply().is_err());
        assert_eq!(fs::read_dir(path("outside")).unwrap().count(), 0);

        for name in ["model", "outside", "link"] {
            let mut step = copy(name, &format!("{name}2"));
            if hotspare_os::is_root() {
                step.new.as_mut().unwrap().user = "daemon".into();
            }
            step.apply().unwrap();
            assert_eq!(files::entry(Path::new(&step.path)).unwrap(), step.new);
        }
        assert_eq!(
            path("outside").metadata().unwrap().uid(),
            nix::unistd::geteuid().as_raw()
        );
    }
}
