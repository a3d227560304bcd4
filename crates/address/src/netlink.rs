//! A synchronous rtnetlink client.

use crate::bpf::{HALF, match_all};
use crate::nonlocal_bind::host_prefix;
use crate::{Route, is_link_scoped};
use ipnetwork::IpNetwork;
use netlink_packet_core::{
    DefaultNla, Emitable, NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE,
    NLM_F_REQUEST, NetlinkMessage, NetlinkPayload,
};
use netlink_packet_route::address::{
    AddressAttribute, AddressCacheInfo, AddressFlags, AddressMessage,
};
use netlink_packet_route::link::{LinkAttribute, LinkMessage};
use netlink_packet_route::route::RouteAttribute;
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use netlink_sys::{Socket, SocketAddr};
use nix::libc::NETLINK_ROUTE;
use socket2::SockRef;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

const RTMGRP_LINK: u32 = 1;
const RTMGRP_IPV4_IFADDR: u32 = 0x10;
const RTMGRP_IPV6_IFADDR: u32 = 0x100;
/// Metric of the subnet route of a floating address. The routes of the host's own addresses take precedence.
const FALLBACK_METRIC: u32 = 4242;

/// An infinite address lifetime.
const INFINITE_LIFETIME: u32 = u32::MAX;
/// A preferred lifetime of zero, which excludes the address from source address selection.
const DEPRECATED: u32 = 0;

/// An error from an address operation.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    #[error("there is no interface {0} (list interfaces with `ip link`)")]
    NoInterface(String),
    #[error("netlink: {0}")]
    Socket(#[from] io::Error),
    #[error("the kernel refused to {what} {net}: {source}")]
    Refused {
        what: &'static str,
        net: IpNetwork,
        source: io::Error,
    },
    #[error("cannot decode the netlink reply: {0}")]
    Malformed(String),
}

/// Returns the index of the interface `name`, which may be an alternative name.
pub fn interface_index(name: &str) -> Result<u32, AddressError> {
    let none = || AddressError::NoInterface(name.to_owned());
    nix::net::if_::if_nametoindex(name)
        .ok()
        .or_else(|| Some(find_by_altname(name)?.header.index))
        .ok_or_else(none)
}

/// Resolves a long alternative name to the primary name. Other names are returned unchanged.
#[must_use]
pub fn kernel_name(name: &str) -> String {
    let own = |link: LinkMessage| {
        link.attributes
            .into_iter()
            .find_map(|attribute| match attribute {
                LinkAttribute::IfName(own) => Some(own),
                _ => None,
            })
    };
    let short = name.len() < nix::libc::IFNAMSIZ;
    (!short)
        .then(|| find_by_altname(name).and_then(own))
        .flatten()
        .unwrap_or_else(|| name.to_owned())
}

/// Looks up an alternative name, which may be too long for `if_nametoindex`.
fn find_by_altname(name: &str) -> Option<LinkMessage> {
    const IFLA_ALT_IFNAME: u16 = 53;
    let mut query = LinkMessage::default();
    let name = [name.as_bytes(), &[0]].concat();
    query
        .attributes
        .push(LinkAttribute::Other(DefaultNla::new(IFLA_ALT_IFNAME, name)));
    let replies = Netlink::new()
        .ok()?
        .request(RouteNetlinkMessage::GetLink(query), NLM_F_ACK)
        .ok()?;
    replies.into_iter().find_map(|reply| match reply {
        RouteNetlinkMessage::NewLink(link) => Some(link),
        _ => None,
    })
}

/// A netlink socket for requests.
pub struct Netlink {
    socket: Socket,
    sequence: u32,
}

pub(crate) fn family(ip: IpAddr) -> AddressFamily {
    if ip.is_ipv4() {
        AddressFamily::Inet
    } else {
        AddressFamily::Inet6
    }
}

fn message(index: u32, net: IpNetwork) -> AddressMessage {
    let mut message = AddressMessage::default();
    message.header.family = family(net.ip());
    message.header.prefix_len = net.prefix();
    message.header.index = index;
    message.attributes.push(AddressAttribute::Local(net.ip()));
    message.attributes.push(AddressAttribute::Address(net.ip()));
    message
}

