//! Decides how to reach each node as root: directly, through sudo, or over one shared ssh connection.

use super::credentials::{Invoker, ask_password};
use super::error::RemoteError;
use super::exchange::{Exchange, Timeouts, has_greeting};
use super::registry::{register_own_cluster, registry};
use hotspare_os::prelude::*;
use hotspare_remote_protocol::transport::{GREETING, TIMEOUT};
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

pub use super::registry::{choose_cluster, is_local, register};

/// Keepalives detect a node that loses power during a request. The last option overrides the user's ssh configuration.
const SSH_OPTIONS: [&str; 5] = [
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ControlMaster=auto",
    "ControlPersist=300",
    "RemoteCommand=none",
];
/// This line separates the output of the shell's start-up files from that of `hotspare node`.
const MARKER: &str = "hotspare-output";
const SSH_FAILED: i32 = 255;
/// With `-k`, sudo always consumes the first line of input, so the password never reaches hotspare.
const SUDO_WITH_PASSWORD: [&str; 3] = ["-S", "-k", "--prompt="];
/// sudo-rs reads its input through a buffer and discards what follows the password in it. This many spaces, a full
/// pipe, keep the request out of that buffer. Waiting for a greeting would not do, as a standalone witness sends none.
const PASSWORD_PADDING: usize = 64 << 10;
/// The time for a login on a terminal, where ssh may ask for a passphrase. It equals sshd's `LoginGraceTime`.
const INTERACTIVE_TIMEOUT: Duration = Duration::from_secs(120);

/// A way to run `hotspare node` as root on one node.
#[derive(Clone, Default)]
pub struct Login {
    /// `None` for this host.
    destination: Option<String>,
    /// The user who ran this command with sudo, if ssh runs with that user's keys.
    invoker: Option<Invoker>,
    password: Option<String>,
    /// Whether the node sends a greeting, which a standalone witness does not.
    pub greets: bool,
    /// Whether the node prints the [`MARKER`], which a forced command does not.
    has_marker: bool,
}

/// Returns the effective ssh configuration for node `name`, as `ssh -G` prints it.
pub fn ssh_settings(name: &str) -> Option<String> {
    let login = registry().established.get(name)?.clone();
    let result = login.control(&["-G"])?;
    String::from_utf8(result.stdout).ok()
}

/// Closes the ssh connections of this process.
pub fn close_all() {
    let logins = std::mem::take(&mut registry().established);
    for login in logins.values() {
        login.control(&["-O", "exit"]);
    }
    registry()
        .sockets
        .values()
        .for_each(|directory| drop(std::fs::remove_dir_all(directory)));
}

/// Returns a working login to node `name`. The first call connects, and asks for a sudo password if one is needed.
/// A new login must pass `verify`.
pub fn establish(
    name: &str,
    verify: impl FnOnce(&Login) -> Result<(), RemoteError>,
) -> Result<Login, RemoteError> {
    if let Some(login) = registry().established.get(name) {
        return Ok(login.clone());
    }

    let (mut login, mut result) = connect(name)?;
    if needs_password(&result) {
        let known = registry().password.clone();
        let typed = std::iter::repeat_with(|| ask_password(name))
            .map_while(|password| password)
            .take(2);
        for password in known.into_iter().chain(typed) {
            login.password = Some(password);
            result = login.test()?;
            if is_ready(&result) {
                registry().password.clone_from(&login.password);
                break;
            }
        }
    }
    if !is_ready(&result) {
        return Err(login.explain(&result));
    }

    login.greets = has_greeting(&result.stderr);
    login.has_marker = String::from_utf8_lossy(&result.stdout).contains(MARKER);
    verify(&login).inspect_err(|_| drop(login.control(&["-O", "exit"])))?;
    registry().established.insert(name.into(), login.clone());
    Ok(login)
}

