//! I1: at most one value is ever chosen for an epoch, and values are chosen in the order of their epochs (CASPaxos,
//! Rystsov 2018). Holds whatever the clocks do.

use crate::cluster::id;
use hotspare_core::{Ballot, InSyncSet, LeaseRecord, NodeId, majority};
use std::collections::{BTreeMap, BTreeSet};

/// The history of accepted and chosen values.
#[derive(Debug, Default)]
pub struct Ledger {
    accepted: BTreeMap<Ballot, (LeaseRecord, BTreeSet<usize>)>,
    chosen: BTreeMap<Ballot, LeaseRecord>,
    /// When each was chosen, in real time.
    when: Vec<(u64, InSyncSet)>,
}

impl Ledger {
    /// Records that `voter` reported accepting `value` under `ballot`, in a vote among `list`.
    pub fn note(
        &mut self,
        (voter, now): (usize, u64),
        ballot: Ballot,
        value: LeaseRecord,
        list: &[NodeId],
    ) {
        let (known, voters) = self
            .accepted
            .entry(ballot)
            .or_insert_with(|| (value, BTreeSet::new()));
        assert!(
            *known == value,
            "chosen_once: {ballot:?} carries {known:?} and {value:?}"
        );
        voters.insert(voter);
        let votes = voters
            .iter()
            .filter(|voter| list.contains(&id(**voter)))
            .count();
        if votes >= majority(list.len()) && self.chosen.insert(ballot, value).is_none() {
            self.when.push((now, value.copies));
            self.check();
        }
    }

    fn check(&self) {
        for ((one_ballot, one), (other_ballot, other)) in
            self.chosen.iter().zip(self.chosen.iter().skip(1))
        {
            let later = other.is_same_term(one) && other.copies.rev > one.copies.rev;
            let follows = one == other || other.epoch > one.epoch || later;
            assert!(
                follows,
                "chosen_once: {one:?} ({one_ballot:?}), then {other:?} ({other_ballot:?})"
            );
        }
    }

    /// Whether the lease term of `value` has been chosen, under one ballot: a majority put together from two is none.
    #[must_use]
    pub fn is_chosen(&self, value: LeaseRecord) -> bool {
        self.chosen
            .values()
            .any(|chosen| chosen.is_same_term(&value))
    }

    /// Returns the in-sync sets that were current at any time after `since`.
    pub fn copies_since(&self, since: u64) -> impl Iterator<Item = &InSyncSet> {
        let last_before = self
            .when
            .iter()
            .rposition(|(when, _)| *when < since)
            .unwrap_or(0);
        self.when[last_before..].iter().map(|(_, copies)| copies)
    }

    /// Checks that a held value was chosen.
    pub fn check_holds(&self, value: LeaseRecord) {
        assert!(
            self.is_chosen(value),
            "chosen_once: {value:?} is held and was not chosen"
        );
    }

    /// The value chosen under the highest ballot.
    #[must_use]
    pub fn newest(&self) -> Option<LeaseRecord> {
        self.chosen.values().next_back().copied()
    }
}