/// Builds the requests that remove `net`. An operator may have added it with another prefix
/// length. The IPv4 request matches any prefix length, so callers repeat it until no match is left.
fn removals(index: u32, net: IpNetwork) -> Vec<RouteNetlinkMessage> {
    let with = |net| {
        let mut message = message(index, net);
        if net.is_ipv4() {
            message
                .attributes
                .retain(|attribute| !matches!(attribute, AddressAttribute::Address(_)));
        }
        RouteNetlinkMessage::DelAddress(message)
    };
    let other = (net.is_ipv6() && net != host_prefix(net)).then(|| with(net));
    std::iter::once(with(host_prefix(net)))
        .chain(other)
        .collect()
}

/// Builds the subnet route of `net`. The kernel removes an IPv4 route with its source address; an IPv6 route needs its
/// own expiry.
fn subnet_route(index: u32, net: IpNetwork, seconds: u32) -> RouteNetlinkMessage {
    let route = Route {
        destination: net,
        via: None,
        metric: Some(FALLBACK_METRIC),
    };
    let mut message = route.message(index, net.is_ipv4().then_some(net.ip()));
    message
        .attributes
        .extend(net.is_ipv6().then_some(RouteAttribute::Expires(seconds)));
    RouteNetlinkMessage::NewRoute(message)
}

fn encode(payload: RouteNetlinkMessage, flags: u16, sequence: u32) -> Vec<u8> {
    let mut request = NetlinkMessage::from(payload);
    request.header.flags = NLM_F_REQUEST | flags;
    request.header.sequence_number = sequence;
    let mut bytes = Vec::new();
    request
        .emit(&mut bytes)
        .expect("a few addresses and numbers fit in a message");
    bytes
}

impl Netlink {
    /// Opens a socket.
    pub fn new() -> Result<Netlink, AddressError> {
        let socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        Ok(Netlink {
            socket,
            sequence: 0,
        })
    }

    /// Sends a request and returns its replies.
    pub(crate) fn request(
        &mut self,
        payload: RouteNetlinkMessage,
        flags: u16,
    ) -> Result<Vec<RouteNetlinkMessage>, AddressError> {
        self.sequence += 1;
        self.socket
            .send(&encode(payload, flags, self.sequence), 0)?;
        let mut replies = Vec::new();
        loop {
            let (buffer, _) = self.socket.recv_from_full()?;
            let mut rest = buffer.as_slice();
            while rest.len() >= 16 {
                let reply = NetlinkMessage::<RouteNetlinkMessage>::deserialize(rest);
                let reply = reply.map_err(|error| AddressError::Malformed(error.to_string()))?;
                let length = usize::try_from(reply.header.length)
                    .unwrap_or(usize::MAX)
                    .next_multiple_of(4);
                rest = rest.get(length..).unwrap_or_default();
                if reply.header.sequence_number != self.sequence {
                    continue; // A reply to an abandoned request.
                }
                match reply.payload {
                    NetlinkPayload::InnerMessage(inner) => replies.push(inner),
                    NetlinkPayload::Error(error) if error.is_ack() => return Ok(replies),
                    NetlinkPayload::Error(error) => {
                        return Err(AddressError::Socket(error.to_io()));
                    }
                    NetlinkPayload::Done(_) => return Ok(replies),
                    _ => {}
                }
            }
        }
    }

