//! The data in flight. The state machine never sees data, and refers to it by [`BufferId`].

use super::ids::{PayloadId, RequestTag, SessionId, TaskId};
use crate::net::clients::Segment;
use hotspare_backing::buffer::Shared;
use hotspare_volume::BufferId;
use std::collections::BTreeMap;

/// The buffers of requests, messages and disk reads.
#[derive(Default)]
pub struct Buffers {
    pub segments: BTreeMap<RequestTag, Segment>,
    /// Payloads received from the primary, with their session.
    pub payloads: BTreeMap<PayloadId, (SessionId, Shared)>,
    pub reads: BTreeMap<TaskId, Shared>,
    /// Maps the disk tasks of client reads to request tags.
    pub read_tags: BTreeMap<TaskId, RequestTag>,
    last_payload: PayloadId,
}

impl Buffers {
    /// Returns the data that `source` refers to.
    pub fn get(&self, source: BufferId) -> Option<Shared> {
        match source {
            BufferId::Request(tag) => self
                .segments
                .get(&RequestTag(tag))
                .and_then(|segment| segment.bytes.clone()),
            BufferId::Read(id) => self.reads.get(&TaskId(id)).cloned(),
            BufferId::Work(work) => self
                .payloads
                .get(&PayloadId(work))
                .map(|(_, bytes)| bytes.clone()),
        }
    }

    /// Assigns an ID to a message from the primary, and stores its payload if it has one.
    pub fn add_payload(&mut self, session: SessionId, bytes: Option<Shared>) -> PayloadId {
        self.last_payload.0 += 1;
        let id = self.last_payload;
        self.payloads
            .extend(bytes.map(|bytes| (id, (session, bytes))));
        id
    }

    /// Stores the data that a disk task has read.
    pub fn store_result(&mut self, task: TaskId, bytes: Option<Shared>) {
        let segment = self
            .read_tags
            .remove(&task)
            .and_then(|tag| self.segments.get_mut(&tag));
        match (segment, bytes) {
            // Its completion may be held back until the lease is renewed.
            (Some(segment), bytes) => segment.bytes = bytes,
            (None, Some(bytes)) => drop(self.reads.insert(task, bytes)),
            (None, None) => {}
        }
    }
}
