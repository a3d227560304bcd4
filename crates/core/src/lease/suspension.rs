//! Keeps a lease term through a loss of quorum, while the gate has frozen its group (H15, H16).
//!
//! A suspended holder does not act, and has not released its term. A majority renews that term only if no other has
//! been chosen, because majorities intersect. Resuming therefore needs nothing but an ordinary renewal.

use super::view::LeaseView;
use super::{Command, Lease, LeaseTerm, Phase};
use crate::fault::{Fault, is_disabled};
use crate::time::Timestamp;
use crate::timetable::Timetable;
use std::time::Duration;

/// How long a group may stay frozen before it is killed.
pub const SUSPENSION_MAX: Duration = Duration::from_secs(300);
/// The longest time that a standby leaves to a suspended holder after an outage of the network.
const HEAD_START_MAX: Duration = Duration::from_secs(10);

impl LeaseTerm {
    /// Returns when the group's processes must stop running.
    #[must_use]
    pub fn halt_at(&self) -> Timestamp {
        self.sent.plus(Timetable::new(self.lease).kill())
    }

    /// Returns when the term ends unless it is renewed.
    #[must_use]
    pub fn kill_at(&self) -> Timestamp {
        if self.held && self.may_suspend {
            self.halt_at().plus(SUSPENSION_MAX)
        } else {
            self.halt_at()
        }
    }

    /// Returns whether the group must be frozen at `now`.
    #[must_use]
    pub fn is_suspended(&self, now: Timestamp) -> bool {
        now.any_past(self.halt_at()) && !now.any_past(self.kill_at())
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Policy {
    is_configured: bool,
    /// The gate could freeze the running group.
    pub is_possible: bool,
    /// Since when this standby has been unable to read a majority.
    blind_since: Option<Timestamp>,
    /// Until then, this standby leaves a free lease to its last holder.
    head_start: Option<Timestamp>,
}

impl Lease {
    /// Applies `on-quorum-loss "suspend"`. A fence device would act before a suspension begins.
    #[must_use]
    pub fn with_suspension(mut self, is_configured: bool) -> Lease {
        self.suspension.is_configured =
            is_configured && self.config.automatic && self.config.fence.is_none();
        self
    }

    /// Returns whether this node has a term that it may resume, but must not act in.
    #[must_use]
    pub fn is_suspended(&self) -> bool {
        matches!(&self.phase, Phase::Held(held) if held.lease_term.is_suspended(self.now))
    }

    /// Takes the permission over from a previous instance of the daemon. After a quorum override, a majority need not
    /// intersect the one that replaced the term, so that term must first be renewed in time.
    pub(super) fn readopt_permission(&mut self, term: &mut LeaseTerm) {
        self.suspension.is_possible = term.may_suspend;
        let is_overridden = term.value.epoch <= self.config.epoch_floor
            && !is_disabled(Fault::SuspensionSurvivesOverride);
        if term.may_suspend && is_overridden {
            term.may_suspend = false;
            self.out.push(Command::Publish(*term));
        }
    }

    /// Publishes whether the group may be suspended. The page says so in advance, because its readers wake in any
    /// order after a stall.
    pub(super) fn update_permission(&mut self) {
        // A holder whose own voter suffices would not notice that it has been replaced.
        let needs_majority = !self.may_run_solo() || is_disabled(Fault::SoloHolderSuspends);
        let Phase::Held(held) = &mut self.phase else {
            return;
        };

        let is_settled = held.claimed && held.role_up && held.ending.is_none() && !self.standby;
        let is_confirmed =
            held.lease_term.may_suspend || held.lease_term.sent.both_past(self.started);
        let is_wanted = self.suspension.is_configured && self.suspension.is_possible;
        let may_suspend = is_wanted && is_settled && is_confirmed && needs_majority;
        if may_suspend != held.lease_term.may_suspend {
            held.lease_term.may_suspend = may_suspend;
            self.out.push(Command::Publish(held.lease_term));
            self.expire();
        }
    }

    /// Ends a suspension as soon as a voter reports a later lease, because frozen processes keep their sockets and
    /// locks.
    pub(super) fn notice_successor(&mut self) {
        if !self.is_suspended() {
            return;
        }
        let mut leases = self.voters.values().filter_map(|view| view.live);
        let later = leases.find(|(lease, until)| {
            Some(lease.epoch) > self.epoch_of_phase() && !self.now.both_past(*until)
        });
        if let Some((lease, _)) = later {
            self.depose(lease.holder);
        }
    }

    /// Returns whether a majority has answered a read since `sent`.
    pub(super) fn has_read_majority(&self, sent: Timestamp) -> bool {
        let replies = self.voters.values().filter_map(|view| view.reported);
        replies.filter(|at| at.both_past(sent)).count() >= self.majority()
    }

    /// Gives the holder a head start after this standby has been cut off. The same outage may have suspended the
    /// holder, and switch ports return separately (H16).
    pub(super) fn watch_quorum(&mut self) {
        let is_waiting = match &self.phase {
            Phase::Watching => true,
            Phase::Bidding(bid) => bid.proposal.accept.is_none(),
            _ => false,
        };
        if !(is_waiting && self.suspension.is_configured && self.seen_holder) {
            self.suspension.blind_since = None;
            self.suspension.head_start = None;
            return;
        }

        let lease = self.config.timetable.lease;
        if self.lease_view() == LeaseView::Unknown {
            self.suspension.blind_since.get_or_insert(self.now);
            return self.drop_bid();
        }
        if let Some(since) = self.suspension.blind_since.take() {
            let outage = self.now.longest_since(since) + lease;
            self.suspension.head_start = Some(self.now.plus(outage.min(HEAD_START_MAX)));
        }

        // The holder's own voter has also granted the attempts that reached no other.
        let grants = self.voters.values().filter_map(|view| view.live);
        let fresh = grants.filter(|(_, until)| self.now.longest_until(*until) > lease / 2);
        if fresh.count() >= self.majority() {
            self.suspension.head_start = None;
        }
    }

    /// Returns whether the last holder may be about to resume.
    pub(super) fn awaits_resumption(&self) -> bool {
        let has_ended = |holder| {
            let is_idle = self
                .peers
                .get(&holder)
                .is_some_and(|it| it.holding.is_none());
            holder == self.config.me || (is_idle && self.is_reachable(holder))
        };
        self.suspension
            .head_start
            .is_some_and(|end| !self.now.any_past(end))
            && !self
                .newest_accepted()
                .is_some_and(|value| has_ended(value.holder))
    }
}
