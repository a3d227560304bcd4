//! Hands over or releases the lease, always after the stop proof (H5, H9).

use super::proposal::Proposal;
use super::view::PeerView;
use super::{
    BACKOFF_MAX, BACKOFF_MIN, Command, Event, GateOutcome, Lease, LeaseTerm, Phase, RequestOutcome,
    STOP_RETRY_INTERVAL, StopReason,
};
use crate::ballot::{Ballot, LeaseRecord};
use crate::fault::{Fault, is_disabled};
use crate::id::{Incarnation, NodeId};
use crate::message::{LiveLease, PeerMessage, SwitchoverReply, ToVoter};
use crate::placement::GroupPlacement;
use crate::time::Timestamp;
use std::collections::BTreeSet;
use std::time::Duration;

/// A period in which this node does not bid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backoff {
    since: Timestamp,
    span: Duration,
    /// The cause was a permanent service failure.
    failed: bool,
    pub successor: Option<NodeId>,
}

/// The reason and successor for a stop in progress.
#[derive(Clone, Debug)]
pub(super) struct PendingStop {
    pub why: StopReason,
    pub successor: Option<(NodeId, Incarnation)>,
    /// The peer and request that asked for it.
    pub asked_by: Option<(NodeId, u64)>,
}

/// A proposal that names the successor, made after the stop proof.
#[derive(Clone, Debug)]
pub(super) struct Handover {
    /// The lease term that has ended.
    pub value: LeaseRecord,
    pub successor: (NodeId, Incarnation),
    pub why: StopReason,
    pub proposal: Proposal,
    since: Timestamp,
}

impl Handover {
    pub fn wake_at(&self) -> u64 {
        self.proposal.next_send.boot
    }
}

impl Lease {
    /// Starts stopping the role. The lease is renewed until the stop proof arrives.
    pub(super) fn begin_ending(&mut self, ending: PendingStop) {
        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        assert!(held.ending.is_none(), "one ending at a time");
        let (epoch, to, why) = (
            held.lease_term.value.epoch,
            ending.successor.map(|(node, _)| node),
            ending.why,
        );
        held.ending = Some(ending);
        held.yield_again = self.now.plus(STOP_RETRY_INTERVAL);
        self.begin_refresh(); // phase 1 while the services stop: the handover itself is then one round
        self.out.push(Command::StartStandby);
        self.next_hello = self.now; // the successor may make ready
        self.count_handover(why);
        self.journal(Event::Yielding { epoch, to, why });
        if is_disabled(Fault::HandoverBeforeProof) {
            self.end_term(GateOutcome::Stopped);
        }
    }

    /// Ends the term of a group that an operator has stopped.
    pub(super) fn consider_stop(&mut self) {
        let runs =
            matches!(&self.phase, Phase::Held(held) if held.claimed && held.ending.is_none());
        if runs && self.pause.is_stopped && self.config.automatic && !self.is_suspended() {
            self.begin_ending(PendingStop {
                why: StopReason::GroupStopped,
                successor: None,
                asked_by: None,
            });
        }
    }

    /// The gate has proven that nothing of `incarnation` runs here (docs/internals/design.md, "No release without
    /// proof").
    pub(super) fn on_emptied(&mut self, incarnation: Incarnation, how: GateOutcome) {
        match &self.phase {
            Phase::Held(held) if held.lease_term.value.incarnation == incarnation => {
                if self.is_suspended() {
                    self.lose_quorum(); // there is no lease to hand over
                    return self.on_emptied(incarnation, how);
                }
                self.end_term(how)
            }
            Phase::Lost(value) if value.incarnation == incarnation => {
                let (value, why) = (*value, stop_reason(how));
                self.journal(Event::Released {
                    epoch: value.epoch,
                    why,
                });
                self.release(value);
            }
            _ => {}
        }
    }

    /// Records that the role is stopped for another group, so that an unfinished start is no failure.
    pub fn note_preempted(&mut self) {
        if let Phase::Held(held) = &self.phase {
            self.preempted = Some(held.lease_term.value.epoch);
        }
    }

