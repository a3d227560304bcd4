//! Decides when replication moves to another link, from the heartbeat daemon's measurements.
//!
//! A link with too little bandwidth looks bad only while it carries the replication. The cost of a link is therefore
//! remembered after leaving it, so that two equally bad links are each tried once instead of in turns.

use hotspare_core::heartbeat::Health;
use hotspare_ipc::status::links::{LinkQuality, LinkStatus};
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
/// After a move, the new link is on trial for this many seconds with traffic.
const TRIAL_SECONDS: u32 = 30;

/// The history of the links to one peer.
#[derive(Default)]
pub struct LinkChooser {
    /// When each link was left, and its cost then.
    left: BTreeMap<String, (Duration, u64)>,
    busy_until: Duration,
    /// The seconds with traffic that remain of the current link's trial.
    trial_left: u32,
}

fn cost(quality: LinkQuality) -> u64 {
    quality.round_trip_usec.unwrap_or(0) + quality.loss_percent.unwrap_or(0) * LOSS_COST_USEC
}

fn is_good(link: &LinkStatus) -> bool {
    // The raw loss shows a shared fault before this link is declared lossy as well.
    let works = link.state == Health::Alive && link.hears_us && link.loss_percent <= 1;
    works
        && link
            .quality
            .is_some_and(|quality| quality.problem().is_none())
}

impl LinkChooser {
    /// Records one second of traffic, and returns whether it rules out a move.
    pub fn is_busy(&mut self, now: Duration, bytes: u64) -> bool {
        self.trial_left = self.trial_left.saturating_sub(1);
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
        (0..links.len())
            .filter(|index| *index != current && is_good(&links[*index]))
            .find(is_better)
    }

    /// Records the links that a reconnect has passed over, so that replication returns to them too.
    pub fn record_skipped(&mut self, now: Duration, links: &[LinkStatus]) {
        for link in links {
            self.left.entry(link.link.clone()).or_insert((now, 0));
        }
    }

    pub fn record_move(&mut self, now: Duration, from: &LinkStatus) {
        self.left
            .insert(from.link.clone(), (now, from.quality.map_or(0, cost)));
        self.trial_left = TRIAL_SECONDS;
    }

    /// Records that the connection over `link` has closed. A link that fails its trial is avoided even if the others
    /// are bad, because heartbeats do not show every fault, such as a path that drops large packets.
    pub fn record_disconnect(&mut self, now: Duration, link: String) {
        let is_on_trial = std::mem::take(&mut self.trial_left) > 0;
        self.left
            .insert(link, (now, if is_on_trial { u64::MAX } else { 0 }));
    }

    /// Records that a link carries heartbeats but accepts no connection, as behind a firewall.
    pub fn record_failure(&mut self, now: Duration, link: &LinkStatus) {
        self.left.insert(link.link.clone(), (now, u64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: LinkQuality = LinkQuality {
        loss_percent: None,
        round_trip_usec: Some(200),
        slow: false,
    };
    const LOSSY: LinkQuality = LinkQuality {
        loss_percent: Some(20),
        ..GOOD
    };

    fn slow(milliseconds: u64) -> LinkQuality {
        LinkQuality {
            round_trip_usec: Some(milliseconds * 1000),
            slow: true,
            ..GOOD
        }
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
            let links = links([0, 1].map(|index| {
                if index == current {
                    in_use[index]
                } else {
                    GOOD
                }
            }));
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
        assert_eq!(
            moves([slow(50), GOOD], 119),
            [1, 0, 1],
            "the first link is tried again after an hour"
        );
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
        assert_eq!(
            [MEMORY / 2, MEMORY].map(|now| chooser.choose(now, 0, &links)),
            [None, Some(1)]
        );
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
    fn a_link_that_breaks_the_connection_is_tried_once_an_hour() {
        // The broken link is either listed first, or the alternative to a lossy one.
        for (qualities, working, broken) in [([GOOD, GOOD], 1, 0), ([LOSSY, GOOD], 0, 1)] {
            let links = links(qualities);
            let mut chooser = LinkChooser::default();
            chooser.record_disconnect(Duration::ZERO, links[broken].link.clone());
            let mut moves = Vec::new();
            for minute in 60..180 {
                let now = Duration::from_secs(minute * 60);
                chooser.record_skipped(now, &links[..working]);
                if let Some(next) = chooser.choose(now, working, &links) {
                    chooser.record_move(now, &links[working]);
                    chooser.record_disconnect(now, links[next].link.clone());
                    moves.push((minute, next));
                }
            }
            assert_eq!(moves, [(60, broken), (120, broken)]);
        }
    }

    #[test]
    fn a_disconnect_after_the_trial_does_not_keep_replication_on_a_bad_link() {
        let links = links([LOSSY, GOOD]);
        let mut chooser = LinkChooser::default();
        chooser.record_move(Duration::ZERO, &links[0]);
        for _ in 0..TRIAL_SECONDS {
            assert!(!chooser.is_busy(Duration::ZERO, 4096));
        }
        chooser.record_disconnect(Duration::ZERO, links[1].link.clone());
        assert_eq!(chooser.choose(Duration::ZERO, 0, &links), Some(1));
    }

    #[test]
    fn a_saturated_fast_link_is_busy() {
        let mut chooser = LinkChooser::default();
        let traffic = [(0, 1_000_000), (1, 110_000_000), (20, 4096), (40, 4096)];
        let busy =
            traffic.map(|(seconds, bytes)| chooser.is_busy(Duration::from_secs(seconds), bytes));
        assert_eq!(busy, [false, true, true, false]);
    }
}
