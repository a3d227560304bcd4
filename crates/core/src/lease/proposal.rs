//! One Paxos ballot: collects promises, then proposes a value.

use crate::ballot::{Ballot, LeaseRecord};
use crate::fault::{Fault, is_disabled};
use crate::id::NodeId;
use crate::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Counts votes (F3). Only one voter of a fence pair ever votes for both, so its reply intersects every earlier
/// majority.
pub(super) fn votes(answers: usize, credit: bool) -> usize {
    if answers == 1 && credit { 2 } else { answers }
}

/// The sets of voters whose replies complete a phase.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quorum {
    pub majority: usize,
    /// A majority counts only with this voter (P3).
    pub required: Option<NodeId>,
    /// This voter suffices (P1).
    pub solo: Option<NodeId>,
}

impl Quorum {
    /// Returns whether `replies`, which count as `votes`, complete the phase whose promise `fault` disables.
    fn is_met<T>(self, replies: &BTreeMap<NodeId, T>, votes: usize, fault: Fault) -> bool {
        let has_replied = |voter: NodeId| replies.contains_key(&voter);
        let keeps_promise = self.required.is_none_or(has_replied) || is_disabled(fault);
        self.solo.is_some_and(has_replied) || (votes >= self.majority && keeps_promise)
    }
}

/// One Paxos round that changes a group's lease record.
#[derive(Clone, Debug)]
pub(super) struct Proposal {
    pub ballot: Ballot,
    promises: BTreeMap<NodeId, Option<(Ballot, LeaseRecord)>>,
    refused: BTreeSet<NodeId>,
    /// The last promise counts for two (F3).
    credit: bool,
    pub accept: Option<AcceptPhase>,
    pub next_send: Timestamp,
    pub began: Timestamp,
}

/// Phase 2. The value of a ballot never changes once it was sent.
#[derive(Clone, Debug)]
pub(super) struct AcceptPhase {
    pub value: LeaseRecord,
    pub first_sent: Timestamp,
    pub acks: BTreeMap<NodeId, Duration>,
}

impl Proposal {
    pub fn new(ballot: Ballot, now: Timestamp) -> Proposal {
        let (promises, refused) = (BTreeMap::new(), BTreeSet::new());
        Proposal {
            ballot,
            promises,
            refused,
            credit: false,
            accept: None,
            next_send: now,
            began: now,
        }
    }

    pub fn on_promise(
        &mut self,
        from: NodeId,
        accepted: Option<(Ballot, LeaseRecord)>,
        credit: bool,
    ) {
        self.credit = credit;
        self.refused.remove(&from);
        self.promises.insert(from, accepted);
    }

    /// Records a final refusal and returns whether a majority has become impossible.
    pub fn on_refused(&mut self, from: NodeId, voters: usize, majority: usize) -> bool {
        self.refused.insert(from);
        voters.saturating_sub(self.refused.len()) < majority
    }

    /// Returns whether a voter will never promise this ballot.
    pub fn is_outbid(&self) -> bool {
        self.accept.is_none() && !self.refused.is_empty()
    }

    /// Returns whether the promises are older than one lease (H10). Register recovery relies on this limit (V8).
    pub fn is_stale(&self, now: Timestamp, lease: Duration) -> bool {
        self.accept.is_none()
            && now.any_past(self.began.plus(lease))
            && !is_disabled(Fault::PromisesCountForEver)
    }

    /// The value to build on, once a majority promised in time: the one accepted under the highest ballot.
    pub fn promised_by(
        &self,
        quorum: Quorum,
        now: Timestamp,
        lease: Duration,
    ) -> Option<Option<LeaseRecord>> {
        let votes = votes(self.promises.len(), self.credit);
        if !quorum.is_met(&self.promises, votes, Fault::PromiseIgnoredInPrepare)
            || self.is_stale(now, lease)
        {
            return None;
        }
        Some(self.newest().map(|(_, value)| value))
    }

    /// Returns the promised value with the highest ballot.
    pub fn newest(&self) -> Option<(Ballot, LeaseRecord)> {
        let newest = if is_disabled(Fault::OldestValueWins) {
            self.promises
                .values()
                .flatten()
                .min_by_key(|(ballot, _)| *ballot)
        } else {
            self.promises
                .values()
                .flatten()
                .max_by_key(|(ballot, _)| *ballot)
        };
        newest.copied()
    }

    pub fn propose(&mut self, value: LeaseRecord, now: Timestamp) {
        assert!(self.accept.is_none(), "a ballot carries one value");
        self.accept = Some(AcceptPhase {
            value,
            first_sent: now,
            acks: BTreeMap::new(),
        });
        self.refused.clear();
        self.next_send = now;
    }

