//! UDP transport between nodes. Each datagram is sent on every link, and the session layer drops duplicates.

use hotspare_config::{Config, Node};
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn6, sockopt};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The receive buffer that is requested, in bytes. The default limit of `net.core.rmem_max` is enough.
const RECEIVE_BUFFER: usize = 1 << 20;

/// A daemon's offset from the cluster's base port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Heartbeat = 0,
    Arbiter = 1,
    Lease = 2,
}

impl Port {
    /// The UDP port of this daemon in the cluster of `config`.
    #[must_use]
    pub fn number(self, config: &Config) -> u16 {
        config.port + self as u16
    }
}

/// The sockets of one daemon: one for each address family that the cluster uses.
pub struct UdpSockets {
    v4: AsyncFd<UdpSocket>,
    v6: Option<AsyncFd<UdpSocket>>,
    /// The number of datagrams that the kernel refused to send.
    pub unsent: u64,
}

impl UdpSockets {
    /// Listens on `port` on all addresses.
    pub fn bind(port: u16, config: &Config) -> io::Result<UdpSockets> {
        let v4 = register_readable(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?)?;
        let wants_v6 = config
            .nodes
            .iter()
            .flat_map(Node::link_addresses)
            .any(|ip| ip.is_ipv6());
        // Names and the reachability checks of IPv6 service addresses also use this socket, but can work without it.
        let has_names = config
            .nodes
            .iter()
            .flat_map(|node| &node.links)
            .any(|link| link.address().is_none());
        let serves_v6 = config
            .groups
            .iter()
            .flat_map(|group| &group.addresses)
            .any(|address| address.net.is_ipv6());
        let open_v6 = || bind_v6(port).and_then(register_readable);
        let v6 = if wants_v6 {
            Some(open_v6()?)
        } else {
            (serves_v6 || has_names).then(open_v6).and_then(Result::ok)
        };
        Ok(UdpSockets { v4, v6, unsent: 0 })
    }

    /// Receives the next datagram. Safe to cancel.
    ///
    /// Only fails on a local socket error, never because of a peer.
    pub async fn receive(&self, buffer: &mut [u8; 2048]) -> io::Result<(usize, SocketAddr)> {
        loop {
            let received = match &self.v6 {
                None => next(&self.v4, buffer).await,
                Some(v6) => {
                    let mut other = [0; 2048];
                    tokio::select! {
                        received = next(&self.v4, buffer) => received,
                        received = next(v6, &mut other) => received.inspect(|(length, _)| buffer[..*length].copy_from_slice(&other[..*length])),
                    }
                }
            };
            match received {
                // Ignore ICMP errors for earlier datagrams. Timeouts detect unreachable peers.
                Err(error) if is_icmp(&error) => {}
                other => return other,
            }
        }
    }

    /// Sends without blocking. A datagram that the kernel refuses counts as lost.
    pub fn send(&mut self, bytes: &[u8], to: &[SocketAddr]) {
        for address in to {
            let sent = match (address.is_ipv4(), &self.v6) {
                (true, _) => self.v4.get_ref().send_to(bytes, address),
                (false, Some(v6)) => v6.get_ref().send_to(bytes, address),
                (false, None) => continue,
            };
            if sent.is_err() {
                self.unsent += 1;
            }
        }
    }
}

fn bind_v6(port: u16) -> io::Result<UdpSocket> {
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let fd = socket::socket(AddressFamily::Inet6, SockType::Datagram, flags, None)?;
    socket::setsockopt(&fd, sockopt::Ipv6V6Only, &true)?;
    let address = std::net::SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0);
    socket::bind(
        std::os::fd::AsRawFd::as_raw_fd(&fd),
        &SockaddrIn6::from(address),
    )?;
    Ok(UdpSocket::from(fd))
}

fn register_readable(socket: UdpSocket) -> io::Result<AsyncFd<UdpSocket>> {
    socket.set_nonblocking(true)?;
    if socket::getsockopt(&socket, sockopt::RcvBuf).is_ok_and(|size| size < 2 * RECEIVE_BUFFER) {
        let _ = socket::setsockopt(&socket, sockopt::RcvBuf, &RECEIVE_BUFFER); // the default suffices for a few groups
    }
    crate::alarm::register_readable(socket)
}

async fn next(
    socket: &AsyncFd<UdpSocket>,
    buffer: &mut [u8; 2048],
) -> io::Result<(usize, SocketAddr)> {
    socket
        .async_io(Interest::READABLE, |socket| socket.recv_from(buffer))
        .await
}

fn is_icmp(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable};
    matches!(
        error.kind(),
        ConnectionRefused | HostUnreachable | NetworkUnreachable
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_burst_of_reports_is_not_dropped() {
        // The kernel's default buffer holds fewer than 300.
        const BURST: usize = 350;
        let bind = || UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let (sender, receiver) = (bind(), register_readable(bind()).unwrap());
        let address = receiver.get_ref().local_addr().unwrap();
        (0..BURST).for_each(|_| assert_eq!(sender.send_to(&[0; 100], address).unwrap(), 100));
        let mut buffer = [0; 2048];
        for _ in 0..BURST {
            let received = tokio::time::timeout(
                std::time::Duration::from_secs(5),
                next(&receiver, &mut buffer),
            )
            .await;
            assert_eq!(received.expect("a datagram was dropped").unwrap().0, 100);
        }
    }
}
