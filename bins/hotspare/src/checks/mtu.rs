//! Do large packets arrive? Where a switch or a tunnel on the way takes smaller ones than both ends send, small things get through, so that the
//! other node seems well, and every connection that has something to copy stands still.

use super::Report;
use crate::local::process::output;
use hotspare_config::{Config, Group, Node};
use std::net::IpAddr;

/// Bytes of the headers of a ping, by whether it is IPv6.
const HEADERS: [u32; 2] = [28, 48];
/// What every way of IPv6 takes, and nearly every other one.
const LEAST: u32 = 1280;

/// Looks at the ways to the other copies of `group`. Where nothing answers a ping there is nothing to say.
pub fn arrive(config: &Config, me: &Node, group: &Group, report: &mut Report) {
    if output("ping", &["-V"]).is_none() {
        return report
            .warn("network", "whether large packets reach the other copies is not known: install ping (iputils-ping)");
    }
    let others = group.candidates.iter().filter(|name| **name != me.name && !config.is_lost(name));
    for node in others.filter_map(|name| config.node(name)) {
        for link in &node.links {
            let Some(sent) = size_here(*link) else { continue };
            match largest(sent, |size| answers(*link, size)) {
                Some(most) if most < sent => report.bad("network", said(&node.name, *link, (most, sent))),
                Some(_) => report.fine("network", format!("packets of {sent} bytes arrive at {} ({link})", node.name)),
                None => {}
            }
        }
    }
}

fn said(node: &str, link: IpAddr, (most, sent): (u32, u32)) -> String {
    format!(
        "packets of more than {most} bytes do not arrive at {node} ({link}), and this machine sends up to {sent}: copies of volumes cannot become \
         equal. Set the same MTU on both nodes and on all that is between them, or {most} on the interfaces of both"
    )
}

/// The largest packet that leaves for `link`.
fn size_here(link: IpAddr) -> Option<u32> {
    let route = output("ip", &["-oneline", "route", "get", &link.to_string()])?;
    let mut words = route.split_whitespace();
    words.find(|word| *word == "dev")?;
    super::host::mtu(words.next()?)
}

/// Whether a packet of `size` bytes, headers and all, is answered. Nobody on the way may cut it into smaller ones.
fn answers(link: IpAddr, size: u32) -> bool {
    let data = size.saturating_sub(HEADERS[usize::from(link.is_ipv6())]).to_string();
    output("ping", &["-n", "-q", "-c", "2", "-i", "0.2", "-W", "1", "-M", "do", "-s", &data, &link.to_string()])
        .is_some()
}

/// The largest packet up to `most` that `arrives`, to within a few bytes; `None`: not even a small one does.
fn largest(most: u32, arrives: impl Fn(u32) -> bool) -> Option<u32> {
    if arrives(most) {
        return Some(most);
    }
    let (mut good, mut bad) = (LEAST.min(most / 2), most);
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
    fn the_largest_packet_that_arrives_is_found() {
        let through = |limit: u32| move |size: u32| size <= limit;
        assert_eq!(largest(1500, through(9000)), Some(1500));
        for limit in [1499, 1450, 1400, 1281] {
            let found = largest(1500, through(limit)).unwrap();
            assert!((limit - 8..=limit).contains(&found), "{limit}: {found}");
        }
        assert!(largest(9000, through(1500)).is_some_and(|found| (1492..=1500).contains(&found)));
        assert_eq!(largest(1500, through(600)), Some(100), "less than anybody should");
        assert_eq!(largest(1500, through(0)), None, "nothing answers a ping");
        let text = said("beta", "192.0.2.2".parse().unwrap(), (1396, 1500));
        assert!(text.contains("more than 1396 bytes do not arrive at beta"), "{text}");
    }
}
