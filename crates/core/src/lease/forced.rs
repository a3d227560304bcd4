//! Takes a group over from a node that an operator has confirmed to be off (P8 to P12).

use super::view::LeaseView;
use super::{Command, Lease, Request, RequestOutcome};
use crate::ballot::Ballot;
use crate::fault::{Fault, is_disabled};
use crate::id::NodeId;
use crate::joining::UNSEEN_BOOT;
use crate::message::Pin;
use crate::time::Timestamp;

/// Twice as many ballots as a primary is assumed to use with its own voter alone (P9).
pub const TAKEOVER_BALLOTS: u64 = 1 << 26;

/// Why an operator's takeover is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeoverRefusal {
    /// The group does not wait for that node.
    NotNeeded,
    /// That node has been heard within the last lease, or this lease client has not listened for that long.
    Heard,
    /// The remaining voters are too few. In a manual pair, the local voter does not vote (F4).
    NoQuorum,
    /// The local replica is unusable, or is recorded as out of sync.
    NotInSync,
}

/// An operator's confirmation that has not been used yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Takeover {
    from: NodeId,
    /// The pin that it waives.
    pin: Pin,
    /// A lock has no request, because the confirmation applies to its next job.
    request: Option<u64>,
}

impl Lease {
    /// Returns the node without whose voter this standby cannot acquire the lease, unless an operator takes over.
    #[must_use]
    pub fn depends_on(&self) -> Option<NodeId> {
        let me = self.config.me;
        let has_double_vote = self.voters.get(&me).is_some_and(|view| view.credit);
        let needs_peer = self.pinning.is_manual && !has_double_vote;
        let peer = self
            .config
            .voters
            .iter()
            .copied()
            .find(|voter| needs_peer && *voter != me);
        peer.or(self.promised_to())
            .filter(|node| *node != me && self.epoch_of_phase().is_none())
    }

    /// Returns the unreachable node that keeps a bid from succeeding.
    pub(super) fn missing_primary(&self) -> Option<NodeId> {
        self.depends_on()
            .filter(|node| !self.is_taking_over() && !self.hears(*node))
    }

    /// Checks whether [`super::Input::Takeover`] would be accepted.
    ///
    /// Returns the reason for the refusal.
    pub fn check_takeover(&self, from: NodeId) -> Result<(), TakeoverRefusal> {
        if self.depends_on() != Some(from) {
            Err(TakeoverRefusal::NotNeeded)
        } else if self.hears(from) {
            Err(TakeoverRefusal::Heard)
        } else if !self.knows_recorded_value() {
            Err(TakeoverRefusal::NoQuorum)
        } else if !self.is_in_sync() || self.was_dropped() {
            Err(TakeoverRefusal::NotInSync)
        } else {
            Ok(())
        }
    }

    /// Records whether the primary has dropped this replica, which only its own voter may know (P12).
    pub(super) fn note_drop(&mut self) {
        let primary = self.depends_on();
        if let Some((ballot, value)) = primary.and_then(|node| self.voters.get(&node)?.accepted) {
            let is_dropped = Some(value.holder) == primary && !self.counts(value.copies);
            self.pinning.record.dropped = is_dropped.then_some(ballot.counter);
        }
    }

    /// Returns whether neither a newer value nor an operator has overruled the recorded drop.
    fn was_dropped(&self) -> bool {
        let reports = self.voters.values().filter_map(|view| view.accepted);
        let newest = reports.max_by_key(|(ballot, _)| *ballot);
        newest.is_some_and(|(ballot, value)| {
            Some(ballot.counter) <= self.pinning.record.dropped
                && self.abandoned(value.copies) != Some(true)
        })
    }

    /// Stops a solo holder whose refresh of the value at `base` would outbid a takeover (P11).
    pub(super) fn yield_to_takeover(&mut self, base: Ballot, refresh: Ballot) {
        let base = base.counter.max(self.config.epoch_floor.0);
        if refresh.counter.saturating_sub(base) >= TAKEOVER_BALLOTS / 2
            && self.address_pair.is_none()
            && !is_disabled(Fault::SoloOutbidsTakeover)
        {
            self.depose(self.outbidder);
        }
    }

    /// Returns whether the lease client or the voter of `node` may be running.
    fn hears(&self, node: NodeId) -> bool {
        let is_recent = |at: Timestamp| self.now.longest_since(at) <= self.config.timetable.lease;
        let replied = self
            .voters
            .get(&node)
            .and_then(|view| view.other_voters.or(view.last_seen));
        let is_renewing = matches!(self.lease_view(), LeaseView::Live(live) if live.holder == node);
        (is_recent(self.started)
            || self.is_reachable(node)
            || replied.is_some_and(is_recent)
            || is_renewing)
            && !is_disabled(Fault::TakeoverWhileHeard)
    }

    pub(super) fn on_takeover(&mut self, id: u64, from: NodeId) {
        let me = self.config.me;
        if self.check_takeover(from).is_err() {
            return self.out.push(Command::Answer {
                request: id,
                verdict: RequestOutcome::NotReady(me),
            });
        }
        if self.config.automatic {
            self.on_request(Request {
                id,
                to: Some(me),
                ask: true,
            });
            if !self.has_request(id) {
                return;
            }
        }
        self.takeover = Some(Takeover {
            from,
            pin: self.current_pin(),
            request: self.config.automatic.then_some(id),
        });
        self.drop_bid();
        self.bid_not_before = self.now;
        if !is_disabled(Fault::TakeoverKeepsBallot) {
            // P10: a peer that this boot has not seen may have used a takeover of its own.
            let is_unseen = self
                .voters
                .get(&me)
                .is_some_and(|view| view.peer_voter == Some(UNSEEN_BOOT));
            self.counter = self
                .counter
                .saturating_add(TAKEOVER_BALLOTS * if is_unseen { 2 } else { 1 });
        }
        if self.pinning.is_manual {
            self.confirm_peer_is_off();
        }
    }

    pub(super) fn is_taking_over(&self) -> bool {
        self.takeover.is_some()
    }

    /// Ends a confirmation that has been used, has lost its request or has turned out to be wrong (P8).
    pub(super) fn step_takeover(&mut self) {
        let Some(Takeover { from, pin, request }) = self.takeover else {
            return;
        };
        let is_requested = request.is_none_or(|id| self.has_request(id))
            || is_disabled(Fault::TakeoverOutlivesRequest);
        if is_requested
            && self.epoch_of_phase().is_none()
            && pin == self.current_pin()
            && !self.hears(from)
        {
            return;
        }
        self.takeover = None;
        self.forget_proof();
        self.drop_bid();
        if request.is_some_and(|id| self.has_request(id)) {
            self.refuse_request(RequestOutcome::Superseded);
        }
    }
}
