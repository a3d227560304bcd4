//! Checks on which addresses a server listens. Unlike a connection, this also works on a standby.

use crate::adapter::Adapter;
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;
use hotspare_os::{files, procfs::Socket};
use std::io::{BufRead, BufReader};
use std::net::IpAddr;

/// Runs the adapter's inspection, and checks that the configuration admits a floating address.
pub fn inspect(adapter: &mut dyn Adapter) -> Result<Inspection> {
    let mut inspection = adapter.inspect()?;
    let (setting, addresses) = adapter.bind_setting()?;
    if !allows_floating_address(&addresses) {
        inspection.problems.push(format!(
            "{setting} is '{addresses}', which lacks the service address; set it to '*'"
        ));
    }
    Ok(inspection)
}

/// Returns a note for `hotspare setup` if a server that sets `IPV6_V6ONLY` has no wildcard for IPv4.
pub fn ipv6_only_note(setting: &str, list: &str) -> Option<String> {
    let has = |wildcards: [&str; 2]| addresses(list).any(|it| wildcards.contains(&it));
    (has(["::", "::*"]) && !has(["*", "0.0.0.0"])).then(|| {
        format!(
            "{setting} is '{list}', so clients cannot connect to an IPv4 service address. \
             For one, set it to '*'."
        )
    })
}

fn addresses(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' '])
        .map(|word| word.trim_start_matches('-'))
}

/// Returns whether a server that binds these addresses can accept connections to an address that is added later.
fn allows_floating_address(list: &str) -> bool {
    let binds_absent =
        |family| files::value(format!("/proc/sys/net/{family}/ip_nonlocal_bind")) == Some(1);
    addresses(list).any(|address| matches!(address, "*" | "0.0.0.0" | "::" | "::*"))
        || (addresses(list)
            .any(|address| !matches!(address, "" | "localhost" | "127.0.0.1" | "::1"))
            && ["ipv4", "ipv6"].into_iter().any(binds_absent))
}

/// Returns those of `addresses` on whose `port` nothing listens. With `dual_stack`, a socket on `::` accepts IPv4 too.
pub fn unserved(addresses: &[IpAddr], port: u16, dual_stack: bool) -> Result<Vec<IpAddr>> {
    let mut bound = Vec::new();
    for table in ["/proc/net/tcp", "/proc/net/tcp6"]
        .into_iter()
        .filter(|table| std::path::Path::new(table).exists())
    {
        let file = std::fs::File::open(table).reading(table)?;
        // The listening sockets come first.
        bound.extend(
            BufReader::new(file)
                .lines()
                .skip(1)
                .map_while(|line| Socket::parse(&line.ok()?).filter(|it| !it.has_peer))
                .map(|it| it.local),
        );
    }
    bound.retain(|socket| socket.port() == port);
    Ok(addresses
        .iter()
        .copied()
        .filter(|address| !bound.iter().any(|it| covers(it.ip(), *address, dual_stack)))
        .collect())
}

fn covers(bound: IpAddr, address: IpAddr, dual_stack: bool) -> bool {
    bound == address
        || (bound.is_unspecified()
            && (bound.is_ipv6() == address.is_ipv6() || (bound.is_ipv6() && dual_stack)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ipv6_wildcard_without_an_ipv4_one_gets_a_note() {
        for (list, has_note) in [
            ("::", true),
            ("127.0.0.1 -::*", true),
            ("0.0.0.0, ::", false),
            ("* -::*", false),
            ("::1", false),
        ] {
            assert_eq!(ipv6_only_note("bind", list).is_some(), has_note, "{list}");
        }
    }

    #[test]
    fn a_socket_serves_only_its_own_address_unless_it_is_a_wildcard() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let [own, other, any, ipv6] =
            ["127.0.0.1", "192.0.2.1", "0.0.0.0", "::1"].map(|it| it.parse().unwrap());
        assert_eq!(
            unserved(&[own, other], socket.local_addr().unwrap().port(), false).unwrap(),
            [other]
        );
        assert!(covers(any, other, false) && !covers(any, ipv6, true));
        let any_ipv6 = "::".parse().unwrap();
        assert!(
            covers(any_ipv6, ipv6, false)
                && covers(any_ipv6, other, true)
                && !covers(any_ipv6, other, false)
        );
        assert!(allows_floating_address("* -::*") && !allows_floating_address("localhost, ::1"));
    }
}
