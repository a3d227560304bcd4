//! Facts about a host, gathered before it is changed.

use super::firewall::Firewall;
use crate::checks::properties::LoadedUnits;
use crate::footprint::learned::written_directories;
use crate::local::active;
use crate::local::process::output;
use crate::storage::scope::LocalScope;
use hotspare_address::announce::Announcer;
use hotspare_address::interface_index;
use hotspare_core::joining::JoinStage;
use hotspare_daemon::{Failure, clusters, identity};
use hotspare_generator::membership;
use hotspare_local::status::voter::{ClusterStatus, VotingState};
use ipnetwork::IpNetwork;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The properties of a host that `setup` and `add-node` check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    pub host: String,
    /// The public key, if the host has one.
    pub key: Option<String>,
    pub version: String,
    /// The keywords that it can parse. Releases up to 0.4.0 list none.
    #[serde(default)]
    keywords: Vec<String>,
    /// Unix time in seconds.
    pub clock: u64,
    pub systemd: u32,
    /// The host is a standalone witness, which has no systemd and only votes.
    #[serde(default)]
    pub standalone: bool,
    /// Interface names, each with an address and prefix length.
    networks: Vec<(String, String)>,
    /// The interfaces of the IPv4 and IPv6 default routes.
    #[serde(default)]
    default_interfaces: [Option<String>; 2],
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
    firewall: Option<String>,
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

    /// Gathers the facts for the cluster in `file`.
    pub fn gather(
        file: &Path,
        units: &[String],
        addresses: &[String],
        port: u16,
    ) -> Result<Facts, Failure> {
        let is = |word: &str, unit: &str| output("systemctl", &[word, "-q", "--", unit]).is_some();
        let loaded = |unit: &&String| {
            output(
                "systemctl",
                &["show", "-p", "LoadState", "--value", "--", unit],
            )
            .is_some_and(|state| state.trim() == "loaded")
        };
        let runs = ["hotspare-arbiter.service", "hotspare-leased.service"]
            .iter()
            .any(|unit| is("is-active", unit));
        let installed = clusters::installed();
        let own = installed.iter().find(|it| it.file == file);
        let version = output("systemctl", &["--version"]).unwrap_or_default();
        let scope = LocalScope::read()?;
        let members = membership::expected(&LoadedUnits::default(), units);
        Ok(Facts {
            host: identity::host_name()?,
            key: crate::local::key::public(identity::KEY).ok(),
            version: env!("CARGO_PKG_VERSION").into(),
            keywords: hotspare_config::KEYWORDS
                .iter()
                .map(ToString::to_string)
                .collect(),
            clock: SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(0, |since| since.as_secs()),
            systemd: version
                .split_whitespace()
                .nth(1)
                .and_then(|word| word.parse().ok())
                .unwrap_or(0),
            standalone: false,
            networks: networks()
                .into_iter()
                .map(|(interface, net)| (interface, net.to_string()))
                .collect(),
            default_interfaces: ["-4", "-6"].map(default_interface),
            text: std::fs::read_to_string(file).ok(),
            runs: runs && (own.is_some() || installed.is_empty()),
            clusters: Some(clusters::texts()),
            knows_no_primary: knows_no_primary(
                file,
                own.and_then(|it| active::voter_status_of(&it.config.cluster)),
            ),
            installed: units.iter().filter(loaded).cloned().collect(),
            active: units
                .iter()
                .filter(|unit| is("is-active", unit))
                .cloned()
                .collect(),
            running: crate::local::units::running_with_dependents(units),
            written: units
                .iter()
                .chain(&members)
                .map(|unit| (unit.clone(), written_directories(unit, &scope)))
                .collect(),
            busy: if runs {
                Vec::new()
            } else {
                (port..port + 3).filter(|port| is_busy(*port)).collect()
            },
            firewall: Firewall::active().map(|firewall| firewall.name()),
            taken: addresses
                .iter()
                .filter(|ip| ip.parse().is_ok_and(is_in_use))
                .cloned()
                .collect(),
        })
    }
}

fn knows_no_primary(file: &Path, voter: Option<ClusterStatus>) -> bool {
    let Some(status) = voter else {
        return !clusters::has_registers(file, Path::new(crate::local::node::REGISTERS));
    };
    status.groups.iter().all(|group| match &group.state {
        VotingState::Voting(record) => record.epoch == 0,
        // These have a register, but do not report its contents.
        VotingState::Joining {
            joining: JoinStage::Returning,
            ..
        }
        | VotingState::Refused { .. } => false,
        VotingState::Joining { .. } => true,
    })
}

/// Checks whether this host or a neighbour has `ip`. ARP and neighbour discovery also find hosts that ignore pings.
fn is_in_use(ip: IpAddr) -> bool {
    let Some((interface, own)) = networks().into_iter().find(|(_, net)| net.contains(ip)) else {
        return false;
    };
    let announcer = interface_index(&interface)
        .ok()
        .and_then(|index| Announcer::new(index, ip).ok());
    let answers = |announcer: &Announcer| {
        let _ = announcer.probe();
        std::thread::sleep(Duration::from_millis(100));
        announcer.read_conflict().is_some()
    };
    own.ip() == ip || announcer.is_some_and(|announcer| (0..3).any(|_| answers(&announcer)))
}

fn default_interface(family: &str) -> Option<String> {
    let routes = output("ip", &[family, "route", "show", "default"])?;
    routes
        .split_whitespace()
        .skip_while(|word| *word != "dev")
        .nth(1)
        .map(str::to_owned)
}

fn is_busy(port: u16) -> bool {
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port))
        .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
}

/// Lists the addresses at which other nodes can reach this host.
fn networks() -> Vec<(String, IpNetwork)> {
    let network = |item: nix::ifaddrs::InterfaceAddress| {
        let (address, mask) = (item.address?, item.netmask?);
        let pair = match (address.as_sockaddr_in(), mask.as_sockaddr_in()) {
            (Some(ip), Some(mask)) => (ip.ip().into(), mask.ip().into()),
            _ => (
                address.as_sockaddr_in6()?.ip().into(),
                mask.as_sockaddr_in6()?.ip().into(),
            ),
        };
        let net = IpNetwork::with_netmask(pair.0, pair.1).ok()?;
        // DHCPv6 assigns /128 addresses from a /64 network.
        let net = if net.prefix() == 128 {
            IpNetwork::new(net.ip(), 64).ok()?
        } else {
            net
        };
        let local = net.ip().is_loopback()
            || matches!(net, IpNetwork::V6(net) if net.ip().is_unicast_link_local());
        (!local).then_some((item.interface_name, net))
    };
    nix::ifaddrs::getifaddrs()
        .into_iter()
        .flatten()
        .filter_map(network)
        .collect()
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
