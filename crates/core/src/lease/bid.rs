//! Acquires the lease by bidding or by confirming a handover (H0, H1, H7, H14).

use super::hold::{Held, RenewalRound};
use super::proposal::Proposal;
use super::view::LeaseView;
use super::{Command, Event, Lease, LeaseTerm, Phase, StopReason};
use crate::ballot::{Ballot, LeaseRecord};
use crate::fault::{Fault, is_disabled};
use crate::id::{Epoch, Incarnation, NodeId};
use crate::message::{Refusal, ToVoter};
use crate::time::Timestamp;
use crate::timetable::Timetable;
use std::time::Duration;

/// An attempt to acquire the lease.
#[derive(Clone, Debug)]
pub(super) struct Bid {
    pub proposal: Proposal,
    /// A fresh incarnation for this bid. A predecessor may propose the advertised one, and one value under two ballots
    /// could be mistaken for chosen.
    incarnation_id: Incarnation,
    /// The last holder was another node.
    is_takeover: bool,
}

impl Bid {
    pub fn wake_at(&self) -> u64 {
        self.proposal.next_send.boot
    }
}

/// The register names this node; a renewal by a majority makes it the holder.
#[derive(Clone, Debug)]
pub(super) struct Confirm {
    value: LeaseRecord,
    evidence: Evidence,
    round: RenewalRound,
    since: Timestamp,
    next_send: Timestamp,
}

/// What shows that a value which names this node was chosen (H14).
///
/// Being in a majority's registers does not. A transfer or a recovery can spread a value that a higher ballot has
/// already overlooked, and a later promise to this node hides that ballot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// Its proposer has seen a majority accept it.
    Chosen,
    /// Renewals must show it, from voters that have promised nothing since.
    Pending,
    /// A voter has promised this node a higher ballot, so its renewals show nothing.
    Obscured,
}

impl Confirm {
    pub fn wake_at(&self) -> u64 {
        self.next_send.boot
    }
}

impl Lease {
    /// Whether it is this node's turn to bid now (H0, H7), and starts the bid if so.
    pub(super) fn consider_bid(&mut self) {
        let lease_view = self.lease_view();
        if lease_view == LeaseView::Free {
            self.free_since.get_or_insert(self.now);
            self.end_backoff_if_alone();
        } else {
            self.free_since = None;
        }
        if let (LeaseView::Live(lease), Some(backoff)) = (lease_view, &mut self.backoff) {
            backoff.successor = Some(lease.holder);
        }
        if !self.wants_lease()
            || !self.now.any_past(self.bid_not_before)
            || self.awaits_resumption()
        {
            return;
        }
        let turn = match lease_view {
            LeaseView::Unknown => false,
            LeaseView::Free if self.foreign_primary(self.newest_accepted()).is_some() => false,
            LeaseView::Free => self.now.any_past(self.earliest_bid()),
            LeaseView::Live(lease) => {
                self.is_first_in_line(lease.holder)
                    && !self.defers_to_peer()
                    && !self.is_being_granted(lease)
                    || self.is_fenced(lease.holder, lease)
            }
        };
        if let (true, LeaseView::Live(lease)) =
            (is_disabled(Fault::BidAsksHolder) && turn, lease_view)
        {
            let message = crate::message::PeerMessage::Ask {
                request: self.now.boot,
                to: self.config.me,
            };
            self.out.push(Command::ToPeer {
                to: lease.holder,
                message,
            });
        }
        if turn {
            self.start_bid(lease_view == LeaseView::Free);
        }
    }

    /// Returns whether this is the preferred ready standby. Only that one parks a bid, because a voter keeps just one.
    fn is_first_in_line(&self, holder: NodeId) -> bool {
        let others = self
            .config
            .candidates
            .iter()
            .filter(|node| **node != holder);
        others
            .take_while(|node| **node != self.config.me)
            .all(|node| self.ready_peer(*node).is_none())
    }

