//! Runs requests with `hotspare node` on a node, locally or over ssh.

use super::error::RemoteError;
use super::facts::Facts;
use super::login::{self, Login};
use super::protocol::{NodeReply, NodeRequest, READY};
use hotspare_daemon::Exit;
use std::io::{BufRead, BufReader};
use std::process::Child;

/// Runs a request on node `name` and returns its reply.
pub fn call(name: &str, request: &NodeRequest) -> Result<NodeReply, RemoteError> {
    spawn(name, request)?.finish()
}

/// Runs a [`NodeRequest::Facts`] at an ssh destination. Returns the node's name, under which later requests reach it.
pub fn identify(destination: &str, request: &NodeRequest) -> Result<(String, Facts), RemoteError> {
    let NodeReply::Facts(facts) = call(destination, request)? else {
        return Err(RemoteError::refused("a different version of hotspare is installed".into()));
    };
    let short = facts.host.split('.').next().unwrap_or_default();
    let name = if facts.host == destination { destination } else { short }.to_owned();
    login::rename(destination, &name);
    Ok((name, *facts))
}

/// A request that is still running on a node. Dropping it closes its input, which ends it.
pub struct PendingCall {
    child: Child,
    name: String,
    login: Login,
}

/// Starts a request without waiting for its reply.
pub fn spawn(name: &str, request: &NodeRequest) -> Result<PendingCall, RemoteError> {
    let login = login::establish(name)?;
    let child = login.spawn(&(serde_json::to_string(request).expect("serialization cannot fail") + "\n"))?;
    Ok(PendingCall { child, name: name.into(), login })
}

/// Starts a request that stays active until it is finished, and waits until it is. Returns `None` if the node runs a
/// release without this request.
pub fn hold(name: &str, request: &NodeRequest) -> Result<Option<PendingCall>, RemoteError> {
    let mut call = spawn(name, request)?;
    // Shell startup files may print lines of their own.
    loop {
        let line = call.line();
        match serde_json::from_str(&line) {
            Ok(NodeReply::Refused { reason }) => return Err(RemoteError::refused(reason)),
            _ if line == READY => return Ok(Some(call)),
            _ if line.is_empty() => break,
            _ => {}
        }
    }
    match call.finish() {
        Err(error) if error.exit != Exit::Usage => Err(error),
        _ => Ok(None),
    }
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
    pub fn finish(self) -> Result<NodeReply, RemoteError> {
        let done = self.child.wait_with_output();
        let done = done.map_err(|error| RemoteError::new(Exit::Unavailable, error.to_string()))?;
        let stdout = String::from_utf8_lossy(&done.stdout);
        let last = stdout.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
        match serde_json::from_str(last) {
            Ok(NodeReply::Refused { reason }) => Err(RemoteError::refused(reason)),
            Ok(reply) => {
                let more = stdout.lines().filter(|line| *line != last && !line.trim().is_empty());
                more.for_each(|line| eprintln!("hotspare: {}: {line}", self.name));
                Ok(reply)
            }
            Err(_) => Err(self.login.explain(&done)),
        }
    }
}
