//! Initializes a voter's register when a cluster is founded, or recovers it after disk loss (V8).
//!
//! ```text
//!            all peers are fresh or ready            all are ready, or one has joined
//!  Fresh ------------------------------------> Ready ----------------------------------> Joined: it votes
//!     '------ quarantine over, and then enough joined peers sent their registers -- ------^
//! ```
//!
//! A voter that lost its promises must not vote from an empty register, or two majorities could choose different
//! values. It waits until its earlier replies have expired (H10), then adopts the highest promise and newest value of
//! `n - m + 1` peers (`n` voters, majority `m`), which intersect every majority that it was part of. See Liskov and
//! Cowling, Viewstamped Replication Revisited, 4.3, and Michael et al., Recovering Shared Objects Without Stable
//! Storage, DISC 2017. Here, leases bound the validity of every reply.

use crate::copies::NodeSet;
use crate::fault::{Fault, is_disabled};
use crate::id::NodeId;
use crate::message::VoterMessage;
use crate::time::Timestamp;
use crate::voter::{Register, outbid};
use std::collections::BTreeMap;
use std::time::Duration;

/// Interval between queries to the peer voters.
pub const QUERY_INTERVAL: Duration = Duration::from_millis(100);

/// Replaces the boot in the queries of a voter that cannot join yet, so that its peer keeps the double vote (F7).
pub const STILL_WAITING: u64 = 0;

/// Stands for the boot of a peer that has been off since this voter started (P10).
pub const UNSEEN_BOOT: u64 = u64::MAX;

/// A voter's progress in joining. Only a joined voter votes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JoinStage {
    /// The register is new; an earlier one may have been lost.
    #[default]
    Fresh,
    /// All peers were fresh or ready too, so nothing has ever been promised.
    Ready,
    Joined,
    /// The voter has its register, but a peer may have a newer one: its fence pair partner may have continued alone
    /// (F4), or a quorum override has removed the voters that their majorities shared (V12).
    Returning,
}

/// An action for the daemon to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinCommand {
    Send {
        to: NodeId,
        message: VoterMessage,
    },
    /// Persist the stage and the register. With [`JoinStage::Joined`], start voting.
    Persist(JoinStage, Register),
}

/// A voter that does not vote yet.
#[derive(Clone, Debug)]
pub struct VoterJoin {
    me: NodeId,
    peers: Vec<NodeId>,
    /// The number of peer replies needed for recovery.
    enough: usize,
    stage: JoinStage,
    /// Replies sent before the register was lost may be valid until both clocks pass this.
    quarantine: Timestamp,
    /// Identifies the current round of queries.
    round: u64,
    waited: bool,
    next_ask: Timestamp,
    answers: BTreeMap<NodeId, (JoinStage, Register, u64)>,
    /// Identifies this boot.
    boot: u64,
    /// The local register to merge with those of all peers (F4, V12).
    own: Option<Register>,
    /// The reply of a peer without a register counts too (V12).
    follows_override: bool,
    /// The state that the group starts with if no voter has joined yet (V10).
    founding: Register,
}

impl VoterJoin {
    /// Starts joining as `me`. `quarantine` is the longest validity of an earlier reply, and `nonce` is random per
    /// start.
    #[must_use]
    pub fn new(
        me: NodeId,
        voters: &[NodeId],
        stage: JoinStage,
        now: Timestamp,
        quarantine: Duration,
        boot: u64,
        nonce: u64,
    ) -> VoterJoin {
        assert!(matches!(stage, JoinStage::Fresh | JoinStage::Ready));
        let peers: Vec<NodeId> = voters
            .iter()
            .copied()
            .filter(|voter| *voter != me)
            .collect();
        let majority = crate::id::majority(voters.len());
        // V11: half of an even list can miss a value that was chosen before its last member was added.
        let is_newcomer = !voters.contains(&me) && !is_disabled(Fault::ReadmissionFromMinority);
        let enough = if is_newcomer {
            majority
        } else {
            voters.len() - majority + 1
        };
        let enough = if is_disabled(Fault::JoinFromOnePeer) {
            1
        } else {
            enough
        };
        VoterJoin {
            me,
            peers,
            enough,
            stage,
            quarantine: now.plus(quarantine),
            round: nonce,
            waited: is_disabled(Fault::JoinWithoutWaiting),
            next_ask: now,
            answers: BTreeMap::new(),
            boot,
            own: None,
            follows_override: false,
            founding: Register::default(),
        }
    }

