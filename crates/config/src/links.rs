//! The addresses and DNS names at which the nodes reach each other.

use crate::Node;
use crate::addresses::{ParseError, ip, is_link_local, parse_error};
use crate::fields::report;
use crate::problem::Problem;
use crate::schema::{RawGroup, RawNode};
use std::net::{IpAddr, Ipv4Addr};

/// A node's place on one cluster network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Link {
    Address(IpAddr),
    /// A DNS name in lower case.
    Name(String),
}

impl Link {
    /// Returns the address, unless the link is a name.
    #[must_use]
    pub fn address(&self) -> Option<IpAddr> {
        match self {
            Link::Address(address) => Some(*address),
            Link::Name(_) => None,
        }
    }

    fn is_loopback(&self) -> bool {
        self.address().is_some_and(|address| address.is_loopback())
    }
}

impl std::fmt::Display for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Link::Address(address) => address.fmt(f),
            Link::Name(name) => name.fmt(f),
        }
    }
}

impl Node {
    /// Returns the links that are IP addresses.
    pub fn link_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.links.iter().filter_map(Link::address)
    }
}

/// Validates the addresses at which peers reach `node`.
pub fn links(node: &RawNode, before: &[Node], problems: &mut Vec<Problem>) -> Vec<Link> {
    let name = &node.name.value;
    if node.links.is_empty() {
        let help = "add one link for each network that the nodes share: link \"192.0.2.1\"";
        report(
            problems,
            node.name.span,
            format!("node \"{name}\" has no link"),
            help,
        );
    }
    let mut links = Vec::new();
    for link in &node.links {
        match parse_link(&link.value) {
            Err((message, help)) => report(problems, link.span, message, help),
            Ok(address) => {
                if links.contains(&address) {
                    report(
                        problems,
                        link.span,
                        format!("duplicate link {address}"),
                        "list each address once",
                    );
                } else if let Some(other) =
                    before.iter().find(|other| other.links.contains(&address))
                {
                    let message = format!("{address} is already a link of node \"{}\"", other.name);
                    report(
                        problems,
                        link.span,
                        message,
                        "give each node its own addresses",
                    );
                }
                links.push(address);
            }
        }
    }
    links
}

/// Parses a link. A prefix length is ignored, because addresses are often pasted from `ip address`.
fn parse_link(text: &str) -> Result<Link, ParseError> {
    let bare = text.rsplit_once('/').filter(|(_, length)| {
        length
            .trim()
            .parse::<u8>()
            .is_ok_and(|length| length <= 128)
    });
    let Some(address) = ip(bare.map_or(text, |(address, _)| address))? else {
        let parts: Vec<&str> = text
            .split([',', ';', ' '])
            .filter(|part| !part.is_empty())
            .collect();
        if parts.len() > 1 && parts.iter().all(|part| part.parse::<IpAddr>().is_ok()) {
            let lines: Vec<String> = parts
                .iter()
                .map(|part| format!("link \"{part}\""))
                .collect();
            return parse_error(
                format!("\"{text}\" contains several addresses"),
                format!("use one link per address: {}", lines.join("; ")),
            );
        }
        return parse_name(text);
    };
    if address.is_unspecified() || address.is_multicast() || address == Ipv4Addr::BROADCAST {
        return parse_error(
            format!("{address} is not a unicast address"),
            "use the node's own address",
        );
    }
    if is_link_local(address) {
        let message =
            format!("{address} is link-local and cannot be reached without an interface scope");
        return parse_error(message, "use a routable address of the node");
    }
    Ok(Link::Address(address))
}

/// Parses a DNS name. Its last label must start with a letter, so that a mistyped address is not taken for a name.
fn parse_name(text: &str) -> Result<Link, ParseError> {
    let name = text.trim().to_ascii_lowercase();
    let labels: Vec<&str> = name.strip_suffix('.').unwrap_or(&name).split('.').collect();
    let is_valid = |label: &&str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let last = labels.last().copied().unwrap_or_default();
    if name.len() > 240
        || !labels.iter().all(is_valid)
        || !last.starts_with(|c: char| c.is_ascii_alphabetic())
    {
        let help = "for example \"192.0.2.1\" or \"witness.example.org\", without a port";
        return parse_error(
            format!("\"{text}\" is neither an IP address nor a DNS name"),
            help,
        );
    }
    if last == "localhost" {
        return parse_error(
            format!("other nodes cannot reach \"{text}\""),
            "use the node's own address or name",
        );
    }
    Ok(Link::Name(name))
}

/// Rejects loopback links, unless every link is one, as in a single-machine test cluster.
pub fn reject_loopback_links(raw: &[RawNode], nodes: &[Node], problems: &mut Vec<Problem>) {
    if nodes
        .iter()
        .flat_map(|node| &node.links)
        .all(Link::is_loopback)
    {
        return;
    }
    for link in raw.iter().flat_map(|node| &node.links) {
        if parse_link(&link.value).is_ok_and(|address| address.is_loopback()) {
            let message = format!(
                "\"{}\" is a loopback address, which other nodes cannot reach",
                link.value
            );
            let help =
                "use the address that `ip address` shows; the entry in /etc/hosts may differ";
            report(problems, link.span, message, help);
        }
    }
}

/// Requires an address for each candidate of a group with a database adapter.
pub fn require_addresses_for_adapters(
    groups: &[RawGroup],
    nodes: &[Node],
    problems: &mut Vec<Problem>,
) {
    let has_only_names =
        |node: &Node| !node.links.is_empty() && node.link_addresses().next().is_none();
    for group in groups.iter().filter(|group| {
        group
            .replica
            .as_ref()
            .is_some_and(|it| it.adapter.is_some())
    }) {
        for name in &group.candidates {
            if nodes
                .iter()
                .any(|node| node.name == name.value && has_only_names(node))
            {
                let message = format!(
                    "all links of \"{}\" are names, but a database admits peers by address",
                    name.value
                );
                report(
                    problems,
                    name.span,
                    message,
                    "give the node a link that is an IP address",
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_an_address_or_a_name() {
        for text in ["192.0.2.1", "192.0.2.1/24", "[192.0.2.1]"] {
            assert_eq!(
                parse_link(text),
                Ok(Link::Address([192, 0, 2, 1].into())),
                "{text}"
            );
        }
        for text in ["beta", "Witness.Example.org", "1-a.example."] {
            assert_eq!(parse_link(text), Ok(Link::Name(text.to_lowercase())));
        }
        let addresses = [
            "192.0.2.1:7400",
            "fe80::1%eth0",
            "fe80::1",
            "169.254.0.1",
            "255.255.255.255",
            "192.0.2.1O",
        ];
        for text in addresses.into_iter().chain([
            "",
            ".",
            "a..b",
            "-a",
            "../a",
            "beta:7400",
            "localhost",
            "192.0.2",
        ]) {
            assert!(parse_link(text).is_err(), "{text}");
        }
    }
}