    fn end_term(&mut self, how: GateOutcome) {
        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        let (lease_term, role_up) = (held.lease_term, held.role_up);
        let ending = held.ending.take();
        let prepared = held
            .refresh
            .take()
            .filter(|refresh| refresh.accept.is_none() && ending.is_some());
        let prepared =
            prepared.filter(|refresh| !refresh.is_stale(self.now, self.config.timetable.lease));

        self.out.push(Command::Publish(LeaseTerm {
            held: false,
            ..lease_term
        }));

        let why = ending
            .as_ref()
            .map_or(stop_reason(how), |ending| ending.why);
        let named = ending.as_ref().and_then(|ending| ending.successor);
        // If the named successor's incarnation is outdated, choose another ready node. A successor that stopped
        // advertising only because of a pause still receives the handover.
        let true_still =
            |(node, incarnation_id): &(NodeId, Incarnation)| match self.ready_peer(*node) {
                Some(ready) => ready == *incarnation_id,
                None => self.pause.on && self.is_reachable(*node),
            };
        let successor = named.filter(true_still).or_else(|| self.best_peer());
        let successor = successor.filter(|_| !self.pause.is_stopped);

        match (&ending, how) {
            _ if !self.config.automatic => {}
            (None, GateOutcome::Stopped)
                if !role_up && self.preempted != Some(lease_term.value.epoch) =>
            {
                self.back_off_after_failure()
            }
            (None, GateOutcome::Stopped) => self.back_off(self.config.hold_down, false),
            (None, _) => self.note_interrupted(lease_term.value.epoch),
            _ if why == StopReason::VotersLeaving => {
                self.note_interrupted(lease_term.value.epoch);
                self.back_off(self.config.hold_down, false); // the voters are not gone yet
            }
            _ => {}
        }

        let Some(successor) = successor else {
            if why == StopReason::ServiceFailed {
                self.journal(Event::NoSuccessor {
                    epoch: lease_term.value.epoch,
                });
            }
            self.journal(Event::Released {
                epoch: lease_term.value.epoch,
                why,
            });
            self.release(lease_term.value);
            return;
        };
        let proposal = match prepared {
            Some(proposal) => proposal,
            None => Proposal::new(self.new_ballot(), self.now),
        };
        let value = lease_term.value;
        self.phase = Phase::HandingOver(Handover {
            value,
            successor,
            why,
            proposal,
            since: self.now,
        });
        self.step_handover();
    }

    /// Replaces the handover's ballot, under which nothing has been proposed.
    pub(super) fn restart_handover(&mut self) {
        let proposal = Proposal::new(self.new_ballot(), self.now);
        if let Phase::HandingOver(handover) = &mut self.phase {
            handover.proposal = proposal;
        }
    }

    pub(super) fn step_handover(&mut self) {
        let (now, timetable, quorum) = (self.now, self.config.timetable, self.quorum());
        let Phase::HandingOver(handover) = &mut self.phase else {
            return;
        };
        let value = handover.value;

        if now.any_past(handover.since.plus(timetable.lease)) {
            let (why, asked) = (handover.why, handover.proposal.accept.is_some());
            self.journal(Event::Released {
                epoch: value.epoch,
                why,
            });
            if asked {
                self.clear_term(); // the successor may hold already: our own lease is over by now anyway
            } else {
                self.release(value);
            }
            return;
        }
        if handover.proposal.is_stale(now, timetable.lease) {
            self.restart_handover();
        }

        let Phase::HandingOver(handover) = &mut self.phase else {
            return;
        };
        let proposal = &mut handover.proposal;
        if proposal.accept.is_none()
            && let Some(current) = proposal.promised_by(quorum, now, timetable.lease)
        {
            let Some(current) = current.filter(|current| current.is_same_term(&value)) else {
                self.clear_term(); // deposed meanwhile: nothing left to hand over
                return;
            };
            let (holder, incarnation) = handover.successor;
            let copies = current.copies.next_term().with_solo(self.pinning.is_manual);
            if !copies.is_in_sync(holder) && !is_disabled(Fault::HandoverToOutOfSync) {
                let why = handover.why;
                self.journal(Event::Released {
                    epoch: value.epoch,
                    why,
                });
                return self.release(value); // it has fallen behind meanwhile (D5)
            }
            proposal.propose(
                LeaseRecord {
                    epoch: value.epoch.next(),
                    holder,
                    incarnation,
                    copies,
                },
                now,
            );
        }

        if now.boot < proposal.next_send.boot {
            return;
        }
        proposal.next_send = now.plus(timetable.step());

        let ballot = proposal.ballot;
        let message = match &proposal.accept {
            None => ToVoter::Prepare {
                ballot,
                park: false,
                fenced: None,
            },
            Some(accept) => ToVoter::Accept {
                ballot,
                value: accept.value,
            },
        };
        self.send_to_voters(message);
    }

