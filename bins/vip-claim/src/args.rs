use clap::Parser;
use hotspare_address::{InterfaceAddress, Route};
use hotspare_config::parse_interval;
use ipnetwork::IpNetwork;
use std::path::PathBuf;
use std::time::Duration;

/// Hold a floating IP address on an interface.
///
/// Checks that the address is unused (unless a lease guarantees that), adds it with a short lifetime that is renewed
/// continuously, and announces it. The address is restored if it is removed, and announced again if another host claims
/// it. On exit, the address is removed and its connections are reset. If vip-claim is killed, the kernel removes the
/// address when its lifetime expires. With --group, clients' stale connections to the previous primary are reset too.
///
/// `ip addr` shows the address as /32 or /128, and an IPv6 address as deprecated. This keeps the kernel from choosing
/// it as the source address of outgoing connections.
#[derive(Debug, Parser)]
#[command(name = "vip-claim", version)]
pub struct Args {
    /// The address and its prefix length, for example 192.0.2.10/24 or 2001:db8::10/64.
    #[arg(value_parser = parse_net, required_unless_present = "attach", requires = "interface")]
    pub address: Option<IpNetwork>,
    /// Interface to add the address to.
    #[arg(long, short, value_name = "NAME", required_unless_present = "attach")]
    pub interface: Option<String>,
    /// Additional address, as ADDRESS/PREFIX@INTERFACE. With a UNIT= prefix, its messages are logged under that unit.
    #[arg(long, value_name = "PLACE")]
    pub also: Vec<ExtraAddress>,
    /// Route that exists while the address is held, as "NETWORK [via ADDRESS] [metric NUMBER]". For an additional
    /// address, prefix it with ADDRESS/PREFIX@INTERFACE=.
    #[arg(long, value_name = "ROUTE")]
    pub route: Vec<AddressRoute>,
    /// Hold the address only while this node holds the lease of GROUP.
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    /// Lifetime of the address in the kernel [default: 3, or derived from the lease].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub lifetime: Option<u64>,
    /// Prepare, then wait for FILE to exist before adding the address.
    #[arg(long, value_name = "FILE")]
    pub when: Option<PathBuf>,
    /// Probe or announce the addresses for an address pair (cluster-takeover.service).
    #[arg(long, hide = true, requires = "group")]
    pub takeover: bool,
    /// Skip duplicate address detection.
    #[arg(long)]
    pub no_probe: bool,
    /// Add and announce the address, then exit. The kernel removes it when its lifetime expires.
    #[arg(long)]
    pub once: bool,
    /// Time between two successful runs of the attach program. It is at most 5 s in the first two minutes.
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = parse_interval, requires = "attach")]
    pub interval: Duration,
    /// Time after which the attach program is killed.
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = parse_interval, requires = "attach")]
    pub timeout: Duration,
    /// Instead of adding the address, run a program that makes the network deliver it to this node. The program is
    /// retried until it succeeds, and then repeated. It needs no address. This option must come last.
    #[arg(long, value_name = "COMMAND", num_args = 1.., allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["also", "route", "lifetime", "when", "no_probe", "once"])]
    pub attach: Vec<String>,
}

impl Args {
    /// Returns the first address, which only `--attach` can do without.
    pub fn first(&self) -> Option<InterfaceAddress> {
        Some(InterfaceAddress {
            net: self.address?,
            interface: self.interface.clone()?,
        })
    }
}

/// A route given with `--route`.
#[derive(Clone, Debug)]
pub struct AddressRoute {
    /// `None` stands for the first address.
    pub address: Option<InterfaceAddress>,
    pub route: Route,
}

impl std::str::FromStr for AddressRoute {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (address, route) = text
            .rsplit_once('=')
            .map_or((None, text), |(address, route)| (Some(address), route));
        Ok(Self {
            address: address.map(str::parse).transpose()?,
            route: route.parse()?,
        })
    }
}

/// An address given with `--also`.
#[derive(Clone, Debug)]
pub struct ExtraAddress {
    pub unit: Option<String>,
    pub address: InterfaceAddress,
}

impl std::str::FromStr for ExtraAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = text
            .split_once('=')
            .filter(|(unit, _)| unit.ends_with(".service"));
        let (unit, address) = named.map_or((None, text), |(unit, address)| {
            (Some(unit.to_owned()), address)
        });
        Ok(Self {
            unit,
            address: address.parse()?,
        })
    }
}

fn parse_net(text: &str) -> Result<IpNetwork, String> {
    let help = "an address with its prefix length, for example 192.0.2.10/24";
    if !text.contains('/') {
        return Err(format!("the prefix length is missing; expected {help}"));
    }
    text.parse().map_err(|_| format!("expected {help}"))
}
