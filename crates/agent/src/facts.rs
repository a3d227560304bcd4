//! Gathers the facts about this host.

use hotspare_address::announce::Announcer;
use hotspare_address::interface_index;
use hotspare_checks::properties::LoadedUnits;
use hotspare_core::joining::JoinStage;
use hotspare_daemon::{Failure, clusters, identity};
use hotspare_footprint::learned::written_directories;
use hotspare_local::status::voter::{ClusterStatus, VotingState};
use hotspare_node::active;
use hotspare_node::process::output;
use hotspare_remote::Facts;
use hotspare_remote::firewall::Firewall;
use hotspare_storage::scope::LocalScope;
use hotspare_units::membership;
use ipnetwork::IpNetwork;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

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
        key: hotspare_node::key::public(identity::KEY).ok(),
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
        running: hotspare_node::units::running_with_dependents(units),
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

fn knows_no_primary(file: &Path, voter: Option<ClusterStatus>) -> bool {
    let Some(status) = voter else {
        return !clusters::has_registers(file, Path::new(hotspare_node::node::REGISTERS));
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
