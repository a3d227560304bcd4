//! Tracks TCP connections to a group's addresses. The primary announces them to the other candidates every second, so
//! that `vip-claim` can reset them after a failover.

use crate::bus::SystemdEvent;
use hotspare_config::{Config, Group};
use hotspare_core::GroupId;
use hotspare_daemon::clock;
use hotspare_wire::connections::stretches;
use hotspare_wire::{Connection, Stretch};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// Minimum scan interval. A scan takes about 2 ms plus 1 ms per thousand connections; the interval grows to keep
/// scanning below 1 % of a CPU.
const LOOK: Duration = Duration::from_secs(1);
const SHARE: u32 = 100;
/// Maximum number of connections announced per group.
const MOST: usize = 4096;
/// Maximum number of datagrams per candidate and scan.
const BURST: usize = 16;
/// Everything is announced again within this many scans, to recover from packet loss and restarts.
const AGAIN: usize = 10;

const UNTOLD: &str = "clients that wait for an answer when this node dies will not be told";

type News = tokio::sync::mpsc::Sender<(GroupId, SystemdEvent)>;

/// Handle to the thread that scans connections.
pub struct Looker {
    led: BTreeSet<GroupId>,
    tell: Sender<BTreeSet<GroupId>>,
}

impl Looker {
    /// Starts the scanning thread, which exits with the main loop.
    pub fn start(config: &Config, me: &str, news: News) -> Looker {
        let ips = |group: &Group| group.addresses.iter().map(|address| address.net.ip()).collect();
        let groups = config.groups_of(me).filter(|group| !group.addresses.is_empty() && group.candidates.len() > 1);
        let groups = groups.map(|group| (group.id, ips(group))).collect();
        let (tell, led) = channel();
        let mut looks = Looks { groups, told: BTreeMap::new(), news, failed: false };
        let thread = std::thread::Builder::new().name("connections".into()).spawn(move || looks.go_on(&led));
        if let Err(error) = thread {
            tracing::warn!("no thread to look for connections: {error}; {UNTOLD}");
        }
        Looker { led: BTreeSet::new(), tell }
    }

    /// Sets the groups to scan. Groups that are handing over are excluded: if the network has failed, their clients may
    /// not notice connections that close during the stop.
    pub fn mind(&mut self, led: BTreeSet<GroupId>) {
        if led != self.led {
            self.led.clone_from(&led);
            let _ = self.tell.send(led); // there may be no thread
        }
    }
}

struct Looks {
    groups: BTreeMap<GroupId, Vec<IpAddr>>,
    /// Announcement state of the groups that are primary here.
    told: BTreeMap<GroupId, Told>,
    news: News,
    failed: bool,
}

impl Looks {
    fn go_on(&mut self, led: &Receiver<BTreeSet<GroupId>>) {
        let mut pause = LOOK;
        loop {
            let change = if self.told.is_empty() { led.recv().map_err(Into::into) } else { led.recv_timeout(pause) };
            match change {
                Ok(led) => {
                    self.told.retain(|group, _| led.contains(group));
                    for group in led.into_iter().filter(|group| self.groups.contains_key(group)) {
                        self.told.entry(group).or_default();
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    let began = clock::busy();
                    self.look();
                    pause = LOOK.max((clock::busy() - began) * SHARE);
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn look(&mut self) {
        let ips: Vec<IpAddr> = self.told.keys().flat_map(|group| &self.groups[group]).copied().collect();
        let found = match hotspare_address::connections(&ips) {
            Ok(found) => found,
            Err(error) => {
                if !std::mem::replace(&mut self.failed, true) {
                    tracing::warn!("cannot look for connections: {error}; {UNTOLD}");
                }
                return;
            }
        };
        for (group, told) in &mut self.told {
            let its_own = |(local, _): &&Connection| self.groups[group].contains(&local.ip());
            let news = told.news(found.iter().filter(its_own).copied().collect());
            if !news.is_empty() {
                let _ = self.news.blocking_send((*group, SystemdEvent::Connections(news)));
            }
        }
    }
}

/// The connections that peers know about, assuming no packet loss.
#[derive(Default)]
struct Told {
    known: BTreeSet<Connection>,
    /// Index of the range to announce first.
    next: usize,
}

impl Told {
    /// Selects the ranges to announce. Closed connections are withdrawn lazily, because resetting them is harmless.
    fn news(&mut self, found: BTreeSet<Connection>) -> Vec<Stretch> {
        let found: Vec<Connection> = found.into_iter().take(MOST).collect();
        let all = stretches(&found);
        let mut again = all.len().div_ceil(AGAIN);
        let (first, mut news) = (self.next % all.len(), Vec::new());
        for n in 0..all.len() {
            let stretch = &all[(first + n) % all.len()];
            if n < again || stretch.connections.iter().any(|connection| !self.known.contains(connection)) {
                news.push(stretch.clone());
            }
            if news.len() == BURST {
                again = n + 1;
                break;
            }
        }
        self.next = first + again;
        let told: BTreeSet<Connection> = news.iter().flat_map(|stretch| &stretch.connections).copied().collect();
        self.known = found.into_iter().filter(|one| self.known.contains(one) || told.contains(one)).collect();
        news
    }
}

/// The connections that the primary has announced to this node.
#[derive(Default)]
pub struct Heard(BTreeSet<Connection>);

impl Heard {
    pub fn hear(&mut self, stretch: Stretch) {
        let last = stretch.connections.last().filter(|_| !stretch.is_last);
        let within = (stretch.behind.map_or(Unbounded, Excluded), last.map_or(Unbounded, |last| Included(*last)));
        self.0.retain(|connection| !within.contains(connection));
        self.0.extend(stretch.connections);
        while self.0.len() > MOST {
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
        let (mut told, mut heard) = (Told::default(), Heard::default());
        let mut look = |found: &BTreeSet<Connection>, heard: &mut Heard| {
            let news = told.news(found.clone());
            news.iter().cloned().for_each(|stretch| heard.hear(stretch));
            news.len()
        };
        for few in [of([1, 3]), of([2, 3]), of([])] {
            assert_eq!((look(&few, &mut heard), &heard.0), (1, &few));
        }
        let many = of(1..=400);
        assert_eq!((look(&many, &mut heard), &heard.0), (8, &many));
        assert_eq!(look(&many, &mut heard), 1, "stretches without news are told in turns");
        let more = of((1..=400).chain([500]));
        assert_eq!((look(&more, &mut heard), &heard.0), (2, &more));
        // A receiver that lost its state recovers.
        heard = Heard::default();
        assert_eq!((0..AGAIN).map(|_| look(&more, &mut heard)).sum::<usize>(), AGAIN);
        assert_eq!(heard.0, more);
    }

    #[test]
    fn announces_large_sets_in_bounded_bursts() {
        let (mut told, mut heard) = (Told::default(), Heard::default());
        let crowd = of(1..=5000);
        for look in 1..=5 {
            let news = told.news(crowd.clone());
            assert!(news.len() <= BURST);
            news.into_iter().for_each(|stretch| heard.hear(stretch));
            assert!(heard.0.len() >= MOST.min(look * 800), "each look tells others");
        }
        assert_eq!(heard.0, of(1..=4096));
        let one = of([9999]).pop_first().unwrap();
        heard.hear(Stretch { behind: heard.0.last().copied(), is_last: true, connections: vec![one] });
        assert_eq!(heard.0.len(), MOST, "whatever anybody tells");
    }
}
