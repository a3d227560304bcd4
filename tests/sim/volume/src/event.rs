//! The simulator's scheduled events.

use crate::disk::Cell;
use crate::record::Change;
use hotspare_core::{Checkpoint, Epoch, NodeSet};
use hotspare_volume::message::{ToPrimary, ToReplica};

/// A scheduled event.
#[derive(Debug)]
pub enum SimEvent {
    Tick {
        node: usize,
        boot: u64,
    },
    Use {
        node: usize,
        boot: u64,
    },
    Disk {
        node: usize,
        boot: u64,
        id: u64,
    },
    Meta {
        node: usize,
        boot: u64,
        id: u64,
    },
    Message {
        from: usize,
        to: usize,
        boots: (u64, u64),
        session: u64,
        message: Message,
        data: Vec<Cell>,
    },
    Connect {
        one: usize,
        other: usize,
    },
    Bid {
        node: usize,
        boot: u64,
    },
    Change {
        node: usize,
        boot: u64,
        ballot: u64,
        seen: Epoch,
        change: Change,
    },
    Learn {
        node: usize,
        boot: u64,
        ballot: u64,
        seen: Epoch,
        change: Change,
        chosen: Option<(NodeSet, Checkpoint)>,
    },
    /// An in-sync set request in transit to the lease client.
    PendingRequest {
        node: usize,
        boot: u64,
        epoch: Epoch,
        set_request: u64,
        set: NodeSet,
        noted: Checkpoint,
    },
    InSyncUpdate {
        node: usize,
        boot: u64,
        sets: InSyncUpdate,
    },
    Depose {
        node: usize,
        boot: u64,
        epoch: Epoch,
    },
    Demote {
        node: usize,
        boot: u64,
        epoch: Epoch,
    },
    Hold {
        node: usize,
        boot: u64,
        on: bool,
    },
    PowerOn {
        node: usize,
    },
    LinkDown {
        one: usize,
        other: usize,
        span: u64,
    },
    LinkUp {
        one: usize,
        other: usize,
    },
    Check,
    Fault,
}

/// The in-sync state that the lease client reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InSyncUpdate {
    pub epoch: Epoch,
    pub set_request: u64,
    pub acks: NodeSet,
    pub chosen: NodeSet,
}

#[derive(Clone, Debug)]
pub enum Message {
    Replica(ToReplica),
    Primary(ToPrimary),
}

/// An event with its due time and a sequence number that breaks ties.
pub(crate) struct ScheduledEvent(pub u64, pub u64, pub SimEvent);

impl PartialEq for ScheduledEvent {
    fn eq(&self, other: &ScheduledEvent) -> bool {
        (self.0, self.1) == (other.0, other.1)
    }
}
impl Eq for ScheduledEvent {}
impl PartialOrd for ScheduledEvent {
    fn partial_cmp(&self, other: &ScheduledEvent) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for ScheduledEvent {
    fn cmp(&self, other: &ScheduledEvent) -> std::cmp::Ordering {
        (other.0, other.1).cmp(&(self.0, self.1))
    }
}
