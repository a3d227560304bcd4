//! Parsing and validation of IP addresses and interface names.

use crate::fields::report;
use crate::problem::Problem;
use crate::schema::{RawAddress, RawGroup, RawNode};
use crate::{Address, Node};
use ipnetwork::IpNetwork;
use miette::SourceSpan;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// An error message and the suggested fix.
pub type ParseError = (String, String);

pub fn parse_error<T>(message: String, help: impl Into<String>) -> Result<T, ParseError> {
    Err((message, help.into()))
}

/// Parses a bare IP address. Returns `None` if `text` is not an address and no specific cause can be named.
pub fn ip(text: &str) -> Result<Option<IpAddr>, ParseError> {
    let word = text.trim().trim_start_matches('[').trim_end_matches(']');
    if let Ok(ip) = word.parse::<IpAddr>() {
        return match ip {
            IpAddr::V6(six) if six.to_ipv4_mapped().is_some() => {
                let four = six.to_ipv4_mapped().unwrap_or(Ipv4Addr::UNSPECIFIED);
                parse_error(
                    format!("\"{word}\" is an IPv4-mapped IPv6 address"),
                    format!("write \"{four}\""),
                )
            }
            _ => Ok(Some(ip)),
        };
    }

    if let Some((inner, zone)) = word.split_once('%')
        && inner.parse::<Ipv6Addr>().is_ok()
    {
        let help = "use a routable address; an interface scope is only meaningful on one machine";
        return parse_error(
            format!("\"{inner}\" is a link-local address scoped to interface {zone}"),
            help,
        );
    }

    if let Ok(with_port) = word.parse::<SocketAddr>() {
        let help = format!(
            "write \"{}\"; ports are set for the whole cluster: cluster \"demo\" port=7400",
            with_port.ip()
        );
        return parse_error(format!("\"{word}\" must not include a port"), help);
    }

    let parts: Vec<&str> = word.split('.').collect();
    if parts.len() == 4 && parts.iter().all(|part| part.parse::<u8>().is_ok()) {
        let plain: Vec<String> = parts
            .iter()
            .filter_map(|part| part.parse::<u8>().ok())
            .map(|n| n.to_string())
            .collect();
        let message = format!("\"{word}\" has leading zeros, which some programs read as octal");
        return parse_error(message, format!("write \"{}\"", plain.join(".")));
    }
    Ok(None)
}

/// Validates `ssh`. The value is passed to ssh as one argument, and must not look like an option or a command.
pub fn ssh_destination(node: &RawNode, problems: &mut Vec<Problem>) -> Option<String> {
    let written = node.ssh.as_ref()?;
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "@.:/_-[]".contains(character);
    if written.value.is_empty()
        || written.value.starts_with('-')
        || !written.value.chars().all(is_plain)
    {
        let help = "use a host name, an address or an alias, optionally with a user: ssh=\"admin@192.0.2.2\"";
        report(
            problems,
            written.span,
            "`ssh` is not an ssh destination",
            help,
        );
    }
    Some(written.value.clone())
}

pub fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(four) => four.is_link_local(),
        IpAddr::V6(six) => six.is_unicast_link_local(),
    }
}

/// Parses an address with a prefix length or a netmask.
fn net(text: &str) -> Result<IpNetwork, ParseError> {
    let text = text.trim();
    let (address, length) = text.split_once(['/', ' ']).unwrap_or((text, ""));
    let length = length.trim_start_matches([' ', '/']).trim_end();
    let found = ip(address)?;
    let Some(address) = found else {
        return parse_error(
            format!("\"{text}\" is not an IP address"),
            "use CIDR notation: \"192.0.2.10/24\"",
        );
    };
    if length.is_empty() {
        let usual = if address.is_ipv4() { 24 } else { 64 };
        let help = format!("add the prefix length of its subnet: \"{address}/{usual}\"");
        return parse_error(format!("{address} has no prefix length"), help);
    }
    let mask = length
        .parse::<Ipv4Addr>()
        .ok()
        .map(u32::from)
        .filter(|mask| mask.leading_ones() + mask.trailing_zeros() == 32);
    let mask = mask
        .filter(|_| address.is_ipv4())
        .and_then(|mask| u8::try_from(mask.leading_ones()).ok());
    let net = length
        .parse()
        .ok()
        .or(mask)
        .and_then(|length| IpNetwork::new(address, length).ok());
    let help = "use CIDR notation: \"192.0.2.10/24\"";
    net.ok_or_else(|| {
        (
            format!("\"{text}\" has an invalid prefix length"),
            help.into(),
        )
    })
}

