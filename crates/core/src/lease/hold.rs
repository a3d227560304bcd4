//! Renews the lease, refreshes lagging voters and stops acting before expiry (H2, H3, H6, H8).

use super::copies::RequestedSet;
use super::handover::PendingStop;
use super::proposal::{Proposal, Quorum, votes};
use super::view::LeaseView;
use super::{
    CLAIM_TIMEOUT, Command, Event, Lease, LeaseTerm, Phase, ReplicaState, STOP_RETRY_INTERVAL,
    StopReason,
};
use crate::ballot::{Ballot, LeaseRecord};
use crate::copies::InSyncSet;
use crate::fault::{Fault, is_disabled};
use crate::id::{Incarnation, NodeId};
use crate::message::{Refusal, ToVoter};
use crate::time::Timestamp;
use crate::timetable::Timetable;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest time between two attempts of a suspended holder.
const SUSPENDED_RETRY_MAX: Duration = Duration::from_secs(1);

/// One renewal sent to all voters; answers count only for the round that is current.
#[derive(Clone, Debug)]
pub(super) struct RenewalRound {
    pub number: u64,
    pub sent: Timestamp,
    acks: BTreeMap<NodeId, Duration>,
}

impl RenewalRound {
    pub fn new(now: Timestamp) -> RenewalRound {
        RenewalRound {
            number: now.boot,
            sent: now,
            acks: BTreeMap::new(),
        }
    }

    /// Counts a reply. Returns the shortest granted lease when this reply completes a majority, or suffices
    /// alone (P1). A promise does not apply, because a renewal changes no value.
    pub fn on_ack(
        &mut self,
        from: NodeId,
        round: u64,
        credit: bool,
        granted: Option<Duration>,
        quorum: Quorum,
    ) -> Option<Duration> {
        let current = round == self.number || is_disabled(Fault::OldRoundsCount);
        if !current || self.acks.insert(from, granted?).is_some() {
            return None;
        }
        if votes(self.acks.len(), credit) != quorum.majority && quorum.solo != Some(from) {
            return None;
        }
        if is_disabled(Fault::OwnLeaseCounts) {
            return self.acks.values().copied().max();
        }
        self.acks.values().copied().min()
    }
}

/// The state of a lease that this node holds.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub lease_term: LeaseTerm,
    pub since: Timestamp,
    pub claimed: bool,
    pub role_up: bool,
    /// When the role came up.
    pub up_since: Timestamp,
    round: Option<RenewalRound>,
    attempts: u32,
    /// A restarted daemon renews at once, because it knows of no quorum until then.
    renews_early: bool,
    /// When a suspended holder sent the read that precedes its next renewal.
    read_sent: Option<Timestamp>,
    was_suspended: bool,
    /// Voters whose last answer was no: they need the value proposed again.
    stale: BTreeSet<NodeId>,
    /// The ballot of the latest refresh that a majority accepted.
    refreshed: Ballot,
    /// The voters that have accepted that refresh, if it needed no majority (P1).
    solo_acks: Option<BTreeSet<NodeId>>,
    pub refresh: Option<Proposal>,
    pub(super) refresh_not_before: Timestamp,
    pub wanted: RequestedSet,
    pub ending: Option<PendingStop>,
    /// When to repeat the stop request.
    pub yield_again: Timestamp,
    /// Since when a voter has waited for a pin (S4).
    pub pin_due_since: Option<Timestamp>,
}

impl Held {
    /// Returns whether a start is too recent to interrupt. A start that hangs can be switched over later.
    pub fn has_just_begun(&self, now: Timestamp) -> bool {
        !(self.role_up || self.claimed && now.any_past(self.since.plus(CLAIM_TIMEOUT)))
    }

    pub fn new(lease_term: LeaseTerm, now: Timestamp) -> Held {
        Held {
            lease_term,
            since: now,
            claimed: false,
            role_up: false,
            up_since: now,
            round: None,
            attempts: 0,
            renews_early: false,
            read_sent: None,
            was_suspended: false,
            pin_due_since: None,
            stale: BTreeSet::new(),
            refreshed: Ballot::default(),
            solo_acks: None,
            refresh: None,
            refresh_not_before: now,
            wanted: RequestedSet::default(),
            ending: None,
            yield_again: now,
        }
    }

