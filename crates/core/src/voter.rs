//! The voter of one group: a durable register, a volatile grant and one parked request (docs/internals/protocol.md).
//!
//! The daemon executes commands in order and sends a reply only after the preceding write is durable. Promises and
//! accepted values are persisted; renewals are not.

use crate::ballot::{Ballot, LeaseRecord};
use crate::fault::{Fault, is_disabled};
use crate::id::{Epoch, Incarnation, NodeId};
use crate::joining::{STILL_WAITING, UNSEEN_BOOT};
use crate::machines::Standing;
use crate::message::{FenceProof, FromVoter, LiveLease, Refusal, ToVoter};
use crate::time::Timestamp;
use crate::timetable::Timetable;

/// The voter's durable state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Register {
    /// The highest ballot this voter has promised.
    pub promised: Ballot,
    /// The value it accepted last, and under which ballot.
    pub accepted: Option<(Ballot, LeaseRecord)>,
}

/// State that survives a daemon restart but not a reboot. It is stored in /run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VolatileState {
    /// The lease that this voter has granted.
    pub grant: Option<Grant>,
    /// The last released lease term, which a delayed datagram must not revive. The epoch alone is not enough, because
    /// an unchosen value can have a higher epoch than a later chosen one.
    pub released: Option<LeaseRecord>,
    /// Forgotten grants may be valid until both clocks pass this. It is stored so that a second restart keeps waiting.
    pub quarantine: Option<Timestamp>,
    /// After `hotspare force`, grants of the lost majority may be valid until both clocks pass this
    /// (docs/internals/protocol.md).
    pub forced: Option<Timestamp>,
    /// The peer voter is fenced and counts as having granted its vote (F3).
    pub credit: bool,
    /// The boot in which the peer was last seen, which a fence proof must match.
    pub peer_boot: u64,
    /// The voter has not compared its register with its peers' since the boot (V13).
    pub must_catch_up: bool,
}

/// A promise to grant the lease only to `holder` until both clocks have reached `until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    pub holder: NodeId,
    pub incarnation: Incarnation,
    pub epoch: Epoch,
    pub until: Timestamp,
}

/// An action for the daemon to perform, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterCommand {
    /// Write the register and wait until it is durable.
    Persist(Register),
    /// Put the memory into /run; no sync.
    Remember(VolatileState),
    /// Send an answer.
    Reply { to: NodeId, message: FromVoter },
}

/// A prepare request that the voter answers once the current lease has expired.
#[derive(Clone, Copy, Debug)]
struct Parked {
    from: NodeId,
    ballot: Ballot,
    fenced: Option<FenceProof>,
    at: Timestamp,
}

/// The voter of one group.
#[derive(Clone, Debug)]
pub struct Voter {
    candidates: Vec<NodeId>,
    timetable: Timetable,
    register: Register,
    memory: VolatileState,
    parked: Option<Parked>,
    /// The other voter of a fence pair.
    peer_voter: Option<NodeId>,
}

impl Voter {
    /// Restores a voter. Forgotten grants may be valid until `quarantine`, which is `None` if `memory` is complete.
    #[must_use]
    pub fn new(
        candidates: Vec<NodeId>,
        timetable: Timetable,
        register: Register,
        mut memory: VolatileState,
        quarantine: Option<Timestamp>,
    ) -> Voter {
        memory.quarantine = quarantine.or(memory.quarantine);
        // A voter that never accepted a value never granted a lease: it owes nothing, whatever it forgot.
        memory
            .quarantine
            .take_if(|_| register.accepted.is_none() || is_disabled(Fault::NoQuarantine));
        Voter {
            candidates,
            timetable,
            register,
            memory,
            parked: None,
            peer_voter: None,
        }
    }

    /// Enables fence pair mode (F3, F4). `boot` is the peer's boot id if it was just observed.
    #[must_use]
    pub fn with_fence_vote(mut self, peer_voter: NodeId, boot: Option<u64>) -> Voter {
        self.peer_voter = Some(peer_voter);
        self.memory.peer_boot = boot.unwrap_or(self.memory.peer_boot);
        self
    }

