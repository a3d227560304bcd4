//! Facts about a host, gathered before it is changed.

use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The properties of a host that `setup` and `add-node` check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    pub host: String,
    /// The public key, if the host has one.
    pub key: Option<String>,
    pub version: String,
    /// The keywords that it can parse. Releases up to 0.4.0 list none.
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
    /// The configurations of all its clusters. `None` from releases that apply every request to `cluster.kdl`.
    pub clusters: Option<Vec<String>>,
    /// The host's registers, if it has any, record no lease term. Leaving the cluster then loses nothing.
    #[serde(default)]
    pub knows_no_primary: bool,
    pub installed: Vec<String>,
    pub active: Vec<String>,
    /// The active units with their triggers and dependents.
    #[serde(default)]
    pub running: Vec<String>,
    /// For each unit and implicit member, the local directories in which it has files open for writing.
    #[serde(default)]
    pub written: BTreeMap<String, BTreeSet<String>>,
    /// Required UDP ports that another program has bound.
    pub busy: Vec<u16>,
    /// The active firewall. Release 0.2.0 reads it.
    pub firewall: Option<String>,
    /// Requested floating addresses that are already in use.
    pub taken: Vec<String>,
}

impl Facts {
    pub fn knows(&self, keyword: &str) -> bool {
        self.keywords.iter().any(|known| known == keyword)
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
