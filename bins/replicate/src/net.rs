//! Networking: connections to peer replicas and to NBD clients.

mod busy_poll;
pub mod clients;
pub mod connection;
pub mod dial;
mod dialer;
pub mod events;
pub mod export;
mod inbox;
pub mod lending;
pub mod link_choice;
pub mod nbd;
mod origins;
pub mod peer;
pub mod request_log;
pub mod sockets;

use crate::threads;
use dial::{PeerNetwork, listen};
use dialer::Dialer;
use hotspare_daemon::machine::wait_for_original;
use std::io;
use std::net::{Ipv6Addr, TcpListener};
use std::sync::Arc;

/// Starts the listener and dialer threads. On a copy of the node they wait, or they would displace its sessions (M4).
///
/// Fails if the port is in use.
pub fn connect_peers(network: Arc<PeerNetwork>, me: &hotspare_config::Node) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv6Addr::UNSPECIFIED, network.port))
        .or_else(|_| TcpListener::bind((std::net::Ipv4Addr::UNSPECIFIED, network.port)))?;
    for peer in network.peers.iter().filter(|peer| network.me < peer.id) {
        let dialer = Dialer::new(network.clone(), peer.clone());
        let me = me.clone();
        threads::spawn("caller", move || {
            wait_for_original(&me);
            dialer.run()
        })?;
    }
    let me = me.clone();
    threads::spawn("listener", move || {
        wait_for_original(&me);
        listen(&listener, &network)
    })?;
    Ok(())
}
