//! Facts about a host, gathered before it is changed.

use hotspare_core::joining::JoinStage;
use hotspare_daemon::{clock, clusters, identity};
use hotspare_ipc::status::voter::{ClusterStatus, VotingState};
use hotspare_os::network::{self, LocalAddress};
use hotspare_os::prelude::*;
use hotspare_wire::Release;
use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::path::Path;

/// The properties of a host that `setup` and `add-node` check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    pub host: String,
    /// The public key, if the host has one.
    pub key: Option<String>,
    pub version: String,
    /// The keywords that it can parse.
    #[serde(default)]
    pub keywords: Vec<String>,
    /// Unix time in seconds.
    pub clock: u64,
    pub systemd: u32,
    /// The host is a standalone witness, which has no systemd and only votes.
    #[serde(default)]
    pub standalone: bool,
    /// Interface names, each with an address and prefix length.
    pub networks: Vec<(String, String)>,
    /// The interfaces of the IPv4 and IPv6 default routes.
    #[serde(default)]
    pub default_interfaces: [Option<String>; 2],
    /// The installed configuration, and whether the daemons are running.
    pub text: Option<String>,
    pub runs: bool,
    /// The configurations of all its clusters.
    #[serde(default)]
    pub clusters: Vec<String>,
    /// The host's registers, if it has any, record no lease term. Leaving the cluster then loses nothing.
    #[serde(default)]
    pub knows_no_primary: bool,
    pub installed: Vec<String>,
    /// The installed units whose files are in /etc.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub local_units: Vec<String>,
    pub active: Vec<String>,
    /// The active units with their triggers and dependents.
    #[serde(default)]
    pub running: Vec<String>,
    /// Required UDP ports that another program has bound.
    pub busy: Vec<u16>,
    /// Requested floating addresses that are already in use.
    pub taken: Vec<String>,
    /// Why the units cannot be suspended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspension_obstacle: Option<String>,
}

impl Facts {
    /// Gathers the facts that need no systemd, for the cluster in `file`. `registers` is the voter's state directory.
    pub fn local(file: &Path, voter: Option<&ClusterStatus>, registers: &Path) -> Result<Facts> {
        Ok(Facts {
            host: identity::host_name()?,
            version: env!("CARGO_PKG_VERSION").into(),
            keywords: hotspare_config::KEYWORDS
                .iter()
                .map(ToString::to_string)
                .collect(),
            clock: clock::unix_time(),
            networks: local_networks()
                .map(|(interface, net)| (interface, net.to_string()))
                .collect(),
            clusters: clusters::texts(),
            knows_no_primary: voter.map_or_else(
                || !clusters::has_registers(file, registers),
                knows_no_primary,
            ),
            ..Facts::default()
        })
    }

    /// Returns whether the host's release is too old to be a node.
    pub fn is_outdated(&self) -> bool {
        Release::from_text(&self.version).is_none_or(|release| release < Release::OLDEST)
    }

    pub fn networks(&self) -> Vec<(&str, IpNetwork)> {
        self.networks
            .iter()
            .filter_map(|(interface, net)| Some((interface.as_str(), net.parse().ok()?)))
            .collect()
    }

    /// Returns the interface of the default route in the family of `ip`.
    pub fn default_interface(&self, ip: IpAddr) -> Option<&str> {
        self.default_interfaces[usize::from(ip.is_ipv6())].as_deref()
    }
}

/// Returns the interface whose subnet contains `net`.
pub fn interface_for<'a>(facts: &'a Facts, net: &IpNetwork) -> Option<&'a str> {
    let same = |(_, known): &(&str, IpNetwork)| known.contains(net.ip()) && known.ip() != net.ip();
    facts
        .networks()
        .into_iter()
        .find(same)
        .map(|(interface, _)| interface)
}

fn knows_no_primary(voter: &ClusterStatus) -> bool {
    voter.groups.iter().all(|group| match &group.state {
        VotingState::Voting(record) => record.epoch == 0,
        // A returning or refused voter has a register, but does not report its contents.
        VotingState::Joining { joining, .. } => *joining != JoinStage::Returning,
        VotingState::Refused { .. } => false,
    })
}

/// Lists the interfaces, each with an address at which other nodes can reach this host.
pub fn local_networks() -> impl Iterator<Item = (String, IpNetwork)> {
    network::addresses().filter_map(network)
}

fn network(item: LocalAddress) -> Option<(String, IpNetwork)> {
    let address = item.ip;
    let mut net = IpNetwork::with_netmask(address, item.netmask).ok()?;
    // DHCPv6 assigns /128 addresses from a /64 network.
    if net.prefix() == 128 {
        net = IpNetwork::new(address, 64).ok()?;
    }

    let is_local =
        address.is_loopback() || matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local());
    (!is_local).then_some((item.interface, net))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_below_the_floor_is_outdated() {
        let is_outdated = |version: &str| {
            Facts {
                version: version.into(),
                ..Facts::default()
            }
            .is_outdated()
        };
        assert_eq!(
            ["", "0.6.9", "0.10.0", env!("CARGO_PKG_VERSION")].map(is_outdated),
            [true, true, false, false]
        );
    }
}
