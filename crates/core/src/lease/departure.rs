//! Lets voters shut down without costing the holder its lease (S1 to S4).
//!
//! A leaving voter asks until the holder dismisses it. If the holder cannot spare that vote, it first pins itself,
//! or else stops the group while it still has the lease.

use super::handover::PendingStop;
use super::view::VoterView;
use super::{Lease, Phase, StopReason};
use crate::id::NodeId;
use crate::message::{Leave, ToVoter};
use crate::time::Timestamp;
use std::time::Duration;

/// A request that has not been repeated for this long has ended.
const REQUEST_LIFETIME: Duration = Duration::from_secs(1);
/// A holder that is not pinned after this long cannot be, for example because it is not a voter.
const PIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The request of a voter that is shutting down. It is kept until that voter has returned.
#[derive(Clone, Copy, Debug)]
pub(super) struct Departure {
    leave: Leave,
    since: Timestamp,
    expires: Timestamp,
    is_answered: bool,
}

impl Departure {
    pub fn has_ended(&self, now: Timestamp) -> bool {
        now.any_past(self.expires)
    }

    /// Returns when the holder resorts to a pin. The other voters get time to answer, and a shutdown of all nodes gets
    /// time to reach the holder, because a cluster that was not pinned returns with any majority.
    fn pin_at(&self) -> Timestamp {
        self.since.plus(match self.leave {
            Leave::Soon => Duration::from_secs(5),
            Leave::Now => Duration::from_millis(250),
        })
    }
}

impl Lease {
    pub(super) fn on_voter_leaving(&mut self, voter: NodeId, leave: Leave) {
        let Some(view) = self.voters.get_mut(&voter) else {
            return;
        };
        let since = match view.departure {
            Some(known) if known.leave == leave && !known.has_ended(self.now) => known.since,
            _ => self.now,
        };
        view.departure = Some(Departure {
            leave,
            since,
            expires: self.now.plus(REQUEST_LIFETIME),
            is_answered: false,
        });
        if matches!(self.phase, Phase::Held(_)) && !self.must_await_stop(voter, leave) {
            self.send_to_voters(ToVoter::Read); // the replies show which voters are still there
        }
    }

    /// Returns a request that can be granted now, once for each time that it was made.
    pub fn next_dismissal(&mut self) -> Option<(NodeId, Leave)> {
        let (voter, _) = self
            .departures()
            .find(|(_, departure)| !departure.is_answered && self.can_spare(departure))?;
        let departure = self.voters.get_mut(&voter)?.departure.as_mut()?;
        departure.is_answered = true;
        Some((voter, departure.leave))
    }

    /// Returns whether only a pin lets a voter leave (S2).
    pub(super) fn departure_needs_pin(&self) -> bool {
        let is_due = |departure: Departure| {
            self.now.any_past(departure.pin_at()) && !self.keeps_majority(&departure)
        };
        !self.is_suspended() && self.departures().any(|(_, departure)| is_due(departure))
    }

    /// Stops the group if no pin lets a voter leave, and that voter can wait for the stop (S4).
    pub(super) fn consider_departures(&mut self) {
        let now = self.now;
        let is_blocked = |departure: Departure| {
            departure.leave == Leave::Soon
                && now.any_past(departure.pin_at())
                && !self.can_spare(&departure)
        };
        let is_due = self.config.automatic
            && !self.is_suspended()
            && self
                .departures()
                .any(|(_, departure)| is_blocked(departure));
        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        if !is_due || !held.claimed || held.ending.is_some() {
            held.pin_due_since = None;
        } else if now.any_past(held.pin_due_since.get_or_insert(now).plus(PIN_TIMEOUT)) {
            self.begin_ending(PendingStop {
                why: StopReason::VotersLeaving,
                successor: None,
                asked_by: None,
            });
        }
    }

    /// Lists the current requests that do not wait for the end of this term.
    fn departures(&self) -> impl Iterator<Item = (NodeId, Departure)> {
        self.voters
            .iter()
            .filter_map(|(voter, view)| Some((*voter, view.departure?)))
            .filter(|(voter, departure)| {
                !departure.has_ended(self.now) && !self.must_await_stop(*voter, departure.leave)
            })
    }

    /// A holder that is shutting down itself keeps the voters that can wait, and so their replicas stay in sync (S1).
    fn must_await_stop(&self, voter: NodeId, leave: Leave) -> bool {
        let own_voter = self.voters.get(&self.config.me);
        let is_shutting_down = own_voter.is_some_and(|view| view.departure.is_some());
        voter == self.config.me || (is_shutting_down && leave == Leave::Soon)
    }

    fn can_spare(&self, departure: &Departure) -> bool {
        if !matches!(self.phase, Phase::Held(_)) {
            return false;
        }
        if self.config.voters.len() < 3 {
            return self.is_claimed(); // there is no pin to wait for
        }
        self.holder_quorum().solo.is_some() || self.keeps_majority(departure)
    }

    /// Returns whether a majority has answered since the request, and will outlast the voter that made it.
    fn keeps_majority(&self, departure: &Departure) -> bool {
        let stays = |(voter, view): &(&NodeId, &VoterView)| {
            let has_answered = view
                .last_seen
                .is_some_and(|at| at.both_past(departure.since));
            let leaves_later = view
                .departure
                .is_none_or(|other| other.leave < departure.leave);
            has_answered && self.is_renewing(view) && (leaves_later || **voter == self.config.me)
        };
        self.voters.iter().filter(stays).count() >= self.majority()
    }
}