    /// Adds `net` to the interface or renews it. The kernel removes it after `lifetime` (whole seconds), or never for
    /// `None`. IPv6 duplicate address detection is skipped, because the lease or our own probe has established
    /// uniqueness.
    ///
    /// The address gets a host prefix (/32, /128). As a secondary IPv4 address it would be promoted when a network
    /// restart briefly removes the host's own address. It would then become the source address, and removing it would
    /// remove the host's address too. For IPv6 the kernel prefers the newest source address unless it is deprecated
    /// (RFC 6724), which does not affect incoming connections, and a shared prefix route would expire with this
    /// address. A low-priority subnet route serves hosts that have no address of their own in the subnet.
    pub fn add(
        &mut self,
        index: u32,
        net: IpNetwork,
        lifetime: Option<Duration>,
    ) -> Result<(), AddressError> {
        let mut message = message(index, host_prefix(net));
        let seconds = lifetime.map_or(INFINITE_LIFETIME, |span| {
            u32::try_from(span.as_secs())
                .unwrap_or(INFINITE_LIFETIME - 1)
                .max(1)
        });
        let mut info = AddressCacheInfo::default();
        (info.ifa_valid, info.ifa_preferred) =
            (seconds, if net.is_ipv6() { DEPRECATED } else { seconds });
        message.attributes.push(AddressAttribute::CacheInfo(info));
        if net.is_ipv6() {
            message.attributes.push(AddressAttribute::Flags(
                AddressFlags::NoDad | AddressFlags::NoPrefixRoute,
            ));
        }
        let flags = NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE;
        match self.request(RouteNetlinkMessage::NewAddress(message), flags) {
            Ok(_) => {}
            Err(AddressError::Socket(source)) => {
                return Err(AddressError::Refused {
                    what: "add",
                    net,
                    source,
                });
            }
            Err(other) => return Err(other),
        }
        if net != host_prefix(net) && !is_link_scoped(net.ip()) {
            // An error means that the route exists, which renews its expiry, or that the interface is down. The next
            // renewal retries.
            let alike = if net.is_ipv4() { NLM_F_EXCL } else { 0 };
            let _ = self.request(
                subnet_route(index, net, seconds),
                NLM_F_ACK | NLM_F_CREATE | alike,
            );
        }
        Ok(())
    }

    /// Removes `net` from the interface and returns whether it was present.
    pub fn delete(&mut self, index: u32, net: IpNetwork) -> Result<bool, AddressError> {
        let mut was_there = false;
        for removal in removals(index, net) {
            was_there |= self.remove(net, &removal)?;
        }
        Ok(was_there)
    }

    fn remove(
        &mut self,
        net: IpNetwork,
        removal: &RouteNetlinkMessage,
    ) -> Result<bool, AddressError> {
        for removed in 0..=PREFIX_LENGTHS {
            match self.request(removal.clone(), NLM_F_ACK) {
                Ok(_) => {}
                Err(AddressError::Socket(source)) if source.raw_os_error().is_some_and(is_gone) => {
                    return Ok(removed > 0);
                }
                Err(AddressError::Socket(source)) => {
                    return Err(AddressError::Refused {
                        what: "remove",
                        net,
                        source,
                    });
                }
                Err(other) => return Err(other),
            }
        }
        Err(AddressError::Refused {
            what: "remove",
            net,
            source: io::Error::other("another program keeps adding it"),
        })
    }

    /// Returns the interface index and prefix length of every local instance of `ip`.
    pub fn find(&mut self, ip: IpAddr) -> Result<Vec<(u32, u8)>, AddressError> {
        let mut query = AddressMessage::default();
        query.header.family = family(ip);
        let replies = self.request(RouteNetlinkMessage::GetAddress(query), NLM_F_DUMP)?;
        let found = replies.into_iter().filter_map(|reply| match reply {
            RouteNetlinkMessage::NewAddress(address) => {
                (ip_of(&address) == Some(ip)).then_some(address)
            }
            _ => None,
        });
        Ok(found
            .map(|address| (address.header.index, address.header.prefix_len))
            .collect())
    }
}

fn ip_of(message: &AddressMessage) -> Option<IpAddr> {
    let local = message
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            AddressAttribute::Local(ip) => Some(*ip),
            _ => None,
        });
    local.or_else(|| {
        message
            .attributes
            .iter()
            .find_map(|attribute| match attribute {
                AddressAttribute::Address(ip) => Some(*ip),
                _ => None,
            })
    })
}

/// The number of possible IPv4 prefix lengths, which bounds the removal loop.
const PREFIX_LENGTHS: usize = 33;

/// Returns whether the errno means that the address or the interface does not exist.
fn is_gone(error: i32) -> bool {
    use nix::libc::{EADDRNOTAVAIL, ENODEV};
    matches!(error, EADDRNOTAVAIL | ENODEV)
}

/// An address removal that is prepared in advance, so that executing it does not allocate.
pub struct PreparedRemoval {
    requests: Vec<Vec<u8>>,
    reply: Vec<u8>,
}

