//! Events for the journal: one per decision, with its reason.

use crate::id::{Epoch, NodeId};
use std::time::Duration;

/// A decision or an observation an operator would want to know of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// This node requests the lease; `free` if it appears to have no holder.
    BidStarted {
        free: bool,
    },
    /// The bid failed and is retried after `wait`.
    BidLost {
        wait: Duration,
    },
    /// The holder has missed its kill deadline; its lease expires in `left`.
    Suspects {
        holder: NodeId,
        epoch: Epoch,
        left: Duration,
    },
    /// A majority agreed: this node holds.
    Acquired {
        epoch: Epoch,
        from: Option<NodeId>,
        took: Duration,
    },
    /// The daemon restarted and resumed its lease.
    Readopted {
        epoch: Epoch,
    },
    /// The lease ended before it could be renewed.
    Lost {
        epoch: Epoch,
        why: StopReason,
    },
    /// The role is stopping for a handover or release.
    Yielding {
        epoch: Epoch,
        to: Option<NodeId>,
        why: StopReason,
    },
    /// A successor was chosen by the voters.
    HandedOver {
        epoch: Epoch,
        to: NodeId,
        why: StopReason,
    },
    /// The lease was released.
    Released {
        epoch: Epoch,
        why: StopReason,
    },
    /// This node will not bid for a while.
    BackoffStarted {
        span: Duration,
    },
    /// The backoff ends early, because the successor is gone and no other node is ready.
    BackoffCancelled {
        successor: NodeId,
    },
    /// A voter has not answered for a whole lease, or answers again.
    VoterUnreachable {
        voter: NodeId,
        answering: usize,
        voters: usize,
    },
    VoterBack {
        voter: NodeId,
        answering: usize,
        voters: usize,
    },
    /// Lagging voters were updated (H8).
    Refreshed {
        epoch: Epoch,
    },
    /// An operator's request was refused.
    RequestRefused {
        verdict: super::RequestOutcome,
    },
    /// All units of the primary role have started.
    RoleUp {
        epoch: Epoch,
        took: Duration,
    },
    /// The hourly limit on automatic moves was reached.
    TooManyMoves {
        moves: usize,
    },
    /// A service failed permanently and no other candidate is ready.
    NoSuccessor {
        epoch: Epoch,
    },
    /// A service failed permanently and stays down, because failover is paused.
    FailedWhilePaused {
        epoch: Epoch,
    },
    Paused,
    Resumed,
    /// An operator has stopped the group, or has ended that.
    Stopped(bool),
    /// This node can no longer reach its clients.
    UplinkLost,
    UplinkBack,
    /// Fencing starts for a node that has been unreachable for `silent`, with `left` remaining on its lease.
    FenceStarted {
        node: NodeId,
        silent: Duration,
        left: Option<Duration>,
    },
    /// Fencing is confirmed and ends the node's lease `left` early.
    Fenced {
        node: NodeId,
        left: Option<Duration>,
    },
}

/// Why a lease term ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// No majority of the voters confirmed it in time.
    NoMajority { answering: usize, voters: usize },
    /// Another node holds a later epoch.
    Deposed { by: NodeId },
    /// An operator asked for `to`.
    Asked { to: NodeId },
    /// The role was stopped here (an operator, a shutdown, another unit).
    Stopped,
    /// An operator has stopped the group on all nodes.
    GroupStopped,
    /// The gate died.
    GateDied,
    /// The lease expired at the gate.
    GateExpired,
    /// No gate claimed the lease.
    Unclaimed,
    /// A service failed permanently.
    ServiceFailed,
    /// A preferred node is back and the group fails back by itself.
    Failback { to: NodeId },
    /// That node satisfies the placement rules better.
    BetterPlacement { to: NodeId },
    /// This node does not reach its clients, and that one does.
    UplinkLost { to: NodeId },
    /// This node fails an eligibility check, and that one is eligible.
    Restricted { to: NodeId },
    /// A majority of the voters is about to be lost to a shutdown, and this node cannot be pinned.
    VotersLeaving,
    /// Named as successor, but no longer willing.
    NoLongerStandby,
}

/// How a gate ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateOutcome {
    /// A systemd job stopped the role.
    Stopped,
    /// By a signal or a watchdog.
    Died,
    /// The lease deadline passed.
    Expired,
}