    /// Contributes a register from an earlier voter list, so that a group that is added again keeps its epoch and its
    /// in-sync set (V10).
    #[must_use]
    pub fn founds_with(mut self, outdated: Register) -> VoterJoin {
        self.founding = outdated;
        self
    }

    /// Enables fence pair mode (F4), where peers may have chosen values while this voter was down. With an intact
    /// register it rejoins once all peers have replied, at which point they know that it is back.
    #[must_use]
    pub fn waits_for_all(mut self, register: Option<Register>) -> VoterJoin {
        if register.is_some() {
            (self.stage, self.waited) = (JoinStage::Returning, true);
        }
        self.own = Some(register.unwrap_or(self.founding));
        self
    }

    /// Merges `register` with those of all other voters that remain after a quorum override (V12).
    #[must_use]
    pub fn after_override(mut self, register: Register) -> VoterJoin {
        self.follows_override = true;
        self.waits_for_all(Some(register))
    }

    /// Joins without the peer of a manual pair, which an operator has confirmed to be off (P10). With replicated data,
    /// only the last recorded holder may, because a holder can drop the other replica without the other voter (P1).
    pub fn resume_alone(&mut self, me: NodeId, has_data: bool) -> Option<JoinCommand> {
        let &[peer] = self.peers.as_slice() else {
            return None;
        };
        let own = self
            .own
            .filter(|_| self.stage == JoinStage::Returning && self.answers.is_empty())?;
        if has_data && own.accepted.is_none_or(|(_, value)| value.holder != me) {
            return None;
        }

        self.answers
            .insert(peer, (JoinStage::Returning, own, UNSEEN_BOOT));
        Some(self.merged())
    }

    /// Returns the boot id that a peer last reported.
    #[must_use]
    pub fn boot_of(&self, peer: NodeId) -> Option<u64> {
        self.answers.get(&peer).map(|(.., boot)| *boot)
    }

    /// Builds the reply to a peer's query.
    #[must_use]
    pub fn answer(
        (stage, register): (JoinStage, Register),
        boot: u64,
        question: &VoterMessage,
    ) -> Option<VoterMessage> {
        match *question {
            VoterMessage::Recall { round, .. } => Some(VoterMessage::Recalled {
                round,
                stage,
                register,
                boot,
            }),
            VoterMessage::Recalled { .. } => None,
        }
    }

    /// Returns the stage and register to report to peers.
    #[must_use]
    pub fn known(&self) -> (JoinStage, Register) {
        (self.stage, self.own.unwrap_or(self.founding))
    }

    #[must_use]
    pub fn stage(&self) -> JoinStage {
        self.stage
    }

    /// Returns the peers that have not replied.
    pub fn silent(&self) -> impl Iterator<Item = NodeId> {
        self.peers
            .iter()
            .copied()
            .filter(|peer| !self.answers.contains_key(peer))
    }

    /// Boot-clock time of the next [`VoterJoin::tick`].
    #[must_use]
    pub fn wake_at(&self) -> u64 {
        self.next_ask.boot
    }

    /// Queries the peers when due.
    pub fn tick(&mut self, now: Timestamp) -> Vec<JoinCommand> {
        if !self.waited && now.both_past(self.quarantine) {
            // Replies received during the quarantine may be outdated.
            self.waited = true;
            self.round = self.round.wrapping_add(1);
            self.answers.clear();
        }
        if self.peers.is_empty() {
            return vec![JoinCommand::Persist(JoinStage::Joined, self.founding)]; // the only voter there is
        }
        if !now.any_past(self.next_ask) {
            return Vec::new();
        }
        self.next_ask = now.plus(QUERY_INTERVAL);
        let is_waiting = self.own.is_some() && self.stage == JoinStage::Fresh && !self.waited;
        let boot = if is_waiting && !is_disabled(Fault::CreditEndsEarly) {
            STILL_WAITING
        } else {
            self.boot
        };
        let message = VoterMessage::Recall {
            round: self.round,
            boot,
        };
        self.peers
            .iter()
            .map(|to| JoinCommand::Send { to: *to, message })
            .collect()
    }

