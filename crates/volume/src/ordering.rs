//! Write ordering on asynchronous replicas (docs/internals/protocol.md).
//!
//! An application that writes, flushes and writes again relies on the first write being durable whenever the second is.
//! Synchronous replicas guarantee this, because the flush completes before the second write is issued. An asynchronous
//! replica can receive both at once, so it treats a flush as a barrier: everything before it is durable before anything
//! after it starts. A FUA write delays later writes in the same way. Between barriers, writes can complete in any
//! order.

use crate::fault::{VolumeFault, is_disabled};
use crate::message::DiskTask;
use crate::replica::ReplicaOp;
use crate::volume::{PendingIo, Role, Volume};
use std::collections::VecDeque;

/// An operation received from the primary.
#[derive(Clone, Debug)]
pub(crate) enum QueuedOp {
    ReplicaOp(Box<ReplicaOp>),
    Flush(u64),
    /// Sets a new volume size.
    Grow(u64),
}

/// The operation that must complete before the next one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Barrier {
    ReplicaOp(u64),
    /// The session and ID of a flush.
    Flush(u64, u64),
}

/// Received operations that have not started. The primary bounds their size (`VolumeConfig::lag`).
#[derive(Clone, Debug, Default)]
pub(crate) struct OrderedQueue {
    waiting: VecDeque<QueuedOp>,
    barrier: Option<Barrier>,
    /// A new size, and the sequence number of the superblock that stores it.
    pub pending_resize: Option<(u64, u64)>,
}

impl OrderedQueue {
    pub(crate) fn write_completed(&mut self, work: u64) {
        self.barrier = self
            .barrier
            .filter(|barrier| *barrier != Barrier::ReplicaOp(work));
    }

    pub(crate) fn flushed(&mut self, session: u64, flush: u64) {
        self.barrier = self
            .barrier
            .filter(|barrier| *barrier != Barrier::Flush(session, flush));
    }
}

impl Volume {
    /// Starts an operation from the primary, or queues it on an asynchronous replica.
    pub(crate) fn submit(&mut self, item: QueuedOp) {
        let Role::Replica(replica) = &mut self.role else {
            return;
        };
        let Some(link) = &replica.link else { return };
        if link.ordered {
            return replica.order.waiting.push_back(item);
        }
        match item {
            QueuedOp::ReplicaOp(work) => drop(self.begin_operation(*work)),
            QueuedOp::Flush(flush) => {
                let session = link.session;
                self.start(PendingIo::ApplyFlush { session, flush }, DiskTask::Flush);
            }
            QueuedOp::Grow(size) => self.store_size(size),
        }
    }

    /// Starts queued operations up to the next barrier.
    pub(crate) fn drain_ordered_queue(&mut self) {
        loop {
            let Role::Replica(replica) = &mut self.role else {
                return;
            };
            let Some(session) = replica.link.as_ref().map(|link| link.session) else {
                return;
            };
            let busy =
                !replica.operations.is_empty() && !is_disabled(VolumeFault::FlushIsNoBarrier);
            let held_up = match replica.order.waiting.front() {
                None => true,
                Some(QueuedOp::ReplicaOp(_) | QueuedOp::Grow(_)) => replica.order.barrier.is_some(),
                Some(QueuedOp::Flush(_)) => replica.order.barrier.is_some() || busy,
            };
            if held_up {
                return;
            }
            match replica.order.waiting.pop_front() {
                Some(QueuedOp::ReplicaOp(work)) => {
                    let marks = work.durable && !is_disabled(VolumeFault::FuaIsNoBarrier);
                    let id = self.begin_operation(*work);
                    if let (true, Role::Replica(replica)) = (marks, &mut self.role) {
                        replica.order.barrier = Some(Barrier::ReplicaOp(id));
                    }
                }
                Some(QueuedOp::Flush(flush)) => {
                    if !is_disabled(VolumeFault::FlushIsNoBarrier) {
                        replica.order.barrier = Some(Barrier::Flush(session, flush));
                    }
                    self.start(PendingIo::ApplyFlush { session, flush }, DiskTask::Flush);
                }
                Some(QueuedOp::Grow(size)) => self.store_size(size),
                None => return,
            }
        }
    }
}