    pub(super) fn on_accepted_handover(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        lease: Duration,
        credit: bool,
    ) {
        let quorum = self.quorum();
        let Phase::HandingOver(handover) = &mut self.phase else {
            return;
        };
        let proposal = &mut handover.proposal;
        if proposal.ballot != ballot {
            return;
        }
        let chosen = proposal.on_accepted(from, lease, credit, quorum).is_some();
        let (accept, why) = (proposal.accept.as_ref(), handover.why);
        let Some(value) = accept.map(|accept| accept.value) else {
            return;
        };
        self.note_successor(from, value, lease);
        if !chosen {
            return;
        }
        let message = PeerMessage::Handed {
            epoch: value.epoch,
            incarnation: value.incarnation,
        };
        let handed = Command::ToPeer {
            to: value.holder,
            message,
        };
        self.retransmit(&handed);
        self.out.push(handed);
        self.journal(Event::HandedOver {
            epoch: value.epoch,
            to: value.holder,
            why,
        });
        self.fulfil_handover(value.holder);
        self.clear_term();
    }

    /// Records that a voter granted the successor's lease, which would otherwise look free until the next read.
    fn note_successor(&mut self, from: NodeId, value: LeaseRecord, lease: Duration) {
        let live = LiveLease {
            holder: value.holder,
            epoch: value.epoch,
            left: lease,
        };
        if let Some(view) = self.voters.get_mut(&from) {
            (view.read, view.live) = (Some(self.now), Some((live, self.now.plus(lease))));
        }
    }

    /// Handles a switchover request forwarded by a peer (H9).
    pub(super) fn on_ask(&mut self, from: NodeId, request: u64, to: NodeId) {
        let verdict = self.decide_request(from, request, to);
        self.out.push(Command::ToPeer {
            to: from,
            message: PeerMessage::Answer { request, verdict },
        });
    }

    fn decide_request(&mut self, from: NodeId, request: u64, to: NodeId) -> SwitchoverReply {
        let ready = self.ready_peer(to);
        let Phase::Held(held) = &self.phase else {
            return SwitchoverReply::NotHolder;
        };
        if let Some(ending) = held.ending.as_ref().or(self.deferred_stop()) {
            let same = ending.successor.is_some_and(|(node, _)| node == to);
            return if same {
                SwitchoverReply::Granted
            } else {
                SwitchoverReply::Busy
            };
        }
        if held.has_just_begun(self.now) || self.flush.aborted == Some((from, request)) {
            return SwitchoverReply::Busy;
        }
        let Some(incarnation_id) = ready else {
            return SwitchoverReply::NotReady;
        };
        let asked_by = Some((from, request));
        self.begin_planned_stop(PendingStop {
            why: StopReason::Asked { to },
            successor: Some((to, incarnation_id)),
            asked_by,
        });
        SwitchoverReply::Granted
    }

    pub(super) fn refuse_ask(&mut self, ending: &PendingStop) {
        if let Some((to, request)) = ending.asked_by {
            self.out.push(Command::ToPeer {
                to,
                message: PeerMessage::Answer {
                    request,
                    verdict: SwitchoverReply::NotHolder,
                },
            });
        }
        self.refuse_request(RequestOutcome::Lost);
    }

    /// Stops the role after a permanent service failure, so that another node can try.
    pub(super) fn on_give_up(&mut self) {
        // Failures after the lease ended or before the gate opened are not the service's fault.
        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        if held.lease_term.is_suspended(self.now) {
            return; // failed units are checked when the term resumes
        }
        if self.pause.on && held.ending.is_none() && held.claimed {
            let epoch = held.lease_term.value.epoch;
            return self.journal(Event::FailedWhilePaused { epoch });
        }
        if held.ending.is_none() && held.claimed {
            if held.role_up && self.now.any_past(held.up_since.plus(BACKOFF_MIN)) {
                self.failures = 0; // it ran long enough to reset the backoff
            }
            self.back_off_after_failure();
            let successor = self.least_faulty_peer();
            self.begin_ending(PendingStop {
                why: StopReason::ServiceFailed,
                successor,
                asked_by: None,
            });
        }
    }

    /// Returns the preferred ready peer that is not faulty, or else the first ready one of the faulty nodes.
    fn least_faulty_peer(&self) -> Option<(NodeId, Incarnation)> {
        let candidates = self.config.candidates.iter();
        candidates
            .filter(|node| !self.faulty.contains(node))
            .chain(&self.faulty)
            .find_map(|node| Some((*node, self.ready_peer(*node)?)))
    }