    /// Counts an `Accepted`; the shortest lease among the majority once it is complete.
    pub fn on_accepted(
        &mut self,
        from: NodeId,
        lease: Duration,
        credit: bool,
        quorum: Quorum,
    ) -> Option<Duration> {
        let accept = self.accept.as_mut()?;
        let again = accept.acks.insert(from, lease).is_some();
        let twice = usize::from(again && is_disabled(Fault::VotesCountTwice));
        quorum
            .is_met(
                &accept.acks,
                votes(accept.acks.len(), credit) + twice,
                Fault::PromiseIgnoredInAccept,
            )
            .then(|| accept.acks.values().copied().min().expect("not empty"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: Quorum = Quorum {
        majority: 2,
        required: None,
        solo: None,
    };

    #[test]
    fn p3_both_phases_need_the_pinned_voter() {
        let quorum = Quorum {
            required: Some(NodeId(1)),
            ..TWO
        };
        let (now, lease) = (Timestamp::default(), Duration::from_secs(2));
        let mut proposal = Proposal::new(
            Ballot {
                counter: 1,
                node: NodeId(2),
                nonce: 0,
            },
            now,
        );
        for voter in [2, 3, 1] {
            proposal.on_promise(NodeId(voter), None, false);
            assert_eq!(
                proposal.promised_by(quorum, now, lease).is_some(),
                voter == 1
            );
        }
        let incarnation = crate::Incarnation { boot: 1, nonce: 1 };
        proposal.propose(
            LeaseRecord::lease_term(crate::Epoch(1), NodeId(2), incarnation),
            now,
        );
        for voter in [2, 3, 1] {
            assert_eq!(
                proposal
                    .on_accepted(NodeId(voter), lease, false, quorum)
                    .is_some(),
                voter == 1
            );
        }
    }

    #[cfg(feature = "faults")]
    #[test]
    fn each_seeded_fault_fails_its_test() {
        for fault in [
            Fault::PromiseIgnoredInPrepare,
            Fault::PromiseIgnoredInAccept,
        ] {
            crate::fault::disable_rule(Some(fault));
            let result = std::panic::catch_unwind(p3_both_phases_need_the_pinned_voter);
            crate::fault::disable_rule(None);
            assert!(result.is_err(), "{fault:?} has no effect");
        }
    }

    #[test]
    fn a_ballot_is_hopeless_when_no_majority_is_left() {
        let ballot = Ballot {
            counter: 1,
            node: NodeId(1),
            nonce: 0,
        };
        let mut proposal = Proposal::new(ballot, Timestamp::default());
        assert!(!proposal.on_refused(NodeId(2), 5, 3));
        assert!(
            !proposal.on_refused(NodeId(3), 5, 3),
            "three of five are left"
        );
        proposal.on_promise(NodeId(3), None, false);
        assert!(
            !proposal.on_refused(NodeId(4), 5, 3),
            "one has thought better of it"
        );
        assert!(proposal.on_refused(NodeId(5), 5, 3));
        let mut three = Proposal::new(ballot, Timestamp::default());
        assert!(!three.on_refused(NodeId(2), 3, 2));
        assert!(three.on_refused(NodeId(3), 3, 2));
    }

    #[test]
    fn adopts_newest_value_and_shortest_lease_of_a_majority() {
        let incarnation_id = crate::Incarnation { boot: 1, nonce: 1 };
        let value = |epoch| LeaseRecord::lease_term(crate::Epoch(epoch), NodeId(1), incarnation_id);
        let ballot = |counter| Ballot {
            counter,
            node: NodeId(1),
            nonce: 0,
        };
        let (now, lease) = (Timestamp::default(), Duration::from_secs(2));
        let mut proposal = Proposal::new(ballot(9), now);
        proposal.on_promise(NodeId(2), Some((ballot(3), value(5))), false);
        assert_eq!(proposal.promised_by(TWO, now, lease), None);
        proposal.on_promise(NodeId(3), Some((ballot(4), value(2))), false);
        assert_eq!(
            proposal.promised_by(TWO, now, lease),
            Some(Some(value(2))),
            "by ballot, not by epoch"
        );
        assert_eq!(
            proposal.on_accepted(NodeId(2), lease, false, TWO),
            None,
            "nothing was proposed"
        );
        proposal.propose(value(6), now);
        assert_eq!(proposal.on_accepted(NodeId(2), lease, false, TWO), None);
        assert_eq!(
            proposal.on_accepted(NodeId(2), lease, false, TWO),
            None,
            "twice is once"
        );
        assert_eq!(
            proposal.on_accepted(NodeId(3), lease / 2, false, TWO),
            Some(lease / 2)
        );
    }

    #[test]
    fn promises_count_for_one_lease() {
        let (lease, began) = (Duration::from_secs(2), Timestamp::default());
        let ballot = Ballot {
            counter: 1,
            node: NodeId(1),
            nonce: 0,
        };
        let mut proposal = Proposal::new(ballot, began);
        proposal.on_promise(NodeId(2), None, false);
        let late = began.plus(lease * 2);
        proposal.on_promise(NodeId(3), None, false);
        assert_eq!(
            proposal.promised_by(TWO, began.plus(lease / 2), lease),
            Some(None)
        );
        assert_eq!(
            proposal.promised_by(TWO, late, lease),
            None,
            "H10: one of the two may have lost its register since"
        );
        assert!(proposal.is_stale(late, lease));
    }
}
