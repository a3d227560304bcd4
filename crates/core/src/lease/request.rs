//! Operator requests. One is pending at a time, and each is answered exactly once.

use super::handover::PendingStop;
use super::view::LeaseView;
use super::{Command, Event, Lease, Phase, StopReason};
use crate::id::{Epoch, NodeId};
use crate::message::{PeerMessage, SwitchoverReply};
use crate::time::Timestamp;
use std::time::Duration;

/// Timeout for a request. It does not run while the holder is stopping its services.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// A request to make `to` primary. The default is this node or, on the primary, the best standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// Correlates the reply.
    pub id: u64,
    pub to: Option<NodeId>,
    /// Ask a live holder to hand over. False: wait until the lease is free (`hotspare-lease hold`).
    pub ask: bool,
}

/// The answer to a [`Request`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// This node holds.
    Held(Epoch),
    /// The node asked for holds, or was handed the lease.
    HandedTo(NodeId),
    /// That node is primary under a different voter list.
    OtherVoters(NodeId),
    /// Too few voters answer.
    NoQuorum { answering: usize, voters: usize },
    /// The holder is in the middle of a role change.
    HolderBusy(NodeId),
    /// The holder could not flush its volumes and stays primary.
    FlushFailed(NodeId),
    /// The holder does not answer, and its lease still runs.
    HolderSilent(NodeId),
    /// The requested node is not eligible.
    NotReady(NodeId),
    /// This node neither stands by nor waits at the gate.
    NotStandby,
    /// No other candidate is eligible.
    NoSuccessor,
    /// The services of the previous lease term are still stopping.
    Stopping,
    /// Another request replaced this one.
    Superseded,
    /// The lease was lost during the request.
    Lost,
    /// It took too long.
    TimedOut,
}

/// An operator's or gate's request that has not been answered yet.
#[derive(Clone, Debug)]
pub(super) struct PendingRequest {
    request: Request,
    /// The request of the gate that was started early for this handover.
    gate: Option<Request>,
    pub to: NodeId,
    pub since: Timestamp,
    deadline: Timestamp,
    next_ask: Timestamp,
    /// The holder of this epoch has agreed.
    granted: Option<Epoch>,
    /// The request comes from an early gate start, not from an operator.
    pub expected: bool,
}

impl Lease {
    pub(super) fn on_request(&mut self, request: Request) {
        let me = self.config.me;
        self.next_read = self.now;
        let expected = self
            .expected
            .take_if(|_| self.gate_waiting && request.to.is_none());
        if expected.is_some_and(|expected| expected.withdrawn) {
            self.gate_waiting = false;
            return self.answer(request, RequestOutcome::Lost); // started for a cancelled handover
        }
        if self.merge_request(request, expected.is_some()) {
            return;
        }

        self.refuse_request(RequestOutcome::Superseded);
        let holding = matches!(self.phase, Phase::Held(_));
        let to = match request.to {
            Some(to) => to,
            None if !holding => me,
            None => match self
                .best_peer()
                .map(|(to, _)| to)
                .or_else(|| self.awaited_target())
            {
                Some(to) => to,
                None => return self.answer(request, RequestOutcome::NoSuccessor),
            },
        };

        if let Some(epoch) = self.epoch_of_phase().filter(|_| to == me) {
            let verdict = if holding {
                RequestOutcome::Held(epoch)
            } else {
                RequestOutcome::Stopping
            };
            return self.answer(request, verdict);
        }
        if to == me && !self.can_start() {
            return self.answer(request, RequestOutcome::NotStandby);
        }
        if to == me && !self.is_promotable() {
            return self.answer(request, RequestOutcome::NotReady(me));
        }
        if to == me && expected.is_none() {
            self.backoff = None;
            self.next_hello = self.now;
        }

        let granted = expected.map(|expected| expected.epoch);
        self.pending = Some(PendingRequest {
            request,
            gate: None,
            to,
            since: self.now,
            deadline: self.now.plus(REQUEST_TIMEOUT),
            next_ask: self.now,
            granted,
            expected: expected.is_some(),
        });
        if holding {
            self.request_locally(to);
        }
    }