    /// Ends the backoff, because the service has been repaired here or has failed elsewhere too.
    pub fn end_backoff(&mut self) {
        if self.backoff.take().is_some() {
            self.failures = 0;
            self.next_hello = self.now;
        }
    }

    pub(super) fn back_off_after_failure(&mut self) {
        let span = (BACKOFF_MIN * 2_u32.saturating_pow(self.failures.min(6))).min(BACKOFF_MAX);
        self.failures = self.failures.saturating_add(1);
        self.back_off(span, true);
        self.next_hello = self.now;
        self.journal(Event::BackoffStarted { span });
    }

    fn back_off(&mut self, span: Duration, failed: bool) {
        self.backoff = Some(Backoff {
            since: self.now,
            span,
            failed,
            successor: None,
        });
    }

    /// Records whether another node serves the group. While none does, no backoff exceeds [`BACKOFF_MIN`].
    pub fn note_served(&mut self, is_served: bool) {
        if !self.is_backing_off() {
            self.backoff = None; // one that has ended must not resume
        }
        self.is_served = is_served;
    }

    pub(super) fn backoff_end(&self) -> Option<Timestamp> {
        self.backoff.map(|it| {
            it.since.plus(if self.is_served {
                it.span
            } else {
                it.span.min(BACKOFF_MIN)
            })
        })
    }

    /// Ends a failure backoff early if the successor is gone and no other node can take over.
    pub(super) fn end_backoff_if_alone(&mut self) {
        let Some(Backoff {
            failed: true,
            successor: Some(successor),
            ..
        }) = self.backoff
        else {
            return;
        };
        let (now, lease) = (self.now, self.config.timetable.lease);
        let is_there = |(node, peer): (&NodeId, &PeerView)| {
            let able = peer.ready.is_some() || peer.holding.is_some();
            let since = now.longest_since(peer.last_seen);
            if *node == successor {
                since <= lease / 2
            } else {
                since <= lease && able
            }
        };
        if self.is_backing_off() && !self.peers.iter().any(is_there) {
            self.backoff = None;
            self.next_hello = self.now;
            self.journal(Event::BackoffCancelled { successor });
        }
    }

    /// Returns whether the role has been here for the hold-down time and may move automatically.
    pub(super) fn may_move_automatically(&self) -> bool {
        let Phase::Held(held) = &self.phase else {
            return false;
        };
        let settled = held.role_up && self.now.any_past(held.since.plus(self.hold_down()));
        settled && !self.pause.on && held.ending.is_none() && !self.is_suspended()
    }

    /// Applies a new candidate order. Safety does not depend on the order, but the set must stay the same.
    pub(super) fn on_place(&mut self, GroupPlacement { order, better }: GroupPlacement) {
        let same = |order: &[NodeId]| order.iter().copied().collect::<BTreeSet<_>>();
        if order.len() == self.config.candidates.len()
            && same(&order) == same(&self.config.candidates)
        {
            self.config.candidates = order;
        }
        self.better = better;
    }

    /// Names the nodes to which a working group must not return automatically. A failed one tries them in this order.
    pub fn note_faulty(&mut self, nodes: Vec<NodeId>) {
        self.faulty = nodes;
    }

    /// Hands over for failback or placement, to a candidate that has been ready for the hold-down time.
    pub(super) fn consider_failback(&mut self) {
        if !self.may_move_automatically() || self.moved_too_often() {
            return;
        }
        let preferred = self
            .config
            .candidates
            .iter()
            .take_while(|node| **node != self.config.me);
        let preferred = preferred.filter(|_| self.config.failback);
        let steady = self
            .better
            .iter()
            .chain(preferred)
            .filter(|node| self.is_steady(**node) && !self.faulty.contains(node));
        let found = steady
            .filter_map(|node| Some((*node, self.ready_peer(*node)?)))
            .next();
        if let Some((to, incarnation_id)) = found {
            let why = if self.better.contains(&to) {
                StopReason::BetterPlacement { to }
            } else {
                StopReason::Failback { to }
            };
            self.begin_planned_stop(PendingStop {
                why,
                successor: Some((to, incarnation_id)),
                asked_by: None,
            });
        }
    }
}

fn stop_reason(how: GateOutcome) -> StopReason {
    match how {
        GateOutcome::Stopped => StopReason::Stopped,
        GateOutcome::Died => StopReason::GateDied,
        GateOutcome::Expired => StopReason::GateExpired,
    }
}
