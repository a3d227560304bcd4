//! Decides from evidence whether a standby would take over if the primary died now.
//!
//! A running primary proves little: its renewals use other network paths than the standby's bid, and need no disk. So
//! each voter tests its disk and attaches the result to its replies, and each candidate reports what it receives.

mod forecast;
mod room;

pub use forecast::{CandidateFacts, ClusterFacts, GroupFacts, Loss, Outlook, Readiness};

use crate::id::{NodeId, majority};
use crate::lease::VoterStatus;
use crate::timetable::Timetable;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval at which a voter tests its disk.
pub const DISK_TEST_INTERVAL: Duration = Duration::from_secs(10);

/// What a candidate knows about a voter's ability to record a new primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum VoteEvidence {
    /// The voter has recently completed a synced write in this time.
    Written {
        ms: u32,
    },
    WriteFailed {
        errno: u32,
    },
    /// A synced write has not returned for [`DISK_TEST_INTERVAL`].
    Stalled,
    /// The voter has not answered for one lease, or uses another voter list.
    Unreachable,
    /// The voter answers, but would refuse the candidate's bid, because their configurations differ.
    Refuses,
    /// The candidate holds the lease, and the voter answers but does not renew it. A rebooted voter that has missed a
    /// failover does this until its quarantine ends (V2).
    NotRenewing {
        /// The voter also refuses this candidate, so waiting does not help.
        refuses: bool,
    },
    /// The voter answers, but only after this time, which is too late for a renewal.
    Distant {
        ms: u32,
    },
    /// The voter answers, and the candidate reports no evidence, as for a lock.
    Assumed,
    /// The voter has not completed a synced write yet.
    #[serde(other)]
    Untested,
}

impl VoteEvidence {
    /// Combines a lease client's view of a voter with the disk test in that voter's latest reply.
    #[must_use]
    pub fn of(voter: &VoterStatus, disk: Option<VoteEvidence>) -> VoteEvidence {
        if !voter.answering || voter.refuses {
            Self::Unreachable
        } else if voter.withholds_lease {
            Self::NotRenewing {
                refuses: voter.refuses_bids,
            }
        } else if voter.refuses_bids {
            Self::Refuses
        } else {
            disk.unwrap_or(Self::Untested)
        }
    }

    /// Disqualifies a voter whose replies are late. A holder repeats a renewal after one step, and then ignores the
    /// replies to the previous attempt.
    #[must_use]
    pub fn with_round_trip(self, round_trip: Duration, timetable: Timetable) -> VoteEvidence {
        let ms = round_trip.as_millis().try_into().unwrap_or(u32::MAX);
        if round_trip >= timetable.step() {
            Self::Distant { ms }
        } else {
            self
        }
    }

    /// Returns whether the voter would record a new primary, given the longest acceptable write.
    #[must_use]
    pub fn counts(self, write_limit: Duration) -> bool {
        match self {
            Self::Written { ms } => Duration::from_millis(ms.into()) <= write_limit,
            Self::Assumed => true,
            Self::WriteFailed { .. }
            | Self::Stalled
            | Self::Unreachable
            | Self::Refuses
            | Self::NotRenewing { .. }
            | Self::Distant { .. }
            | Self::Untested => false,
        }
    }
}

/// What a candidate knows about its ability to fence the other voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FenceEvidence {
    Passed,
    Failed,
    /// The configuration allows no proof that a node without power can give.
    NoProof,
    /// The units that run a fence action are inactive or cannot be loaded.
    Inactive,
    /// There is no recent test result.
    #[serde(other)]
    Untested,
}

/// What a candidate has observed of the prerequisites for its takeover. `Node` is an ID or a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence<Node: Ord = NodeId> {
    pub votes: BTreeMap<Node, VoteEvidence>,
    /// Present only in a fence pair.
    pub fence: Option<FenceEvidence>,
}