    /// Like [`Held::new`], for a term that a gate has already claimed. The in-sync set must be read again, because a
    /// proposal may have been open when the daemon stopped.
    pub fn readopted(mut lease_term: LeaseTerm) -> Held {
        lease_term.value.copies = InSyncSet::default();
        Held {
            claimed: true,
            role_up: true,
            renews_early: true,
            ..Held::new(lease_term, lease_term.sent)
        }
    }

    pub fn timetable(&self) -> Timetable {
        Timetable::new(self.lease_term.lease)
    }

    /// Returns the time of the next renewal or retry. NTP slewing can fire a timer microseconds early, so a renewal
    /// sent just before a period boundary counts for that boundary.
    fn next_attempt(&self) -> Option<Timestamp> {
        let (sent, table) = (self.lease_term.sent, self.timetable());
        match self.attempts {
            0 => Some(sent.plus(table.step() / 10).next_turn(table.attempt(0)?)),
            n @ Timetable::ATTEMPTS.. if self.lease_term.may_suspend => {
                let period = table.step().min(SUSPENDED_RETRY_MAX);
                Some(
                    self.lease_term
                        .halt_at()
                        .plus(period * (n - Timetable::ATTEMPTS)),
                )
            }
            n => Some(sent.plus(table.attempt(n)?)),
        }
    }

    pub fn kill_at(&self) -> Timestamp {
        if is_disabled(Fault::NoDriftMargin) {
            return self.lease_term.sent.plus(self.lease_term.lease);
        }
        self.lease_term.kill_at()
    }

    /// Returns whether refreshes are suspended because the next proposal is the handover. The final flush blocks on a
    /// lost replica until it is dropped, so the in-sync set may still change during a stop that `flushes`.
    fn awaits_handover(&self, data: Option<ReplicaState>, flushes: bool) -> bool {
        self.ending.is_some() && !(flushes && self.set_is_due(data))
    }

    /// Returns the boot-clock time of the next timer.
    pub fn wake_at(&self, now: Timestamp, data: Option<ReplicaState>, flushes: bool) -> u64 {
        let claim = if self.claimed {
            u64::MAX
        } else {
            now.wake_before(self.since.plus(CLAIM_TIMEOUT))
        };
        let attempt = self
            .next_attempt()
            .map_or(u64::MAX, |at| now.wake_before(at));
        let due =
            (!self.stale.is_empty() || self.set_is_due(data)) && !is_disabled(Fault::NoRefresh);
        let not_before = if due && !self.awaits_handover(data, flushes) {
            self.refresh_not_before.boot
        } else {
            u64::MAX
        };
        let mut refresh = self
            .refresh
            .as_ref()
            .map_or(not_before, |refresh| refresh.next_send.boot);
        if self.ending.is_some() {
            refresh = refresh.min(self.yield_again.boot);
        }
        attempt
            .min(now.wake_before(self.kill_at()))
            .min(refresh)
            .min(claim)
    }

    /// Handles the final refusal of a refresh (H8), and drops the refresh once no majority is possible.
    ///
    /// A ballot that was too low, such as the first one after a restart, is replaced at once. The refusal has raised
    /// the counter, and writes and renewals may be waiting.
    pub fn on_refused(&mut self, from: NodeId, ballot: Ballot, why: Refusal, blocking: usize) {
        let Some(refresh) = self
            .refresh
            .as_mut()
            .filter(|refresh| refresh.ballot == ballot)
        else {
            return;
        };
        if refresh.on_refused(from, blocking, 1) {
            if why == Refusal::HigherBallot {
                self.refresh_not_before = refresh.began;
            }
            self.refresh = None;
        }
    }

