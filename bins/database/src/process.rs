//! Runs programs and accesses files as the database's user.

use crate::{Result, error};
use hotspare_daemon::Exit;
use hotspare_host::atomic_file;
use nix::unistd::{Gid, Uid, User, fchown, setfsgid, setfsuid};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// Runs a program and returns its trimmed output. The error contains its messages on one line.
pub fn output(command: &mut Command) -> Result<String> {
    let program = program_name(command);
    let done = command
        .stdin(Stdio::null())
        .output()
        .map_err(Exit::OsErr.context(format!("cannot run {program}")))?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).trim().to_owned());
    }
    Err(error(format!(
        "{program} failed: {}",
        one_line(&String::from_utf8_lossy(&done.stderr))
    )))
}

pub fn program_name(command: &Command) -> String {
    Path::new(command.get_program())
        .file_name()
        .unwrap_or_default()
        .display()
        .to_string()
}

pub fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Locks a directory until the result is dropped.
pub fn lock(directory: &Path) -> Result<std::fs::File> {
    let locked = std::fs::File::open(directory).and_then(|file| file.lock().map(|()| file));
    locked.map_err(Exit::IoErr.context(format!("cannot lock {}", directory.display())))
}

/// The user that owns the database.
#[derive(Clone)]
pub struct Owner(User);

impl Owner {
    pub fn named(name: &str) -> Result<Owner> {
        let user = User::from_name(name)
            .map_err(Exit::OsErr.context(format!("cannot look up the user {name}")))?;
        user.map(Owner).ok_or_else(|| {
            error(format!(
                "the user {name} does not exist\nInstall the database first."
            ))
        })
    }

    /// Returns the owner of the directory that contains `path`.
    pub fn of_parent(path: &Path) -> Result<Owner> {
        let parent = path.parent().unwrap_or(path);
        let context =
            || Exit::OsErr.context(format!("cannot look up the owner of {}", parent.display()));
        let uid = std::fs::metadata(parent).map_err(context())?.uid();
        let user = User::from_uid(uid.into())
            .map_err(std::io::Error::from)
            .map_err(context())?;
        user.map(Owner)
            .ok_or_else(|| error(format!("{} belongs to an unknown user", parent.display())))
    }

    /// Creates a directory for `other`, who must be this user unless this user is root.
    pub fn create_directory_for(&self, other: &Owner, path: &Path) -> Result<()> {
        self.access(path, |path| {
            std::fs::DirBuilder::new().mode(0o750).create(path)?;
            std::os::unix::fs::lchown(path, Some(other.0.uid.as_raw()), Some(other.0.gid.as_raw()))
        })
    }

    /// Makes the entries of a directory durable.
    pub fn sync(&self, directory: &Path) -> Result<()> {
        self.access(directory, |directory| {
            std::fs::File::open(directory)?.sync_all()
        })
    }

    /// Prepares a command that runs as this user, with a minimal environment.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = self.root_command(program);
        command.uid(self.0.uid.as_raw()).gid(self.0.gid.as_raw());
        command
    }

    /// Like [`Owner::command`], but with supplementary groups, which the standard library cannot set.
    pub fn command_in_groups(&self, program: &Path, groups: &[&str]) -> Command {
        if groups.is_empty() {
            return self.command(program);
        }
        let mut command = self.root_command(Path::new("setpriv"));
        command.args([
            format!("--reuid={}", self.0.uid),
            format!("--regid={}", self.0.gid),
        ]);
        command
            .arg(format!("--groups={}", groups.join(",")))
            .arg(program);
        command
    }

    fn root_command(&self, program: &Path) -> Command {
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
        operation: impl FnOnce(&Path) -> std::io::Result<T>,
    ) -> Result<T> {
        setfsgid(self.0.gid);
        setfsuid(self.0.uid);
        let result = operation(path);
        setfsuid(Uid::effective());
        setfsgid(Gid::effective());
        result.map_err(Exit::IoErr.context(format!("cannot access {}", path.display())))
    }

    /// Writes a file in one of root's directories that only this user can read.
    pub fn write_secret(&self, path: &Path, text: &str) -> Result<()> {
        // Both services, and several threads, write the same files.
        let _lock = lock(path.parent().unwrap_or(path))?;
        atomic_file::write_as(path, text.as_bytes(), |file| {
            Ok(fchown(file, Some(self.0.uid), Some(self.0.gid))?)
        })
        .map_err(Exit::CantCreate.context(format!("cannot write {}", path.display())))
    }

    /// Reads a file; a missing one is empty.
    pub fn read(&self, path: &Path) -> Result<String> {
        self.access(path, |path| unless_missing(std::fs::read_to_string(path)))
    }

    /// Returns the sorted names in a directory; a missing one is empty.
    pub fn list(&self, directory: &Path) -> Result<Vec<String>> {
        let read = |directory: &Path| -> std::io::Result<Vec<String>> {
            std::fs::read_dir(directory)?
                .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                .collect()
        };
        let mut names = self.access(directory, |directory| unless_missing(read(directory)))?;
        names.sort();
        Ok(names)
    }

    /// Replaces the file or link `path` with a symbolic link.
    pub fn link(&self, path: &Path, target: &Path) -> Result<()> {
        self.access(path, |path| {
            unless_missing(std::fs::remove_file(path))?;
            std::os::unix::fs::symlink(target, path)
        })?;
        self.sync(path.parent().unwrap_or(path))
    }

    pub fn write(&self, path: &Path, text: &str) -> Result<()> {
        self.access(path, |path| {
            let mode = std::fs::metadata(path).map_or(0o600, |found| found.mode() & 0o777);
            atomic_file::write(path, text.as_bytes(), mode)
        })
    }

    /// Removes a file or a directory tree, if it exists.
    pub fn remove(&self, path: &Path) -> Result<()> {
        let remove = |path: &Path| {
            if path.is_dir() {
                std::fs::remove_dir_all(path)
            } else {
                std::fs::remove_file(path)
            }
        };
        self.access(path, |path| unless_missing(remove(path)))
    }
}

pub fn unless_missing<T: Default>(result: std::io::Result<T>) -> std::io::Result<T> {
    result.or_else(|error| {
        if error.kind() == ErrorKind::NotFound {
            Ok(T::default())
        } else {
            Err(error)
        }
    })
}