    /// Requires the returning peer's own vote again, before its query is answered (F4).
    pub fn peer_returned(&mut self, boot: u64) -> Vec<VoterCommand> {
        if self.peer_voter.is_none()
            || boot == STILL_WAITING
            || is_disabled(Fault::CreditOutlivesReturn)
        {
            return Vec::new();
        }
        (self.memory.credit, self.memory.peer_boot) = (false, boot);
        vec![VoterCommand::Remember(self.memory)]
    }

    /// Ends the double vote if the peer sends in the boot that was proven off, and returns whether it did (F8). The
    /// caller stores the memory.
    ///
    /// A machine that resumes from hibernation or a saved state has kept its memory, so it votes without a query.
    pub fn note_sender(&mut self, from: NodeId, boot: u64) -> bool {
        if Some(from) == self.peer_voter && self.memory.peer_boot == UNSEEN_BOOT {
            self.memory.peer_boot = boot; // P10: this may be the boot that was confirmed off
        }
        let has_resumed =
            self.memory.credit && Some(from) == self.peer_voter && boot == self.memory.peer_boot;
        self.memory.credit &= !has_resumed;
        has_resumed
    }

    /// Returns whether a reply to `from` also counts for the fenced peer.
    fn credit(&self, from: NodeId) -> bool {
        self.memory.credit && Some(from) != self.peer_voter
    }

    /// Accepts a fence proof as the peer's vote, if it matches the boot in which the peer was last seen (F3).
    fn note_proof(&mut self, fenced: Option<FenceProof>) -> Option<VoterCommand> {
        let proof =
            fenced.filter(|proof| Some(proof.node) == self.peer_voter && !self.memory.credit)?;
        if proof.incarnation.boot != self.memory.peer_boot && !is_disabled(Fault::CreditForAnyBoot)
        {
            return None;
        }
        self.memory.credit = true;
        Some(VoterCommand::Remember(self.memory))
    }

    /// Returns the state to restore after a daemon restart.
    #[must_use]
    pub fn memory(&self) -> &VolatileState {
        &self.memory
    }

    /// The durable part, for `status`.
    #[must_use]
    pub fn register(&self) -> &Register {
        &self.register
    }

    /// Adopts the newest value and the highest promise of `reports`, and returns whether that was possible (C4). The
    /// caller persists the register.
    ///
    /// A value is adopted only where a delayed accept would be, and a promise only where a delayed prepare would be.
    /// Otherwise the voter promises a higher ballot of no node, which makes it refuse renewals until the holder has
    /// proposed its value again (H8).
    pub fn merge(&mut self, now: Timestamp, reports: &[Register]) -> bool {
        let own = self.register;
        let refusal = |ballot: Ballot| {
            self.gate(now, ballot.node, None)
                .filter(|_| !is_disabled(Fault::TransferIgnoresLease))
        };
        let highest = reports
            .iter()
            .map(|report| report.promised)
            .fold(own.promised, Ballot::max);
        let promised = if highest > own.promised && refusal(highest).is_some() {
            outbid(highest)
        } else {
            highest
        };
        let newest = reports
            .iter()
            .filter_map(|report| report.accepted)
            .max_by_key(|(ballot, _)| *ballot);
        let missed =
            newest.filter(|(ballot, _)| own.accepted.is_none_or(|(known, _)| known < *ballot));
        let missed = missed.filter(|_| !is_disabled(Fault::TransferForgetsValue));
        if let Some((ballot, _)) = missed {
            match refusal(ballot) {
                Some(Refusal::Quarantine) => return false, // it ends without a holder's help
                None if ballot >= own.promised => {}
                _ => {
                    self.register.promised = outbid(own.promised.max(ballot));
                    return false;
                }
            }
        }
        self.register = Register {
            promised,
            accepted: missed.or(own.accepted),
        };
        true
    }

    /// Ends the wait of V13. The next grant stores that, and no lease depends on this voter before then.
    pub(crate) fn note_caught_up(&mut self) {
        self.memory.must_catch_up = false;
    }

    /// The lease this voter is bound by at `now`.
    #[must_use]
    pub fn live(&self, now: Timestamp) -> Option<LiveLease> {
        let grant = self.active_grant(now)?;
        Some(LiveLease {
            holder: grant.holder,
            epoch: grant.epoch,
            left: now.longest_until(grant.until),
        })
    }

    fn active_grant(&self, now: Timestamp) -> Option<Grant> {
        let over = |until| {
            if is_disabled(Fault::VoterCountsFast) {
                now.any_past(until)
            } else {
                now.both_past(until)
            }
        };
        self.memory.grant.filter(|grant| !over(grant.until))
    }

