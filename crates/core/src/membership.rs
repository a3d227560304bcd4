//! The voter lists that one register answers (V5), and its progress through a change of the voters (C2 to C6).
//!
//! ```text
//!                 no request with the old                    a majority of the old voters is sealed,
//!                 list for one lease (C2)                    and their state is merged (C3, C4)
//!  Old ----------------------------------------> Sealed -------------------------------------------> New
//!  answers the old and the joint list            answers the joint list          answers the joint and the new list
//! ```
//!
//! Every majority of the old list includes a sealed voter, so it can decide nothing more, its leases have expired, and
//! what it decided earlier is in the merged state. Lease clients keep working throughout with the joint list. This is
//! the state transfer of Viewstamped Replication Revisited, section 7. It needs no holder, so it also covers stopped
//! groups and idle locks. The phase is stored as the register's list digest.

use crate::catch_up::CatchUp;
use crate::fault::{Fault, is_disabled};
use crate::id::{NodeId, majority};
use crate::joining::{JoinStage, QUERY_INTERVAL};
use crate::message::{ToVoter, VoterMessage};
use crate::time::Timestamp;
use crate::timetable::Timetable;
use crate::voter::{Register, Voter};
use crate::voter_change::{ChangeStage, VoterChange};
use crate::voters::VoterList;
use std::collections::BTreeMap;

/// A register's progress through a change. It never goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    Old,
    Sealed,
    /// This is also the phase of a voter without a change.
    New,
}

/// An action for the daemon to perform, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipCommand {
    /// Send to a peer voter, with [`Membership::digest`] as the list.
    Send { to: NodeId, message: VoterMessage },
    /// Write the register together with [`Membership::digest`], and wait until it is durable.
    Persist(Register),
}

/// The list membership of one register.
#[derive(Clone, Debug)]
pub struct Membership {
    me: NodeId,
    list: VoterList,
    phase: Phase,
    /// The timetable of the longest lease that this voter may have granted.
    longest: Timetable,
    /// Leases that were granted under the old list may be valid until both clocks pass this.
    old_grants_end: Timestamp,
    round: u64,
    round_ends: Timestamp,
    next_tick: Timestamp,
    /// The registers that sealed voters have reported in this round.
    sealed: BTreeMap<NodeId, Register>,
    pub(crate) catch_up: Option<CatchUp>,
}

impl Membership {
    /// Creates the membership of a voter that has yet to join (V8). `nonce` is random per start.
    ///
    /// C6: it joins one list and learns only from voters that answer this list, so a lost seal is never undone.
    #[must_use]
    pub fn new(
        me: NodeId,
        list: VoterList,
        longest: Timetable,
        now: Timestamp,
        nonce: u64,
    ) -> Membership {
        let prepares = list
            .change()
            .is_some_and(|change| change.stage == ChangeStage::Prepare);
        Membership {
            me,
            list,
            phase: if prepares { Phase::Old } else { Phase::New },
            longest,
            old_grants_end: now.plus(longest.quarantine()),
            round: nonce,
            round_ends: now,
            next_tick: now,
            sealed: BTreeMap::new(),
            catch_up: None,
        }
    }

    /// Restores the phase of a register that has reached `stage` and records the list `stored`. Returns the stage to
    /// continue from, or `None` if the register belongs to other voters and must not vote (V5).
    pub fn restore(&mut self, stage: JoinStage, stored: Option<u64>) -> Option<JoinStage> {
        let Some(change) = self.list.change() else {
            return (stage != JoinStage::Joined || self.list.is_compatible(stored))
                .then_some(stage);
        };
        if stage != JoinStage::Joined {
            // That nothing was promised under one list says nothing about another.
            return Some(if stored == Some(self.digest()) {
                stage
            } else {
                JoinStage::Fresh
            });
        }
        self.phase = match stage_of(change, stored) {
            Some(ChangeStage::Prepare) => Phase::Old,
            Some(ChangeStage::Joint) if is_disabled(Fault::SealForgotten) => Phase::Old,
            Some(ChangeStage::Joint) => Phase::Sealed,
            Some(ChangeStage::Done) => Phase::New,
            None if change.old_voters().contains(&self.me) => return None,
            // A former voter returns. Its outdated register counts as lost.
            None => return Some(JoinStage::Fresh),
        };
        Some(stage)
    }

    /// Returns the list to store in the register and to name in messages to peer voters.
    #[must_use]
    pub fn digest(&self) -> u64 {
        match (self.list.change(), self.phase) {
            (None, _) => self.list.digest(),
            (Some(change), Phase::Old) => change.digest_at(ChangeStage::Prepare),
            (Some(change), Phase::Sealed) => change.digest_at(ChangeStage::Joint),
            (Some(change), Phase::New) => change.digest_at(ChangeStage::Done),
        }
    }

    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the voters from which a lost register is recovered, or `None` without a change.
    #[must_use]
    pub fn recovery_list(&self) -> Option<&[NodeId]> {
        let change = self.list.change()?;
        Some(if self.phase == Phase::Old {
            change.old_voters()
        } else {
            change.new_voters()
        })
    }

    /// Returns whether to answer a lease client that uses the list `named`.
    pub fn admits_client(&mut self, now: Timestamp, named: Option<u64>) -> bool {
        let Some(change) = self.list.change() else {
            return self.list.is_compatible(named);
        };
        match stage_of(change, named) {
            Some(ChangeStage::Prepare) if self.phase == Phase::Old => {
                self.old_grants_end = now.plus(self.longest.quarantine());
                true
            }
            Some(ChangeStage::Prepare) => is_disabled(Fault::SealAnswersOldList),
            Some(ChangeStage::Joint) => true,
            Some(ChangeStage::Done) => {
                self.phase == Phase::New || is_disabled(Fault::NewListBeforeTransfer)
            }
            None => false,
        }
    }

