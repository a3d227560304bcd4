//! Changes the in-sync set through the voters, one step at a time (D1 to D4).
//!
//! The volume requests a set with [`super::Input::InSync`] and acknowledges a write once all of [`Lease::ack_set`] have
//! it. Writes wait for a leaving replica until the voters agree, and for a joining one from the request onwards. A
//! failed or undecided change is retried under a higher ballot; sets that may have been chosen count until a newer one
//! is.

use super::hold::Held;
use super::{Command, Lease, Phase, ReplicaState};
use crate::ballot::LeaseRecord;
use crate::copies::{Checkpoint, InSyncSet, NodeSet};
use crate::fault::{Fault, is_disabled};
use crate::id::NodeId;

/// The requested in-sync set and the progress of recording it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RequestedSet {
    /// The set that the volume requested last.
    set: Option<NodeSet>,
    /// The latest checkpoint of the in-sync replicas.
    noted: Checkpoint,
    /// The union of all sets proposed since the last known decision.
    possibly_chosen: NodeSet,
    /// The outcome of a proposal is unknown.
    outcome_unknown: bool,
    /// The recorded value has been read from the voters since startup.
    last_seen: bool,
}

impl Held {
    /// Returns the recorded set. It is unknown after a restart or handover until the voters have been queried.
    fn known(&self) -> Option<InSyncSet> {
        Some(self.lease_term.value.copies).filter(|copies| copies.generation != 0)
    }

    /// Returns whether the recorded set must be read or changed.
    pub(super) fn set_is_due(&self, data: Option<ReplicaState>) -> bool {
        let Some(data) = data else { return false };
        let due = match self.known() {
            Some(copies) => {
                self.wanted.noted > copies.noted()
                    || self
                        .wanted
                        .set
                        .is_some_and(|wanted| wanted != copies.insync)
            }
            None => !self.wanted.last_seen || data.can_start_generation(),
        };
        self.wanted.outcome_unknown || due
    }

    /// Builds the next proposal from `base`, the newest value of a majority. `born` starts a new data generation.
    pub(super) fn next_value(&mut self, base: LeaseRecord, born: Option<InSyncSet>) -> LeaseRecord {
        let born = born.map(|born| InSyncSet {
            rev: base.copies.rev + 1,
            ..born
        });
        let base = LeaseRecord {
            copies: born.unwrap_or(base.copies),
            ..base
        };
        let copies = base.copies.changed(
            self.wanted.set.unwrap_or(base.copies.insync),
            self.wanted.noted,
        );
        self.wanted.outcome_unknown |= copies != self.lease_term.value.copies;
        self.wanted.possibly_chosen = self
            .wanted
            .possibly_chosen
            .union(&copies.insync)
            .union(&base.copies.insync);
        LeaseRecord { copies, ..base }
    }

    /// Records that `value` was chosen, which supersedes all earlier proposals.
    pub(super) fn set_is_chosen(&mut self, value: LeaseRecord) {
        self.lease_term.value = value;
        (
            self.wanted.possibly_chosen,
            self.wanted.outcome_unknown,
            self.wanted.last_seen,
        ) = (value.copies.insync, false, true);
    }
}

impl Lease {
    /// Returns false if `node` is known to be outside the in-sync set, or is being dropped from it (D5).
    #[must_use]
    pub fn has_current_data(&self, node: NodeId) -> bool {
        let leaving = matches!(&self.phase, Phase::Held(held) if held.wanted.set.is_some_and(|set| !set.contains(node)));
        let recorded = self
            .copies()
            .or_else(|| Some(self.newest_accepted()?.copies));
        !leaving && recorded.is_none_or(|copies| copies.is_in_sync(node) || self.is_removed(copies))
    }

    /// Returns whether an operator has removed this data from the group, so that its in-sync set no longer applies.
    fn is_removed(&self, copies: InSyncSet) -> bool {
        self.config.data.is_none()
            && self
                .config
                .abandoned
                .is_some_and(|(removed, _)| removed == copies.generation)
    }

    /// Updates the local replica state of a group with volumes.
    pub(super) fn on_data(&mut self, data: ReplicaState) {
        if self.config.data.is_some() {
            self.config.data = Some(data);
        }
    }

    /// Records the in-sync set that the volume requests.
    pub(super) fn on_in_sync(&mut self, set: NodeSet) {
        let sane = set.contains(self.config.me)
            && set
                .iter()
                .all(|node| self.config.candidates.contains(&node));
        if let (Phase::Held(held), true) = (&mut self.phase, sane && self.config.data.is_some()) {
            held.wanted.set = Some(set);
            held.refresh_not_before = self.now;
        }
    }

    /// Records a checkpoint that every current or proposed member has stored.
    pub(super) fn on_noted(&mut self, noted: Checkpoint) {
        if let (Phase::Held(held), true) = (&mut self.phase, self.config.data.is_some()) {
            held.wanted.noted = held.wanted.noted.max(noted);
            held.refresh_not_before = self.now;
        }
    }

