//! Unprivileged, non-blocking checks that the target's kernel answers. They never connect to the service itself.

use socket2::{Domain, Protocol, Socket, Type};
use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Limits the sockets of all groups together, so that checks cannot exhaust a daemon's file descriptors. Targets beyond
/// the limit fall back to [`Method::Echo`], which needs no socket of its own.
const SOCKETS_MAX: usize = 256;
static SOCKETS: AtomicUsize = AtomicUsize::new(0);
/// An unassigned port, which is expected to refuse connections.
const CLOSED_PORT: u16 = 4;

/// A way to check an address, in order of preference. A reply to any of them is a success.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// An ICMP echo request, where `net.ipv4.ping_group_range` permits it.
    Icmp,
    /// A TCP connection attempt, for which a refusal counts as a reply.
    Tcp,
    /// An encrypted message to the node's cluster port, which a default-deny firewall has to leave open.
    Echo,
}

/// The network as seen from one node.
pub trait Network {
    /// Returns the source address that this node would use to reach `target`.
    fn source_for(&self, target: IpAddr) -> Option<IpAddr>;
    /// Returns the gateways in the routing table.
    fn gateways(&self) -> Vec<IpAddr>;
    /// Starts an ICMP or TCP check.
    fn start(&mut self, target: IpAddr, method: Method);
    /// Ends all started checks and returns those that had a reply.
    fn finish(&mut self) -> Vec<(IpAddr, Method)>;
}

/// The host's network. Replies are collected at the start of the next round, so they cause no wake-ups.
#[derive(Default)]
pub struct HostNetwork {
    pending: Vec<(IpAddr, Method, Socket)>,
}

impl Network for HostNetwork {
    fn source_for(&self, target: IpAddr) -> Option<IpAddr> {
        // Connecting a UDP socket performs the route lookup and sends nothing.
        let socket = connect(target, Type::DGRAM, Protocol::UDP).ok()?;
        Some(socket.local_addr().ok()?.as_socket()?.ip())
    }

    fn gateways(&self) -> Vec<IpAddr> {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        let (v4, v6) = (
            read("/proc/thread-self/net/route"),
            read("/proc/thread-self/net/ipv6_route"),
        );
        let v4 = v4
            .lines()
            .filter_map(|line| u32::from_str_radix(line.split_whitespace().nth(2)?, 16).ok());
        let v6 = v6
            .lines()
            .filter_map(|line| u128::from_str_radix(line.split_whitespace().nth(4)?, 16).ok());
        let all = v4
            .map(|ip| IpAddr::from(ip.to_ne_bytes()))
            .chain(v6.map(|ip| ip.to_be_bytes().into()));
        all.filter(|ip| !ip.is_unspecified()).collect()
    }

    fn start(&mut self, target: IpAddr, method: Method) {
        if SOCKETS.load(Ordering::Relaxed) >= SOCKETS_MAX {
            return;
        }
        let socket = if method == Method::Icmp {
            ping(target)
        } else {
            connect(target, Type::STREAM, Protocol::TCP)
        };
        if let Ok(socket) = socket {
            SOCKETS.fetch_add(1, Ordering::Relaxed);
            self.pending.push((target, method, socket));
        }
    }

    fn finish(&mut self) -> Vec<(IpAddr, Method)> {
        SOCKETS.fetch_sub(self.pending.len(), Ordering::Relaxed);
        let replied = self
            .pending
            .drain(..)
            .filter(|(_, method, socket)| has_reply(socket, *method));
        replied
            .map(|(target, method, _)| (target, method))
            .collect()
    }
}

fn connect(target: IpAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let address = SocketAddr::new(target, CLOSED_PORT);
    let socket = Socket::new(
        Domain::for_address(address),
        kind.nonblocking(),
        Some(protocol),
    )?;
    match socket.connect(&address.into()) {
        Err(error) if kind != Type::STREAM => Err(error),
        _ => Ok(socket), // The outcome of a TCP connection attempt is read later.
    }
}

fn ping(target: IpAddr) -> io::Result<Socket> {
    let (protocol, request) = if target.is_ipv4() {
        (Protocol::ICMPV4, 8)
    } else {
        (Protocol::ICMPV6, 128)
    };
    let socket = connect(target, Type::DGRAM, protocol)?;
    socket.send(&[request, 0, 0, 0, 0, 0, 0, 1])?; // The kernel fills in the checksum and the identifier.
    Ok(socket)
}

fn has_reply(mut socket: &Socket, method: Method) -> bool {
    if method == Method::Icmp {
        return socket.read(&mut [0; 8]).is_ok();
    }
    matches!(socket.take_error(), Ok(Some(error)) if error.kind() == ErrorKind::ConnectionRefused)
        || socket.peer_addr().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs in a private network namespace.
    #[test]
    fn only_configured_addresses_reply() {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return assert!(!nix::unistd::geteuid().is_root());
        }
        let setup = "ip link add one type veth peer name other; for link in lo one other; do ip link set $link up; done
            ip addr add 192.0.2.1/24 dev one; ip addr add 2001:db8::1/64 dev one nodad
            ip route add default via 192.0.2.9; ip route add default via 2001:db8::9
            echo 0 0 > /proc/sys/net/ipv4/ping_group_range";
        assert!(
            std::process::Command::new("sh")
                .args(["-ec", setup])
                .status()
                .unwrap()
                .success()
        );
        let mut network = HostNetwork::default();
        for addresses in [["192.0.2.1", "192.0.2.9"], ["2001:db8::1", "2001:db8::9"]] {
            let [present, absent] = addresses.map(|ip| ip.parse().unwrap());
            assert!(network.gateways().contains(&absent));
            assert_eq!(network.source_for(absent), Some(present));
            for method in [Method::Icmp, Method::Tcp] {
                network.start(present, method);
                network.start(absent, method);
            }
            std::thread::sleep(std::time::Duration::from_millis(500));
            assert_eq!(
                network.finish(),
                [(present, Method::Icmp), (present, Method::Tcp)]
            );
        }
    }
}
