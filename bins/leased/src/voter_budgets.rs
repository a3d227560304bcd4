//! Finds the voters that run with another `outage-budget`, from the lease duration in their replies to a renewal.
//!
//! A longer lease delays a takeover. A shorter one binds the successor, which may be unable to renew it in time, even
//! though the primary renews with other voters.

use hotspare_core::{NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// A lease duration that differs from this node's.
struct Difference {
    since: Timestamp,
    last_seen: Timestamp,
    /// The longer of the two durations, within which the next reply is due.
    lifetime: Duration,
    is_longer: bool,
}

/// The voters whose latest reply had another lease duration.
#[derive(Default)]
pub struct VoterBudgets(BTreeMap<NodeId, Difference>);

impl VoterBudgets {
    /// Records the duration that `voter` has `granted` to a node that is configured with `own`.
    pub fn record(&mut self, now: Timestamp, voter: NodeId, granted: Duration, own: Duration) {
        let known = self
            .0
            .remove(&voter)
            .filter(|known| now.longest_since(known.last_seen) < known.lifetime);
        if granted != own {
            let since = known.map_or(now, |known| known.since);
            let difference = Difference {
                since,
                last_seen: now,
                lifetime: granted.max(own),
                is_longer: granted > own,
            };
            self.0.insert(voter, difference);
        }
    }

    /// Returns each voter that has differed for `grace` and still answers, and whether its budget is longer.
    pub fn differing(
        &self,
        now: Timestamp,
        grace: Duration,
    ) -> impl Iterator<Item = (NodeId, bool)> {
        self.0.iter().filter_map(move |(voter, it)| {
            let is_lasting = now.longest_since(it.since) >= grace
                && now.longest_since(it.last_seen) < it.lifetime;
            is_lasting.then_some((*voter, it.is_longer))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(10);
    const OWN: Duration = Duration::from_secs(4);

    fn at(second: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_secs(second))
    }

    #[test]
    fn a_longer_or_shorter_budget_is_reported_while_it_lasts() {
        let voter = NodeId(1);
        for (granted, is_longer) in [(OWN * 2, true), (OWN / 2, false)] {
            let mut budgets = VoterBudgets::default();
            for second in 0..=10 {
                budgets.record(at(second), voter, granted, OWN);
                budgets.record(at(second), NodeId(2), OWN, OWN);
                let expected = Vec::from_iter((second == 10).then_some((voter, is_longer)));
                assert_eq!(
                    budgets.differing(at(second), GRACE).collect::<Vec<_>>(),
                    expected,
                    "at {second} s"
                );
            }
            assert_eq!(
                budgets.differing(at(18), GRACE).count(),
                0,
                "the voter no longer answers"
            );
            budgets.record(at(11), voter, OWN, OWN);
            assert_eq!(
                budgets.differing(at(11), GRACE).count(),
                0,
                "the voter has been updated"
            );
        }
    }
}
