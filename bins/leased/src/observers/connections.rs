//! Tracks TCP connections to a group's addresses. The primary announces them to the other candidates every second, so
//! that `vip-claim` can reset them after a failover.

use super::{Outcome, Watched};
use crate::events::GroupEvent;
use hotspare_core::GroupId;
use hotspare_daemon::clock;
use hotspare_wire::connections::split_into_ranges;
use hotspare_wire::{Connection, ConnectionRange};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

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

const CONSEQUENCE: &str = "client connections will not be reset after a failover";

/// Handle to the thread that scans connections.
pub struct ConnectionTracker {
    primary: BTreeSet<GroupId>,
    sender: Sender<BTreeSet<GroupId>>,
}

impl ConnectionTracker {
    /// Starts the scanning thread, which exits with the main loop.
    pub fn start(mut groups: Vec<Watched>) -> Self {
        groups.retain(|group| {
            !group.config.addresses.is_empty() && group.config.candidates.len() > 1
        });
        let (sender, primary) = channel();
        if let Err(error) = super::spawn_thread("connections", observe(groups, primary)) {
            tracing::warn!("cannot start the connection tracking thread: {error}; {CONSEQUENCE}");
        }
        Self {
            primary: BTreeSet::new(),
            sender,
        }
    }

    /// Sets the groups to scan. Groups that are handing over are excluded: if the network has failed, their clients may
    /// not notice connections that close during the stop.
    pub fn set_groups(&mut self, primary: BTreeSet<GroupId>) {
        if primary != self.primary {
            self.primary.clone_from(&primary);
            let _ = self.sender.send(primary); // there may be no thread
        }
    }
}

/// Lists the client connections of the groups that are primary here, and reports what to announce. It blocks.
async fn observe(groups: Vec<Watched>, changes: Receiver<BTreeSet<GroupId>>) -> Outcome {
    let mut scanner = Scanner::default();
    let mut pause = POLL_INTERVAL;
    loop {
        let change = if scanner.groups.is_empty() {
            changes.recv().map_err(Into::into)
        } else {
            changes.recv_timeout(pause)
        };
        match change {
            Ok(primary) => {
                scanner.announced.retain(|id, _| primary.contains(id));
                scanner.groups.clone_from(&groups);
                scanner
                    .groups
                    .retain(|group| primary.contains(&group.config.id));
            }
            Err(RecvTimeoutError::Timeout) => {
                let began = clock::thread_cpu_time();
                scanner.scan().await?;
                pause = POLL_INTERVAL.max((clock::thread_cpu_time() - began) * SHARE);
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}

/// The groups that are primary here, and what they have announced.
#[derive(Default)]
struct Scanner {
    groups: Vec<Watched>,
    announced: BTreeMap<GroupId, AnnouncedConnections>,
    failed: bool,
}

impl Scanner {
    async fn scan(&mut self) -> Outcome {
        let ips: Vec<IpAddr> = self.groups.iter().flat_map(addresses).collect();
        let found = match hotspare_address::connections(&ips) {
            Ok(found) => found,
            Err(error) => {
                if !std::mem::replace(&mut self.failed, true) {
                    tracing::warn!("cannot list TCP connections: {error}; {CONSEQUENCE}");
                }
                return Ok(());
            }
        };

        for group in &self.groups {
            let own = found
                .iter()
                .filter(|(local, _)| addresses(group).any(|ip| ip == local.ip()))
                .copied()
                .collect();
            let updates = self
                .announced
                .entry(group.config.id)
                .or_default()
                .updates(own);
            if !updates.is_empty() {
                group.report(GroupEvent::Connections(updates)).await?;
            }
        }
        Ok(())
    }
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
        let last = range.connections.last().filter(|_| !range.is_last);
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