/// Returns the reason why `net` cannot be a floating address, if there is one.
fn check_floating(net: IpNetwork) -> Option<ParseError> {
    let (ip, help) = (
        net.ip(),
        "use an unused unicast address in the clients' subnet".to_owned(),
    );
    let whole = if net.is_ipv4() { 31 } else { 127 };
    let last = |net: IpNetwork| net.is_ipv4() && ip == net.broadcast();
    let (network, length) = (net.network(), net.prefix());
    if ip.is_unspecified() || ip.is_multicast() || ip.is_loopback() {
        Some((format!("{net} cannot be a floating address"), help))
    } else if ip.is_ipv4() && is_link_local(ip) {
        Some((
            format!("{net} is link-local and cannot be a floating address"),
            help,
        ))
    } else if length == 0 {
        Some((
            format!("{net} has a prefix length of zero"),
            "use the prefix length of the clients' subnet".into(),
        ))
    } else if length < whole && ip == network {
        Some((
            format!("{ip} is the network address of {network}/{length}"),
            help,
        ))
    } else if length < whole && last(net) {
        Some((
            format!("{ip} is the broadcast address of {network}/{length}"),
            help,
        ))
    } else {
        None
    }
}

/// Parses an interface name, dropping the peer index of `ip link` (`eth0@if5`) or an ifconfig alias (`eth0:1`).
fn interface(text: &str) -> Result<String, ParseError> {
    let word = text.trim();
    if let Some((name, below)) = word
        .split_once('@')
        .filter(|(name, below)| !name.is_empty() && !below.starts_with("if"))
    {
        let message = format!(
            "the @ suffix is not part of the interface name; it only shows that {below} is the parent of {name}"
        );
        return parse_error(message, format!("write interface=\"{name}\""));
    }
    let name = word.split(['@', ':']).next().unwrap_or_default();
    let odd = |c: char| c.is_whitespace() || c.is_control() || "/%\"'\\$".contains(c);
    if name.is_empty() || name.len() > 127 || word.contains(odd) || name == "." || name == ".." {
        let help = "use a name or altname that `ip link` shows";
        return parse_error(format!("\"{text}\" is not a valid interface name"), help);
    }
    Ok(name.to_owned())
}

/// Returns the value, or reports the error at `span`.
pub fn ok_or_report<T>(
    found: Result<T, ParseError>,
    span: SourceSpan,
    problems: &mut Vec<Problem>,
) -> Option<T> {
    found
        .map_err(|(message, help)| report(problems, span, message, help))
        .ok()
}

fn parse_address_line(
    raw: &RawAddress,
    problems: &mut Vec<Problem>,
) -> Option<(IpNetwork, String)> {
    let net = ok_or_report(net(&raw.net.value), raw.net.span, problems);
    if let Some((message, help)) = net.and_then(check_floating) {
        report(problems, raw.net.span, message, help);
    }
    let Some(given) = &raw.interface else {
        report(
            problems,
            raw.net.span,
            "the address has no interface",
            "add the interface: interface=\"eth0\"",
        );
        return None;
    };
    let interface = ok_or_report(interface(&given.value), given.span, problems);
    Some((net?, interface?))
}

/// Validates the floating addresses of a group. An additional line with `node=` overrides the interface on that node.
pub fn floating_addresses(group: &RawGroup, problems: &mut Vec<Problem>) -> Vec<Address> {
    let mut all: Vec<Address> = Vec::new();
    let mut places: HashMap<IpAddr, usize> = HashMap::new();
    let candidates = group.candidate_names();

    for raw in &group.addresses {
        if let Some(on) = &raw.on {
            group.check_candidate(on, problems);
        }
        let Some((net, interface)) = parse_address_line(raw, problems) else {
            continue;
        };
        let place = places.entry(net.ip()).or_insert(all.len());
        // Each link can have the same link-local address. Overrides then refer to the latest line.
        if is_link_local(net.ip())
            && raw.on.is_none()
            && all.get(*place).is_some_and(|it| !it.interface.is_empty())
        {
            *place = all.len();
        }
        if *place == all.len() {
            let (interface, interfaces) = (String::new(), BTreeMap::new());
            all.push(Address {
                net,
                interface,
                interfaces,
                routes: Vec::new(),
                attach: None,
            });
        }
        let address = &mut all[*place];
        crate::routing::add_block(raw, address, problems);
        if address.net != net {
            let help = format!(
                "use the same prefix length on every node: \"{}\"",
                address.net
            );
            report(
                problems,
                raw.net.span,
                format!("{} is listed with different prefix lengths", net.ip()),
                help,
            );
        }
        match &raw.on {
            None => address.interface = interface, // `check_exclusive_resources` reports duplicates.
            Some(on) => {
                if address
                    .interfaces
                    .insert(on.value.clone(), interface)
                    .is_some()
                {
                    let message = format!(
                        "duplicate interface for {} on node \"{}\"",
                        net.ip(),
                        on.value
                    );
                    report(problems, on.span, message, "keep one of the two");
                }
            }
        }
    }

    for address in &mut all {
        let without =
            |node: &&&str| address.interface.is_empty() && !address.interfaces.contains_key(**node);
        if let Some(node) = candidates.iter().find(without) {
            let message = format!("{} has no interface on \"{node}\"", address.net.ip());
            let help = "add a line without node= as the default, or one line per node: interface=\"eth0\" node=\"alpha\"";
            report(problems, group.name.span, message, help);
        }
        if address.interface.is_empty() {
            address.interface = address
                .interfaces
                .values()
                .next()
                .cloned()
                .unwrap_or_default(); // Used by a renamed node.
        }
    }
    all
}