impl PreparedRemoval {
    #[must_use]
    pub fn prepare(index: u32, net: IpNetwork) -> PreparedRemoval {
        let requests = removals(index, net)
            .into_iter()
            .map(|removal| encode(removal, NLM_F_ACK, 0x6761_7465));
        PreparedRemoval {
            requests: requests.collect(),
            reply: vec![0; 4096],
        }
    }

    /// Removes the address and returns whether it is now absent.
    pub fn execute(&mut self, netlink: &Netlink) -> bool {
        let mut gone = true;
        for request in 0..self.requests.len() {
            gone &= self.remove(netlink, request);
        }
        gone
    }

    fn remove(&mut self, netlink: &Netlink, request: usize) -> bool {
        for _ in 0..=PREFIX_LENGTHS {
            match self.once(netlink, request) {
                Some(0) => {}
                other => return other.is_some_and(is_gone),
            }
        }
        false
    }

    /// Sends one request and returns its errno, or 0 on success.
    fn once(&mut self, netlink: &Netlink, request: usize) -> Option<i32> {
        netlink.socket.send(&self.requests[request], 0).ok()?;
        let received = netlink.socket.recv(&mut self.reply, 0).ok()?;
        // struct nlmsgerr: a 16-byte header, then the error as a negative errno.
        let error = self.reply.get(16..20).filter(|_| received >= 20)?;
        Some(-i32::from_ne_bytes(error.try_into().expect("four")))
    }
}

/// Offset of the message type in `struct nlmsghdr`.
const TYPE: u32 = 4;
const RTM_DELADDR: u16 = 21;
const RTM_NEWLINK: u16 = 16;

/// A subscription to address or link notifications.
pub struct NetlinkWatch(Socket);

impl NetlinkWatch {
    /// Subscribes to address removals. Additions are filtered out, because every renewal would cause a wake-up.
    pub fn removals() -> Result<NetlinkWatch, AddressError> {
        NetlinkWatch::open(RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR, RTM_DELADDR)
    }

    /// Subscribes to new interfaces and to changes of MAC address or carrier.
    pub fn links() -> Result<NetlinkWatch, AddressError> {
        NetlinkWatch::open(RTMGRP_LINK, RTM_NEWLINK)
    }

    fn open(groups: u32, kind: u16) -> Result<NetlinkWatch, AddressError> {
        let socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind(&SocketAddr::new(0, groups))?;
        socket.set_nonblocking(true)?;
        let watch = NetlinkWatch(socket);
        // Classic BPF loads in network byte order, but netlink uses host byte order.
        let kind = u16::from_be_bytes(kind.to_ne_bytes());
        SockRef::from(&watch).attach_filter(&match_all(&[(HALF, TYPE, kind.into())]))?;
        Ok(watch)
    }

    /// Discards pending notifications.
    pub fn drain(&self) {
        let mut buffer = [0_u8; 4096];
        while self.0.recv(&mut buffer, 0).is_ok() {}
    }
}

