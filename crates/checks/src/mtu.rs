//! Detects path MTU black holes. If a switch or tunnel drops large packets, the peer looks healthy but replication stalls.

use super::Report;
use hotspare_address::{interface_to, mtu};
use hotspare_config::{Config, Group, Node};
use hotspare_daemon::resolver;
use hotspare_os::process::output;
use std::net::IpAddr;

/// The size of the IP and ICMP headers, for IPv4 and IPv6.
const HEADERS: [u32; 2] = [28, 48];
/// The minimum IPv6 MTU, which nearly every IPv4 path supports too.
const MTU_MIN: u32 = 1280;

/// Probes the paths to the other replicas of `group`. Peers that do not answer pings are skipped.
pub fn check_paths(config: &Config, me: &Node, group: &Group, report: &mut Report) {
    if output("ping", &["-V"]).is_none() {
        return report.warn(
            "network",
            "cannot check the path MTU to the other replicas: install ping (iputils-ping)",
        );
    }

    let others = group
        .candidates
        .iter()
        .filter(|name| **name != me.name && !config.is_lost(name));
    for node in others.filter_map(|name| config.node(name)) {
        for link in node.links.iter().flat_map(resolver::lookup).flatten() {
            let Some(sent) = interface_to(link).and_then(|it| mtu(&it)) else {
                continue;
            };
            match find_path_mtu(sent, |size| ping(link, size)) {
                Some(limit) if limit < sent => {
                    report.bad("network", describe(&node.name, link, limit, sent))
                }
                Some(_) => report.passed(
                    "network",
                    format!("packets of {sent} bytes arrive at {} ({link})", node.name),
                ),
                None => {}
            }
        }
    }
}

fn describe(node: &str, link: IpAddr, limit: u32, sent: u32) -> String {
    format!(
        "the path MTU to {node} ({link}) is {limit} but the interface MTU is {sent}, so replicas cannot resync. \
         Set the same MTU along the whole path, or set {limit} on both nodes"
    )
}

/// Returns whether an unfragmented ping of `size` bytes, including headers, gets a reply.
fn ping(link: IpAddr, size: u32) -> bool {
    let data = size.saturating_sub(HEADERS[usize::from(link.is_ipv6())]);
    let arguments = format!("-n -q -c 2 -i 0.2 -W 1 -M do -s {data} {link}");
    output("ping", &Vec::from_iter(arguments.split(' '))).is_some()
}

/// Bisects for the largest packet that `arrives`, to within 8 bytes. Returns `None` if even a small one is lost.
fn find_path_mtu(limit: u32, arrives: impl Fn(u32) -> bool) -> Option<u32> {
    if arrives(limit) {
        return Some(limit);
    }
    let mut good = MTU_MIN.min(limit / 2);
    let mut bad = limit;
    if !arrives(good) {
        return arrives(100).then_some(100);
    }
    while bad - good > 8 {
        let middle = good.midpoint(bad);
        *(if arrives(middle) { &mut good } else { &mut bad }) = middle;
    }
    Some(good)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_path_mtu() {
        let through = |limit: u32| move |size: u32| size <= limit;
        assert_eq!(find_path_mtu(1500, through(9000)), Some(1500));
        for limit in [1499, 1450, 1400, 1281] {
            let found = find_path_mtu(1500, through(limit)).unwrap();
            assert!((limit - 8..=limit).contains(&found), "{limit}: {found}");
        }
        assert!(
            find_path_mtu(9000, through(1500)).is_some_and(|found| (1492..=1500).contains(&found))
        );
        assert_eq!(
            find_path_mtu(1500, through(600)),
            Some(100),
            "below the search range"
        );
        assert_eq!(
            find_path_mtu(1500, through(0)),
            None,
            "nothing answers a ping"
        );
        let text = describe("beta", "192.0.2.2".parse().unwrap(), 1396, 1500);
        assert!(
            text.contains("path MTU to beta (192.0.2.2) is 1396"),
            "{text}"
        );
    }
}
