//! Runs `hotspare node` on a node, locally or over ssh.

use super::protocol::{NodeReply, NodeRequest};
use hotspare_daemon::{Exit, Failure, identity};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

/// The remote shell command, which needs root privileges.
const REMOTE_COMMAND: &str = "if [ \"$(id -u)\" = 0 ]; then exec hotspare node; fi; exec sudo -n hotspare node";

/// The reason why a request to a node failed.
pub struct RemoteError {
    pub reason: String,
    /// The node could not be reached at all.
    pub unreachable: bool,
}

impl RemoteError {
    pub fn into_failure(self, name: &str) -> Failure {
        let exit = if self.unreachable { Exit::Unavailable } else { Exit::No };
        Failure::new(exit, format!("{name}: {}", self.reason))
    }
}

/// Runs a request on node `name`: directly if it is this host, otherwise with the user's ssh.
pub fn call(name: &str, request: &NodeRequest) -> Result<NodeReply, RemoteError> {
    spawn(name, request)?.finish()
}

/// A request that is still running on a node.
pub struct PendingCall {
    child: Child,
    name: String,
    is_local: bool,
}

/// Starts a request without waiting for its reply.
pub fn spawn(name: &str, request: &NodeRequest) -> Result<PendingCall, RemoteError> {
    let unreachable = |reason: String| RemoteError { reason, unreachable: true };
    let is_local = identity::host_name().is_ok_and(|host| host == name || host.split('.').next() == Some(name));
    let root = nix::unistd::geteuid().is_root();
    let executable = std::env::current_exe().map_err(|error| unreachable(error.to_string()))?;
    let mut command = match (is_local, root) {
        (true, true) => Command::new(&executable),
        (true, false) => Command::new("sudo"),
        _ => Command::new("ssh"),
    };
    match (is_local, root) {
        (true, true) => command.arg("node"),
        (true, false) => command.arg("-n").arg(&executable).arg("node"),
        // Keepalives detect a node that loses power during the request.
        _ => command.args(["-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=5", "--", name, REMOTE_COMMAND]),
    };
    let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = started.map_err(|error| unreachable(format!("cannot run ssh: {error}")))?;
    let request = serde_json::to_string(request).expect("serialization cannot fail") + "\n";
    let _ = child.stdin.as_mut().map(|stdin| stdin.write_all(request.as_bytes()));
    Ok(PendingCall { child, name: name.into(), is_local })
}

impl PendingCall {
    /// Reads the next line of output. Returns an empty string at the end.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        // Read unbuffered, so that `finish` receives the rest.
        let _ = self.child.stdout.as_mut().map(|stdout| BufReader::with_capacity(1, stdout).read_line(&mut line));
        line.trim().to_owned()
    }

    /// Closes the request's input and waits for the reply.
    pub fn finish(mut self) -> Result<NodeReply, RemoteError> {
        drop(self.child.stdin.take());
        let done = self.child.wait_with_output();
        let done = done.map_err(|error| RemoteError { reason: error.to_string(), unreachable: true })?;
        let (stdout, stderr) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
        let last = stdout.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
        match serde_json::from_str(last) {
            Ok(NodeReply::Refused { reason }) => Err(RemoteError { reason, unreachable: false }),
            Ok(reply) => {
                let more = stdout.lines().filter(|line| *line != last && !line.trim().is_empty());
                more.for_each(|line| eprintln!("hotspare: {}: {line}", self.name));
                Ok(reply)
            }
            // Only ssh's own exit status shows that the node is unreachable.
            Err(_) => {
                let unreachable = !self.is_local && done.status.code() == Some(255);
                Err(RemoteError { reason: describe_failure(done.status.code(), stderr.trim()), unreachable })
            }
        }
    }
}

fn describe_failure(status: Option<i32>, stderr: &str) -> String {
    let last = stderr.lines().last().unwrap_or("no error message");
    match status {
        Some(255) => format!("ssh failed: {last} (to work without ssh, use `hotspare setup --by-hand`)"),
        _ if last.contains("hotspare") && last.contains("not found") => "hotspare is not installed".into(),
        _ if stderr.contains("sudo") => {
            format!("root privileges are required: log in as root or allow sudo without a password ({last})")
        }
        Some(64) => "a different version of hotspare is installed; upgrade it".into(),
        _ => last.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transport_errors_suggest_a_fix() {
        assert!(describe_failure(Some(255), "ssh: Could not resolve hostname beta").contains("--by-hand"));
        assert!(describe_failure(Some(127), "sh: 1: exec: hotspare: not found").contains("not installed"));
        assert!(describe_failure(Some(1), "sudo: hotspare: command not found").contains("not installed"));
        assert!(describe_failure(Some(1), "sudo: a password is required").contains("root privileges"));
        assert!(describe_failure(Some(127), "sh: 1: exec: sudo: not found").contains("root privileges"));
    }
}
