//! Decides how to reach each node as root: directly, through sudo, or over one shared ssh connection.

use super::credentials::{Invoker, ask_password};
use super::error::RemoteError;
use crate::checks::host::interfaces;
use hotspare_config::Config;
use hotspare_daemon::{Exit, identity};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Keepalives detect a node that loses power during a request. The last option overrides the user's ssh configuration.
const SSH_OPTIONS: [&str; 5] =
    ["ConnectTimeout=10", "ServerAliveInterval=5", "ControlMaster=auto", "ControlPersist=300", "RemoteCommand=none"];
const SSH_FAILED: i32 = 255;
/// With `-k`, sudo always consumes the first line of input, so the password never reaches hotspare.
const SUDO_WITH_PASSWORD: [&str; 3] = ["-S", "-k", "--prompt="];

/// A way to run `hotspare node` as root on one node.
#[derive(Clone)]
pub struct Login {
    /// `None` for this host.
    destination: Option<String>,
    /// The user who ran this command with sudo, if ssh runs with that user's keys.
    invoker: Option<Invoker>,
    password: Option<String>,
}

/// The logins of this process.
struct Registry {
    /// The destinations to try for each node, in order.
    destinations: BTreeMap<String, Vec<String>>,
    established: BTreeMap<String, Login>,
    /// The directories of ssh's control sockets, by the uid that owns them.
    sockets: BTreeMap<Option<u32>, PathBuf>,
    /// The last password that sudo accepted. It is tried first on the next node.
    password: Option<String>,
}

fn registry() -> MutexGuard<'static, Registry> {
    static REGISTRY: Mutex<Registry> = Mutex::new(Registry {
        destinations: BTreeMap::new(),
        established: BTreeMap::new(),
        sockets: BTreeMap::new(),
        password: None,
    });
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Registers the destinations of the nodes in `config`: `ssh=`, the name and, if neither resolves, the first link.
pub fn register(config: &Config) {
    for node in &config.nodes {
        let link = node.links.first().map(ToString::to_string);
        let all = node.ssh.iter().cloned().chain([node.name.clone()]).chain(link).collect();
        registry().destinations.entry(node.name.clone()).or_insert(all);
    }
}

/// Reuses the login to `destination` for the node `name` that was found there.
pub fn rename(destination: &str, name: &str) {
    let mut registry = registry();
    if let Some(login) = registry.established.get(destination).cloned() {
        registry.established.insert(name.into(), login);
    }
}

/// Returns the effective ssh configuration for node `name`, as `ssh -G` prints it.
pub fn ssh_settings(name: &str) -> Option<String> {
    let login = registry().established.get(name)?.clone();
    let result = login.ssh().args(["-G", "--", login.destination.as_ref()?]).stdin(Stdio::null()).output().ok()?;
    String::from_utf8(result.stdout).ok()
}

/// Checks whether a node name or ssh destination refers to this host.
pub fn is_local(name: &str) -> bool {
    let name = name.rsplit('@').next().unwrap_or(name);
    identity::host_name().is_ok_and(|host| host == name || host.split('.').next() == Some(name))
        || name.parse::<std::net::IpAddr>().is_ok_and(|address| interfaces().iter().any(|(_, own)| *own == address))
}

/// Closes the ssh connections of this process.
pub fn close_all() {
    let logins = std::mem::take(&mut registry().established);
    for login in logins.values() {
        let Some(destination) = &login.destination else { continue };
        let _ = login.ssh().args(["-O", "exit", "--", destination]).stdin(Stdio::null()).output();
    }
    registry().sockets.values().for_each(|directory| drop(std::fs::remove_dir_all(directory)));
}