    /// Returns when this node may take a free lease. Less preferred candidates wait longer.
    fn earliest_bid(&self) -> Timestamp {
        let free = self.free_since.unwrap_or(self.now);
        // At a cold start, allow time to discover a primary that uses a different voter list.
        let others = self
            .config
            .candidates
            .iter()
            .filter(|node| **node != self.config.me);
        let last_seen =
            self.seen_holder || others.into_iter().all(|node| self.peers.contains_key(node));
        let known = if last_seen {
            free
        } else {
            self.started.plus(self.config.timetable.lease * 3 / 4)
        };
        let since = free.later(known);
        if self.is_requested_here() {
            return since;
        }
        let better: Vec<_> = self
            .config
            .candidates
            .iter()
            .take_while(|node| **node != self.config.me)
            .collect();
        let ready = better
            .iter()
            .filter(|node| self.ready_peer(***node).is_some())
            .count();
        if ready < better.len() && !self.seen_holder {
            return self.started.plus(self.config.boot_grace); // cold start: the preferred one may still be booting
        }
        // An eligible candidate goes before a last resort.
        let cut = self.defers_to_peer();
        let ahead = u32::try_from(ready).expect("few candidates") + u32::from(cut);
        // At a cold start no service is interrupted and voters are still connecting, so allow time for a second bid.
        let share = if self.seen_holder { 4 } else { 1 };
        since.plus(self.config.timetable.lease * ahead / share)
    }

    pub(super) fn bid_wake(&self) -> u64 {
        if !self.wants_lease() {
            return u64::MAX;
        }
        let turn = if self.free_since.is_some() {
            self.earliest_bid().boot
        } else {
            u64::MAX
        };
        let wake = turn.max(self.bid_not_before.boot);
        if wake > self.now.boot { wake } else { u64::MAX } // it was considered just now
    }

    fn start_bid(&mut self, free: bool) {
        let ballot = self.new_ballot();
        let nonce = if is_disabled(Fault::IncarnationReused) {
            self.incarnation.nonce
        } else {
            self.rng.bits()
        };
        let incarnation_id = Incarnation {
            boot: self.boot,
            nonce,
        };
        self.phase = Phase::Bidding(Bid {
            proposal: Proposal::new(ballot, self.now),
            incarnation_id,
            is_takeover: false,
        });
        if free {
            self.journal(Event::BidStarted { free });
        }
        self.step_bid();
    }

