//! Validation and defaults for the block of an `address`: its routes and its attach program.

use crate::addresses::{ParseError, ip, is_link_local, ok_or_report, parse_error};
use crate::fields::{Spanned, command_line, reject_in_lock, report};
use crate::problem::Problem;
use crate::schema::{RawAddress, RawAttach, RawGroup, RawRoute};
use crate::{Address, Group};
use ipnetwork::IpNetwork;
use std::net::IpAddr;
use std::time::Duration;

/// A request at this interval uses 3 % of the rate limit of common providers, which is about one per second.
const INTERVAL: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(30);

/// A route that exists while a node holds the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub destination: IpNetwork,
    /// The next hop. Without one, the destination is on the link.
    pub via: Option<IpAddr>,
    pub metric: Option<u32>,
}

/// A program that makes the network deliver the address to the node that runs it, such as a call to a provider's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attach {
    pub command: Vec<String>,
    /// The time between two runs while they succeed.
    pub interval: Duration,
    pub timeout: Duration,
}

impl Group {
    /// Returns the attach programs, each with its unit and its address. The group's own has the number 0.
    pub fn attachments(&self) -> impl Iterator<Item = (String, Option<&Address>, &Attach)> {
        let of_addresses = self.addresses.iter().map(|it| (Some(it), &it.attach));
        let all = [(None, &self.attach)].into_iter().chain(of_addresses);
        all.enumerate().filter_map(|(n, (address, attach))| {
            let unit = self.unit_name(&format!("cluster-attach-{n}"), "service");
            Some((unit, address, attach.as_ref()?))
        })
    }
}

/// Validates the `attach` line of a group.
pub fn of_group(group: &RawGroup, problems: &mut Vec<Problem>) -> Option<Attach> {
    let raw = group.attach.as_ref()?;
    if group.is_lock() {
        reject_in_lock(
            problems,
            group.name.span,
            &group.name.value,
            "an attach program",
        );
    }
    Some(attach(raw, problems))
}

/// Adds the block of one `address` line to the address. It applies on all nodes, whichever line it is on.
pub fn add_block(raw: &RawAddress, address: &mut Address, problems: &mut Vec<Problem>) {
    for line in &raw.routes {
        let Some(route) = route(line, address.net.ip(), problems) else {
            continue;
        };
        if address
            .routes
            .iter()
            .any(|it| (it.destination, it.metric) == (route.destination, route.metric))
        {
            let help = "remove one of the two, or give them different metrics";
            report(
                problems,
                line.destination.span,
                format!("duplicate route to {}", route.destination),
                help,
            );
        }
        address.routes.push(route);
    }
    if let Some(attach) = raw.attach.as_ref().map(|raw| attach(raw, problems))
        && address.attach.replace(attach).is_some()
    {
        let help = "keep one; it runs on every node, and $HOTSPARE_NODE tells the nodes apart";
        report(
            problems,
            raw.net.span,
            format!("{} has two `attach` lines", address.net.ip()),
            help,
        );
    }
}

fn route(raw: &RawRoute, address: IpAddr, problems: &mut Vec<Problem>) -> Option<Route> {
    let destination = ok_or_report(
        destination(&raw.destination.value, address),
        raw.destination.span,
        problems,
    );
    let via = raw
        .via
        .as_ref()
        .and_then(|via| ok_or_report(gateway(&via.value, address), via.span, problems));
    let metric = raw.metric.as_ref().and_then(|metric| {
        let help = format!("use 0 to {}", u32::MAX);
        metric.check_range("metric", 0..=u32::MAX, &help, problems)
    });
    Some(Route {
        destination: destination?,
        via,
        metric,
    })
}

fn ensure_same_family(other: IpAddr, address: IpAddr) -> Result<(), ParseError> {
    if other.is_ipv4() == address.is_ipv4() {
        return Ok(());
    }
    let family = if other.is_ipv4() { "IPv4" } else { "IPv6" };
    parse_error(
        format!("{other} is {family}, but {address} is not"),
        format!("move the route to an {family} address"),
    )
}

fn destination(text: &str, address: IpAddr) -> Result<IpNetwork, ParseError> {
    let default = if address.is_ipv4() {
        "0.0.0.0/0"
    } else {
        "::/0"
    };
    let word = if text.trim() == "default" {
        default
    } else {
        text.trim()
    };
    // `IpNetwork` alone would accept abbreviations such as "10/8".
    let is_complete = word
        .split('/')
        .next()
        .is_some_and(|ip| ip.parse::<IpAddr>().is_ok());
    let Some(net) = word.parse::<IpNetwork>().ok().filter(|_| is_complete) else {
        return parse_error(
            format!("\"{text}\" is not a network"),
            "use \"default\" or CIDR notation: \"10.0.0.0/8\"",
        );
    };
    ensure_same_family(net.ip(), address)?;
    if net.ip() != net.network() {
        return parse_error(
            format!("{net} has host bits set"),
            format!("write \"{}/{}\"", net.network(), net.prefix()),
        );
    }
    Ok(net)
}

fn gateway(text: &str, address: IpAddr) -> Result<IpAddr, ParseError> {
    if let Some((bare, _)) = text
        .split_once('%')
        .filter(|(bare, _)| bare.parse().is_ok_and(is_link_local))
    {
        let help = format!("write via=\"{bare}\"; the route uses the interface of its address");
        return parse_error(format!("\"{text}\" must not name an interface"), help);
    }
    let help = "use the address of a router on the same link";
    let Some(via) = ip(text)? else {
        return parse_error(format!("\"{text}\" is not an IP address"), help);
    };
    ensure_same_family(via, address)?;
    if via == address || via.is_unspecified() || via.is_multicast() || via.is_loopback() {
        return parse_error(format!("{via} cannot be the next hop"), help);
    }
    Ok(via)
}

fn attach(raw: &RawAttach, problems: &mut Vec<Problem>) -> Attach {
    let mut duration = |given: &Option<Spanned<Duration>>, name: &str, default| {
        let Some(given) = given else { return default };
        let range = Duration::from_secs(1)..=Duration::from_secs(3600);
        given.check_range(name, range, "use \"1s\" to \"1h\"", problems);
        given.value
    };
    let (interval, timeout) = (
        duration(&raw.interval, "interval", INTERVAL),
        duration(&raw.timeout, "timeout", TIMEOUT),
    );
    Attach {
        command: command_line(&raw.command, "/usr/local/sbin/attach-address", problems),
        interval,
        timeout,
    }
}