/// Returns a working login to node `name`. The first call connects, and asks for a sudo password if one is needed.
pub fn establish(name: &str) -> Result<Login, RemoteError> {
    if let Some(login) = registry().established.get(name) {
        return Ok(login.clone());
    }
    let (mut login, mut result) = connect(name)?;
    if needs_password(&result) {
        let known = registry().password.clone();
        let typed = std::iter::repeat_with(|| ask_password(name)).map_while(|password| password).take(2);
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
    registry().established.insert(name.into(), login.clone());
    Ok(login)
}

/// Tries the destinations and local users in turn, and returns the last attempt.
fn connect(name: &str) -> Result<(Login, Output), RemoteError> {
    let mut login = Login { destination: None, invoker: None, password: None };
    if is_local(name) {
        return login.test().map(|result| (login, result));
    }
    if !registry().destinations.contains_key(name) {
        crate::local::node::config().iter().for_each(register);
    }
    let destinations = registry().destinations.get(name).cloned().unwrap_or_else(|| vec![name.into()]);
    let mut last = None;
    for destination in destinations {
        let mut resolved = None;
        for invoker in Invoker::candidates() {
            (login.destination, login.invoker) = (Some(destination.clone()), invoker);
            let result = login.test()?;
            let says = |text| result.status.code() == Some(SSH_FAILED) && stderr(&result).contains(text);
            if says("Could not resolve") {
                last = Some((login.clone(), result));
            } else if says("Permission denied") || says("Host key verification") {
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
    stderr(result).lines().any(|line| line.starts_with("sudo") && line.contains("is required"))
}

fn stderr(result: &Output) -> String {
    String::from_utf8_lossy(&result.stderr).trim().to_owned()
}

impl Login {
    /// Starts `hotspare node` and writes `request` to it.
    pub fn spawn(&self, request: &str) -> Result<Child, RemoteError> {
        let sudo = if self.password.is_some() { &SUDO_WITH_PASSWORD[..] } else { &["-n"] };
        let program = std::env::current_exe().map_err(|error| RemoteError::refused(error.to_string()))?;
        let mut command;
        if let Some(destination) = &self.destination {
            // This form means the same in every login shell, including fish and tcsh.
            let sudo = sudo.join(" ");
            let script = format!("[ $(id -u) = 0 ] && exec hotspare node; LC_ALL=C exec sudo {sudo} hotspare node");
            command = self.ssh();
            command.args(["-T", "--", destination, &format!("sh -c '{script}'")]);
        } else if nix::unistd::geteuid().is_root() {
            command = Command::new(program);
            command.arg("node");
        } else {
            command = Command::new("sudo");
            command.env("LC_ALL", "C").args(sudo).arg(program).arg("node");
        }
        let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = started.map_err(|error| match self.destination {
            Some(_) => RemoteError::new(Exit::Unavailable, format!("cannot run ssh: {error}")),
            None => RemoteError::new(Exit::NoPerm, format!("only root can run this command (sudo: {error})")),
        })?;
        let password = self.password.as_ref().map(|password| format!("{password}\n")).unwrap_or_default();
        let _ = child.stdin.as_mut().map(|stdin| stdin.write_all((password + request).as_bytes()));
        Ok(child)
    }

    fn test(&self) -> Result<Output, RemoteError> {
        self.spawn("")?.wait_with_output().map_err(|error| RemoteError::refused(error.to_string()))
    }

    fn ssh(&self) -> Command {
        let mut command = Command::new("ssh");
        command.args(SSH_OPTIONS.into_iter().flat_map(|option| ["-o", option]));
        let socket = self.socket_directory().map_or("none".into(), |directory| format!("{}/%C", directory.display()));
        command.args(["-S", &socket]);
        self.invoker.iter().for_each(|invoker| invoker.impersonate(&mut command));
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
        let code = result.status.code().filter(|code| *code != SSH_FAILED || self.destination.is_some());
        describe_failure(code, &stderr(result))
    }
}

fn describe_failure(status: Option<i32>, stderr: &str) -> RemoteError {
    let last = stderr.lines().last().unwrap_or("no error message").trim();
    let forget_key = stderr.lines().map(str::trim).find(|line| line.starts_with("ssh-keygen -f"));
    let (exit, reason) = match status {
        Some(SSH_FAILED) if stderr.contains("IDENTIFICATION HAS CHANGED") => {
            let command = forget_key.unwrap_or("ssh-keygen -R with its host name");
            (Exit::Unavailable, format!("its ssh host key has changed; if the machine was replaced, run: {command}"))
        }
        Some(SSH_FAILED) => (Exit::Unavailable, format!("ssh failed: {last}")),
        Some(64) => (Exit::Usage, "a different version of hotspare is installed; upgrade it".into()),
        _ if last.contains("hotspare") && last.contains("not found") => (Exit::No, "hotspare is not installed".into()),
        _ if stderr.contains("sudo") => {
            let help = "log in as root, or as a user with sudo; without a terminal, set SUDO_ASKPASS";
            (Exit::NoPerm, format!("root privileges are required ({last}): {help}"))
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