    pub(super) fn step_bid(&mut self) {
        let defers = self.defers_to_peer()
            && self.proof().is_none()
            && matches!(self.lease_view(), LeaseView::Live(_));
        if !self.wants_lease() || defers {
            return self.drop_bid(); // what is parked is forgotten when it is not repeated
        }

        let (now, timetable, proof) = (self.now, self.config.timetable, self.proof());
        if matches!(&self.phase, Phase::Bidding(bid) if bid.proposal.is_stale(now, timetable.lease))
        {
            let ballot = self.new_ballot(); // parked for a whole lease: ask anew (H10)
            if let Phase::Bidding(bid) = &mut self.phase {
                bid.proposal = Proposal::new(ballot, now);
            }
        }

        let Phase::Bidding(bid) = &mut self.phase else {
            return;
        };
        if now.boot < bid.proposal.next_send.boot {
            return;
        }

        let (ballot, proof) = (bid.proposal.ballot, proof);
        let message = match &bid.proposal.accept {
            None => ToVoter::Prepare {
                ballot,
                park: true,
                fenced: proof,
            },
            Some(accept) => ToVoter::Accept {
                ballot,
                value: accept.value,
            },
        };
        bid.proposal.next_send = match bid.proposal.accept {
            Some(_) => now.plus(timetable.step()),
            None => now.next_turn(timetable.period()),
        };

        let too_late = bid
            .proposal
            .accept
            .as_ref()
            .is_some_and(|accept| now.any_past(accept.first_sent.plus(timetable.kill())));
        if too_late {
            self.abandon_bid();
            return;
        }
        self.send_to_voters(message);
    }

    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        accepted: Option<(Ballot, LeaseRecord)>,
        credit: bool,
    ) {
        let (quorum, now, me, incarnation_id) =
            (self.quorum(), self.now, self.config.me, self.incarnation);
        let lease = self.config.timetable.lease;

        match &mut self.phase {
            Phase::Bidding(bid)
                if bid.proposal.ballot == ballot && bid.proposal.accept.is_none() =>
            {
                bid.proposal.on_promise(from, accepted, credit);
                let Some(current) = bid.proposal.promised_by(quorum, now, lease) else {
                    return;
                };
                if let Some(named) = current
                    .filter(|value| value.holder == me && value.incarnation == incarnation_id)
                {
                    return self.confirm(named, Evidence::Pending); // a predecessor has handed over meanwhile
                }
                if let Some(newest) = bid.proposal.newest() {
                    self.learn_pin(newest);
                }
                if self.foreign_primary(current).is_some() {
                    self.drop_bid();
                    self.bid_not_before = now.plus(lease); // a promise costs the voters a write
                    return;
                }

                let Phase::Bidding(bid) = &mut self.phase else {
                    return;
                };
                let epoch = current
                    .map_or(Epoch(0), |value| value.epoch)
                    .max(self.config.epoch_floor)
                    .next();
                let incarnation = bid.incarnation_id;

                // H12: only a majority shows reliably that no other node has been primary since.
                self.interrupted = self.is_interrupted_term(current).then_some(epoch);
                if self.interrupted.is_none() && !self.may_bid() {
                    return self.drop_bid();
                }
                let Some(copies) = self.proposed_in_sync_set(current) else {
                    return self.abandon_bid();
                };

                let Phase::Bidding(bid) = &mut self.phase else {
                    return;
                };
                bid.is_takeover = current.is_some_and(|value| value.holder != me);
                bid.proposal.propose(
                    LeaseRecord {
                        epoch,
                        holder: me,
                        incarnation,
                        copies: copies.with_solo(self.pinning.is_manual),
                    },
                    now,
                );
            }
            Phase::Held(_) => self.on_promise_held(from, ballot, accepted, credit),
            Phase::HandingOver(handover) if handover.proposal.ballot == ballot => {
                handover.proposal.on_promise(from, accepted, credit)
            }
            _ => {}
        }
    }

    pub(super) fn on_refused(&mut self, from: NodeId, ballot: Ballot, why: Refusal) {
        let (voters, majority) = (self.config.voters.len(), self.majority());
        let quorum = self.holder_quorum();
        // Other refusals are temporary and leave the ballot valid (H1).
        let is_final = matches!(why, Refusal::HigherBallot | Refusal::NotCandidate);
        match &mut self.phase {
            Phase::Bidding(bid) if bid.proposal.ballot == ballot && is_final => {
                let hopeless = bid.proposal.on_refused(from, voters, majority);
                if hopeless {
                    self.abandon_bid();
                }
            }
            Phase::Held(held) if is_final && quorum.solo.is_none_or(|own| own == from) => {
                let is_needed = quorum.solo.or(quorum.required) == Some(from);
                held.on_refused(
                    from,
                    ballot,
                    why,
                    if is_needed { 1 } else { voters - majority + 1 },
                );
            }
            // A restarted lease client may not have seen the voters' ballot yet (H8).
            Phase::HandingOver(handover)
                if handover.proposal.ballot == ballot && why == Refusal::HigherBallot =>
            {
                let proposal = &mut handover.proposal;
                if proposal.accept.is_none() && proposal.on_refused(from, voters, majority) {
                    self.restart_handover();
                }
            }
            _ => {}
        }
    }

    /// Resends a parked bid immediately. One that a voter has refused is replaced, because the holder's voter may be
    /// off, so that the bid would neither win nor lose.
    pub(super) fn resend_bid(&mut self) {
        if let Phase::Bidding(bid) = &mut self.phase {
            bid.proposal.next_send = self.now;
            if bid.proposal.is_outbid() {
                self.start_bid(false);
            }
        }
    }

    fn abandon_bid(&mut self) {
        let lease = self.config.timetable.lease;
        let wait = self.rng.span(lease / 40, lease / 5);
        self.bid_not_before = self.now.plus(wait);
        self.drop_bid();
        if self.free_since.is_some() {
            self.journal(Event::BidLost { wait });
        }
    }

    /// Ends a bid, for whatever reason.
    pub(super) fn drop_bid(&mut self) {
        if matches!(self.phase, Phase::Bidding(_)) {
            self.phase = Phase::Watching;
        }
    }

    pub(super) fn on_accepted(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        lease: Duration,
        credit: bool,
    ) {
        let quorum = if matches!(self.phase, Phase::Held(_)) {
            self.holder_quorum()
        } else {
            self.quorum()
        };
        match &mut self.phase {
            Phase::Bidding(bid) if bid.proposal.ballot == ballot => {
                let Some(granted) = bid.proposal.on_accepted(from, lease, credit, quorum) else {
                    return;
                };
                let (began, accept) = (
                    bid.proposal.began,
                    bid.proposal.accept.clone().expect("acknowledged"),
                );
                let sent = if is_disabled(Fault::CountFromAnswer) {
                    self.now
                } else {
                    accept.first_sent
                };

                let lease_term = LeaseTerm {
                    value: accept.value,
                    sent,
                    lease: granted,
                    held: true,
                    may_suspend: false,
                };
                self.hold(
                    lease_term,
                    self.now.longest_since(self.free_since.unwrap_or(began)),
                );
            }
            Phase::Held(held) => {
                let before = held.lease_term.sent;
                let chosen = held.on_accepted(self.now, from, ballot, lease, credit, quorum);
                let Some(chosen) = chosen else { return };

                let changed = held.lease_term.value.copies != chosen.copies;
                held.set_is_chosen(chosen);
                let lease_term = held.lease_term;
                if lease_term.sent != before {
                    self.out.push(Command::Publish(lease_term));
                }

                self.forget_proof();
                self.note_refresh(ballot);
                if changed {
                    self.publish_in_sync_set();
                } else {
                    self.journal(Event::Refreshed {
                        epoch: chosen.epoch,
                    });
                }
            }
            Phase::HandingOver(_) => self.on_accepted_handover(from, ballot, lease, credit),
            Phase::Watching | Phase::Bidding(_) | Phase::Confirming(_) | Phase::Lost(_) => {}
        }
    }

    /// Starts acting on a lease that a majority has granted.
    fn hold(&mut self, lease_term: LeaseTerm, took: Duration) {
        if self.now.any_past(
            lease_term
                .sent
                .plus(Timetable::new(lease_term.lease).begin_stop()),
        ) {
            self.confirm(lease_term.value, Evidence::Chosen); // granted, but too long ago: renew first
            return;
        }
        self.free_since = None;
        self.expected = None;
        self.interrupted = None;
        self.seen_holder = true;
        self.count_acquisition(matches!(&self.phase, Phase::Bidding(bid) if bid.is_takeover));
        self.phase = Phase::Held(Held::new(lease_term, self.now));
        self.next_hello = self.now;
        self.out.push(Command::Publish(lease_term));
        self.out.push(Command::StartPrimary);
        self.forget_proof();
        self.publish_in_sync_set();
        self.journal(Event::Acquired {
            epoch: lease_term.value.epoch,
            from: None,
            took,
        });
        self.complete_request(lease_term.value.epoch);
    }

    /// Checks whether the voters' replies name this node as successor.
    pub(super) fn notice_succession(&mut self) {
        let mine = |value: &LeaseRecord| {
            value.holder == self.config.me && value.incarnation == self.incarnation
        };
        let named = self
            .voters
            .values()
            .filter_map(|view| view.accepted)
            .map(|(_, value)| value)
            .filter(mine);
        let newest = named.max_by_key(|value| value.epoch);
        if let Some(value) = newest {
            self.on_named(value, Evidence::Pending);
        }
    }

    pub(super) fn on_named(&mut self, value: LeaseRecord, evidence: Evidence) {
        let idle = match &mut self.phase {
            Phase::Confirming(confirm)
                if evidence == Evidence::Chosen && confirm.value.is_same_term(&value) =>
            {
                if std::mem::replace(&mut confirm.evidence, evidence) == Evidence::Obscured {
                    confirm.next_send = self.now;
                }
                false
            }
            Phase::Watching => true,
            Phase::Bidding(bid) => bid.proposal.accept.is_none(),
            _ => false,
        };
        if idle && value.holder == self.config.me && value.incarnation == self.incarnation {
            if is_disabled(Fault::HandedIsHeld) {
                let (sent, lease) = (self.now, self.config.timetable.lease);
                return self.hold(
                    LeaseTerm {
                        value,
                        sent,
                        lease,
                        held: true,
                        may_suspend: false,
                    },
                    Duration::ZERO,
                );
            }
            self.confirm(value, evidence);
        }
    }

    fn confirm(&mut self, value: LeaseRecord, evidence: Evidence) {
        let round = RenewalRound::new(self.now);
        self.phase = Phase::Confirming(Confirm {
            value,
            evidence,
            round,
            since: self.now,
            next_send: self.now,
        });
        self.step_confirm();
    }

    pub(super) fn step_confirm(&mut self) {
        let (now, timetable) = (self.now, self.config.timetable);
        let able = self.can_start();
        let Phase::Confirming(confirm) = &mut self.phase else {
            return;
        };
        let value = confirm.value;
        if !able {
            self.journal(Event::Released {
                epoch: value.epoch,
                why: StopReason::NoLongerStandby,
            });
            self.release(value); // nothing of it ever ran here
            return;
        }
        if now.any_past(confirm.since.plus(timetable.lease)) {
            self.clear_term(); // nobody confirms it: the value was not chosen, or is over
            return;
        }
        if confirm.evidence == Evidence::Obscured
            && now.any_past(confirm.since.plus(timetable.step() * 2))
        {
            self.clear_term(); // the predecessor's notification is lost, but a bid decides as well
            return self.start_bid(true);
        }
        if now.boot < confirm.next_send.boot {
            return;
        }
        confirm.round = RenewalRound::new(now);
        confirm.next_send = now.plus(timetable.step());
        let LeaseRecord {
            epoch, incarnation, ..
        } = value;
        let round = confirm.round.number;
        self.send_to_voters(ToVoter::Renew {
            epoch,
            incarnation,
            round,
        });
    }

    pub(super) fn on_renewed(
        &mut self,
        from: NodeId,
        round: u64,
        credit: bool,
        granted: Option<Duration>,
    ) {
        let quorum = self.quorum();
        match &mut self.phase {
            Phase::Confirming(confirm) => {
                let has_promised = self
                    .voters
                    .get(&from)
                    .is_some_and(|view| view.promised.node == self.config.me);
                if has_promised && granted.is_some() && confirm.evidence != Evidence::Chosen {
                    confirm.evidence = Evidence::Obscured;
                    return;
                }
                let Some(lease) = confirm.round.on_ack(from, round, credit, granted, quorum) else {
                    return;
                };
                let (value, mut sent, since) = (confirm.value, confirm.round.sent, confirm.since);
                if is_disabled(Fault::CountFromAnswer) {
                    sent = self.now;
                }
                self.hold(
                    LeaseTerm {
                        value,
                        sent,
                        lease,
                        held: true,
                        may_suspend: false,
                    },
                    self.now.longest_since(since),
                );
            }
            Phase::Held(_) => self.on_renewed_held(from, round, credit, granted),
            Phase::Watching | Phase::Bidding(_) | Phase::HandingOver(_) | Phase::Lost(_) => {}
        }
    }
}
