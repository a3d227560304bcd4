//! The inputs and commands of the lease state machine.

use super::{Event, GateOutcome, LeaseTerm, PinRecord, ReplicaState, Request, RequestOutcome};
use crate::copies::{Checkpoint, InSyncSet, NodeSet};
use crate::eligibility::EligibilityImpact;
use crate::id::{Incarnation, NodeId};
use crate::message::{FenceProof, FromVoter, Leave, Pause, PeerMessage, ToVoter};
use crate::placement::GroupPlacement;

/// An input to the state machine.
#[derive(Clone, Debug)]
pub enum Input {
    Tick,
    Voter {
        from: NodeId,
        message: FromVoter,
    },
    Peer {
        from: NodeId,
        message: PeerMessage,
    },
    /// A voter asks whether it may shut down. [`super::Lease::next_dismissal`] has the answer.
    VoterLeaving {
        voter: NodeId,
        leave: Leave,
    },
    /// Whether this node stands by: its standby target is active.
    Standby(bool),
    /// Whether a gate (or `hotspare-lease hold`) waits for the lease.
    GateWaiting(bool),
    /// A gate claimed the lease term, which now ends only with a stop proof.
    Claimed(Incarnation),
    /// All units of the primary role have started.
    RoleUp(Incarnation),
    /// The stop proof: no process or address of that lease term remains.
    StopProof {
        incarnation: Incarnation,
        how: GateOutcome,
    },
    /// The gate is gone and has left no proof: stop renewing, and wait for one.
    Abandoned,
    /// A service of the role failed permanently.
    GiveUp,
    /// Whether the gate could freeze the running group (H15).
    Suspendable(bool),
    /// Whether a planned handover has to flush volumes first.
    FlushRequired(bool),
    /// That flush has ended, successfully or not.
    Flushed(bool),
    Request(Request),
    /// Pause or resume automatic failover.
    Pause(bool),
    /// Stop the group on all nodes, or let it start again.
    Stop(bool),
    /// Pause, and pin the primary until that pause ends (P3).
    Pin,
    /// The write of [`Command::PersistPin`] has ended, and is durable or not.
    PinStored(bool),
    /// An operator confirms that `from` is off, and requests the lease for this node (P8). The request is answered like
    /// [`Input::Request`], except that a lock answers only a refusal.
    Takeover {
        request: u64,
        from: NodeId,
    },
    /// None of the group's addresses answers, although this node's network works (A1).
    Vacant,
    /// The state of the local replicas changed.
    Data(ReplicaState),
    /// The volume requests this in-sync set (D3, D4).
    InSync(NodeSet),
    /// A checkpoint of the in-sync replicas for the voters to record.
    Noted(Checkpoint),
    /// Whether this node can reach its clients.
    Uplink(bool),
    /// The most severe effect of the failing eligibility checks (H11).
    Restriction(Option<EligibilityImpact>),
    /// A new candidate order, and the nodes that the group should move to.
    Place(GroupPlacement),
    /// A fence action starts, after [`Command::Fence`] or by an operator. [`super::Lease::fence_target`] returns what its
    /// proof will cover.
    FenceBegins {
        node: NodeId,
    },
    /// The result of a fence action.
    FenceEnded {
        target: FenceProof,
        proven: bool,
    },
}

/// An action for the daemon to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    ToVoter {
        to: NodeId,
        message: ToVoter,
    },
    ToPeer {
        to: NodeId,
        message: PeerMessage,
    },
    /// Put this on the page that the gate reads, before anything else is done.
    Publish(LeaseTerm),
    /// Queue the start of the primary role: the lease is held.
    StartPrimary,
    /// Queue the start of the primary role: the lease is about to be handed to this node, or nearly over, and a gate should wait for it.
    PrestartRole,
    /// Cancel that early start.
    CancelPrestart,
    /// Queue the start of the standby role, which stops the primary role.
    StartStandby,
    Answer {
        request: u64,
        verdict: RequestOutcome,
    },
    /// Check for failed units and report them with [`Input::GiveUp`].
    CheckFailedUnits,
    /// Persist the pause flag.
    PersistPause(Pause),
    /// Store the record durably, without blocking, and report [`Input::PinStored`].
    PersistPin(PinRecord),
    /// The voters recorded this in-sync set; [`super::Lease::ack_set`] may have shrunk.
    Copies(InSyncSet),
    /// Fence this incarnation and report [`Input::FenceEnded`].
    Fence(FenceProof),
    Journal(Event),
}
