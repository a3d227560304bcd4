//! Lists the IP addresses of this host.

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;
use std::net::IpAddr;

pub struct LocalAddress {
    pub interface: String,
    pub ip: IpAddr,
    pub netmask: IpAddr,
}

/// Lists the addresses of all interfaces, including loopback and link-local ones.
pub fn addresses() -> impl Iterator<Item = LocalAddress> {
    getifaddrs().into_iter().flatten().filter_map(|it| {
        Some(LocalAddress {
            interface: it.interface_name,
            ip: ip(it.address?)?,
            netmask: ip(it.netmask?)?,
        })
    })
}

fn ip(address: SockaddrStorage) -> Option<IpAddr> {
    match address.as_sockaddr_in() {
        Some(v4) => Some(v4.ip().into()),
        None => Some(address.as_sockaddr_in6()?.ip().into()),
    }
}
