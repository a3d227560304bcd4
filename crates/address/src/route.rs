//! Routes that live with a floating address.

use crate::netlink::family;
use crate::{AddressError, Netlink, is_link_scoped};
use ipnetwork::IpNetwork;
use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP};
use netlink_packet_route::route::{
    RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteProtocol, RouteScope, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use nix::libc::{EEXIST, ENETDOWN, ENODEV, ESRCH};
use std::net::IpAddr;
use std::time::Duration;

/// A route through the interface of a floating address, written `NETWORK [via ADDRESS] [metric NUMBER]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub destination: IpNetwork,
    pub via: Option<IpAddr>,
    /// By default, the route takes precedence over the host's own.
    pub metric: Option<u32>,
}

impl std::str::FromStr for Route {
    type Err = String;

    fn from_str(text: &str) -> Result<Route, String> {
        let wrong = || {
            format!(
                "\"{text}\" is not a route, for example \"0.0.0.0/0 via 192.0.2.254 metric 10\""
            )
        };
        let mut words = text.split_whitespace();
        let destination = words
            .next()
            .and_then(|word| word.parse().ok())
            .ok_or_else(wrong)?;
        let mut route = Route {
            destination,
            via: None,
            metric: None,
        };
        while let Some(key) = words.next() {
            let value = words.next().ok_or_else(wrong)?;
            match key {
                "via" => route.via = Some(value.parse().map_err(|_| wrong())?),
                "metric" => route.metric = Some(value.parse().map_err(|_| wrong())?),
                _ => return Err(wrong()),
            }
        }
        Ok(route)
    }
}

impl Route {
    /// Builds the kernel's description of the route, with `source` as its preferred source address.
    pub(crate) fn message(&self, index: u32, source: Option<IpAddr>) -> RouteMessage {
        let is_ipv4 = self.destination.is_ipv4();
        let mut message = RouteMessage::default();
        let header = &mut message.header;
        header.address_family = family(self.destination.ip());
        header.destination_prefix_length = self.destination.prefix();
        header.table = RouteHeader::RT_TABLE_MAIN;
        header.protocol = RouteProtocol::Static;
        header.scope = if is_ipv4 && self.via.is_none() {
            RouteScope::Link
        } else {
            RouteScope::Universe
        };
        header.kind = RouteType::Unicast;
        // The next hop of a /32 address is in none of the host's subnets.
        header.flags.set(RouteFlags::OnLink, self.via.is_some());
        // For IPv6, the kernel replaces a metric of 0 with 1024.
        let metric = self.metric.unwrap_or(0).max(u32::from(!is_ipv4));
        message.attributes = vec![
            RouteAttribute::Destination(self.destination.network().into()),
            RouteAttribute::Oif(index),
            RouteAttribute::Priority(metric),
        ];
        message
            .attributes
            .extend(self.via.map(|via| RouteAttribute::Gateway(via.into())));
        let source = source.filter(|ip| !is_link_scoped(*ip));
        message
            .attributes
            .extend(source.map(|ip| RouteAttribute::PrefSource(ip.into())));
        message
    }
}

impl Netlink {
    /// Adds or renews a route of the address `source`, without replacing any other route. The kernel removes an IPv4
    /// route with its source address, and an IPv6 route after `lifetime`. An interface that is down is no error.
    pub fn add_route(
        &mut self,
        index: u32,
        source: IpAddr,
        route: &Route,
        lifetime: Duration,
    ) -> Result<(), AddressError> {
        let mut message = route.message(index, Some(source));
        let seconds = u32::try_from(lifetime.as_secs()).unwrap_or(u32::MAX).max(1);
        message
            .attributes
            .extend(source.is_ipv6().then_some(RouteAttribute::Expires(seconds)));
        let result = self.request(
            RouteNetlinkMessage::NewRoute(message),
            NLM_F_ACK | NLM_F_CREATE,
        );
        outcome(
            result.map(drop),
            [EEXIST, ENETDOWN],
            "add the route to",
            route,
        )
    }

    /// Removes a route of the address `source`, if it exists.
    pub fn delete_route(
        &mut self,
        index: u32,
        source: IpAddr,
        route: &Route,
    ) -> Result<(), AddressError> {
        let result = self.request(
            RouteNetlinkMessage::DelRoute(route.message(index, Some(source))),
            NLM_F_ACK,
        );
        outcome(
            result.map(drop),
            [ESRCH, ENODEV],
            "remove the route to",
            route,
        )
    }
}

/// Returns the interface through which the kernel sends to `ip`.
#[must_use]
pub fn interface_to(ip: IpAddr) -> Option<String> {
    let mut query = RouteMessage::default();
    query.header.address_family = family(ip);
    query.header.destination_prefix_length = IpNetwork::from(ip).prefix();
    query
        .attributes
        .push(RouteAttribute::Destination(ip.into()));
    first_interface(query, NLM_F_ACK, |_| true)
}

/// Returns the interfaces of the preferred IPv4 and IPv6 default routes.
#[must_use]
pub fn default_interfaces() -> [Option<String>; 2] {
    [AddressFamily::Inet, AddressFamily::Inet6].map(|family| {
        let mut query = RouteMessage::default();
        query.header.address_family = family;
        // A kernel without IPv6 answers with the routes of all families.
        first_interface(query, NLM_F_DUMP, |it| {
            it.address_family == family
                && it.table == RouteHeader::RT_TABLE_MAIN
                && it.destination_prefix_length == 0
        })
    })
}