    /// Returns the value once a majority has accepted it. Accepting grants a lease (V3), so this also renews from the
    /// first send time (H2).
    pub fn on_accepted(
        &mut self,
        now: Timestamp,
        from: NodeId,
        ballot: Ballot,
        lease: Duration,
        credit: bool,
        quorum: Quorum,
    ) -> Option<LeaseRecord> {
        self.stale.remove(&from); // also the last one, which comes when a majority is complete
        if let Some(acks) = self.solo_acks.as_mut().filter(|_| ballot == self.refreshed) {
            acks.insert(from);
        }
        let refresh = self
            .refresh
            .as_mut()
            .filter(|refresh| refresh.ballot == ballot)?;
        let granted = refresh.on_accepted(from, lease, credit, quorum)?;
        let accept = self.refresh.take()?.accept?;
        self.refreshed = ballot;
        self.solo_acks = quorum.solo.map(|_| accept.acks.keys().copied().collect());
        if quorum.solo.is_some() {
            self.stale.clear(); // a voter that lacks the value is marked again when it answers a renewal
        }
        if accept.first_sent.both_past(self.lease_term.sent) {
            self.renewed(now, accept.first_sent, granted);
            self.round = None; // it was sent before, and its answers would turn the time back
        }
        Some(accept.value)
    }

    /// Applies a grant for the round sent at `sent`. After the lease was shortened, a slow grant may already be
    /// expired; the earlier grant then still applies (V7).
    pub fn renewed(&mut self, now: Timestamp, sent: Timestamp, lease: Duration) {
        let late =
            |sent: Timestamp, lease| now.any_past(sent.plus(Timetable::new(lease).begin_stop()));
        let ends = |sent: Timestamp, lease| sent.plus(Timetable::new(lease).kill());
        let longer = ends(sent, lease).both_past(ends(self.lease_term.sent, self.lease_term.lease));
        if late(sent, lease) && !(longer && late(self.lease_term.sent, self.lease_term.lease)) {
            return;
        }
        self.lease_term = LeaseTerm {
            sent,
            lease,
            ..self.lease_term
        };
        self.attempts = 0;
    }
}

impl Lease {
    /// Leaves `Held` when its time is up, whatever else is going on.
    pub(super) fn expire(&mut self) {
        let Phase::Held(held) = &self.phase else {
            return;
        };
        let over = if is_disabled(Fault::HolderCountsSlow) {
            self.now.both_past(held.kill_at())
        } else {
            self.now.any_past(held.kill_at())
        };
        if over {
            self.lose_quorum();
        }
    }

    pub(super) fn lose_quorum(&mut self) {
        self.lose(StopReason::NoMajority {
            answering: self.answering(),
            voters: self.config.voters.len(),
        });
    }

    /// Stops acting at once. The gate sees it on the page and kills; its proof comes in as `Emptied`.
    pub(super) fn lose(&mut self, why: StopReason) {
        let Phase::Held(held) = &self.phase else {
            return;
        };
        let (lease_term, claimed, ending) = (held.lease_term, held.claimed, held.ending.clone());
        self.out.push(Command::Publish(LeaseTerm {
            held: false,
            ..lease_term
        }));
        self.journal(Event::Lost {
            epoch: lease_term.value.epoch,
            why,
        });
        if let Some(ending) = ending {
            self.refuse_ask(&ending);
        } else if claimed {
            self.note_interrupted(lease_term.value.epoch);
        }
        if claimed && !is_disabled(Fault::ReleaseWithoutProof) {
            self.phase = Phase::Lost(lease_term.value);
        } else {
            self.release(lease_term.value); // no gate ever opened for it, so nothing of it runs
        }
    }

    /// Stops because another node holds a later epoch (H6).
    pub(super) fn depose(&mut self, by: NodeId) {
        self.lose(StopReason::Deposed { by });
    }

    pub(super) fn on_claimed(&mut self, incarnation: Incarnation) {
        let lock = !self.config.automatic;
        if let Phase::Held(held) = &mut self.phase
            && held.lease_term.value.incarnation == incarnation
        {
            held.claimed = true;
            held.role_up |= lock; // a script needs nothing more than the lease
            self.gate_waiting = false;
        }
    }

    pub(super) fn on_role_up(&mut self, incarnation: Incarnation) {
        let now = self.now;
        if let Phase::Held(held) = &mut self.phase
            && held.lease_term.value.incarnation == incarnation
            && !held.role_up
        {
            held.role_up = true;
            held.up_since = now;
            let (epoch, took) = (held.lease_term.value.epoch, now.longest_since(held.since));
            self.journal(Event::RoleUp { epoch, took });
        }
    }

