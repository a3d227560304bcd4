//! Starts the successor's gate early, when a handover is announced or the holder has missed its kill deadline. This
//! only saves time: the lease still needs the stop proof (H5) or its expiry (H1).

use super::view::LeaseView;
use super::{CLAIM_TIMEOUT, Command, Event, Lease, Phase};
use crate::id::{Epoch, NodeId};
use crate::time::Timestamp;

/// An early start of the gate, for the end of `epoch`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prestart {
    pub epoch: Epoch,
    /// The deadline for the gate to attach.
    until: Timestamp,
    /// The handover is off, so the starting gate must not be treated as an operator's request.
    pub withdrawn: bool,
}

impl Lease {
    /// Returns the intended successor while the role is stopping, including a stop that an operator began by starting
    /// the standby target and may still cancel.
    #[must_use]
    pub fn yielding(&self) -> Option<NodeId> {
        let Phase::Held(held) = &self.phase else {
            return None;
        };
        let named = match held.ending.as_ref().or(self.deferred_stop()) {
            Some(ending) => ending.successor,
            None => self
                .best_peer()
                .filter(|_| self.standby && held.claimed && held.role_up),
        };
        named
            .map(|(node, _)| node)
            .or(self.calls())
            .filter(|_| self.config.automatic)
    }

    /// Returns the switchover target during a pause. It advertises readiness only when invited.
    fn calls(&self) -> Option<NodeId> {
        self.pending
            .as_ref()
            .filter(|pending| self.pause.on && pending.to != self.config.me)
            .map(|pending| pending.to)
    }

    pub(super) fn note_call(&mut self, from: NodeId, to: Option<NodeId>) {
        if to == Some(self.config.me) {
            if !self.is_called() && self.pause.on {
                self.next_hello = self.now; // it waits for the answer
            }
            self.called_by = Some((from, self.now));
        } else {
            self.called_by.take_if(|(by, _)| *by == from);
        }
    }

    /// Returns whether the holder has invited this node and only a pause would prevent the handover.
    pub(super) fn is_called(&self) -> bool {
        let lately = |(_, at): (NodeId, Timestamp)| {
            self.now.longest_since(at) <= self.config.timetable.lease
        };
        self.called_by.is_some_and(lately) && self.may_take_over()
    }

    /// Handles a handover announcement. It is trusted only from the node that the voters report as holder of `epoch`.
    pub(super) fn note_yielding(&mut self, from: NodeId, epoch: Epoch, to: Option<NodeId>) {
        if to == Some(self.config.me) {
            self.prepare(from, epoch);
        } else if self
            .expected
            .is_some_and(|expected| expected.epoch == epoch)
        {
            self.withdraw_expected();
        }
        self.revoke_grant(epoch, to);
    }

    /// Starts the gate of a parked bidder once the holder is past its kill deadline and last renewal attempt.
    /// Cancels the start if the holder turns out to have renewed.
    fn prestart_before_expiry(&mut self) {
        let LeaseView::Live(live) = self.lease_view() else {
            return;
        };
        if live.left <= self.config.timetable.expiry_margin() {
            // A bid that needs the holder's voter is unlikely to succeed.
            if matches!(self.phase, Phase::Bidding(_))
                && self.depends_on().is_none()
                && self.prepare(live.holder, live.epoch)
            {
                self.prestarted_for_expiry = true;
            }
        } else if self.prestarted_for_expiry
            && live.epoch == self.prepared
            && live.left > self.config.timetable.lease / 3
        {
            self.prestarted_for_expiry = false;
            self.withdraw_expected();
            self.revoke_grant(live.epoch, None);
        }
    }

    /// Logs the holder's missed renewals once.
    fn suspect(&mut self) {
        let LeaseView::Live(live) = self.lease_view() else {
            return;
        };
        let waits = self.config.automatic
            && matches!(self.phase, Phase::Bidding(_))
            && live.holder != self.config.me;
        if live.left > self.config.timetable.lease / 3 {
            self.suspects = false;
        } else if waits && live.left <= self.config.timetable.expiry_margin() && !self.suspects {
            self.suspects = true;
            self.journal(Event::Suspects {
                holder: live.holder,
                epoch: live.epoch,
                left: live.left,
            });
        }
    }

    /// Returns when the holder's lease will be nearly over, unless it already is.
    pub(super) fn expect_wake(&self) -> u64 {
        let (Phase::Bidding(_), LeaseView::Live(live)) = (&self.phase, self.lease_view()) else {
            return u64::MAX;
        };
        let early = live
            .left
            .saturating_sub(self.config.timetable.expiry_margin());
        if early.is_zero() {
            u64::MAX
        } else {
            self.now.plus(early).boot
        }
    }

    /// Starts the role ahead of the lease if possible, and returns whether it did.
    fn prepare(&mut self, from: NodeId, epoch: Epoch) -> bool {
        let idle = match &self.phase {
            Phase::Watching => true,
            Phase::Bidding(bid) => bid.proposal.accept.is_none(),
            _ => false,
        };
        let holds = matches!(self.lease_view(), LeaseView::Live(live) if live.holder == from && live.epoch == epoch);
        let once = self.expected.is_none() && self.prepared != epoch;
        let may = self.config.prepares
            && once
            && idle
            && holds
            && !self.gate_waiting
            && self.standby
            && self.may_bid();
        if may {
            self.prepared = epoch; // a gate that cannot be started is not started again and again
            self.prestarted_for_expiry = false;
            self.expected = Some(Prestart {
                epoch,
                until: self.now.plus(CLAIM_TIMEOUT),
                withdrawn: false,
            });
            self.out.push(Command::PrestartRole);
        }
        may
    }

    fn withdraw_expected(&mut self) {
        if let Some(expected) = self
            .expected
            .as_mut()
            .filter(|expected| !expected.withdrawn)
        {
            expected.withdrawn = true;
            self.out.push(Command::CancelPrestart);
        }
    }

    /// Cancels the early start if no gate attached or another node took over.
    pub(super) fn step_expected(&mut self) {
        self.suspect();
        self.prestart_before_expiry();
        let Some(Prestart { epoch, until, .. }) = self.expected else {
            return;
        };
        let over = self.now.any_past(until);
        if over || matches!(self.lease_view(), LeaseView::Live(live) if live.epoch > epoch) {
            self.withdraw_expected();
        }
        self.expected.take_if(|_| over);
    }

    /// Forgets a cancelled early start once the node is a standby again.
    pub(super) fn on_standby(&mut self) {
        self.expected
            .take_if(|expected| self.standby && expected.withdrawn);
    }

    /// Returns whether a gate that was started early may still attach. The daemon keeps this across its own restart.
    #[must_use]
    pub fn has_prestart(&self) -> bool {
        self.expected.is_some()
    }

    /// Cancels the early start of a previous daemon instance, so that its gate does not request a switchover (H9).
    pub fn cancel_previous_prestart(&mut self) {
        self.expected = Some(Prestart {
            epoch: Epoch(0),
            until: self.now.plus(CLAIM_TIMEOUT),
            withdrawn: true,
        });
    }

    /// Returns whether a gate is starting for an expected lease.
    pub(super) fn awaits_gate(&self) -> bool {
        self.expected.is_some_and(|expected| !expected.withdrawn)
    }

    /// Returns whether a gate is starting or waiting for an expected lease.
    pub fn expects(&self) -> bool {
        self.awaits_gate()
            || self
                .pending
                .as_ref()
                .is_some_and(|pending| pending.expected)
    }
}