    /// Proposes the value again (H8). [`Lease::is_settled`] then shows whether a quorum can write its registers.
    pub fn record_again(&mut self) {
        if let Phase::Held(held) = &mut self.phase {
            held.wanted.outcome_unknown = true;
            held.refresh_not_before = self.now;
        }
    }

    /// D1: a write is acknowledged when each of these nodes has it. `None`: nothing may be acknowledged here.
    #[must_use]
    pub fn ack_set(&self) -> Option<NodeSet> {
        let Phase::Held(held) = &self.phase else {
            return None;
        };
        let chosen = held.known()?.insync;
        let wanted = held.wanted.set.unwrap_or(chosen);
        if is_disabled(Fault::OnlyChosenCounts) {
            return Some(chosen);
        }
        if is_disabled(Fault::DropsAtOnce) {
            return Some(wanted);
        }
        Some(chosen.union(&wanted).union(&held.wanted.possibly_chosen))
    }

    /// Returns the recorded in-sync set, if this node holds the lease and knows it.
    #[must_use]
    pub fn copies(&self) -> Option<InSyncSet> {
        let Phase::Held(held) = &self.phase else {
            return None;
        };
        held.known()
    }

    /// U4: returns whether the last requested set and checkpoint are recorded, and no other proposal can still be
    /// chosen.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        let Phase::Held(held) = &self.phase else {
            return false;
        };
        let Some(chosen) = held.known() else {
            return false;
        };
        let open = held.wanted.outcome_unknown && !is_disabled(Fault::UnsettledIsRecorded);
        !open
            && held.wanted.set.is_none_or(|set| set == chosen.insync)
            && held.wanted.noted <= chosen.noted()
    }

    /// Returns the newest value that the voters have reported. Recent replies from a majority supersede older ones,
    /// because a dead voter's last value may never have been chosen (D9).
    pub(super) fn newest_accepted(&self) -> Option<LeaseRecord> {
        let only_recent = self.knows_recorded_value() && !is_disabled(Fault::DeadVoterCounts);
        let views = self
            .voters
            .values()
            .filter(|view| !only_recent || self.has_reported_recently(view));
        let last_seen = views.filter_map(|view| view.accepted.as_ref());
        last_seen
            .max_by_key(|(ballot, _)| *ballot)
            .map(|(_, value)| *value)
    }

    /// Returns whether volumes were added to a group that has no recorded data yet (D0).
    pub(super) fn lacks_data(&self, copies: InSyncSet) -> bool {
        copies.generation == 0 && self.config.data.is_some()
    }

    /// If an operator discarded this generation, returns whether the local replica replaces it.
    pub(super) fn abandoned(&self, copies: InSyncSet) -> Option<bool> {
        let (generation, here) = self.config.abandoned?;
        (copies.generation == generation)
            .then_some(here && self.config.data.is_none_or(|data| data.is_initial))
    }

    /// Applies D5, unless an operator has overridden it.
    pub(super) fn counts(&self, copies: InSyncSet) -> bool {
        self.abandoned(copies)
            .unwrap_or_else(|| copies.is_in_sync(self.config.me))
            || is_disabled(Fault::OutOfSyncPromoted)
    }

    /// Returns whether the local replica is recorded as in sync and can be promoted (D5, H0).
    pub(super) fn is_in_sync(&self) -> bool {
        if self.config.data.is_some_and(|data| !data.promotable) {
            return false;
        }
        let born_here = self.config.data.is_none_or(|data| data.is_initial);
        let known = self
            .newest_accepted()
            .filter(|value| !self.lacks_data(value.copies));
        known.map_or(
            born_here || is_disabled(Fault::OutOfSyncPromoted),
            |value| self.counts(value.copies),
        )
    }

    /// Returns the in-sync set to bid with, or `None` if this node must not become primary (D0, D5, D8).
    pub(super) fn proposed_in_sync_set(
        &mut self,
        current: Option<LeaseRecord>,
    ) -> Option<InSyncSet> {
        let me = self.config.me;
        match (
            current.filter(|value| !self.lacks_data(value.copies)),
            self.config.data,
        ) {
            (None, None) => Some(InSyncSet::default()),
            (None, Some(data)) if data.is_initial => Some(InSyncSet::initial(self.rng.bits(), me)),
            (None, Some(_)) => None,
            (Some(value), _) if self.is_removed(value.copies) => Some(InSyncSet::default()),
            (Some(value), _) => match (self.counts(value.copies), self.abandoned(value.copies)) {
                (false, _) => None,
                (true, None) => Some(value.copies.next_term()),
                (true, Some(_)) => Some(InSyncSet::initial(self.rng.bits(), me)),
            },
        }
    }

    /// Notifies the volumes of the recorded set.
    pub(super) fn publish_in_sync_set(&mut self) {
        self.out.extend(self.copies().map(Command::Copies));
    }
}