    /// Returns whether a forgotten or earlier grant may outlast a new one. The register must then keep the longer
    /// quarantine time.
    #[must_use]
    pub fn has_longer_grant(&self, now: Timestamp) -> bool {
        let granted = now.plus(self.timetable.lease);
        self.in_quarantine(now)
            || self
                .memory
                .grant
                .is_some_and(|grant| !granted.both_past(grant.until))
    }

    /// True while the voter may owe a lease that it has forgotten, or stands in for a majority that may have granted one.
    #[must_use]
    pub fn in_quarantine(&self, now: Timestamp) -> bool {
        is_ahead(self.memory.quarantine, now) || is_ahead(self.memory.forced, now)
    }

    /// Boot-clock time at which [`Voter::tick`] has something to do: a parked request can be answered.
    #[must_use]
    pub fn wake_at(&self, now: Timestamp) -> Option<u64> {
        self.parked?;
        let grant = self.memory.grant.map(|grant| now.wake_for(grant.until));
        let [quarantine, forced] =
            [self.memory.quarantine, self.memory.forced].map(|end| Some(now.wake_for(end?)));
        grant.max(quarantine).max(forced).or(Some(now.boot))
    }

    /// Answers the parked request once it is no longer blocked.
    pub fn tick(&mut self, now: Timestamp) -> Vec<VoterCommand> {
        self.memory.quarantine.take_if(|end| now.both_past(*end));
        self.memory.forced.take_if(|end| now.both_past(*end));
        let Some(parked) = self.parked else {
            return Vec::new();
        };
        if now.longest_since(parked.at) > self.timetable.lease / 2 {
            self.parked = None; // its sender stopped repeating it
            return Vec::new();
        }
        if self.gate(now, parked.from, parked.fenced).is_some() {
            return Vec::new();
        }
        self.parked = None;
        self.prepare(now, parked.from, parked.ballot, false, parked.fenced)
    }

    /// Handles `message`, which the session layer has proven to come from `from`.
    pub fn handle(&mut self, now: Timestamp, from: NodeId, message: ToVoter) -> Vec<VoterCommand> {
        match message {
            ToVoter::Read => {
                let Register { promised, accepted } = self.register;
                let peer_voter = self.peer_voter.map(|_| self.memory.peer_boot);
                let state = reply(
                    from,
                    FromVoter::State {
                        promised,
                        accepted,
                        live: self.live(now),
                        peer_voter,
                    },
                );
                // A standby must learn before a failover that it would not get this vote.
                let refusal = (!self.candidates.contains(&from))
                    .then(|| self.refuse(now, from, Ballot::default(), Refusal::NotCandidate));
                [state].into_iter().chain(refusal).collect()
            }
            ToVoter::Prepare {
                ballot,
                park,
                fenced,
            } => self.prepare(now, from, ballot, park, fenced),
            ToVoter::Accept { ballot, value } => self.accept(now, from, ballot, value),
            ToVoter::Renew {
                epoch,
                incarnation,
                round,
            } => self.renew(now, from, epoch, incarnation, round),
            ToVoter::Release { epoch, incarnation } => self.release(now, from, epoch, incarnation),
        }
    }

    /// Like [`Voter::handle`], for a sender that may be a second machine with the key of `from` (V9).
    ///
    /// Only an accept names a boot, and that suffices: a promise to the holder's node does not end its lease (V4).
    pub fn handle_from(
        &mut self,
        now: Timestamp,
        from: NodeId,
        standing: Standing,
        message: ToVoter,
    ) -> Vec<VoterCommand> {
        if let ToVoter::Accept { ballot, value } = message
            && standing != Standing::Sole
            && value.holder == from
        {
            let is_other_boot =
                |holder, owed: Incarnation| holder == from && owed.boot != value.incarnation.boot;
            let forgotten = self.register.accepted.filter(|_| self.in_quarantine(now));
            if self
                .active_grant(now)
                .is_some_and(|grant| is_other_boot(grant.holder, grant.incarnation))
                || forgotten.is_some_and(|(_, recorded)| {
                    is_other_boot(recorded.holder, recorded.incarnation)
                })
            {
                return vec![self.refuse(now, from, ballot, Refusal::LeaseLive)];
            }
        }
        self.handle(now, from, message)
    }

