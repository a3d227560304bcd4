//! Runs `hotspare node` on a node, locally or over ssh.

use super::protocol::{NodeReply, NodeRequest};
use hotspare_daemon::{Exit, Failure, identity};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

/// What runs at the other end: root's rights are needed there.
const THERE: &str = "if [ \"$(id -u)\" = 0 ]; then exec hotspare node; fi; exec sudo -n hotspare node";

/// Why `name` did not do it.
pub struct RemoteError {
    pub reason: String,
    /// It was not reached at all.
    pub unreachable: bool,
}

impl RemoteError {
    pub fn into_failure(self, name: &str) -> Failure {
        let exit = if self.unreachable { Exit::Unavailable } else { Exit::No };
        Failure::new(exit, format!("{name}: {}", self.reason))
    }
}

/// Has `name` do something: this machine itself, or another one by the user's own ssh.
pub fn call(name: &str, request: &NodeRequest) -> Result<NodeReply, RemoteError> {
    spawn(name, request)?.finish()
}

/// What a node is doing.
pub struct PendingCall {
    child: Child,
    name: String,
    here: bool,
}

/// As [`call`], for what goes on until its end is asked for.
pub fn spawn(name: &str, request: &NodeRequest) -> Result<PendingCall, RemoteError> {
    let unreachable = |reason: String| RemoteError { reason, unreachable: true };
    let here = identity::host_name().is_ok_and(|host| host == name || host.split('.').next() == Some(name));
    let root = nix::unistd::geteuid().is_root();
    let own = std::env::current_exe().map_err(|error| unreachable(error.to_string()))?;
    let mut command = match (here, root) {
        (true, true) => Command::new(&own),
        (true, false) => Command::new("sudo"),
        _ => Command::new("ssh"),
    };
    match (here, root) {
        (true, true) => command.arg("node"),
        (true, false) => command.arg("-n").arg(&own).arg("node"),
        // A machine that loses its power in the middle is not waited for.
        _ => command.args(["-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=5", "--", name, THERE]),
    };
    let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = started.map_err(|error| unreachable(format!("cannot run ssh: {error}")))?;
    let request = serde_json::to_string(request).expect("plain data") + "\n";
    let _ = child.stdin.as_mut().map(|stdin| stdin.write_all(request.as_bytes()));
    Ok(PendingCall { child, name: name.into(), here })
}

impl PendingCall {
    /// The next line that it says on the way; nothing, if it has ended.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        // Byte by byte: what follows is for the end.
        let _ = self.child.stdout.as_mut().map(|stdout| BufReader::with_capacity(1, stdout).read_line(&mut line));
        line.trim().to_owned()
    }

    /// Nothing more is wanted of it: what it has to say.
    pub fn finish(mut self) -> Result<NodeReply, RemoteError> {
        drop(self.child.stdin.take());
        let done = self.child.wait_with_output();
        let done = done.map_err(|error| RemoteError { reason: error.to_string(), unreachable: true })?;
        let (said, complained) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
        let last = said.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
        match serde_json::from_str(last) {
            Ok(NodeReply::Refused { reason }) => Err(RemoteError { reason, unreachable: false }),
            Ok(reply) => {
                let more = said.lines().filter(|line| *line != last && !line.trim().is_empty());
                more.for_each(|line| eprintln!("hotspare: {}: {line}", self.name));
                Ok(reply)
            }
            // Only ssh itself knows that nobody is there.
            Err(_) => {
                let unreachable = !self.here && done.status.code() == Some(255);
                Err(RemoteError { reason: why(done.status.code(), complained.trim()), unreachable })
            }
        }
    }
}

fn why(status: Option<i32>, complained: &str) -> String {
    let last = complained.lines().last().unwrap_or("it said nothing");
    match status {
        Some(255) => format!("ssh does not get there: {last} (without ssh: hotspare setup --by-hand)"),
        _ if last.contains("hotspare") && last.contains("not found") => "hotspare is not installed there".into(),
        _ if complained.contains("sudo") => {
            format!("root's rights are needed there: log in as root, or let sudo do it without a password ({last})")
        }
        Some(64) => "another release of hotspare is installed there: upgrade it".into(),
        _ => last.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_went_wrong_on_the_way_is_told_with_what_to_do() {
        assert!(why(Some(255), "ssh: Could not resolve hostname beta").contains("--by-hand"));
        assert!(why(Some(127), "sh: 1: exec: hotspare: not found").contains("not installed"));
        assert!(why(Some(1), "sudo: hotspare: command not found").contains("not installed"));
        assert!(why(Some(1), "sudo: a password is required").contains("root's rights"));
        assert!(why(Some(127), "sh: 1: exec: sudo: not found").contains("root's rights"));
    }
}
