//! Checks the carrier and error rate of the configured interfaces.

use hotspare_address::Link;
use hotspare_config::{Config, Node};
use hotspare_ipc::health::{Code, Finding};
use hotspare_os::files;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Warn at one error in this many packets.
const LOST: u64 = 100;
/// The minimum number of packets for a meaningful rate.
const PACKETS: u64 = 100;

/// The packet and error counters of each interface at the previous sample.
#[derive(Default)]
pub struct NetworkMonitor(BTreeMap<String, (u64, u64)>);

impl NetworkMonitor {
    pub fn sample(&mut self, config: &Config, me: &Node) -> Vec<Finding> {
        let mut found = Vec::new();
        let links = hotspare_os::network::addresses()
            .filter(|it| me.link_addresses().any(|link| link == it.ip))
            .map(|it| it.interface);
        let addresses = config
            .groups_of(&me.name)
            .flat_map(|group| &group.addresses);
        let named: BTreeSet<String> = links
            .chain(addresses.map(|address| address.interface_on(&me.name).to_owned()))
            .collect();

        let mut counts = BTreeMap::new();
        for name in named {
            // This is only a warning. The lease client reacts immediately for groups with an address on the interface.
            if Link::query(&name).is_ok_and(|link| !link.carrier) {
                let next =
                    format!("check the cable and the switch port, or run `ip link set {name} up`");
                found.push(Finding {
                    code: Code::NoCarrier,
                    ..Finding::warn(&name, "the interface is down or has no carrier", &next)
                });
            }
            if let Some(now) = traffic(Path::new("/sys/class/net"), &name) {
                found.extend(
                    self.0
                        .get(&name)
                        .and_then(|before| evaluate(&name, *before, now)),
                );
                counts.insert(name, now);
            }
        }

        self.0 = counts;
        found
    }
}

fn traffic(directory: &Path, name: &str) -> Option<(u64, u64)> {
    let of = |what: &str| files::value::<u64>(directory.join(name).join("statistics").join(what));
    let both = |what: &str| of(&format!("rx_{what}"))?.checked_add(of(&format!("tx_{what}"))?);
    Some((both("packets")?, both("errors")?))
}

fn evaluate(name: &str, before: (u64, u64), now: (u64, u64)) -> Option<Finding> {
    let packets = now.0.checked_sub(before.0)?;
    let errors = now.1.checked_sub(before.1)?;
    let many = packets.saturating_add(errors) >= PACKETS && errors.saturating_mul(LOST) >= packets;
    let next = format!(
        "see `ethtool -S {name}`; check the cable, and that speed and duplex match at both ends"
    );
    many.then(|| Finding::warn(name, format!("{errors} errors in {packets} packets"), &next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_at_one_percent_errors() {
        let warns = |before, now| evaluate("eth0", before, now).is_some();
        assert!(warns((0, 0), (1000, 10)) && !warns((0, 0), (1000, 9)));
        assert!(!warns((0, 0), (50, 5)), "too few");
        assert!(warns((0, 0), (0, 100)), "none gets through");
        assert!(!warns((9, 9), (8, 200)), "the counters were reset");
    }

    #[test]
    fn ignores_missing_counters() {
        let directory = tempfile::tempdir().unwrap();
        let of = directory.path().join("eth0/statistics");
        std::fs::create_dir_all(&of).unwrap();
        let put = |name: &str, text: &str| std::fs::write(of.join(name), text).unwrap();
        [
            ("rx_packets", "5\n"),
            ("tx_packets", "6\n"),
            ("rx_errors", "1\n"),
            ("tx_errors", "x\n"),
        ]
        .iter()
        .for_each(|(name, text)| put(name, text));
        assert_eq!(
            (
                traffic(directory.path(), "eth0"),
                traffic(directory.path(), "eth1")
            ),
            (None, None)
        );
        put("tx_errors", "2\n");
        assert_eq!(traffic(directory.path(), "eth0"), Some((11, 3)));
    }
}