fn first_interface(
    query: RouteMessage,
    flags: u16,
    is_wanted: impl Fn(&RouteHeader) -> bool,
) -> Option<String> {
    let replies = Netlink::new()
        .ok()?
        .request(RouteNetlinkMessage::GetRoute(query), flags)
        .ok()?;
    let mut attributes = replies.into_iter().flat_map(|reply| match reply {
        RouteNetlinkMessage::NewRoute(route) if is_wanted(&route.header) => route.attributes,
        _ => Vec::new(),
    });
    let index = attributes.find_map(|attribute| match attribute {
        RouteAttribute::Oif(index) => Some(index),
        RouteAttribute::MultiPath(hops) => Some(hops.first()?.interface_index),
        _ => None,
    })?;
    crate::announce::name_of(index).ok()
}

fn outcome(
    result: Result<(), AddressError>,
    harmless: [i32; 2],
    what: &'static str,
    route: &Route,
) -> Result<(), AddressError> {
    match result {
        Err(AddressError::Socket(error))
            if error
                .raw_os_error()
                .is_some_and(|code| harmless.contains(&code)) =>
        {
            Ok(())
        }
        Err(AddressError::Socket(source)) => Err(AddressError::Refused {
            what,
            net: route.destination,
            source,
        }),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(words: &str) -> String {
        let done = std::process::Command::new("ip")
            .args(words.split(' '))
            .output()
            .unwrap();
        assert!(
            done.status.success(),
            "ip {words}: {}",
            String::from_utf8_lossy(&done.stderr)
        );
        String::from_utf8(done.stdout).unwrap()
    }

    /// Runs in a private network namespace.
    #[test]
    fn finds_the_interfaces_of_routes() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        for words in [
            "link add one mtu 1400 type veth peer name other",
            "link set other up",
            "link set one up",
            "addr add dev one 192.0.2.1/24",
            "addr add dev other 198.51.100.1/24",
            "addr add dev other 2001:db8::1/64 nodad",
            "route add default via 198.51.100.254 table 7",
        ] {
            ip(words);
        }
        let to = |ip: &str| interface_to(ip.parse().unwrap());
        assert_eq!(default_interfaces(), [None, None]);
        assert_eq!(to("203.0.113.1"), None);

        ip("route add default via 198.51.100.254 metric 20");
        ip("route add default via 192.0.2.254 metric 10");
        ip("-6 route add default nexthop via 2001:db8::fe nexthop via 2001:db8::fd");
        let [one, other] = ["one", "other"].map(|name| Some(name.to_owned()));
        assert_eq!(to("203.0.113.1"), one);
        assert_eq!(to("198.51.100.2"), other);
        assert_eq!(to("2001:db8::2"), other);
        assert_eq!(default_interfaces(), [one, other]);
        assert_eq!(
            ["one", "other", "none"].map(crate::mtu),
            [Some(1400), Some(1500), None]
        );
    }

    /// Runs in a private network namespace.
    #[test]
    fn a_route_overrides_the_hosts_own_and_ends_with_its_address() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        ip("link add one type veth peer name other");
        ip("link set other up");
        ip("link set one up");
        let (mut netlink, index) = (
            Netlink::new().unwrap(),
            crate::interface_index("one").unwrap(),
        );
        for (own, own_gateway, address, route, remote) in [
            (
                "192.0.2.1/24",
                "192.0.2.254",
                "203.0.113.7",
                "0.0.0.0/0 via 203.0.113.1",
                "198.51.100.1",
            ),
            (
                "2001:db8::1/64 nodad",
                "2001:db8::fe",
                "2001:db8:1::7",
                "::/0 via fe80::1",
                "2001:db8:2::1",
            ),
        ] {
            ip(&format!("addr add dev one {own}"));
            ip(&format!("route add default via {own_gateway}"));
            let (address, route): (IpAddr, Route) =
                (address.parse().unwrap(), route.parse().unwrap());
            let path = || ip(&format!("route get {remote}"));
            let add = |netlink: &mut Netlink| {
                netlink.add(index, address.into(), None).unwrap();
                (0..2).for_each(|_| {
                    netlink
                        .add_route(index, address, &route, Duration::from_secs(60))
                        .unwrap()
                });
                let path = path();
                assert!(
                    path.contains(&format!("via {} ", route.via.unwrap())),
                    "{path}"
                );
                assert!(path.contains(&format!("src {address} ")), "{path}");
            };
            add(&mut netlink);
            (0..2).for_each(|_| netlink.delete_route(index, address, &route).unwrap());
            assert!(path().contains(own_gateway));
            add(&mut netlink);
            netlink
                .add_route(index, address, &route, Duration::from_secs(1))
                .unwrap();
            netlink.delete(index, address.into()).unwrap();
            std::thread::sleep(Duration::from_millis(if address.is_ipv6() {
                1100
            } else {
                0
            }));
            assert!(path().contains(own_gateway), "{}", path());
        }
        let local: Route = "10.0.0.0/8 via 192.0.2.1".parse().unwrap();
        let error = netlink
            .add_route(
                index,
                "203.0.113.7".parse().unwrap(),
                &local,
                Duration::ZERO,
            )
            .unwrap_err();
        assert!(
            error
                .to_string()
                .contains("refused to add the route to 10.0.0.0/8"),
            "{error}"
        );
    }
}
