//! Carries the cluster's records between the nodes, for hotspare-converge.service. It does not interpret them.
//!
//! [`OUTBOX`] begins with the digest of a configuration. While that is the active one, each further line is sent to the
//! peers that may have another. [`INBOX`] lists the lines that have arrived recently, each with its sender.

use hotspare_config::{Config, Node};
use hotspare_core::NodeId;
use hotspare_daemon::datagrams::{Port, UdpSockets};
use hotspare_daemon::{identity, resolver};
use hotspare_os::files;
use hotspare_os::paths::{INBOX, OUTBOX};
use hotspare_wire::{Endpoint, Key, PLAINTEXT_MAX, Service};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// A line that has not been repeated for this long has been withdrawn.
const LIFETIME: Duration = Duration::from_secs(5);
const LINES_MAX: usize = 1024;

pub struct Mailbox<'a> {
    config: &'a Config,
    endpoint: Endpoint,
    /// The sender and the text of each line, and when it last arrived.
    received: BTreeMap<(&'a str, String), Duration>,
    is_written: bool,
    next_round: Duration,
}

impl<'a> Mailbox<'a> {
    pub fn new(config: &'a Config, key: &Key) -> Self {
        Mailbox {
            config,
            endpoint: identity::endpoint(config, key, Service::Records, INTERVAL * 2),
            received: BTreeMap::new(),
            is_written: true,
            next_round: Duration::ZERO,
        }
    }

    pub fn owns(&self, datagram: &[u8]) -> bool {
        self.endpoint.owns(datagram)
    }

    /// Handles a datagram, and returns the replies.
    pub fn receive(&mut self, now: Duration, datagram: &[u8]) -> Vec<Vec<u8>> {
        let received = self.endpoint.receive(now, datagram);
        if let Some((from, bytes)) = received.message
            && let Ok(line) = String::from_utf8(bytes)
            && self.received.len() < LINES_MAX
        {
            let key = (self.config.node_name(from), line);
            self.is_written &= self.received.insert(key, now).is_some();
        }
        received.send.into_iter().map(|(_, bytes)| bytes).collect()
    }

    /// Updates the inbox, and sends the outbox to the nodes that `need` it.
    pub fn tick(&mut self, now: Duration, socket: &mut UdpSockets, need: impl Fn(NodeId) -> bool) {
        if now < self.next_round {
            return;
        }
        self.next_round = now + INTERVAL;

        let expired = self.received.extract_if(.., |_, at| now > *at + LIFETIME);
        if expired.count() > 0 || !self.is_written {
            let lines = Vec::from_iter(self.received.keys());
            self.is_written = files::write_json(INBOX, &lines, 0o600).is_ok();
        }

        let port = Port::Heartbeat.number(self.config);
        for Node { id, links, .. } in self.config.nodes.iter().filter(|it| need(it.id)) {
            let addresses = links.iter().flat_map(resolver::cached);
            let to = Vec::from_iter(addresses.map(|ip| SocketAddr::new(ip, port)));
            let outbox = files::read_or_empty(OUTBOX);
            let lines = outbox.strip_prefix(&format!("{:016x}\n", self.config.digest));
            for line in lines
                .unwrap_or_default()
                .lines()
                .filter(|it| it.len() <= PLAINTEXT_MAX)
            {
                for datagram in self.endpoint.send(now, *id, line.into()) {
                    socket.send(&datagram, &to);
                }
            }
        }
    }
}
