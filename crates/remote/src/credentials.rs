//! The operator's credentials: the ssh identity of a user who ran sudo, and the password for sudo on a node.

use hotspare_os::files;
use nix::unistd::{User, geteuid, getppid};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The user who ran this command with sudo.
#[derive(Clone)]
pub struct Invoker {
    pub uid: u32,
    gid: u32,
    home: PathBuf,
    agent: Option<OsString>,
}

impl Invoker {
    /// Returns the users to run ssh as, in order. `None` is the current user. Under sudo, root comes first only if it
    /// has an ssh identity of its own.
    pub fn candidates() -> Vec<Option<Invoker>> {
        let Some(invoker) = Invoker::current() else {
            return vec![None];
        };
        let root_has_identity =
            files::names("/root/.ssh").any(|name| name == "config" || name.starts_with("id_"));
        if root_has_identity {
            vec![None, Some(invoker)]
        } else {
            vec![Some(invoker), None]
        }
    }

    fn current() -> Option<Invoker> {
        let name = std::env::var("SUDO_USER")
            .ok()
            .filter(|_| geteuid().is_root())?;
        let user = User::from_name(&name)
            .ok()
            .flatten()
            .filter(|user| !user.uid.is_root())?;
        Some(Invoker {
            uid: user.uid.as_raw(),
            gid: user.gid.as_raw(),
            home: user.dir,
            agent: variable("SSH_AUTH_SOCK"),
        })
    }

    /// Makes `command` run as this user.
    pub fn impersonate(&self, command: &mut Command) {
        command
            .uid(self.uid)
            .gid(self.gid)
            .env("HOME", &self.home)
            .current_dir("/");
        command.envs(self.agent.iter().map(|socket| ("SSH_AUTH_SOCK", socket)));
    }
}

/// Returns an environment variable. sudo removes most of them, but the parent process still has them.
fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).or_else(|| {
        std::env::var_os("SUDO_USER")?;
        let environment = std::fs::read(format!("/proc/{}/environ", getppid())).ok()?;
        let prefix = format!("{name}=");
        let value = environment
            .split(|byte| *byte == 0)
            .find_map(|entry| entry.strip_prefix(prefix.as_bytes()))?;
        Some(OsStr::from_bytes(value).to_owned())
    })
}

/// Asks for the sudo password on `node`, with the program in `SUDO_ASKPASS` or on the terminal.
pub fn ask_password(node: &str) -> Option<String> {
    let mut command;
    if let Some(program) = variable("SUDO_ASKPASS") {
        command = Command::new(program);
        command.stdin(Stdio::null());
        // The user chose this program, so it must not run as root.
        if std::env::var_os("SUDO_USER").is_some_and(|user| user != "root") && geteuid().is_root() {
            Invoker::current()?.impersonate(&mut command);
        }
    } else {
        command = Command::new("systemd-ask-password");
        command
            .args(["--echo=no", "--emoji=no", "--"])
            .stdin(std::fs::File::open("/dev/tty").ok()?);
    }

    let answer = command
        .arg(format!("[sudo] password on {node}:"))
        .stderr(Stdio::inherit())
        .output()
        .ok()?;
    let text = String::from_utf8(answer.stdout)
        .ok()
        .filter(|_| answer.status.success())?;
    text.lines().next().map(str::to_owned)
}