    /// Returns whether to drop `request`, because the voter has not compared its register since the boot (V13).
    #[must_use]
    pub fn defers(&self, request: &ToVoter) -> bool {
        self.catch_up
            .as_ref()
            .is_some_and(|catch_up| !catch_up.may_vote)
            && !matches!(request, ToVoter::Read)
    }

    /// Returns whether to handle a message from a peer voter whose register records the list `named`.
    #[must_use]
    pub fn admits_peer(&self, named: Option<u64>, message: &VoterMessage) -> bool {
        let Some(change) = self.list.change() else {
            return self.list.is_compatible(named);
        };
        match (self.phase, stage_of(change, named)) {
            (Phase::Old, Some(ChangeStage::Prepare))
            | (Phase::Sealed, Some(ChangeStage::Joint))
            | (Phase::New, Some(ChangeStage::Done)) => true,
            // A voter that has finished its transfer still helps the others with theirs.
            (Phase::New, Some(ChangeStage::Joint)) => {
                matches!(message, VoterMessage::Recall { .. })
            }
            (Phase::Sealed, Some(ChangeStage::Done)) => {
                matches!(message, VoterMessage::Recalled { .. })
            }
            _ => false,
        }
    }

    /// Returns the change if this voter has a step of it to take.
    fn pending(&self) -> Option<&VoterChange> {
        self.list.change().filter(|change| match self.phase {
            Phase::Old => change.stage != ChangeStage::Prepare,
            Phase::Sealed => change.new_voters().contains(&self.me),
            Phase::New => false,
        })
    }

    /// Boot-clock time of the next [`Membership::tick`].
    #[must_use]
    pub fn wake_at(&self) -> Option<u64> {
        let query = self.catch_up.as_ref().map(|it| it.next_query.boot);
        query.or(self.pending().map(|_| self.next_tick.boot))
    }

    /// Seals the register or queries the old voters, when due. `boot` identifies this boot.
    pub fn tick(&mut self, now: Timestamp, voter: &Voter, boot: u64) -> Vec<MembershipCommand> {
        if let Some(catch_up) = &mut self.catch_up {
            let queries = catch_up.queries(now, boot).into_iter();
            return queries
                .map(|(to, message)| MembershipCommand::Send { to, message })
                .collect();
        }
        let Some(change) = self.pending().filter(|_| now.any_past(self.next_tick)) else {
            return Vec::new();
        };
        let peers: Vec<NodeId> = change
            .old_voters()
            .iter()
            .copied()
            .filter(|peer| *peer != self.me)
            .collect();
        self.next_tick = now.plus(QUERY_INTERVAL);
        if self.phase == Phase::Old {
            if !now.both_past(self.old_grants_end) && !is_disabled(Fault::SealWithoutWaiting) {
                return Vec::new();
            }
            self.phase = Phase::Sealed;
            return vec![MembershipCommand::Persist(*voter.register())];
        }
        if peers.is_empty() {
            self.phase = Phase::New; // The only old voter already has the whole state.
            return vec![MembershipCommand::Persist(*voter.register())];
        }
        if now.any_past(self.round_ends) {
            // C5: a peer may have lost its register, and with it its seal, since it replied.
            (self.round, self.round_ends) =
                (self.round.wrapping_add(1), now.plus(self.longest.lease));
            self.sealed.clear();
        }
        let message = VoterMessage::Recall {
            round: self.round,
            boot,
        };
        peers
            .into_iter()
            .map(|to| MembershipCommand::Send { to, message })
            .collect()
    }

    /// Handles an admitted reply from a peer, and completes the transfer once a majority of the old voters is sealed.
    pub fn on_recalled(
        &mut self,
        now: Timestamp,
        from: NodeId,
        reply: &VoterMessage,
        voter: &mut Voter,
    ) -> Option<MembershipCommand> {
        let before = *voter.register();
        if let Some(catch_up) = &mut self.catch_up {
            catch_up.on_reply(now, from, reply, voter);
            if catch_up.is_complete() {
                self.catch_up = None;
            }
            return (*voter.register() != before)
                .then(|| MembershipCommand::Persist(*voter.register()));
        }
        let VoterMessage::Recalled {
            round,
            stage: JoinStage::Joined,
            register,
            ..
        } = *reply
        else {
            return None;
        };
        if self.phase != Phase::Sealed || round != self.round || now.any_past(self.round_ends) {
            return None;
        }
        let old = self.pending()?.old_voters().to_vec();
        self.sealed.extend([(from, register), (self.me, before)]);
        let reports: Vec<Register> = old
            .iter()
            .filter_map(|node| self.sealed.get(node))
            .copied()
            .collect();
        if reports.len() < majority(old.len()) && !is_disabled(Fault::TransferFromMinority) {
            return None;
        }
        if voter.merge(now, &reports) {
            self.phase = Phase::New;
        }
        (self.phase == Phase::New || *voter.register() != before)
            .then(|| MembershipCommand::Persist(*voter.register()))
    }
}

/// Returns the stage whose list has the digest `named`. A register without a list is of generation 0.
fn stage_of(change: &VoterChange, named: Option<u64>) -> Option<ChangeStage> {
    match named {
        None => (change.generation() == 1).then_some(ChangeStage::Prepare),
        Some(named) => ChangeStage::ALL
            .into_iter()
            .find(|stage| change.digest_at(*stage) == named),
    }
}

#[cfg(test)]
mod tests;
