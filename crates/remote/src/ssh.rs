//! Runs requests with `hotspare node` on a node, locally or over ssh.

use super::error::RemoteError;
use super::exchange::Exchange;
use super::login::{self, Login};
use super::node::from_json;
use super::{Hosts, registry};
use crate::interrupts::shield;
use hotspare_config::PORT_DEFAULT;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::recipient::Recipient;
use hotspare_remote_protocol::transport::READY;
use hotspare_remote_protocol::{Envelope, Facts, NodeReply, NodeRequest};
use hotspare_wire::Release;
use std::sync::mpsc::{Sender, channel};

/// Runs a request on node `name` and returns its reply.
pub fn call(name: &str, request: &NodeRequest) -> Result<NodeReply, RemoteError> {
    let reply = spawn(name, request)?.finish()?;
    if let (NodeRequest::Key | NodeRequest::SpareKey, NodeReply::Text { text }) = (request, &reply)
    {
        registry::add_key(name, text);
    }
    Ok(reply)
}

/// Runs a [`NodeRequest::Facts`] at an ssh destination. Returns the node's name, under which later requests reach it.
pub fn identify(destination: &str, request: &NodeRequest) -> Result<(String, Facts), RemoteError> {
    let login = login::establish(destination, |_| Ok(())).map_err(|error| error.on(destination))?;
    let reply = send(login, destination, Recipient::default(), request)?.finish();
    let NodeReply::Facts(facts) = reply? else {
        return Err(
            RemoteError::refused("a different version of hotspare is installed".into())
                .on(destination),
        );
    };

    let short = facts.host.split('.').next().unwrap_or_default();
    let name = if facts.host == destination {
        destination
    } else {
        short
    }
    .to_owned();
    registry::adopt(destination, &name, facts.key.clone());
    Ok((name, *facts))
}

/// Returns the facts of an identified machine as a witness of this cluster, which leave out its other clusters.
pub fn witness_facts(
    hosts: &'static dyn Hosts,
    name: &str,
    facts: Facts,
    request: &NodeRequest,
) -> Result<Facts, RemoteError> {
    if facts.clusters.is_empty() {
        return Ok(facts);
    }
    hosts.node(name).facts(request)
}

/// A request that is still running on a node. Dropping it closes its input, which ends it.
pub struct PendingCall {
    exchange: Exchange,
    /// A refusal that arrived in place of a line of output.
    refusal: Option<String>,
    name: String,
    login: Login,
}

/// Starts a request without waiting for its reply.
pub fn spawn(name: &str, request: &NodeRequest) -> Result<PendingCall, RemoteError> {
    send(log_in(name)?, name, registry::recipient(name), request)
}

fn log_in(name: &str) -> Result<Login, RemoteError> {
    login::establish(name, |login| verify_release(login, name)).map_err(|error| error.on(name))
}

fn send(
    login: Login,
    name: &str,
    recipient: Recipient,
    request: &NodeRequest,
) -> Result<PendingCall, RemoteError> {
    let envelope = Envelope {
        request: request.clone(),
        recipient: Some(recipient),
    };
    let line = serde_json::to_string(&envelope).expect("serialization cannot fail");
    Ok(PendingCall {
        exchange: login
            .spawn(&line, request.timeout())
            .map_err(|error| error.on(name))?,
        refusal: None,
        name: name.into(),
        login,
    })
}

/// Asks a machine that does not greet for its version. It is a standalone witness, or too old to check the recipient.
fn verify_release(login: &Login, name: &str) -> Result<(), RemoteError> {
    if login.greets {
        return Ok(());
    }

    let request = NodeRequest::Facts {
        units: Vec::new(),
        addresses: Vec::new(),
        port: PORT_DEFAULT,
    };
    send(login.clone(), name, Recipient::default(), &request)?
        .finish()
        .map(drop)
}

/// Starts a request that stays active until it is finished, and waits until it is. Returns `None` if the node does not
/// support it, as shared and standalone witnesses do not support sessions.
pub fn hold(name: &str, request: &NodeRequest) -> Result<Option<PendingCall>, RemoteError> {
    let login = log_in(name)?;
    let mut call = shield(|| send(login, name, registry::recipient(name), request))?;
    // A request may print warnings first.
    if std::iter::repeat_with(|| call.line())
        .take_while(|line| !line.is_empty())
        .any(|line| line == READY)
    {
        return Ok(Some(call));
    }
    match call.finish() {
        Err(error) if error.exit != Exit::Usage => Err(error),
        _ => Ok(None),
    }
}

impl PendingCall {
    /// Reads the next line of output. Returns an empty string at the end or after an error, which `finish` reports.
    pub fn line(&mut self) -> String {
        let line = std::iter::from_fn(|| self.exchange.line())
            .find(|line| !line.is_empty())
            .unwrap_or_default();
        let Ok(NodeReply::Refused { reason }) = serde_json::from_str(&line) else {
            return line;
        };
        self.refusal = Some(reason);
        String::new()
    }

    /// Keeps the request open, with keepalives, until the returned value is dropped.
    pub fn keep_alive(mut self) -> Sender<()> {
        let (sender, stop) = channel();
        shield(|| std::thread::spawn(move || self.exchange.keep_alive(&stop)));
        sender
    }

    /// Keeps the request open, with keepalives, until the returned function ends it and waits for its reply.
    pub fn hold_open(mut self) -> impl FnOnce() {
        let (sender, stop) = channel();
        let hold = move || {
            self.exchange.keep_alive(&stop);
            drop(self.finish());
        };
        let thread = shield(|| std::thread::spawn(hold));
        move || {
            drop(sender);
            let _ = thread.join();
        }
    }

    /// Closes the request's input and waits for the reply.
    pub fn finish(self) -> Result<NodeReply, RemoteError> {
        let name = self.name.clone();
        self.read_reply().map_err(|error| error.on(&name))
    }

    /// Like [`PendingCall::finish`], for a reply that is JSON inside a text.
    pub fn finish_json<T: serde::de::DeserializeOwned>(self) -> Result<T, RemoteError> {
        let name = self.name.clone();
        from_json(&name, self.finish()?)
    }

    fn read_reply(self) -> Result<NodeReply, RemoteError> {
        let done = self.exchange.finish()?;
        if let Some(reason) = self.refusal {
            return Err(RemoteError::refused(reason));
        }

        let stdout = String::from_utf8_lossy(&done.stdout);
        let last = stdout
            .lines()
            .rev()
            .find(|line| !line.trim().is_empty())
            .unwrap_or_default();
        match serde_json::from_str(last) {
            Ok(NodeReply::Refused { reason }) => Err(RemoteError::refused(reason)),
            Ok(NodeReply::Facts(facts)) if facts.is_outdated() => {
                Err(RemoteError::refused(format!("it {}", Release::refusal())))
            }
            Ok(reply) => {
                let more = stdout
                    .lines()
                    .filter(|line| *line != last && !line.trim().is_empty());
                more.for_each(|line| say_error!("hotspare: {}: {line}", self.name));
                Ok(reply)
            }
            Err(_) => Err(self.login.explain(&done)),
        }
    }
}