    /// Returns whether the request `id` is pending.
    pub(super) fn has_request(&self, id: u64) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|pending| pending.request.id == id)
    }

    /// Returns whether the holder is stopping its services for this node, or this node's gate waits for its expiry.
    #[must_use]
    pub fn is_successor(&self) -> bool {
        let is_agreed = self.pending.as_ref().is_some_and(|pending| {
            pending.to == self.config.me && (pending.granted.is_some() || pending.gate.is_some())
        });
        self.config.automatic && (is_agreed || self.expects())
    }

    /// Revokes a granted request if the holder of `epoch` now announces a different successor or none.
    pub(super) fn revoke_grant(&mut self, epoch: Epoch, to: Option<NodeId>) {
        let reported = |pending: &&mut PendingRequest| {
            pending.granted == Some(epoch) && to != Some(pending.to)
        };
        let Some(pending) = self.pending.as_mut().filter(reported) else {
            return;
        };
        pending.granted = None;
        if pending.expected {
            self.refuse_request(RequestOutcome::Lost);
        }
    }

    /// Merges the requests of an operator and an early gate for the same handover.
    fn merge_request(&mut self, request: Request, is_gate: bool) -> bool {
        let (me, for_me) = (
            self.config.me,
            request.to.is_none_or(|to| to == self.config.me),
        );
        let Some(pending) = self
            .pending
            .as_mut()
            .filter(|pending| pending.to == me && for_me)
        else {
            return false;
        };
        if pending.expected {
            pending.gate = Some(std::mem::replace(&mut pending.request, request));
            pending.expected = false;
            return true;
        }
        if is_gate {
            pending.gate = Some(request);
        }
        is_gate
    }

    /// Chooses a target when no node is known to be ready.
    fn awaited_target(&self) -> Option<NodeId> {
        self.config
            .candidates
            .iter()
            .copied()
            .find(|node| *node != self.config.me && self.may_be_ready(*node))
    }

    /// Returns whether the next hello of `node` is worth waiting for. During a pause, a node advertises readiness only
    /// when it is invited. After a restart of its daemon, it withdraws its readiness until it has checked its units and
    /// replicas. After a restart of this daemon, the first hello is still to come.
    fn may_be_ready(&self, node: NodeId) -> bool {
        let lease = self.config.timetable.lease;
        let Some(peer) = self.peers.get(&node) else {
            return self.now.longest_since(self.started) <= lease / 2;
        };
        let has_just_withdrawn = peer
            .withdrawn
            .is_some_and(|at| self.now.longest_since(at) <= lease);
        (self.pause.on || has_just_withdrawn) && self.is_reachable(node)
    }

    fn request_locally(&mut self, to: NodeId) {
        let Phase::Held(held) = &self.phase else {
            return;
        };
        if held.ending.is_some() || self.is_flushing() || held.has_just_begun(self.now) {
            return self.refuse_request(RequestOutcome::HolderBusy(self.config.me));
        }
        let epoch = held.lease_term.value.epoch;
        let Some(incarnation_id) = self.ready_peer(to) else {
            let (since, named) = self.pending.as_ref().map_or((self.now, None), |pending| {
                (pending.since, pending.request.to)
            });
            if self.may_be_ready(to) && self.now.longest_since(since) <= self.config.timetable.lease
            {
                if since == self.now {
                    self.next_hello = self.now; // invites the target
                }
                return;
            }
            return self.refuse_request(
                named.map_or(RequestOutcome::NoSuccessor, RequestOutcome::NotReady),
            );
        };
        if let Some(pending) = &mut self.pending {
            pending.granted = Some(epoch);
        }
        self.begin_planned_stop(PendingStop {
            why: StopReason::Asked { to },
            successor: Some((to, incarnation_id)),
            asked_by: None,
        });
    }

    /// Resends the request to the holder, and fails it when it cannot succeed.
    pub(super) fn step_request(&mut self) {
        let stopping = self.extend_deadline();
        let Some(pending) = &self.pending else { return };
        let (now, lease, pending) = (self.now, self.config.timetable.lease, pending.clone());
        let waited = now.longest_since(pending.since);

        if self
            .peers
            .get(&pending.to)
            .is_some_and(|peer| peer.holding.is_some() && peer.last_seen.boot > pending.since.boot)
        {
            return self.fulfil_handover(pending.to);
        }
        // A gate that was started early can time out during a slow stop, after which the node is a standby again.
        if pending.to == self.config.me && !self.can_start() && (pending.expected || !stopping) {
            return self.refuse_request(RequestOutcome::NotStandby);
        }
        // The target dropped out after the request was granted.
        let promotion_blocker = pending.to == self.config.me
            && matches!(self.phase, Phase::Watching)
            && !self.is_promotable();
        let came_back = pending.granted.is_some() && self.epoch_of_phase() > pending.granted;
        if promotion_blocker || came_back {
            return self.refuse_request(RequestOutcome::NotReady(pending.to));
        }

        if matches!(self.phase, Phase::Held(_)) && pending.granted.is_none() {
            return self.request_locally(pending.to);
        }
        if matches!(self.phase, Phase::Held(_)) || !pending.request.ask {
            return;
        }

        let lease_view = self.lease_view();
        // Only a primary could bring it back in sync.
        let has_fallen_behind = pending.granted.is_some() && !self.has_current_data(pending.to);
        let verdict = match lease_view {
            _ if now.any_past(pending.deadline) => Some(RequestOutcome::TimedOut),
            // A node other than the requested one took over.
            LeaseView::Live(live)
                if live.holder != pending.to
                    && pending.granted.is_some_and(|epoch| live.epoch > epoch) =>
            {
                Some(RequestOutcome::Lost)
            }
            LeaseView::Free if pending.expected && !self.may_bid() => Some(RequestOutcome::Lost),
            // The lease was released, but the requested node did not take it.
            LeaseView::Free
                if pending.to != self.config.me && (has_fallen_behind || self.is_left_free()) =>
            {
                Some(RequestOutcome::NotReady(pending.to))
            }
            LeaseView::Free
                if waited > lease && self.foreign_primary(self.newest_accepted()).is_some() =>
            {
                self.foreign_primary(self.newest_accepted())
                    .map(RequestOutcome::OtherVoters)
            }
            _ if pending.granted.is_some() => None,
            LeaseView::Unknown if waited > lease => Some(RequestOutcome::NoQuorum {
                answering: self.answering(),
                voters: self.config.voters.len(),
            }),
            LeaseView::Live(live) if waited > lease * 2 => {
                Some(RequestOutcome::HolderSilent(live.holder))
            }
            LeaseView::Free if pending.to != self.config.me && waited > lease => {
                Some(RequestOutcome::NotReady(pending.to))
            }
            LeaseView::Free if waited > lease * 2 => {
                self.missing_primary().map(RequestOutcome::HolderSilent)
            }
            LeaseView::Unknown | LeaseView::Live(_) | LeaseView::Free => None,
        };
        if let Some(verdict) = verdict {
            return self.refuse_request(verdict);
        }

        if let (LeaseView::Live(live), true) = (
            lease_view,
            now.boot >= pending.next_ask.boot && pending.granted.is_none(),
        ) {
            self.send_hello(); // the holder must know our incarnation before it can name it
            let message = PeerMessage::Ask {
                request: pending.request.id,
                to: pending.to,
            };
            self.out.push(Command::ToPeer {
                to: live.holder,
                message,
            });
            if let Some(pending) = &mut self.pending {
                pending.next_ask = now.plus(self.config.timetable.period());
            }
        }
    }

    /// Keeps a granted request alive while the holder is still stopping, and returns whether it is.
    fn extend_deadline(&mut self) -> bool {
        let Some(epoch) = self.pending.as_ref().and_then(|pending| pending.granted) else {
            return false;
        };
        let stopping = self.epoch_of_phase() == Some(epoch)
            || self
                .peers
                .iter()
                .any(|(node, peer)| peer.holding == Some(epoch) && self.is_reachable(*node));
        if let Some(pending) = self.pending.as_mut().filter(|_| stopping) {
            pending.deadline = self.now.plus(REQUEST_TIMEOUT);
        }
        stopping
    }

    fn is_left_free(&self) -> bool {
        self.free_since
            .is_some_and(|since| self.now.longest_since(since) > self.config.timetable.lease * 3)
    }

    pub(super) fn on_answer(&mut self, request: u64, answer: SwitchoverReply) {
        let Some(pending) = self
            .pending
            .as_mut()
            .filter(|pending| pending.request.id == request)
        else {
            return;
        };
        let to = pending.to;
        let newest = self
            .voters
            .values()
            .filter_map(|view| view.live)
            .map(|(live, _)| live)
            .max_by_key(|live| live.epoch);
        let holder = newest.map(|live| live.holder);
        match answer {
            SwitchoverReply::Granted => {
                pending.granted = Some(newest.map_or(Epoch(0), |live| live.epoch))
            }
            SwitchoverReply::NotHolder if pending.granted.is_none() => {} // retry with the new holder
            SwitchoverReply::NotHolder => self.refuse_request(RequestOutcome::Lost),
            SwitchoverReply::Busy if pending.granted.is_some() => {
                self.refuse_request(RequestOutcome::FlushFailed(holder.unwrap_or(to)))
            }
            SwitchoverReply::Busy => {
                self.refuse_request(RequestOutcome::HolderBusy(holder.unwrap_or(to)))
            }
            SwitchoverReply::NotReady => self.refuse_request(RequestOutcome::NotReady(to)),
        }
    }

    pub(super) fn complete_request(&mut self, epoch: Epoch) {
        if let Some(pending) = self.pending.take_if(|pending| pending.to == self.config.me) {
            self.answer_pending(&pending, RequestOutcome::Held(epoch));
        }
    }

    pub(super) fn fulfil_handover(&mut self, to: NodeId) {
        if let Some(pending) = self.pending.take_if(|pending| pending.to == to) {
            self.answer_pending(&pending, RequestOutcome::HandedTo(to));
        }
    }

    pub(super) fn refuse_request(&mut self, verdict: RequestOutcome) {
        if let Some(pending) = self.pending.take() {
            if pending.to == self.config.me {
                self.gate_waiting = false; // a gate that waited for it goes
            }
            if !pending.expected {
                self.journal(Event::RequestRefused { verdict });
            }
            self.answer_pending(&pending, verdict);
        }
    }

    /// Cancels a request, for example because its client disconnected.
    pub fn withdraw(&mut self, id: u64) {
        let Some(pending) = &mut self.pending else {
            return;
        };
        let gate = pending
            .gate
            .take_if(|gate| pending.request.id == id || gate.id == id);
        if pending.request.id == id {
            match gate {
                Some(gate) => (pending.request, pending.expected) = (gate, true),
                None => self.pending = None,
            }
        }
    }

    fn answer_pending(&mut self, pending: &PendingRequest, verdict: RequestOutcome) {
        for request in [Some(pending.request), pending.gate].into_iter().flatten() {
            self.answer(request, verdict);
        }
    }

    fn answer(&mut self, request: Request, verdict: RequestOutcome) {
        self.out.push(Command::Answer {
            request: request.id,
            verdict,
        });
    }
}
