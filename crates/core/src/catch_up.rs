//! Lets a voter learn its peers' registers after a boot, because its disk may have been reverted to a snapshot (V13).
//!
//! Waiting for every peer would prevent a cold start while one voter is down. It therefore votes once it knows the
//! registers of a majority, and keeps asking the others.

use crate::ballot::Ballot;
use crate::id::{NodeId, majority};
use crate::joining::{JoinStage, QUERY_INTERVAL};
use crate::message::VoterMessage;
use crate::time::Timestamp;
use crate::voter::{Register, Voter};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the other peers get after a majority has replied, and how often they are asked after that.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct CatchUp {
    /// The peers whose registers have not been merged yet, each with its latest reply.
    peers: BTreeMap<NodeId, Option<(JoinStage, Register)>>,
    round: u64,
    pub next_query: Timestamp,
    deadline: Option<Timestamp>,
    pub may_vote: bool,
}

impl CatchUp {
    pub fn new(peers: impl Iterator<Item = NodeId>, now: Timestamp, round: u64) -> CatchUp {
        CatchUp {
            peers: peers.map(|peer| (peer, None)).collect(),
            round,
            next_query: now,
            deadline: None,
            may_vote: false,
        }
    }

    pub fn is_complete(&self) -> bool {
        self.peers.is_empty()
    }

    /// Returns the queries that are due.
    pub fn queries(&mut self, now: Timestamp, boot: u64) -> Vec<(NodeId, VoterMessage)> {
        if !now.any_past(self.next_query) {
            return Vec::new();
        }
        self.next_query = now.plus(if self.may_vote {
            PEER_TIMEOUT
        } else {
            QUERY_INTERVAL
        });
        let query = VoterMessage::Recall {
            round: self.round,
            boot,
        };
        self.peers.keys().map(|peer| (*peer, query)).collect()
    }

    /// Handles a reply, which may change the register of `voter`.
    pub fn on_reply(
        &mut self,
        now: Timestamp,
        from: NodeId,
        reply: &VoterMessage,
        voter: &mut Voter,
    ) {
        let VoterMessage::Recalled {
            round,
            stage,
            register,
            ..
        } = *reply
        else {
            return;
        };
        if round != self.round || !self.peers.contains_key(&from) {
            return;
        }
        self.peers.insert(from, Some((stage, register)));

        let replies = self.peers.values().flatten();
        let mut registers: Vec<Register> = replies
            .filter(|(stage, _)| *stage == JoinStage::Joined)
            .map(|(_, register)| *register)
            .collect();
        if self.may_vote {
            // The promise of a failed bid is no reason to interrupt renewals.
            let ballot = |register: &Register| {
                register
                    .accepted
                    .map_or_else(Ballot::default, |(ballot, _)| ballot)
            };
            registers.retain(|late| ballot(late) > ballot(voter.register()));
        } else if self.peers.values().any(Option::is_none) {
            if registers.len() + 1 < majority(self.peers.len() + 1) {
                return;
            }
            let deadline = *self.deadline.get_or_insert(now.plus(PEER_TIMEOUT));
            if !now.any_past(deadline) {
                return;
            }
        }

        // Outside a quarantine, a merge fails only for a value that this voter cannot have accepted.
        if voter.merge(now, &registers) || !voter.in_quarantine(now) {
            self.peers.retain(|_, reply| reply.is_none());
            self.may_vote = true;
            voter.note_caught_up();
        }
    }
}

#[cfg(test)]
mod tests;
