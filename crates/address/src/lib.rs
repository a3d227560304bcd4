//! Floating IP addresses: adding, removing, watching and announcing them, and resetting their connections.

pub mod announce;
mod bpf;
mod connections;
mod link;
mod netlink;
pub mod nonlocal_bind;
pub mod queues;
pub mod raw;
mod response;
mod route;
pub mod servers;
mod sock_diag;
mod tickle;

pub use connections::{connections, reset_connections};
pub use link::{Link, mtu};
pub use netlink::{
    AddressError, Netlink, NetlinkWatch, PreparedRemoval, interface_index, kernel_name,
};
pub use response::ResponseWatch;
pub use route::{Route, default_interfaces, interface_to};
pub use tickle::tickle;

use ipnetwork::IpNetwork;
use std::net::IpAddr;

/// Returns whether `ip` is an IPv6 link-local address. The same address on another interface is then unrelated.
#[must_use]
pub fn is_link_scoped(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

/// An address on an interface, written `192.0.2.10/24@eth0` on command lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceAddress {
    pub net: IpNetwork,
    pub interface: String,
}

impl std::str::FromStr for InterfaceAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<InterfaceAddress, String> {
        let wrong = || {
            format!("\"{text}\" is not ADDRESS/PREFIX@INTERFACE, for example 192.0.2.10/24@eth0")
        };
        let (net, interface) = text.split_once('@').ok_or_else(wrong)?;
        let net = if net.contains('/') {
            net.parse().ok()
        } else {
            None
        }
        .ok_or_else(wrong)?;
        if interface.is_empty() || interface.len() > 127 || interface.contains(['/', ' ']) {
            return Err(wrong());
        }
        Ok(InterfaceAddress {
            net,
            interface: interface.to_owned(),
        })
    }
}

impl std::fmt::Display for InterfaceAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}", self.net, self.interface)
    }
}