    pub(super) fn step_held(&mut self) {
        self.notice_successor();
        let now = self.now;
        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        if !held.claimed
            && now.any_past(held.since.plus(CLAIM_TIMEOUT))
            && !is_disabled(Fault::NoClaimTimeout)
        {
            let lease_term = held.lease_term;
            self.out.push(Command::Publish(LeaseTerm {
                held: false,
                ..lease_term
            }));
            self.journal(Event::Released {
                epoch: lease_term.value.epoch,
                why: StopReason::Unclaimed,
            });
            self.back_off_after_failure();
            self.release(lease_term.value);
            return;
        }

        let is_suspended = held.lease_term.is_suspended(now);
        if std::mem::replace(&mut held.was_suspended, is_suspended) && !is_suspended {
            held.since = now; // the hold-down lets the checks recover from the same outage
            self.out.push(Command::CheckFailedUnits);
        }

        self.consider_renewal();
        self.consider_stop();
        self.yield_again();
        self.consider_refresh();
        self.consider_failback();
        self.consider_uplink();
        self.consider_departures();
    }

    /// Sends a renewal if one is due. A suspended holder first reads a majority. If it could send but not receive, its
    /// renewals would otherwise keep every other node from taking over.
    fn consider_renewal(&mut self) {
        let now = self.now;
        let has_read = matches!(&self.phase, Phase::Held(held) if held.read_sent.is_some_and(|sent| self.has_read_majority(sent)));
        let Phase::Held(held) = &mut self.phase else {
            return;
        };

        // Missed attempts are skipped.
        let mut is_due = std::mem::take(&mut held.renews_early);
        while held.next_attempt().is_some_and(|at| now.any_past(at)) {
            held.attempts += 1;
            is_due = true;
        }

        if has_read || (is_due && !held.lease_term.is_suspended(now)) {
            let round = RenewalRound::new(now);
            let message = ToVoter::Renew {
                epoch: held.lease_term.value.epoch,
                incarnation: held.lease_term.value.incarnation,
                round: round.number,
            };
            held.round = Some(round);
            held.read_sent = None;
            self.send_to_voters(message);
        } else if is_due {
            held.read_sent = Some(now);
            self.send_to_voters(ToVoter::Read);
        }
    }

    /// Repeats the stop request in case another job cancelled it.
    fn yield_again(&mut self) {
        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        if held.ending.is_some() && self.now.any_past(held.yield_again) {
            held.yield_again = self.now.plus(STOP_RETRY_INTERVAL);
            self.out.push(Command::StartStandby);
        }
    }

    pub(super) fn on_renewed_held(
        &mut self,
        from: NodeId,
        round: u64,
        credit: bool,
        granted: Option<Duration>,
    ) {
        let (quorum, now) = (self.holder_quorum(), self.now);
        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        // A voter that missed a change of the in-sync set, or was restored from a snapshot, still renews the term.
        let is_behind = self
            .voters
            .get(&from)
            .is_some_and(|view| view.promised < held.refreshed);
        let lacks_value = held
            .solo_acks
            .as_ref()
            .is_some_and(|acks| !acks.contains(&from));
        let lacks_value = lacks_value && !is_disabled(Fault::SoloValueNotSpread);
        if granted.is_none()
            || lacks_value
            || (is_behind && !is_disabled(Fault::RenewalsIgnoreBallots))
        {
            held.stale.insert(from);
        } else {
            held.stale.remove(&from);
        }
        let Some(current) = &mut held.round else {
            return;
        };
        let Some(lease) = current.on_ack(from, round, credit, granted, quorum) else {
            return;
        };
        let sent = if is_disabled(Fault::CountFromAnswer) {
            now
        } else {
            current.sent
        };
        held.renewed(now, sent, lease);
        let lease_term = held.lease_term;
        self.out.push(Command::Publish(lease_term));
    }

