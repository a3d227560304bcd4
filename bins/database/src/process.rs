//! Runs programs and accesses files as the database's user.

use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, process};
use nix::unistd::{Gid, Uid, User, fchown, setfsgid, setfsuid};
use std::ffi::OsStr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::{fs, io};

/// Returns a program's trimmed output. This command exits with `OsErr` if it cannot start a program.
pub fn output(command: &mut Command) -> Result<String> {
    command.read().annotate(|failure| {
        if failure.exit != Exit::No {
            failure.exit = Exit::OsErr;
        }
    })
}

pub fn spawn(command: &mut Command) -> Result<Child> {
    command
        .spawn()
        .cannot(Exit::OsErr, "run", process::name(command))
}

/// Returns the directory that contains `path`. The root is its own parent.
pub fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// Locks a directory until the result is dropped.
pub fn lock(directory: &Path) -> Result<fs::File> {
    let locked = fs::File::open(directory).and_then(|file| file.lock().map(|()| file));
    locked.cannot(Exit::IoErr, "lock", directory)
}

/// The user that owns the database.
#[derive(Clone)]
pub struct Owner(User);

impl Owner {
    pub fn named(name: &str) -> Result<Self> {
        let user = User::from_name(name)
            .context(Exit::OsErr, format!("cannot look up the user {name}"))?;
        user.map(Self).ok_or_else(|| {
            failure!(
                No,
                "the user {name} does not exist",
                help = "Install the database first."
            )
        })
    }

    /// Returns the owner of the directory that contains `path`.
    pub fn of_parent(path: &Path) -> Result<Self> {
        let parent = parent(path);
        let verb = "look up the owner of";
        let uid = parent.metadata().cannot(Exit::OsErr, verb, parent)?.uid();
        let user = User::from_uid(uid.into()).map_err(io::Error::from).cannot(
            Exit::OsErr,
            verb,
            parent,
        )?;
        user.map(Self)
            .ok_or_else(|| failure!(No, "{} belongs to an unknown user", parent.display()))
    }

    /// Creates a directory for `other`, who must be this user unless this user is root.
    pub fn create_directory_for(&self, other: &Self, path: &Path) -> Result {
        self.access(path, |path| {
            fs::DirBuilder::new().mode(0o750).create(path)?;
            std::os::unix::fs::lchown(path, Some(other.0.uid.as_raw()), Some(other.0.gid.as_raw()))
        })
    }

    /// Makes the entries of a directory durable.
    pub fn sync(&self, directory: &Path) -> Result {
        self.access(directory, |directory| fs::File::open(directory)?.sync_all())
    }

    /// Prepares a command that runs as this user, with a minimal environment.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.root_command(program);
        command.uid(self.0.uid.as_raw()).gid(self.0.gid.as_raw());
        command
    }

    /// Like [`Owner::command`], but with supplementary groups, which the standard library cannot set.
    pub fn command_in_groups(&self, program: &str, groups: &[&str]) -> Command {
        if groups.is_empty() {
            return self.command(program);
        }
        let mut command = self.root_command("setpriv");
        command.args([
            format!("--reuid={}", self.0.uid),
            format!("--regid={}", self.0.gid),
        ]);
        command
            .arg(format!("--groups={}", groups.join(",")))
            .arg(program);
        command
    }

    fn root_command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir("/").env_clear();
        command
            .env("LC_ALL", "C")
            .env("HOME", &self.0.dir)
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command
    }

    /// Accesses files with this user's permissions, so that a symbolic link in its directories cannot redirect root.
    pub fn access<T>(
        &self,
        path: &Path,
        operation: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T> {
        setfsgid(self.0.gid);
        setfsuid(self.0.uid);
        let result = operation(path);
        setfsuid(Uid::effective());
        setfsgid(Gid::effective());
        result.cannot(Exit::IoErr, "access", path)
    }

    /// Writes a file in one of root's directories that only this user can read, unless it is up to date.
    pub fn write_secret(&self, path: &Path, text: &str) -> Result {
        if fs::read_to_string(path).is_ok_and(|found| found == text) {
            return Ok(());
        }

        // Both services, and several threads, write the same files.
        let _lock = lock(parent(path))?;
        atomic_file::write_as(path, text.as_bytes(), |file| {
            Ok(fchown(file, Some(self.0.uid), Some(self.0.gid))?)
        })
        .writing(path)
    }

    /// Reads a file; a missing one is empty.
    pub fn read(&self, path: &Path) -> Result<String> {
        self.access(path, |path| unless_missing(fs::read_to_string(path)))
    }

    /// Returns the sorted names in a directory; a missing one is empty.
    pub fn list(&self, directory: &Path) -> Result<Vec<String>> {
        let read = |directory: &Path| -> io::Result<Vec<String>> {
            fs::read_dir(directory)?
                .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                .collect()
        };
        let mut names = self.access(directory, |directory| unless_missing(read(directory)))?;
        names.sort();
        Ok(names)
    }

    /// Like [`Owner::list`], but returns whole paths.
    pub fn paths(&self, directory: &Path) -> Result<Vec<PathBuf>> {
        Ok(self
            .list(directory)?
            .iter()
            .map(|name| directory.join(name))
            .collect())
    }

    /// Replaces the file or link `path` with a symbolic link.
    pub fn link(&self, path: &Path, target: &Path) -> Result {
        self.access(path, |path| {
            files::remove(path)?;
            std::os::unix::fs::symlink(target, path)
        })?;
        self.sync(parent(path))
    }

    pub fn write(&self, path: &Path, text: &str) -> Result {
        self.access(path, |path| {
            let mode = fs::metadata(path).map_or(0o600, |found| found.mode() & 0o777);
            atomic_file::write(path, text.as_bytes(), mode)
        })
    }

    /// Removes a file or a directory tree, if it exists.
    pub fn remove(&self, path: &Path) -> Result {
        let remove = |path: &Path| {
            if path.is_dir() {
                fs::remove_dir_all(path)
            } else {
                fs::remove_file(path)
            }
        };
        self.access(path, |path| unless_missing(remove(path)))
    }
}

fn unless_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    Ok(files::if_exists(result)?.unwrap_or_default())
}