impl AsFd for NetlinkWatch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the descriptor belongs to the socket in `self`, which outlives the borrow.
        #[allow(unsafe_code)]
        unsafe {
            BorrowedFd::borrow_raw(self.0.as_raw_fd() as RawFd)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::poll::{PollFd, PollFlags, poll};

    fn woken(watch: &NetlinkWatch) -> bool {
        let woken = poll(&mut [PollFd::new(watch.as_fd(), PollFlags::POLLIN)], 0_u8).unwrap() == 1;
        watch.drain();
        woken
    }

    /// Runs in a private network namespace. The kernel notifies before it acknowledges, so no waiting is needed.
    #[test]
    fn only_removals_wake_the_watch() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        let (mut netlink, index) = (Netlink::new().unwrap(), interface_index("lo").unwrap());
        let watch = NetlinkWatch::removals().unwrap();
        for net in ["192.0.2.9/24", "2001:db8::9/64"].map(|net| net.parse::<IpNetwork>().unwrap()) {
            netlink
                .add(index, net, Some(Duration::from_secs(60)))
                .unwrap();
            netlink
                .add(index, net, Some(Duration::from_secs(90)))
                .unwrap();
            assert_eq!(
                netlink.find(net.ip()).unwrap(),
                [(index, host_prefix(net).prefix())]
            );
            assert!(!woken(&watch), "{net} was added");
            netlink.delete(index, net).unwrap();
            assert!(woken(&watch), "{net} was removed");
        }
    }

    /// Runs `ip` in this thread's namespace and returns its output.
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

    type RemoveFn = fn(&mut Netlink, u32, IpNetwork) -> bool;

    fn netlink_removes(netlink: &mut Netlink, index: u32, net: IpNetwork) -> bool {
        netlink.delete(index, net).unwrap()
    }

    fn gate_removes(netlink: &mut Netlink, index: u32, net: IpNetwork) -> bool {
        PreparedRemoval::prepare(index, net).execute(netlink)
    }

    /// The prefix route of an autoconfigured address has an expiry, which a floating address must not change.
    #[test]
    fn floating_ipv6_address_changes_neither_source_address_nor_prefix_route() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        ip("link add one type veth peer name other");
        ip("link set other up");
        ip("link set one up");
        let (mut netlink, index) = (Netlink::new().unwrap(), interface_index("one").unwrap());
        let net: IpNetwork = "2001:db8::9/64".parse().unwrap();
        netlink
            .add(index, net, Some(Duration::from_secs(60)))
            .unwrap();
        assert!(
            ip("-6 route get 2001:db8::77").contains("dev one"),
            "the fallback subnet route exists"
        );
        netlink.delete(index, net).unwrap();
        ip("addr add 2001:db8::1/64 dev one nodad valid_lft 3000 preferred_lft 3000");
        for _ in 0..2 {
            netlink
                .add(index, net, Some(Duration::from_secs(60)))
                .unwrap();
            assert!(ip("-6 route get 2001:db8::77").contains("src 2001:db8::1 "));
        }
        let own = ip("-6 route show 2001:db8::/64 metric 256");
        let end: u32 = own
            .split("expires ")
            .nth(1)
            .unwrap()
            .split("sec")
            .next()
            .unwrap()
            .parse()
            .unwrap();
        assert!(end > 2000, "{own}");
        assert!(std::net::TcpListener::bind((net.ip(), 0)).is_ok());
        for (removed, prefix) in [(netlink_removes as RemoveFn, 128), (gate_removes, 64)] {
            netlink.add(index, net, None).unwrap();
            if prefix == 64 {
                netlink.delete(index, net).unwrap();
                ip("addr add 2001:db8::9/64 dev one nodad");
            }
            assert!(removed(&mut netlink, index, net));
            assert_eq!(
                ip("-o addr show to 2001:db8::9"),
                "",
                "every prefix length is removed"
            );
        }
        assert!(!netlink.delete(index, net).unwrap(), "it was not there");
        assert!(ip("-o addr show to 2001:db8::1").contains("2001:db8::1/64"));
    }

    #[test]
    fn host_address_stays_the_source_across_a_network_restart() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        ip("link add one type veth peer name other");
        ip("link set other up");
        ip("link set one up");
        let (mut netlink, index) = (Netlink::new().unwrap(), interface_index("one").unwrap());
        let net: IpNetwork = "192.0.2.9/24".parse().unwrap();
        netlink
            .add(index, net, Some(Duration::from_secs(60)))
            .unwrap();
        assert!(
            ip("route get 192.0.2.77").contains("dev one src 192.0.2.9"),
            "the fallback subnet route exists"
        );
        for _ in 0..2 {
            ip("addr add 192.0.2.1/24 dev one");
            assert!(ip("route get 192.0.2.77").contains("dev one src 192.0.2.1"));
            ip("addr del 192.0.2.1/24 dev one");
            assert!(ip("-o addr show to 192.0.2.9").contains("192.0.2.9/32"));
        }
        ip("addr add 192.0.2.1/24 dev one");
        netlink.delete(index, net).unwrap();
        assert_eq!(
            ip("route").lines().count(),
            1,
            "the route is removed with the address"
        );
        assert!(ip("-o addr show to 192.0.2.1").contains("192.0.2.1/24"));
        for removed in [netlink_removes, gate_removes] {
            netlink.add(index, net, None).unwrap();
            ip("addr add 192.0.2.9/24 dev one");
            assert!(removed(&mut netlink, index, net));
            assert_eq!(
                ip("-o addr show to 192.0.2.9"),
                "",
                "every prefix length is removed"
            );
        }
        assert!(!netlink.delete(index, net).unwrap(), "it was not there");
    }
}