/// Tries the destinations and local users in turn, and returns the last attempt.
fn connect(name: &str) -> Result<(Login, Output), RemoteError> {
    let mut login = Login::default();
    if is_local(name) {
        return login.test().map(|result| (login, result));
    }

    register_own_cluster();
    let destinations = registry()
        .destinations
        .get(name)
        .cloned()
        .unwrap_or_else(|| vec![name.into()]);

    let mut last = None;
    for destination in destinations {
        let mut resolved = None;
        for invoker in Invoker::candidates() {
            login.destination = Some(destination.clone());
            login.invoker = invoker;
            let result = login.test()?;
            let failed_with =
                |text| result.status.code() == Some(SSH_FAILED) && stderr(&result).contains(text);
            if failed_with("Could not resolve") {
                last = Some((login.clone(), result));
            } else if failed_with("Permission denied") || failed_with("Host key verification") {
                resolved = Some((login.clone(), result));
            } else {
                return Ok((login, result));
            }
        }
        if let Some(refused) = resolved {
            return Ok(refused);
        }
    }
    Ok(last.expect("every node has a destination"))
}

/// Without a request, `hotspare node` exits with a usage error. That shows that it runs.
fn is_ready(result: &Output) -> bool {
    result.status.code() == Some(Exit::Usage as i32)
}

fn needs_password(result: &Output) -> bool {
    stderr(result)
        .lines()
        .any(|line| line.starts_with("sudo") && line.contains("is required"))
}

fn stderr(result: &Output) -> String {
    String::from_utf8_lossy(&result.stderr)
        .replace(GREETING, "")
        .trim()
        .to_owned()
}

fn login_timeout() -> Duration {
    if std::fs::File::open("/dev/tty").is_ok() {
        INTERACTIVE_TIMEOUT
    } else {
        TIMEOUT
    }
}

impl Login {
    /// Starts `hotspare node` and writes `request` to it.
    pub fn spawn(&self, request: &str, reply: Duration) -> Result<Exchange, RemoteError> {
        let padding = " ".repeat(if self.password.is_some() {
            PASSWORD_PADDING
        } else {
            0
        });
        let greeting = if self.greets {
            login_timeout()
        } else {
            Duration::MAX
        };
        let mut exchange = self.start(
            &format!("{padding}{request}\n"),
            Timeouts {
                greeting,
                keepalive: TIMEOUT,
                reply,
            },
        )?;
        exchange.marker = self.has_marker.then_some(MARKER);
        Ok(exchange)
    }

    fn start(&self, input: &str, timeouts: Timeouts) -> Result<Exchange, RemoteError> {
        let sudo = if self.password.is_some() {
            &SUDO_WITH_PASSWORD[..]
        } else {
            &["-n"]
        };
        let program =
            std::env::current_exe().map_err(|error| RemoteError::refused(error.to_string()))?;

        let mut command;
        if let Some(destination) = &self.destination {
            // This form means the same in every login shell, including fish and tcsh.
            let sudo = sudo.join(" ");
            let script = format!(
                "echo {MARKER}; [ $(id -u) = 0 ] && exec hotspare node; LC_ALL=C exec sudo {sudo} hotspare node"
            );
            command = self.ssh();
            command.args(["-T", "--", destination, &format!("sh -c '{script}'")]);
        } else if hotspare_os::is_root() {
            command = cmd!(program, "node");
        } else {
            command = Command::new("sudo");
            command
                .env("LC_ALL", "C")
                .args(sudo)
                .arg(program)
                .arg("node");
        }

        let password = self
            .password
            .as_ref()
            .map_or_default(|password| format!("{password}\n"));
        Exchange::start(&mut command, password + input, timeouts).map_err(|error| {
            match self.destination {
                Some(_) => RemoteError::new(Exit::Unavailable, format!("cannot run ssh: {error}")),
                None => RemoteError::new(
                    Exit::NoPerm,
                    format!("only root can run this command (sudo: {error})"),
                ),
            }
        })
    }

    fn test(&self) -> Result<Output, RemoteError> {
        let greeting = login_timeout();
        self.start(
            "",
            Timeouts {
                greeting,
                keepalive: TIMEOUT,
                reply: greeting + TIMEOUT,
            },
        )?
        .finish()
    }

