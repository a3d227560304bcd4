//! Checks whether another host still has a service address.

use hotspare_address::announce::Announcer;
use hotspare_address::interface_index;
use hotspare_config::Address;
use hotspare_reachability::{HostNetwork, Method, Network};
use std::time::Duration;

/// Describes the first address that answers. ARP and neighbour probes bypass IP firewalls and the neighbour cache, and
/// ICMP and TCP reach a routed address.
pub fn find_answer<'a>(addresses: impl Iterator<Item = &'a Address>, me: &str) -> Option<String> {
    let mut network = HostNetwork::default();
    let mut announcers = Vec::new();
    for address in addresses {
        let ip = address.net.ip();
        if network.source_for(ip) != Some(ip) {
            network.start(ip, Method::Icmp);
            network.start(ip, Method::Tcp);
        }
        // A cloud's network answers ARP for an attached address even if its machine is off.
        if address.attach.is_none()
            && let Ok(index) = interface_index(address.interface_on(me))
            && let Ok(announcer) = Announcer::new(index, ip)
        {
            announcers.push((ip, announcer));
        }
    }

    for _ in 0..5 {
        for (ip, announcer) in &announcers {
            if let Some(host) = announcer.read_conflict() {
                return Some(format!("{ip} still answers, from {host}"));
            }
            let _ = announcer.probe();
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let (ip, _) = network.finish().pop()?;
    Some(format!("{ip} still answers"))
}
