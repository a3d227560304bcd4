//! Keeps a booted image of a peer's disk from replacing that peer's replica (M3).

use crate::threads;
use hotspare_config::Node;
use hotspare_core::NodeId;
use hotspare_daemon::resolver;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

/// The configured link from which each peer last connected.
#[derive(Clone, Default)]
pub struct PeerOrigins(Arc<Mutex<BTreeMap<NodeId, IpAddr>>>);

impl PeerOrigins {
    /// Checks the source of an authenticated connection. A peer that has used a configured link must keep doing so.
    pub fn admit(&self, peer: &Node, source: IpAddr) -> io::Result<()> {
        let source = source.to_canonical();
        let mut origins = threads::lock(&self.0);
        if peer
            .links
            .iter()
            .flat_map(resolver::cached)
            .any(|link| link == source)
        {
            origins.insert(peer.id, source);
        } else if let Some(original) = origins.get(&peer.id) {
            let name = &peer.name;
            return Err(io::Error::other(format!(
                "it has the key of {name}, which connects from {original}. Shut it down if it is a copy of {name}, or \
                 configure {source} as a link of {name}."
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::Config;

    #[test]
    fn another_address_is_refused_once_the_peer_has_used_its_link() {
        let config = Config::parse(
            "volume.kdl",
            include_str!("../../../../kdl-examples/volume.kdl"),
        )
        .unwrap();
        let peer = &config.nodes[0];
        let link = resolver::cached(&peer.links[0])[0];
        let other = IpAddr::from([203, 0, 113, 99]);
        let origins = PeerOrigins::default();
        assert_eq!(
            [other, link, other, link].map(|it| origins.admit(peer, it).is_ok()),
            [true, true, false, true]
        );
    }
}
