//! Lets a voter learn its peers' registers after a boot, because its disk may have been reverted to a snapshot (V13).
//!
//! It does not wait for every peer, which would prevent a cold start while one voter is down.

use crate::id::NodeId;
use crate::joining::{JoinStage, QUERY_INTERVAL};
use crate::message::VoterMessage;
use crate::time::Timestamp;
use crate::voter::{Register, Voter};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the other peers get after the first reply, which shows that the network is up.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct CatchUp {
    /// The peers, each with its register once it has replied.
    peers: BTreeMap<NodeId, Option<Register>>,
    round: u64,
    pub next_query: Timestamp,
    deadline: Option<Timestamp>,
}

impl CatchUp {
    pub fn new(peers: impl Iterator<Item = NodeId>, now: Timestamp, round: u64) -> CatchUp {
        CatchUp {
            peers: peers.map(|peer| (peer, None)).collect(),
            round,
            next_query: now,
            deadline: None,
        }
    }

    /// Returns the queries that are due.
    pub fn queries(&mut self, now: Timestamp, boot: u64) -> Vec<(NodeId, VoterMessage)> {
        if !now.any_past(self.next_query) {
            return Vec::new();
        }
        self.next_query = now.plus(QUERY_INTERVAL);
        let query = VoterMessage::Recall {
            round: self.round,
            boot,
        };
        self.peers.keys().map(|peer| (*peer, query)).collect()
    }

    /// Handles a reply, which may change the register of `voter`. Returns whether it may vote.
    pub fn on_reply(
        &mut self,
        now: Timestamp,
        from: NodeId,
        reply: &VoterMessage,
        voter: &mut Voter,
    ) -> bool {
        let VoterMessage::Recalled {
            round,
            stage,
            register,
            ..
        } = *reply
        else {
            return false;
        };
        let Some(known) = self.peers.get_mut(&from).filter(|_| round == self.round) else {
            return false;
        };
        *known = Some(if stage == JoinStage::Joined {
            register
        } else {
            Register::default()
        });

        let deadline = *self.deadline.get_or_insert(now.plus(PEER_TIMEOUT));
        let reports: Vec<Register> = self.peers.values().flatten().copied().collect();
        if reports.len() < self.peers.len() && !now.any_past(deadline) {
            return false;
        }
        // Outside a quarantine, a merge fails only for a value that this voter cannot have accepted.
        voter.merge(now, &reports) || !voter.in_quarantine(now)
    }
}