    /// Runs ssh with options that start no remote command.
    fn control(&self, options: &[&str]) -> Option<Output> {
        let destination = self.destination.as_ref()?;
        let timeouts = Timeouts {
            greeting: TIMEOUT,
            keepalive: TIMEOUT,
            reply: TIMEOUT,
        };
        Exchange::start(
            self.ssh().args(options).args(["--", destination]),
            String::new(),
            timeouts,
        )
        .ok()?
        .finish()
        .ok()
    }

    fn ssh(&self) -> Command {
        let mut command = Command::new("ssh");
        command.args(SSH_OPTIONS.into_iter().flat_map(|option| ["-o", option]));
        let socket = self.socket_directory().map_or("none".into(), |directory| {
            format!("{}/%C", directory.display())
        });
        command.args(["-S", &socket]);
        self.invoker
            .iter()
            .for_each(|invoker| invoker.impersonate(&mut command));
        command
    }

    /// Returns a private directory of the user that runs ssh. It is in /tmp because socket paths must be short.
    fn socket_directory(&self) -> Option<PathBuf> {
        let uid = self.invoker.as_ref().map(|invoker| invoker.uid);
        let mut registry = registry();
        if let Some(known) = registry.sockets.get(&uid) {
            return Some(known.clone());
        }
        let directory = nix::unistd::mkdtemp("/tmp/hotspare-ssh-XXXXXX").ok()?;
        std::os::unix::fs::chown(&directory, uid, None).ok()?;
        registry.sockets.insert(uid, directory.clone());
        Some(directory)
    }

    /// Describes a process that exited without a reply.
    pub fn explain(&self, result: &Output) -> RemoteError {
        let code = result
            .status
            .code()
            .filter(|code| *code != SSH_FAILED || self.destination.is_some());
        describe_failure(code, &stderr(result))
    }
}

fn describe_failure(status: Option<i32>, stderr: &str) -> RemoteError {
    let last = stderr.lines().last().unwrap_or("no error message").trim();
    let forget_key = stderr
        .lines()
        .map(str::trim)
        .find(|line| line.starts_with("ssh-keygen -f"));

    let (exit, reason) = match status {
        Some(SSH_FAILED) if stderr.contains("IDENTIFICATION HAS CHANGED") => {
            let command = forget_key.unwrap_or("ssh-keygen -R with its host name");
            (
                Exit::Unavailable,
                format!(
                    "its ssh host key has changed; if the machine was replaced, run: {command}"
                ),
            )
        }
        Some(SSH_FAILED) => (Exit::Unavailable, format!("ssh failed: {last}")),
        Some(64) => (
            Exit::Usage,
            "a different version of hotspare is installed; upgrade it".into(),
        ),
        _ if last.contains("hotspare") && last.contains("not found") => {
            (Exit::No, "hotspare is not installed".into())
        }
        _ if stderr.contains("sudo") => {
            let help =
                "log in as root, or as a user with sudo; without a terminal, set SUDO_ASKPASS";
            (
                Exit::NoPerm,
                format!("root privileges are required ({last}): {help}"),
            )
        }
        _ => (Exit::No, last.to_owned()),
    };
    RemoteError::new(exit, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transport_errors_suggest_a_fix() {
        let reason = |status, stderr| describe_failure(Some(status), stderr).reason;
        assert!(describe_failure(Some(255), "ssh: Could not resolve hostname beta").unreachable);
        assert!(reason(127, "sh: 1: exec: hotspare: not found").contains("not installed"));
        assert!(reason(1, "sudo: hotspare: command not found").contains("not installed"));
        assert!(reason(1, "sudo: a password is required").contains("root privileges"));
        assert!(reason(127, "sh: 1: exec: sudo: not found").contains("root privileges"));
        let changed = "REMOTE HOST IDENTIFICATION HAS CHANGED!\n  ssh-keygen -f 'known_hosts' -R 'beta'\r\nfailed.";
        assert!(reason(255, changed).ends_with("run: ssh-keygen -f 'known_hosts' -R 'beta'"));
    }
}