    /// Returns why `from` cannot get a promise now (V1, V2). A fenced lease does not block, and a forgotten grant can
    /// only belong to the recorded incarnation.
    fn gate(&self, now: Timestamp, from: NodeId, fenced: Option<FenceProof>) -> Option<Refusal> {
        let ended =
            |holder, incarnation| fenced.is_some_and(|proof| proof.ends(holder, incarnation));
        let recorded = self.register.accepted.is_some_and(|(_, value)| {
            value.holder == from || ended(value.holder, value.incarnation)
        });
        if is_ahead(self.memory.forced, now) || (self.in_quarantine(now) && !recorded) {
            return Some(Refusal::Quarantine);
        }
        let active_grant = self
            .active_grant(now)
            .filter(|grant| grant.holder != from && !ended(grant.holder, grant.incarnation));
        active_grant
            .filter(|_| !is_disabled(Fault::PrepareIgnoresLease))
            .map(|_| Refusal::LeaseLive)
    }

    fn refuse(&self, now: Timestamp, to: NodeId, ballot: Ballot, why: Refusal) -> VoterCommand {
        reply(
            to,
            FromVoter::Refused {
                ballot,
                promised: self.register.promised,
                why,
                live: self.live(now),
            },
        )
    }

    fn speaks_for_itself(&self, from: NodeId, ballot: Ballot) -> bool {
        (ballot.node == from || is_disabled(Fault::ForeignBallotAccepted))
            && self.candidates.contains(&from)
    }

    fn prepare(
        &mut self,
        now: Timestamp,
        from: NodeId,
        ballot: Ballot,
        park: bool,
        fenced: Option<FenceProof>,
    ) -> Vec<VoterCommand> {
        if !self.speaks_for_itself(from, ballot) {
            return vec![self.refuse(now, from, ballot, Refusal::NotCandidate)];
        }
        if ballot < self.register.promised && !is_disabled(Fault::PromiseGoesBack) {
            return vec![self.refuse(now, from, ballot, Refusal::HigherBallot)];
        }
        if let Some(why) = self.gate(now, from, fenced) {
            if !park {
                return vec![self.refuse(now, from, ballot, why)];
            }
            let evicted = self
                .parked
                .replace(Parked {
                    from,
                    ballot,
                    fenced,
                    at: now,
                })
                .filter(|old| old.from != from);
            let mut commands = vec![self.refuse(now, from, ballot, Refusal::Parked)];
            commands.extend(
                evicted.map(|old| self.refuse(now, old.from, old.ballot, Refusal::Evicted)),
            );
            return commands;
        }
        let mut commands: Vec<_> = self.note_proof(fenced).into_iter().collect();
        if ballot > self.register.promised || is_disabled(Fault::PromiseGoesBack) {
            self.register.promised = ballot;
            commands.push(VoterCommand::Persist(self.register));
        }
        commands.push(reply(
            from,
            FromVoter::Promise {
                ballot,
                accepted: self.register.accepted,
                credit: self.credit(from),
            },
        ));
        commands
    }

    fn accept(
        &mut self,
        now: Timestamp,
        from: NodeId,
        ballot: Ballot,
        value: LeaseRecord,
    ) -> Vec<VoterCommand> {
        if !self.speaks_for_itself(from, ballot) || !self.candidates.contains(&value.holder) {
            return vec![self.refuse(now, from, ballot, Refusal::NotCandidate)];
        }
        if ballot < self.register.promised && !is_disabled(Fault::AcceptBelowPromise) {
            return vec![self.refuse(now, from, ballot, Refusal::HigherBallot)];
        }
        // V1b: the proposer's promises do not prove that the lease has ended, because a voter that promised may have
        // renewed it since, under a higher ballot of the holder. A promise of this voter has already passed the check.
        let is_promised =
            ballot == self.register.promised || is_disabled(Fault::AcceptIgnoresLease);
        if let Some(why) = self.gate(now, from, None).filter(|_| !is_promised) {
            return vec![self.refuse(now, from, ballot, why)];
        }
        let mut commands = Vec::new();
        if self.register.accepted != Some((ballot, value)) {
            self.register = Register {
                promised: ballot,
                accepted: Some((ballot, value)),
            };
            commands.push(VoterCommand::Persist(self.register));
        }
        // A delayed Accept for a released term is acknowledged but grants nothing.
        let over = self.is_released(&value) && !is_disabled(Fault::AcceptRevivesReleased);
        if !over && !is_disabled(Fault::AcceptGrantsNothing) {
            commands.push(self.start_lease(now, value));
        }
        commands.push(reply(
            from,
            FromVoter::Accepted {
                ballot,
                lease: self.timetable.lease,
                credit: self.credit(from),
            },
        ));
        commands
    }