    /// Handles a peer's reply.
    pub fn on_recalled(
        &mut self,
        from: NodeId,
        round: u64,
        stage: JoinStage,
        register: Register,
        boot: u64,
    ) -> Option<JoinCommand> {
        if round != self.round || !self.peers.contains(&from) {
            return None;
        }
        self.answers.insert(from, (stage, register, boot));

        let all = |wanted: fn(JoinStage) -> bool| {
            let reported = self.peers.iter().filter_map(|peer| self.answers.get(peer));
            reported.filter(|(stage, ..)| wanted(*stage)).count() == self.peers.len()
        };

        match self.stage {
            JoinStage::Returning
                if all(|stage| matches!(stage, JoinStage::Joined | JoinStage::Returning)) =>
            {
                Some(self.merged())
            }
            JoinStage::Returning if self.follows_override && all(|_| true) => Some(self.merged()),
            JoinStage::Returning => None,
            JoinStage::Fresh
                if all(|stage| matches!(stage, JoinStage::Fresh | JoinStage::Ready)) =>
            {
                self.stage = JoinStage::Ready;
                let reported = self.answers.values().map(|(_, register, _)| *register);
                self.founding = newest(&reported.chain([self.founding]).collect::<Vec<_>>());
                Some(JoinCommand::Persist(JoinStage::Ready, self.founding))
            }
            JoinStage::Ready if self.own.is_some() && all(|stage| stage != JoinStage::Fresh) => {
                Some(self.merged())
            }
            JoinStage::Ready if self.own.is_some() => None,
            JoinStage::Ready
                if all(|stage| stage != JoinStage::Fresh) || stage == JoinStage::Joined =>
            {
                Some(JoinCommand::Persist(JoinStage::Joined, self.founding))
            }
            JoinStage::Fresh => self.recover(),
            JoinStage::Ready | JoinStage::Joined => None,
        }
    }

    fn recover(&self) -> Option<JoinCommand> {
        let joined = self
            .answers
            .values()
            .filter(|(stage, ..)| *stage == JoinStage::Joined);
        let known: Vec<Register> = joined.map(|(_, register, _)| *register).collect();
        if !self.waited || known.len() < self.enough {
            return None;
        }

        // P13: the lost register may have been the only one to record that a replica was dropped.
        let mut register = newest(&known);
        if let Some((ballot, value)) = &mut register.accepted
            && value.holder == self.me
            && value.copies.is_solo()
            && !is_disabled(Fault::SoloSetRecovered)
        {
            value.copies.insync = NodeSet::only(self.me);
            ballot.nonce = ballot.nonce.saturating_add(1); // outranks the peers' copies, and no later value
            register.promised = outbid(register.promised);
        }
        Some(JoinCommand::Persist(JoinStage::Joined, register))
    }

    /// Merges the registers of all voters, including this one (F4, V12).
    fn merged(&self) -> JoinCommand {
        let reported = self.answers.values().map(|(_, register, _)| *register);
        JoinCommand::Persist(
            JoinStage::Joined,
            newest(&reported.chain(self.own).collect::<Vec<_>>()),
        )
    }
}

/// The highest promise and the newest value of `known`, to vote with.
pub(crate) fn newest(known: &[Register]) -> Register {
    let promised = known
        .iter()
        .map(|register| register.promised)
        .max()
        .unwrap_or_default();
    let accepted = known
        .iter()
        .filter_map(|register| register.accepted)
        .max_by_key(|(ballot, _)| *ballot);
    let accepted = accepted.filter(|_| !is_disabled(Fault::JoinForgetsValue));
    Register { promised, accepted }
}

#[cfg(test)]
mod tests;