/// Rejects a floating address that is also a node's link.
pub fn reject_link_conflicts(groups: &[RawGroup], nodes: &[Node], problems: &mut Vec<Problem>) {
    let links: HashMap<IpAddr, &str> = nodes
        .iter()
        .flat_map(|node| node.link_addresses().map(|link| (link, node.name.as_str())))
        .collect();
    for address in groups.iter().flat_map(|group| &group.addresses) {
        let ip = net(&address.net.value).map(|net| net.ip());
        if let Some(node) = ip.ok().and_then(|ip| links.get(&ip)) {
            let message = format!(
                "\"{}\" is a link of node \"{node}\", which would lose it in a failover",
                address.net.value
            );
            report(
                problems,
                address.net.span,
                message,
                "use an address that is not assigned to any machine",
            );
        }
    }
}

/// Returns the canonical spelling of an address, for comparisons. A link-local one includes its interface.
pub fn canonical_ip(raw: &RawAddress) -> String {
    match (net(&raw.net.value), &raw.interface) {
        (Ok(net), Some(interface)) if is_link_local(net.ip()) => {
            format!("{}%{}", net.ip(), interface.value)
        }
        (Ok(net), _) => net.ip().to_string(),
        (Err(_), _) => raw
            .net
            .value
            .split('/')
            .next()
            .unwrap_or_default()
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_address_notations_are_accepted() {
        for text in [
            "192.0.2.10/24",
            "192.0.2.10/255.255.255.0",
            "192.0.2.10 255.255.255.0",
            " 192.0.2.10 /24",
            "192.0.2.10 / 24",
        ] {
            assert_eq!(net(text).unwrap().to_string(), "192.0.2.10/24", "{text}");
        }
        for text in ["2001:db8::10/64", "[2001:db8::10]/64", "2001:DB8:0::10/64"] {
            assert_eq!(net(text).unwrap().to_string(), "2001:db8::10/64", "{text}");
        }
        for text in [
            "192.0.2.10/255.0.255.0",
            "192.0.2.10/33",
            "192.0.2.010/24",
            "x/24",
            "192.0.2.10",
            "::ffff:192.0.2.1/96",
        ] {
            assert!(net(text).is_err(), "{text}");
        }
    }

    #[test]
    fn unusable_floating_addresses_are_rejected() {
        let why =
            |text: &str| check_floating(net(text).unwrap()).map_or_default(|(message, _)| message);
        for (text, word) in [
            ("192.0.2.0/24", "network"),
            ("192.0.2.255/24", "broadcast"),
            ("169.254.0.1/16", "link-local"),
            ("2001:db8::/64", "network"),
        ] {
            assert!(why(text).contains(word), "{text}: {}", why(text));
        }
        for text in [
            "192.0.2.0/31",
            "192.0.2.255/32",
            "192.0.2.255/23",
            "2001:db8::1/128",
            "fe80::1/64",
        ] {
            assert_eq!(why(text), "", "{text}");
        }
    }

    #[test]
    fn interfaces_are_named_as_ip_shows_them() {
        for (text, name) in [
            ("eth0", "eth0"),
            ("eth0@if5", "eth0"),
            ("eth0:1", "eth0"),
            ("eth0:", "eth0"),
            ("enp129s0f0np0v0-a", "enp129s0f0np0v0-a"),
        ] {
            assert_eq!(interface(text).unwrap(), name, "{text}");
        }
        for text in [
            "",
            "eth0.10@eth0",
            "eth 0",
            "a/b",
            "@eth0",
            "2: eth0",
            "%n",
            "..",
        ] {
            assert!(interface(text).is_err(), "{text}");
        }
    }
}