    /// Grants the lease. A grant is never shortened, even if the configured lease is, because a gate may sleep until
    /// the old deadline (V7).
    fn start_lease(&mut self, now: Timestamp, value: LeaseRecord) -> VoterCommand {
        let LeaseRecord {
            holder,
            incarnation,
            epoch,
            ..
        } = value;
        let same = |grant: &Grant| grant.holder == holder;
        let before = self
            .memory
            .grant
            .filter(same)
            .filter(|_| !is_disabled(Fault::PromiseShrinks));
        let fresh = now.plus(self.timetable.lease);
        let until = before.map_or(fresh, |grant| fresh.later(grant.until));
        self.memory.grant = Some(Grant {
            holder,
            incarnation,
            epoch,
            until,
        });
        VoterCommand::Remember(self.memory)
    }

    fn renew(
        &mut self,
        now: Timestamp,
        from: NodeId,
        epoch: Epoch,
        incarnation: Incarnation,
        round: u64,
    ) -> Vec<VoterCommand> {
        let granted = self.may_renew(from, epoch, incarnation);
        let mut commands = Vec::new();
        if let (true, Some((_, value))) = (granted, self.register.accepted) {
            commands.push(self.start_lease(now, value));
        }
        let promised = self.register.promised;
        let (lease, credit) = (self.timetable.lease, self.credit(from));
        commands.push(reply(
            from,
            FromVoter::Renewed {
                round,
                lease,
                granted,
                promised,
                credit,
            },
        ));
        commands
    }

    /// V4, with the second case: a promise to the holder itself does not end its lease.
    fn may_renew(&self, from: NodeId, epoch: Epoch, incarnation: Incarnation) -> bool {
        let Some((ballot, value)) = self.register.accepted else {
            return false;
        };
        let promised = self.register.promised;
        (value.is_same_term(&LeaseRecord::lease_term(epoch, from, incarnation))
            || is_disabled(Fault::RenewAnyHolder))
            && (!self.is_released(&value) || is_disabled(Fault::ReleasedIsRenewed))
            && (promised == ballot
                || promised.node == from
                || is_disabled(Fault::RenewDespitePromise))
    }

    fn is_released(&self, value: &LeaseRecord) -> bool {
        self.memory
            .released
            .is_some_and(|released| released.is_same_term(value))
    }

    fn release(
        &mut self,
        now: Timestamp,
        from: NodeId,
        epoch: Epoch,
        incarnation: Incarnation,
    ) -> Vec<VoterCommand> {
        let lease_term = LeaseRecord::lease_term(epoch, from, incarnation);
        if self
            .register
            .accepted
            .is_none_or(|(_, value)| !value.is_same_term(&lease_term))
            && !is_disabled(Fault::ReleaseOfAnything)
        {
            return Vec::new();
        }
        // Any forgotten grant was this lease, which has now ended.
        self.memory = VolatileState {
            grant: None,
            released: Some(lease_term),
            quarantine: None,
            ..self.memory
        };
        let mut commands = vec![VoterCommand::Remember(self.memory)];
        commands.extend(self.tick(now));
        commands
    }
}

/// Returns the lowest ballot of no node that is not below `ballot`.
pub(crate) fn outbid(ballot: Ballot) -> Ballot {
    if ballot.node == NodeId::default() {
        return ballot;
    }
    Ballot {
        counter: ballot.counter.saturating_add(1),
        ..Ballot::default()
    }
    .max(ballot)
}

fn is_ahead(end: Option<Timestamp>, now: Timestamp) -> bool {
    end.is_some_and(|end| !now.both_past(end))
}

fn reply(to: NodeId, message: FromVoter) -> VoterCommand {
    VoterCommand::Reply { to, message }
}

#[cfg(test)]
mod tests;
