//! Tracks TCP connections to a group's addresses. The primary announces them to the other candidates every second, so
//! that `vip-claim` can reset them after a failover.

use super::{Outcome, Watched};
use crate::events::GroupEvent;
use hotspare_core::GroupId;
use hotspare_daemon::clock;
use hotspare_wire::connections::split_into_ranges;
use hotspare_wire::{Connection, ConnectionRange};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::net::IpAddr;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::time::Duration;
use tokio::sync::watch;

/// Minimum scan interval. A scan takes about 2 ms plus 1 ms per thousand connections; the interval grows to keep
/// scanning below 1 % of a CPU.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const SHARE: u32 = 100;
/// Maximum number of connections announced per group.
const MAX_CONNECTIONS: usize = 4096;
/// Maximum number of datagrams per candidate and scan.
const BURST: usize = 16;
/// Everything is announced again within this many scans, to recover from packet loss and restarts.
const REPEAT_SCANS: usize = 10;

/// Lists the client connections of the `primary` groups, and reports what to announce.
///
/// Groups that are handing over are excluded: if the network has failed, their clients may not notice connections that
/// close during the stop.
pub async fn observe(mut groups: Vec<Watched>, primary: watch::Receiver<Vec<GroupId>>) -> Outcome {
    groups.retain(|group| !group.config.addresses.is_empty() && group.config.candidates.len() > 1);
    let mut scanner = Scanner {
        ips: groups.iter().flat_map(addresses).collect(),
        ..Scanner::default()
    };
    let mut announced = BTreeMap::<GroupId, AnnouncedConnections>::new();
    loop {
        super::next_poll(POLL_INTERVAL.max(std::mem::take(&mut scanner.cpu_time) * SHARE)).await;
        let mut groups = groups.clone();
        groups.retain(|group| primary.borrow().contains(&group.config.id));
        announced.retain(|id, _| primary.borrow().contains(id));
        if !groups.is_empty() {
            scanner.scan();
        }

        for group in groups {
            let own = scanner
                .found
                .iter()
                .filter(|(local, _)| addresses(&group).any(|ip| ip == local.ip()))
                .copied()
                .collect();
            let updates = announced.entry(group.config.id).or_default().updates(own);
            if !updates.is_empty() {
                group.report(GroupEvent::Connections(updates)).await?;
            }
        }
    }
}

/// The last list of the connections to some addresses.
#[derive(Default)]
struct Scanner {
    ips: Vec<IpAddr>,
    found: Vec<Connection>,
    counters: Option<String>,
    cpu_time: Duration,
    failed: bool,
}

impl Scanner {
    /// Updates the list if a connection has been opened or closed.
    fn scan(&mut self) {
        let counters = tcp_counters();
        if counters.is_some() && counters == self.counters {
            return;
        }

        let began = clock::thread_cpu_time();
        match hotspare_address::connections(&self.ips) {
            Ok(found) => {
                self.found = found;
                self.counters = counters;
            }
            Err(_) if std::mem::replace(&mut self.failed, true) => {}
            Err(error) => tracing::warn!(
                "cannot list TCP connections: {error}; client connections will not be reset after a failover"
            ),
        }
        self.cpu_time = clock::thread_cpu_time() - began;
    }
}

/// Returns the kernel's counters from `ActiveOpens` to `CurrEstab`, which include IPv6.
fn tcp_counters() -> Option<String> {
    let mut lines = BufReader::new(std::fs::File::open("/proc/net/snmp").ok()?)
        .lines()
        .map_while(Result::ok);
    lines.find(|line| line.starts_with("Tcp:"))?;
    Some(lines.next()?.split_inclusive(' ').skip(5).take(5).collect())
}

fn addresses(group: &Watched) -> impl Iterator<Item = IpAddr> {
    group
        .config
        .addresses
        .iter()
        .map(|address| address.net.ip())
}

/// The connections that peers know about, assuming no packet loss.
#[derive(Default)]
struct AnnouncedConnections {
    known: BTreeSet<Connection>,
    /// Index of the range to announce first.
    next: usize,
}

