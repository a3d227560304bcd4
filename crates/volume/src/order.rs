//! Write ordering on asynchronous replicas (docs/protocol.md).
//!
//! An application that writes, flushes and writes again relies on the first write being durable whenever the second is.
//! Synchronous replicas guarantee this, because the flush completes before the second write is issued. An asynchronous
//! replica can receive both at once, so it treats a flush as a barrier: everything before it is durable before anything
//! after it starts. A FUA write delays later writes in the same way. Between barriers, writes can complete in any
//! order.

use crate::fault::{VolumeFault, taken_out};
use crate::message::Task;
use crate::replica::Work;
use crate::volume::{Doing, Role, Volume};
use std::collections::VecDeque;

/// An operation received from the primary.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    Work(Box<Work>),
    Flush(u64),
    /// Sets a new volume size.
    Grow(u64),
}

/// The operation that must complete before the next one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mark {
    Work(u64),
    /// The session and ID of a flush.
    Flush(u64, u64),
}

/// Received operations that have not started. The primary bounds their size (`VolumeConfig::lag`).
#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    waiting: VecDeque<Item>,
    mark: Option<Mark>,
    /// A new size, and the sequence number of the superblock that stores it.
    pub grows: Option<(u64, u64)>,
}

impl Order {
    pub(crate) fn landed(&mut self, work: u64) {
        self.mark = self.mark.filter(|mark| *mark != Mark::Work(work));
    }

    pub(crate) fn flushed(&mut self, session: u64, flush: u64) {
        self.mark = self.mark.filter(|mark| *mark != Mark::Flush(session, flush));
    }
}

impl Volume {
    /// Starts an operation from the primary, or queues it on an asynchronous replica.
    pub(crate) fn hear(&mut self, item: Item) {
        let Role::Replica(replica) = &mut self.role else { return };
        let Some(link) = &replica.link else { return };
        if link.ordered {
            return replica.order.waiting.push_back(item);
        }
        match item {
            Item::Work(work) => drop(self.begin_work(*work)),
            Item::Flush(flush) => {
                let session = link.session;
                self.start(Doing::ApplyFlush { session, flush }, Task::Flush);
            }
            Item::Grow(size) => self.take_size(size),
        }
    }

    /// Starts queued operations up to the next barrier.
    pub(crate) fn go_on_in_order(&mut self) {
        loop {
            let Role::Replica(replica) = &mut self.role else { return };
            let Some(session) = replica.link.as_ref().map(|link| link.session) else { return };
            let busy = !replica.works.is_empty() && !taken_out(VolumeFault::FlushIsNoMark);
            let held_up = match replica.order.waiting.front() {
                None => true,
                Some(Item::Work(_) | Item::Grow(_)) => replica.order.mark.is_some(),
                Some(Item::Flush(_)) => replica.order.mark.is_some() || busy,
            };
            if held_up {
                return;
            }
            match replica.order.waiting.pop_front() {
                Some(Item::Work(work)) => {
                    let marks = work.durable && !taken_out(VolumeFault::DurableIsNoMark);
                    let id = self.begin_work(*work);
                    if let (true, Role::Replica(replica)) = (marks, &mut self.role) {
                        replica.order.mark = Some(Mark::Work(id));
                    }
                }
                Some(Item::Flush(flush)) => {
                    if !taken_out(VolumeFault::FlushIsNoMark) {
                        replica.order.mark = Some(Mark::Flush(session, flush));
                    }
                    self.start(Doing::ApplyFlush { session, flush }, Task::Flush);
                }
                Some(Item::Grow(size)) => self.take_size(size),
                None => return,
            }
        }
    }
}
