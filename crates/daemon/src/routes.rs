//! The addresses at which a daemon reaches its peers: the configured links, and the source of a peer's latest
//! authenticated message if that is none of them. The latter lets a witness reply to nodes behind NAT and follow their
//! address changes.

use crate::datagrams::Port;
use crate::resolver;
use hotspare_config::{Config, Link, Node};
use hotspare_core::NodeId;
use hotspare_core::machines::Source;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

/// How long a learned address is kept while its peer sends only from configured links.
const LEARNED_LIFETIME: Duration = Duration::from_secs(30);

/// The destinations of every node for one daemon's port. A learned address comes last.
pub struct Routes {
    addresses: BTreeMap<NodeId, Vec<SocketAddr>>,
    /// When each learned address was last confirmed.
    learned: BTreeMap<NodeId, Duration>,
    links: BTreeMap<NodeId, Vec<Link>>,
    port: u16,
    /// The resolver's generation that `addresses` reflects.
    generation: Option<u64>,
}

impl Routes {
    /// Starts with the configured links. The local node uses loopback, so a link failure cannot separate its daemons.
    #[must_use]
    pub fn new(config: &Config, me: &Node, port: Port) -> Routes {
        let loopback = || vec![Link::Address(Ipv4Addr::LOCALHOST.into())];
        let links = |node: &Node| {
            (
                node.id,
                if node.id == me.id {
                    loopback()
                } else {
                    node.links.clone()
                },
            )
        };
        let mut routes = Routes {
            addresses: BTreeMap::new(),
            learned: BTreeMap::new(),
            links: config.active_nodes().map(links).collect(),
            port: port.number(config),
            generation: None,
        };
        routes.refresh();
        routes
    }

    /// Picks up changed addresses of the links that are names. This never waits for DNS.
    pub fn refresh(&mut self) {
        let generation = resolver::generation();
        if self.generation.replace(generation) == Some(generation) {
            return;
        }
        for (node, links) in &self.links {
            let configured = links
                .iter()
                .flat_map(resolver::cached)
                .map(|ip| SocketAddr::new(ip, self.port));
            let mut all: Vec<SocketAddr> = configured.collect();
            match self.learned(*node).filter(|learned| !all.contains(learned)) {
                Some(learned) => all.push(learned),
                None => _ = self.learned.remove(node),
            }
            self.addresses.insert(*node, all);
        }
    }

    /// Notes that a message from `node` came from `source`. The message must be authenticated and not a replay.
    pub fn learn(&mut self, now: Duration, node: NodeId, source: SocketAddr) {
        let Some(addresses) = self.addresses.get_mut(&node) else {
            return;
        };
        let confirmed = self.learned.get(&node).copied();
        let configured = addresses.len() - usize::from(confirmed.is_some());
        if !addresses[..configured].contains(&source) {
            addresses.truncate(configured);
            addresses.push(source);
            self.learned.insert(node, now);
        } else if confirmed.is_some_and(|at| now > at + LEARNED_LIFETIME) {
            addresses.truncate(configured);
            self.learned.remove(&node);
        }
    }

    /// Describes `source` as the origin of a packet from `node`.
    #[must_use]
    pub fn classify(&self, node: NodeId, source: SocketAddr) -> Source {
        let all = self.addresses.get(&node).map_or(&[][..], Vec::as_slice);
        let links = &all[..all.len() - usize::from(self.learned.contains_key(&node))];
        Source {
            address: source.ip(),
            is_link: links.iter().any(|link| link.ip() == source.ip()),
        }
    }

    /// Returns the address that was learned for `node`.
    #[must_use]
    pub fn learned(&self, node: NodeId) -> Option<SocketAddr> {
        self.learned
            .get(&node)
            .and(self.addresses.get(&node)?.last().copied())
    }

    /// Returns the destinations of a handshake reply to `node`. They include the `source` of the request, which is not
    /// learned, because a handshake can be replayed.
    #[must_use]
    pub fn for_reply(&self, node: NodeId, source: SocketAddr) -> Vec<SocketAddr> {
        let mut all = self.addresses.get(&node).cloned().unwrap_or_default();
        if !all.contains(&source) {
            all.push(source);
        }
        all
    }
}

impl std::ops::Deref for Routes {
    type Target = BTreeMap<NodeId, Vec<SocketAddr>>;

    fn deref(&self) -> &Self::Target {
        &self.addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_behind_nat_is_followed_without_losing_its_links() {
        let config = Config::parse(
            "vip-only.kdl",
            include_str!("../../../kdl-examples/vip-only.kdl"),
        )
        .unwrap();
        let (peer, seconds) = (config.nodes[1].id, Duration::from_secs);
        let mut routes = Routes::new(&config, &config.nodes[0], Port::Lease);
        let links = routes[&peer].clone();
        let [first, second] =
            ["203.0.113.1:40000", "203.0.113.2:40001"].map(|text| text.parse().unwrap());
        assert_eq!(
            routes.for_reply(peer, first),
            [&links[..], &[first]].concat()
        );
        assert_eq!(routes.learned(peer), None, "a handshake teaches nothing");
        routes.learn(seconds(0), peer, first);
        routes.learn(seconds(1), peer, second);
        routes.learn(seconds(2), peer, links[0]);
        assert_eq!(routes[&peer], [&links[..], &[second]].concat());
        routes.learn(seconds(2) + LEARNED_LIFETIME, peer, links[0]);
        assert_eq!((&routes[&peer], routes.learned(peer)), (&links, None));
    }
}