impl AnnouncedConnections {
    /// Selects the ranges to announce. Closed connections are withdrawn lazily, because resetting them is harmless.
    fn updates(&mut self, found: BTreeSet<Connection>) -> Vec<ConnectionRange> {
        if found.is_empty() && self.known.is_empty() {
            return Vec::new();
        }

        let found: Vec<Connection> = found.into_iter().take(MAX_CONNECTIONS).collect();
        let all = split_into_ranges(&found);
        let mut again = all.len().div_ceil(REPEAT_SCANS);
        let first = self.next % all.len();

        let mut updates = Vec::new();
        for n in 0..all.len() {
            let range = &all[(first + n) % all.len()];
            if n < again
                || range
                    .connections
                    .iter()
                    .any(|connection| !self.known.contains(connection))
            {
                updates.push(range.clone());
            }
            if updates.len() == BURST {
                again = n + 1;
                break;
            }
        }

        self.next = first + again;
        let announced: BTreeSet<Connection> = updates
            .iter()
            .flat_map(|range| &range.connections)
            .copied()
            .collect();
        self.known = found
            .into_iter()
            .filter(|one| self.known.contains(one) || announced.contains(one))
            .collect();
        updates
    }
}

/// The connections that the primary has announced to this node.
#[derive(Default)]
pub struct PeerConnections(BTreeSet<Connection>);

impl PeerConnections {
    pub fn update(&mut self, range: ConnectionRange) {
        let last = if range.is_last {
            None
        } else {
            range.connections.last()
        };
        let within = (
            range.after.map_or(Unbounded, Excluded),
            last.map_or(Unbounded, |last| Included(*last)),
        );
        self.0.retain(|connection| !within.contains(connection));
        self.0.extend(range.connections);
        while self.0.len() > MAX_CONNECTIONS {
            self.0.pop_last();
        }
    }

    pub fn all(&self) -> Vec<Connection> {
        self.0.iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(clients: impl IntoIterator<Item = u16>) -> BTreeSet<Connection> {
        let ends = |port: u16| (([192, 0, 2, 100], 80).into(), ([192, 0, 2, 3], port).into());
        clients.into_iter().map(ends).collect()
    }

    #[test]
    fn finds_a_connection_that_has_replaced_another() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let local = server.local_addr().unwrap();
        let mut scanner = Scanner {
            ips: vec![local.ip()],
            ..Scanner::default()
        };
        for _ in 0..3 {
            let _client = std::net::TcpStream::connect(local).unwrap();
            let (_accepted, remote) = server.accept().unwrap();
            scanner.scan();
            assert!(scanner.counters.is_some() && scanner.found.contains(&(local, remote)));
        }
    }

    #[test]
    fn announces_new_connections_at_once_and_withdraws_closed_ones() {
        let mut announced = AnnouncedConnections::default();
        let mut last_seen = PeerConnections::default();
        let mut scan = |found: &BTreeSet<Connection>, last_seen: &mut PeerConnections| {
            let updates = announced.updates(found.clone());
            updates
                .iter()
                .cloned()
                .for_each(|range| last_seen.update(range));
            updates.len()
        };
        for few in [of([1, 3]), of([2, 3]), of([])] {
            assert_eq!((scan(&few, &mut last_seen), &last_seen.0), (1, &few));
        }
        assert_eq!(scan(&of([]), &mut last_seen), 0);
        let many = of(1..=400);
        assert_eq!((scan(&many, &mut last_seen), &last_seen.0), (8, &many));
        assert_eq!(
            scan(&many, &mut last_seen),
            1,
            "unchanged ranges are announced in rotation"
        );
        let more = of((1..=400).chain([500]));
        assert_eq!((scan(&more, &mut last_seen), &last_seen.0), (2, &more));
        // A receiver that lost its state recovers.
        last_seen = PeerConnections::default();
        assert_eq!(
            (0..REPEAT_SCANS)
                .map(|_| scan(&more, &mut last_seen))
                .sum::<usize>(),
            REPEAT_SCANS
        );
        assert_eq!(last_seen.0, more);
    }

    #[test]
    fn announces_large_sets_in_bounded_bursts() {
        let mut announced = AnnouncedConnections::default();
        let mut last_seen = PeerConnections::default();
        let crowd = of(1..=5000);
        for scan in 1..=5 {
            let updates = announced.updates(crowd.clone());
            assert!(updates.len() <= BURST);
            updates
                .into_iter()
                .for_each(|range| last_seen.update(range));
            assert!(
                last_seen.0.len() >= MAX_CONNECTIONS.min(scan * 800),
                "each scan announces different ranges"
            );
        }
        assert_eq!(last_seen.0, of(1..=4096));
        let one = of([9999]).pop_first().unwrap();
        last_seen.update(ConnectionRange {
            after: last_seen.0.last().copied(),
            is_last: true,
            connections: vec![one],
        });
        assert_eq!(
            last_seen.0.len(),
            MAX_CONNECTIONS,
            "the limit applies to any peer's updates"
        );
    }
}