    /// Proposes the value again under a higher ballot, for voters that missed it or promised another node (H8). V1 does
    /// not block the holder, so this can run at any time.
    fn consider_refresh(&mut self) {
        let (now, quorum, proof) = (self.now, self.holder_quorum(), self.proof());
        let is_for_pin = self.pin_needs_refresh();
        let may_run_solo = self.may_run_solo();
        let is_cut_off = self.is_suspended() && self.lease_view() == LeaseView::Unknown;
        let lease = self.config.timetable.lease;
        let Phase::Held(held) = &mut self.phase else {
            return;
        };

        // Retries must fit into the granted lease, which is shorter if the voters have a different configuration.
        let pace = Timetable::new(lease.min(held.lease_term.lease));
        if is_cut_off {
            held.refresh = None;
            held.refresh_not_before = now.plus(pace.step().min(SUSPENDED_RETRY_MAX));
            return;
        }
        let prepared_for_handover = held.awaits_handover(self.config.data, self.flush.required);
        let due = is_for_pin
            || proof.is_some()
            || !held.stale.is_empty()
            || held.set_is_due(self.config.data);
        if held.refresh.is_none()
            && !prepared_for_handover
            && due
            && !is_disabled(Fault::NoRefresh)
            && now.any_past(held.refresh_not_before)
        {
            held.refresh_not_before = now.plus(pace.lease / 4);
            self.begin_refresh();
        }

        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        let Some(refresh) = &mut held.refresh else {
            return;
        };
        if now.any_past(refresh.began.plus(lease)) && !prepared_for_handover {
            held.refresh = None;
            return;
        }
        if refresh.is_stale(now, lease) {
            self.begin_refresh(); // the services take their time to stop: be ready when they have (H10)
        }

        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        let Some(refresh) = &mut held.refresh else {
            return;
        };
        let (value, ballot) = (held.lease_term.value, refresh.ballot);
        // Only a majority can show that this term was replaced.
        let is_own =
            |newest: &Option<LeaseRecord>| newest.is_some_and(|newest| newest.is_same_term(&value));
        let by_majority = refresh.promised_by(
            Quorum {
                solo: None,
                ..quorum
            },
            now,
            lease,
        );
        // A2: the registers of an address pair diverge in a split, and only H6 decides between its holders.
        let by_majority = match self.address_pair {
            Some(_) => refresh.promised_by(quorum, now, lease).map(|_| Some(value)),
            None => by_majority,
        };
        if refresh.accept.is_none()
            && !prepared_for_handover
            && let Some(current) =
                by_majority.or_else(|| refresh.promised_by(quorum, now, lease).filter(is_own))
        {
            match current {
                Some(newest) if newest.is_same_term(&value) => {
                    let can_start_generation = newest.copies.generation == 0
                        && self
                            .config
                            .data
                            .is_some_and(ReplicaState::can_start_generation);
                    let born = can_start_generation
                        .then(|| InSyncSet::initial(self.rng.bits(), self.config.me));
                    let mut next = held.next_value(newest, born);
                    next.copies = next.copies.with_solo(may_run_solo);
                    held.refresh
                        .as_mut()
                        .expect("it is being dealt with")
                        .propose(next, now);
                }
                Some(newest) => return self.depose(newest.holder),
                None => return self.lose_quorum(), // the voters have lost their registers
            }
        }

        let Phase::Held(held) = &mut self.phase else {
            return;
        };
        let Some(refresh) = &mut held.refresh else {
            return;
        };
        if now.boot < refresh.next_send.boot {
            return;
        }
        refresh.next_send = now.plus(pace.step());

        let message = match &refresh.accept {
            None => ToVoter::Prepare {
                ballot,
                park: false,
                fenced: proof,
            },
            Some(accept) => ToVoter::Accept {
                ballot,
                value: accept.value,
            },
        };
        self.send_to_voters(message);
    }

    pub(super) fn begin_refresh(&mut self) {
        let ballot = self.new_ballot();
        let ballot = self.mark_pin(ballot);
        let now = self.now;
        if let Phase::Held(held) = &mut self.phase {
            held.refresh = Some(Proposal::new(ballot, now));
        }
    }

    pub(super) fn on_promise_held(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        accepted: Option<(Ballot, LeaseRecord)>,
        credit: bool,
    ) {
        if let Phase::Held(held) = &mut self.phase
            && let Some(refresh) = held
                .refresh
                .as_mut()
                .filter(|refresh| refresh.ballot == ballot)
        {
            refresh.on_promise(from, accepted, credit);
            if let Some((base, _)) = accepted
                && self.holder_quorum().solo == Some(from)
            {
                self.yield_to_takeover(base, ballot);
            }
        }
    }
}
