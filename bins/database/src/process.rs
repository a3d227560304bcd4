//! Runs programs and accesses files as the database's user.

use crate::{Result, error};
use hotspare_daemon::{Exit, atomic_file};
use nix::unistd::{Gid, Uid, User, fchown, setfsgid, setfsuid};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// Runs a program and returns its trimmed output. The error contains its messages on one line.
pub fn output(command: &mut Command) -> Result<String> {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default().display().to_string();
    let done = command.stdin(Stdio::null()).output().map_err(Exit::OsErr.context(format!("cannot run {program}")))?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).trim().to_owned());
    }
    Err(error(format!("{program} failed: {}", one_line(&String::from_utf8_lossy(&done.stderr)))))
}

pub fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The user that owns the database.
#[derive(Clone)]
pub struct Owner(User);

impl Owner {
    pub fn named(name: &str) -> Result<Owner> {
        let user = User::from_name(name).map_err(Exit::OsErr.context(format!("cannot look up the user {name}")))?;
        user.map(Owner).ok_or_else(|| error(format!("the user {name} does not exist\nInstall the database first.")))
    }

    /// Prepares a command that runs as this user, with a minimal environment.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.uid(self.0.uid.as_raw()).gid(self.0.gid.as_raw()).current_dir("/").env_clear();
        command.env("LC_ALL", "C").env("HOME", &self.0.dir).envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command
    }

    /// Accesses files with this user's permissions, so that a symbolic link in its directories cannot redirect root.
    pub fn access<T>(&self, path: &Path, operation: impl FnOnce(&Path) -> std::io::Result<T>) -> Result<T> {
        setfsgid(self.0.gid);
        setfsuid(self.0.uid);
        let result = operation(path);
        setfsuid(Uid::effective());
        setfsgid(Gid::effective());
        result.map_err(Exit::IoErr.context(format!("cannot access {}", path.display())))
    }

    /// Writes a file in one of root's directories that only this user can read.
    pub fn write_secret(&self, path: &Path, text: &str) -> Result<()> {
        atomic_file::write_as(path, text.as_bytes(), |file| Ok(fchown(file, Some(self.0.uid), Some(self.0.gid))?))
            .map_err(Exit::CantCreate.context(format!("cannot write {}", path.display())))
    }
}
