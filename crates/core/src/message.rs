//! Per-group messages between candidates and voters. `crates/wire` handles encryption, batching and addressing.

use crate::ballot::{Ballot, LeaseRecord};
use crate::fault::{Fault, is_disabled};
use crate::id::{Epoch, Incarnation, NodeId};
use crate::joining::JoinStage;
use crate::voter::Register;
use std::time::Duration;

/// A request from a candidate to a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToVoter {
    /// Queries the voter. The reply is [`FromVoter::State`].
    Read,
    /// Phase 1. With `park`, a request blocked by a live lease is answered when that lease ends. A fence proof for the
    /// holder ends it immediately.
    Prepare {
        ballot: Ballot,
        park: bool,
        fenced: Option<FenceProof>,
    },
    /// Phase 2; also starts the lease of `value.holder`.
    Accept { ballot: Ballot, value: LeaseRecord },
    /// Prolongs the lease of the recorded holder. Never durable.
    Renew {
        epoch: Epoch,
        incarnation: Incarnation,
        round: u64,
    },
    /// Ends that lease term. Sent only after the stop proof.
    Release {
        epoch: Epoch,
        incarnation: Incarnation,
    },
}

/// Proof that one incarnation of a node was powered off or cut off from storage (F1). It was known to be the holder
/// when fencing started; other incarnations are not covered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FenceProof {
    pub node: NodeId,
    pub incarnation: Incarnation,
}

impl FenceProof {
    /// Returns whether this proof ends the lease of that incarnation.
    #[must_use]
    pub fn ends(&self, holder: NodeId, incarnation: Incarnation) -> bool {
        self.node == holder
            && (self.incarnation == incarnation || is_disabled(Fault::ProofForAnyIncarnation))
    }
}

/// A voter's reply. With `credit`, it also counts for the fenced peer in a fence pair (F3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FromVoter {
    /// The reply to a read. In a fence pair, it includes the boot in which the peer voter was last seen (F3).
    State {
        promised: Ballot,
        accepted: Option<(Ballot, LeaseRecord)>,
        live: Option<LiveLease>,
        peer_voter: Option<u64>,
    },
    /// Phase 1 granted.
    Promise {
        ballot: Ballot,
        accepted: Option<(Ballot, LeaseRecord)>,
        credit: bool,
    },
    /// Phase 1 or 2 refused.
    Refused {
        ballot: Ballot,
        promised: Ballot,
        why: Refusal,
        live: Option<LiveLease>,
    },
    /// Phase 2 granted; `lease` is the length that this voter promises.
    Accepted {
        ballot: Ballot,
        lease: Duration,
        credit: bool,
    },
    /// The answer to a renewal of `round`. Not granted: this voter has another value or was asked to promise another
    /// node; the holder must propose its value again (V4, H8).
    Renewed {
        round: u64,
        lease: Duration,
        granted: bool,
        promised: Ballot,
        credit: bool,
    },
}

/// A lease that a voter is bound by at this moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LiveLease {
    pub holder: NodeId,
    pub epoch: Epoch,
    /// The remaining time, by the voter's clocks.
    pub left: Duration,
}

/// Why a voter refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Another node's lease is live (V1).
    LeaseLive,
    /// The same, and the request is kept until it ends.
    Parked,
    /// Another node's request replaced the parked one.
    Evicted,
    /// The voter restarted and may have forgotten a grant (V2).
    Quarantine,
    /// A higher ballot was promised (V3).
    HigherBallot,
    /// The sender is not a candidate, or used another node's ballot.
    NotCandidate,
    /// The voter list of the sender or of this voter differs from the register (V5).
    OtherVoters,
}

/// A message between voters, used for joining (V8) and for a change of the voters (C3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterMessage {
    /// Queries a peer's register and announces that the sender is back in this boot.
    Recall { round: u64, boot: u64 },
    /// A voter's stage, and what it has promised and accepted.
    Recalled {
        round: u64,
        stage: JoinStage,
        register: Register,
        boot: u64,
    },
}

/// The stage of a voter's shutdown (S1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Leave {
    /// It can wait for a service to stop, and will ask again before it exits.
    Soon,
    /// It is about to exit.
    Now,
}

/// A message between candidates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerMessage {
    /// Periodic soft state. `ready` is the incarnation that can receive a handover, and `yielding` the successor for
    /// which the sender is stopping.
    Hello {
        ready: Option<Incarnation>,
        holding: Option<Epoch>,
        yielding: Option<NodeId>,
        pause: Pause,
        sent: SendTime,
    },
    /// An operator's request for a switchover to `to`. The reply is [`PeerMessage::Answer`] with the same id.
    Ask { request: u64, to: NodeId },
    Answer {
        request: u64,
        verdict: SwitchoverReply,
    },
    /// The role was handed to the receiver: the value is chosen, renew it.
    Handed {
        epoch: Epoch,
        incarnation: Incarnation,
    },
    /// The pin that the sender has stored, the version of the pause that asks for one, and whether the sender is the
    /// pinned primary.
    Pin {
        pin: Pin,
        wish: u64,
        effective: bool,
    },
}

/// A send time on the sender's boot clock, used to detect reordering.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendTime {
    /// A digest of the sender's boot id: times of two boots cannot be compared.
    pub boot: u64,
    /// Nanoseconds of its boot clock.
    pub at: u64,
}

impl SendTime {
    /// Returns whether this is not older than `other`. A different boot counts as newer.
    #[must_use]
    pub fn is_after(&self, other: &SendTime) -> bool {
        self.boot != other.boot || self.at >= other.at
    }
}

/// Whether the group is paused or stopped. Candidates gossip it, and the highest version wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pause {
    /// Increases with every change.
    pub version: u64,
    pub on: bool,
    /// An operator has stopped the group, so no node may run it.
    pub is_stopped: bool,
}

/// A holder's request that all proposals include its voter, or the end of that request (P3). The highest one wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pin {
    pub epoch: Epoch,
    /// Increases with every change within the epoch.
    pub version: u64,
    pub holder: NodeId,
}

impl Pin {
    /// Returns whether a candidate that stores this pin is bound by it.
    #[must_use]
    pub fn is_promise(self) -> bool {
        !self.version.is_multiple_of(2)
    }
}

/// The holder's reply to a switchover request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchoverReply {
    /// It is stopping now and will hand over.
    Granted,
    /// Not now: a role change is under way.
    Busy,
    /// The receiver of the request does not hold the lease.
    NotHolder,
    /// The node asked for is not ready.
    NotReady,
}
