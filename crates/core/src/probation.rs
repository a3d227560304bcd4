//! Decides when a voter that has booted on other hardware may vote again (M5).
//!
//! A voter does not answer a second machine while it hears the original (M1). Uninterrupted answers from all of them
//! therefore show that the original is gone. As in V8, the wait outlasts its replies, and the register may be outdated.

use crate::id::NodeId;
use crate::joining::newest;
use crate::voter::Register;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long all peers must answer.
pub const PROBATION: Duration = Duration::from_secs(70);
/// A longer gap restarts the wait. One packet from the original causes a gap of at least 5 s.
const GAP_MAX: Duration = Duration::from_secs(3);

/// The answers of the peer voters for one group.
#[derive(Default)]
pub struct Probation(BTreeMap<NodeId, Answers>);

struct Answers {
    first: Duration,
    last: Duration,
    register: Register,
}

impl Probation {
    /// Records the answer to a query that was sent at `asked`.
    pub fn record(&mut self, from: NodeId, asked: Duration, register: Register) {
        let earlier = self.0.get(&from).filter(|it| asked <= it.last + GAP_MAX);
        let answers = Answers {
            first: earlier.map_or(asked, |it| it.first),
            last: asked,
            register,
        };
        self.0.insert(from, answers);
    }

    /// Returns the register to vote with, once all `peers` have answered for long enough.
    #[must_use]
    pub fn outcome(&self, now: Duration, peers: &[NodeId], own: Register) -> Option<Register> {
        let is_steady = |it: &&Answers| it.first + PROBATION <= it.last && now <= it.last + GAP_MAX;
        let mut known = vec![own];
        for peer in peers {
            known.push(self.0.get(peer).filter(is_steady)?.register);
        }
        (!peers.is_empty()).then(|| newest(&known))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second in which the probation ends if the second peer answers only when `answers` holds.
    fn end(peers: &[NodeId], answers: fn(u64) -> bool) -> Option<u64> {
        let mut newer = Register::default();
        newer.promised.counter = 7;
        let mut probation = Probation::default();
        (0..300).find(|second| {
            let now = Duration::from_secs(*second);
            probation.record(NodeId(1), now, Register::default());
            if answers(*second) {
                probation.record(NodeId(2), now, newer);
            }
            let outcome = probation.outcome(now, peers, Register::default());
            outcome.inspect(|it| assert_eq!(*it, newer)).is_some()
        })
    }

    #[test]
    fn m5_every_peer_must_answer_without_interruption() {
        let peers = [NodeId(1), NodeId(2)];
        assert_eq!(end(&peers, |_| true), Some(70));
        assert_eq!(end(&peers, |second| second % 2 == 0), Some(70));
        assert_eq!(end(&peers, |second| !(50..55).contains(&second)), Some(125));
        assert_eq!(end(&peers, |second| second % 60 > 4), None);
        assert_eq!(end(&peers, |_| false), None);
        assert_eq!(
            end(&[], |_| true),
            None,
            "nobody vouches for the only voter"
        );
    }
}