impl<Node: Ord> Evidence<Node> {
    /// Returns the evidence for a candidate of which only the `voters` that it reaches are known.
    pub fn assumed(voters: impl Iterator<Item = Node>) -> Self {
        Evidence {
            votes: voters.map(|voter| (voter, VoteEvidence::Assumed)).collect(),
            fence: Some(FenceEvidence::Passed),
        }
    }

    /// Converts between node IDs and names.
    pub fn map_nodes<Other: Ord>(&self, convert: impl Fn(&Node) -> Other) -> Evidence<Other> {
        Evidence {
            votes: self
                .votes
                .iter()
                .map(|(node, vote)| (convert(node), *vote))
                .collect(),
            fence: self.fence,
        }
    }

    /// Returns the evidence for `voter`. A voter without any is unreachable.
    pub fn vote(&self, voter: &Node) -> VoteEvidence {
        self.votes
            .get(voter)
            .copied()
            .unwrap_or(VoteEvidence::Unreachable)
    }
}

/// Returns the longest synced write that fits an outage budget.
///
/// A takeover waits for at least five sixths of a lease, which is 0.6 budgets, and then for two writes in sequence. A voter
/// writes one register at a time, so the `groups` that need its disk together share that time.
#[must_use]
pub fn write_limit(outage_budget: Duration, groups: u32) -> Duration {
    outage_budget / 5 / groups.max(1)
}

/// Why an eligible standby would not take over in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The remaining voters are not a majority, whatever their state.
    TooFewVoters,
    /// The standby of a fence pair is not known to be able to fence the other voter.
    Fencing,
    /// There is no majority without some of these voters.
    Voters(Vec<NodeId>),
    /// The takeover would succeed, but these voters would delay it beyond the outage budget.
    SlowVoters(Vec<NodeId>),
    /// Other groups could use up the standby's `room`. It then takes over late, after stopping one of them, or never.
    NoRoom,
    /// The standby would acquire the lease, but reports a fault, so the group may not work there.
    Faulty,
    /// The candidates have promised not to take over without the primary's voter (P3).
    Promise,
}

/// The rules under which a standby acquires the lease.
#[derive(Clone, Copy, Debug)]
struct Quorum<'a> {
    voters: &'a [NodeId],
    /// A fenced voter counts as granting (F3).
    fence_pair: bool,
    /// An operator's confirmation counts as that vote (P2).
    manual_pair: bool,
    outage_budget: Duration,
    /// The number of groups that write to the voters at the same time; at least one.
    writers: u32,
}

impl Quorum<'_> {
    /// Checks that an eligible standby with this `evidence` would acquire the lease without the `lost` nodes. Returns
    /// the most fundamental obstacle.
    fn assess_takeover(&self, lost: &[NodeId], evidence: &Evidence) -> Result<(), Obstacle> {
        let remaining: Vec<&NodeId> = self
            .voters
            .iter()
            .filter(|voter| !lost.contains(voter))
            .collect();
        let fences = self.fence_pair && remaining.len() == 1;
        let needed = if fences || (self.manual_pair && remaining.len() == 1) {
            1
        } else {
            majority(self.voters.len())
        };
        let spare = remaining
            .len()
            .checked_sub(needed)
            .ok_or(Obstacle::TooFewVoters)?;
        let require = |limit: Duration| {
            let failing = remaining
                .iter()
                .copied()
                .filter(|voter| !evidence.vote(voter).counts(limit));
            let failing: Vec<NodeId> = failing.copied().collect();
            if failing.len() > spare {
                Err(failing)
            } else {
                Ok(())
            }
        };
        // A bid is abandoned if its accept takes three quarters of a lease.
        require(self.outage_budget * 2 / 3 / self.writers).map_err(Obstacle::Voters)?;
        if fences && evidence.fence != Some(FenceEvidence::Passed) {
            return Err(Obstacle::Fencing);
        }
        require(write_limit(self.outage_budget, self.writers)).map_err(Obstacle::SlowVoters)
    }
}
