//! Measures the round trip to each voter, with timestamps that accompany ordinary requests.

use hotspare_core::NodeId;
use hotspare_wire::Frame;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// The median of this many samples counts, so that a busy moment raises no alarm.
const SAMPLES: usize = 15;

#[derive(Default)]
struct VoterPath {
    next_request: Duration,
    last_reply: Duration,
    samples: VecDeque<Duration>,
    median: Duration,
}

/// The recent round trips to each voter. All times are on the boot clock.
#[derive(Default)]
pub struct RoundTrips(BTreeMap<NodeId, VoterPath>);

impl RoundTrips {
    /// Returns the frame to add to a datagram for `voter`, if one is due.
    pub fn request(&mut self, now: Duration, voter: NodeId) -> Option<Frame> {
        let path = self.0.entry(voter).or_default();
        (now >= path.next_request).then(|| {
            path.next_request = now + MIN_INTERVAL;
            Frame::echo(now)
        })
    }

    /// Records the reply to a request. Samples do not overlap, so that the backlog of one stall counts once.
    pub fn record(&mut self, now: Duration, voter: NodeId, sent: Duration) {
        let Some(path) = self
            .0
            .get_mut(&voter)
            .filter(|path| (path.last_reply..=now).contains(&sent))
        else {
            return;
        };
        path.last_reply = now;
        path.samples.push_front(now - sent);
        path.samples.resize(SAMPLES, Duration::ZERO);
        path.median = *Vec::from(path.samples.clone())
            .select_nth_unstable(SAMPLES / 2)
            .1;
    }

    /// Returns the typical round trip, which is zero until half of the samples exist.
    pub fn median(&self, voter: NodeId) -> Duration {
        self.0
            .get(&voter)
            .map_or(Duration::ZERO, |path| path.median)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_delay_counts() {
        let voter = NodeId(1);
        let delay = Duration::from_millis(200);
        let mut trips = RoundTrips::default();
        for sent in (0..20).map(Duration::from_secs) {
            assert!(trips.request(sent, voter).is_some() && trips.request(sent, voter).is_none());
            trips.record(Duration::from_secs(20), voter, sent);
        }
        for sent in (21..28).map(Duration::from_secs) {
            assert_eq!(trips.median(voter), Duration::ZERO);
            trips.record(sent + delay, voter, sent);
        }
        assert_eq!(trips.median(voter), delay);
    }
}
