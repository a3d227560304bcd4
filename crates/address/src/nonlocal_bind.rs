//! Lets services bind to a floating address before it is added. Addresses are added last, but most services are
//! configured to listen on them.

use crate::{AddressError, InterfaceAddress, Netlink};
use ipnetwork::IpNetwork;
use std::path::{Path, PathBuf};

/// The index of the loopback interface in every network namespace.
pub const LOOPBACK: u32 = 1;

/// Lets programs bind to `addresses` without attracting traffic for them.
pub fn allow_bind(addresses: &[InterfaceAddress]) -> Result<(), AddressError> {
    let mut done = Ok(());
    for address in addresses {
        let family = if address.net.is_ipv4() {
            "ipv4"
        } else {
            "ipv6"
        };
        let sysctl = PathBuf::from(format!("/proc/sys/net/{family}/ip_nonlocal_bind"));
        if !enable_sysctl(&sysctl) {
            // The sysctl is read-only in some containers. With this fallback, ARP requests are answered slightly early.
            let added = Netlink::new()
                .and_then(|mut netlink| netlink.add(LOOPBACK, host_prefix(address.net), None));
            done = done.and(added.map(drop));
        }
    }
    done
}

fn enable_sysctl(sysctl: &Path) -> bool {
    std::fs::read(sysctl).is_ok_and(|now| now == b"1\n") || std::fs::write(sysctl, "1\n").is_ok()
}

/// Returns the address with a host prefix (/32 or /128).
#[must_use]
pub fn host_prefix(net: IpNetwork) -> IpNetwork {
    IpNetwork::from(net.ip())
}
