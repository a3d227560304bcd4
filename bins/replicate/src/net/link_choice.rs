//! Decides when replication moves to another link, from the heartbeat daemon's measurements.
//!
//! A link with too little bandwidth looks bad only while it carries the replication. The cost of a link is therefore
//! remembered after leaving it, so that two equally bad links are each tried once instead of in turns.

use hotspare_core::heartbeat::Health;
use hotspare_local::status::links::{LinkQuality, LinkStatus};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the cost of a link is remembered. Replication then returns to it if it is listed earlier.
pub const MEMORY: Duration = Duration::from_secs(3600);
/// A link that carries this much is busy, not bad, whatever that does to the heartbeats.
const BUSY_BYTES_PER_SECOND: u64 = 25_000_000;
/// How long the measurements of a busy link take to recover.
const BUSY_AFTERMATH: Duration = Duration::from_secs(30);
/// The average delay that one percent of loss causes, with TCP's minimum retransmission timeout of 200 ms.
const LOSS_COST_USEC: u64 = 2000;

/// The history of the links to one peer.
#[derive(Default)]
pub struct LinkChooser {
    /// When each link was left, and its cost then.
    left: BTreeMap<String, (Duration, u64)>,
    busy_until: Duration,
}

fn cost(quality: LinkQuality) -> u64 {
    quality.round_trip_usec.unwrap_or(0) + quality.loss_percent.unwrap_or(0) * LOSS_COST_USEC
}

fn is_good(link: &LinkStatus) -> bool {
    // The raw loss shows a shared fault before this link is declared lossy as well.
    let works = link.state == Health::Alive && link.hears_us && link.loss_percent <= 1;
    works && link.quality.is_some_and(|quality| quality.problem().is_none())
}

impl LinkChooser {
    /// Records one second of traffic, and returns whether it rules out a move.
    pub fn is_busy(&mut self, now: Duration, bytes: u64) -> bool {
        if bytes >= BUSY_BYTES_PER_SECOND {
            self.busy_until = now + BUSY_AFTERMATH;
        }
        now < self.busy_until
    }

    /// Returns the index of the link to move to. `links` are in the order of the configuration.
    pub fn choose(&self, now: Duration, current: usize, links: &[LinkStatus]) -> Option<usize> {
        let quality = links[current].quality?;
        let is_bad = quality.problem().is_some();
        let is_better = |index: &usize| match self.left.get(&links[*index].link) {
            None => is_bad,
            Some((at, _)) if now >= *at + MEMORY => is_bad || *index < current,
            Some((_, then)) if *index < current => is_bad && *then <= cost(quality) * 2,
            Some((_, then)) => is_bad && *then < cost(quality) / 4,
        };
        (0..links.len()).filter(|index| *index != current && is_good(&links[*index])).find(is_better)
    }

    /// Records the links that a reconnect has passed over, so that replication returns to them too.
    pub fn record_skipped(&mut self, now: Duration, links: &[LinkStatus]) {
        for link in links {
            self.left.entry(link.link.clone()).or_insert((now, 0));
        }
    }

    pub fn record_move(&mut self, now: Duration, from: &LinkStatus) {
        self.left.insert(from.link.clone(), (now, from.quality.map_or(0, cost)));
    }

    /// Records that a link carries heartbeats but accepts no connection, as behind a firewall.
    pub fn record_failure(&mut self, now: Duration, link: &LinkStatus) {
        self.left.insert(link.link.clone(), (now, u64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: LinkQuality = LinkQuality { loss_percent: None, round_trip_usec: Some(200), slow: false };
    const LOSSY: LinkQuality = LinkQuality { loss_percent: Some(20), ..GOOD };

    fn slow(milliseconds: u64) -> LinkQuality {
        LinkQuality { round_trip_usec: Some(milliseconds * 1000), slow: true, ..GOOD }
    }

    fn links(qualities: [LinkQuality; 2]) -> [LinkStatus; 2] {
        [0, 1].map(|index| {
            let link =
                serde_json::json!({"peer": "beta", "link": index.to_string(), "state": "alive", "hears_us": true});
            LinkStatus { quality: Some(qualities[index]), ..serde_json::from_value(link).unwrap() }
        })
    }

    /// Returns the moves within `minutes`, for links that have these qualities only while they are in use.
    fn moves(in_use: [LinkQuality; 2], minutes: u64) -> Vec<usize> {
        let mut chooser = LinkChooser::default();
        let mut moves = Vec::new();
        for now in (0..minutes).map(|minute| Duration::from_secs(minute * 60)) {
            let current = moves.last().copied().unwrap_or(0);
            let links = links([0, 1].map(|index| if index == current { in_use[index] } else { GOOD }));
            if let Some(next) = chooser.choose(now, current, &links) {
                chooser.record_move(now, &links[current]);
                moves.push(next);
            }
        }
        moves
    }

    #[test]
    fn replication_settles_on_the_better_link() {
        assert!(moves([GOOD, GOOD], 200).is_empty());
        assert_eq!(moves([LOSSY, GOOD], 59), [1]);
        assert_eq!(moves([slow(500), slow(20)], 59), [1]);
        assert_eq!(moves([slow(50), slow(40)], 59), [1, 0]);
        assert_eq!(moves([slow(50), GOOD], 119), [1, 0, 1], "the first link is tried again after an hour");
    }

    #[test]
    fn no_move_without_a_link_that_is_known_to_work() {
        let mut chooser = LinkChooser::default();
        let faults: [fn(&mut LinkStatus); 5] = [
            |link| link.quality = Some(LOSSY),
            |link| link.quality = None,
            |link| link.loss_percent = 5,
            |link| link.hears_us = false,
            |link| link.state = Health::Late,
        ];
        for fault in faults {
            let mut links = links([LOSSY, GOOD]);
            fault(&mut links[1]);
            assert_eq!(chooser.choose(Duration::ZERO, 0, &links), None);
        }
        let links = links([LOSSY, GOOD]);
        chooser.record_failure(Duration::ZERO, &links[1]);
        assert_eq!([MEMORY / 2, MEMORY].map(|now| chooser.choose(now, 0, &links)), [None, Some(1)]);
    }

    #[test]
    fn replication_returns_to_a_link_that_a_reconnect_skipped() {
        let mut chooser = LinkChooser::default();
        let links = links([GOOD, GOOD]);
        let choices = [Duration::ZERO, MEMORY / 2, MEMORY].map(|now| {
            chooser.record_skipped(now, &links[..1]);
            chooser.choose(now, 1, &links)
        });
        assert_eq!(choices, [None, None, Some(0)]);
    }

    #[test]
    fn a_saturated_fast_link_is_busy() {
        let mut chooser = LinkChooser::default();
        let traffic = [(0, 1_000_000), (1, 110_000_000), (20, 4096), (40, 4096)];
        let busy = traffic.map(|(seconds, bytes)| chooser.is_busy(Duration::from_secs(seconds), bytes));
        assert_eq!(busy, [false, true, true, false]);
    }
}
