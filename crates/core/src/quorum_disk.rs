//! The voter whose registers are on a shared disk (Q1 to Q4).
//!
//! Each of two nodes runs an instance on behalf of its own lease client. The instances communicate only through the
//! disk, which has one sector for each group and an atomic compare-and-write. The caller repeats this cycle:
//!
//! ```text
//!  submit ... -> start_read -> on_read -> on_written for each write -> take_messages
//!                    ^           or on_read_failed                          |
//!                    '------- at once if needs_read, otherwise at wake_at --'
//! ```

mod group;
#[cfg(test)]
mod tests;

use crate::ballot::LeaseRecord;
use crate::fault::{Fault, is_disabled};
use crate::id::{GroupId, NodeId};
use crate::membership::Phase;
use crate::message::{FromVoter, ToVoter, VoterMessage};
use crate::resources::{ResourceId, ResourceSet};
use crate::startup::{StoredRegister, VoterSetup, VoterState};
use crate::time::Timestamp;
use crate::timetable::{LEASE_MIN, Timetable};
use group::DiskGroup;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::{discriminant, take};
use std::time::Duration;

/// The number of sectors for groups. A sector is never freed.
pub const GROUPS_MAX: usize = 31;
/// The number of resources that fit into a sector.
pub const RESOURCES_MAX: usize = 60;
/// Further requests are dropped until the next cycle.
const QUEUE_MAX: usize = 1024;

/// The contents of one group's sector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sector {
    pub group: GroupId,
    /// Increases with every write.
    pub sequence: u64,
    /// The nonce of the instance that wrote it.
    pub writer: u64,
    /// Increases with every write that grants or renews a lease.
    pub grants: u64,
    pub stored: StoredRegister,
    /// The last released lease term.
    pub released: Option<LeaseRecord>,
    /// The [`short_hash`] of each resource that the last grant covered.
    pub resources: BTreeSet<u32>,
}

impl Sector {
    /// Returns how long a grant in this sector may be valid on another node's clocks.
    fn quarantine(&self) -> Duration {
        Timetable::new(self.stored.lease.max(LEASE_MIN)).quarantine()
    }
}

/// Returns the form in which a sector stores `resource`. A collision makes two groups exclude each other at the disk.
#[must_use]
pub fn short_hash(resource: ResourceId) -> u32 {
    (resource.0 ^ (resource.0 >> 32)) as u32
}

/// An atomic, durable replacement of the sector `index`, provided that it still equals `expected`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SectorWrite {
    pub index: usize,
    /// `None` is an empty sector.
    pub expected: Option<Sector>,
    pub new: Sector,
}

/// A message for the disk's voter. `list` is the digest of the sender's voter list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskRequest {
    Client {
        from: NodeId,
        list: u64,
        resources: ResourceSet,
        message: ToVoter,
    },
    Peer {
        from: NodeId,
        list: u64,
        message: VoterMessage,
    },
}

/// A message from the disk's voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskMessage {
    Reply {
        to: NodeId,
        message: FromVoter,
    },
    /// Another group may hold a lease on this resource. It precedes the reply.
    Reserved {
        to: NodeId,
        resource: ResourceId,
    },
    Peer {
        to: NodeId,
        list: u64,
        message: VoterMessage,
    },
}

/// The last grant of a sector as this instance has observed it.
#[derive(Clone, Debug)]
struct ObservedGrant {
    counter: u64,
    until: Timestamp,
    resources: BTreeSet<u32>,
}

/// The grants of all sectors, including those of groups that are not configured here.
#[derive(Clone, Debug, Default)]
struct ObservedGrants(BTreeMap<GroupId, ObservedGrant>);

impl ObservedGrants {
    fn update(&mut self, now: Timestamp, sector: &Sector) {
        if self
            .0
            .get(&sector.group)
            .is_none_or(|known| known.counter != sector.grants)
        {
            let until = now.plus(sector.quarantine());
            let grant = ObservedGrant {
                counter: sector.grants,
                until,
                resources: sector.resources.clone(),
            };
            self.0.insert(sector.group, grant);
        }
    }

    /// Returns one of `resources` on which another group than `group` may hold a lease (Q3).
    fn conflict(
        &self,
        now: Timestamp,
        group: GroupId,
        resources: &ResourceSet,
    ) -> Option<ResourceId> {
        let is_taken = |resource: &ResourceId| {
            self.0.iter().any(|(other, grant)| {
                *other != group
                    && !now.both_past(grant.until)
                    && grant.resources.contains(&short_hash(*resource))
            })
        };
        resources
            .iter()
            .copied()
            .find(is_taken)
            .filter(|_| !is_disabled(Fault::DiskIgnoresResources))
    }
}

/// One node's instance of a quorum disk's voter.
#[derive(Clone, Debug)]
pub struct DiskVoter {
    groups: BTreeMap<GroupId, DiskGroup>,
    observed: ObservedGrants,
    queued: Vec<(GroupId, DiskRequest)>,
    /// The requests that arrived before the current read began.
    batch: Vec<(GroupId, DiskRequest)>,
}

impl DiskVoter {
    /// Creates an instance. `nonce` is random per start. The disk has no boots and no fence device, so those fields of
    /// each setup are ignored.
    pub fn new(setups: impl IntoIterator<Item = (GroupId, VoterSetup)>, nonce: u64) -> DiskVoter {
        let groups = setups
            .into_iter()
            .map(|(id, setup)| (id, DiskGroup::new(id, setup, nonce)))
            .collect();
        DiskVoter {
            groups,
            observed: ObservedGrants::default(),
            queued: Vec::new(),
            batch: Vec::new(),
        }
    }

    /// Queues a request for the next cycle. It replaces a client's queued request of the same kind.
    pub fn submit(&mut self, group: GroupId, request: DiskRequest) {
        let kind = |request: &DiskRequest| match request {
            DiskRequest::Client { from, message, .. } => Some((*from, discriminant(message))),
            DiskRequest::Peer { .. } => None,
        };
        if let Some(new) = kind(&request) {
            self.queued
                .retain(|(other, old)| *other != group || kind(old) != Some(new));
        }
        if self.groups.contains_key(&group) && self.queued.len() < QUEUE_MAX {
            self.queued.push((group, request));
        }
    }

    /// Notes that a read begins. It answers only the requests that have been submitted by now.
    pub fn start_read(&mut self) {
        self.batch = take(&mut self.queued);
    }

    /// Handles the sectors of a read that ended at `now`, and returns the writes to perform. Each must be reported to
    /// [`DiskVoter::on_written`] before the next read.
    pub fn on_read(&mut self, now: Timestamp, sectors: &[Option<Sector>]) -> Vec<SectorWrite> {
        sectors
            .iter()
            .flatten()
            .for_each(|sector| self.observed.update(now, sector));
        let batch = take(&mut self.batch);
        // Only the first empty sector may be taken, so that two instances cannot give one group two sectors.
        let mut free = sectors.iter().position(Option::is_none);
        let mut writes = Vec::new();
        for (id, group) in &mut self.groups {
            group.confirm_grant(now, &self.observed);
            let index = sectors
                .iter()
                .position(|sector| sector.as_ref().is_some_and(|sector| sector.group == *id));
            match index.and_then(|index| Some((index, sectors[index].as_ref()?))) {
                Some((index, sector)) => {
                    let requests = batch
                        .iter()
                        .filter(|(to, _)| to == id)
                        .map(|(_, request)| request);
                    let new = group.run(now, sector, requests, &self.observed);
                    writes.extend(new.map(|new| SectorWrite {
                        index,
                        expected: Some(sector.clone()),
                        new,
                    }));
                }
                None => {
                    group.stop();
                    let allocate = |index| SectorWrite {
                        index,
                        expected: None,
                        new: group.allocate(),
                    };
                    writes.extend(free.take().map(allocate));
                }
            }
        }
        writes
    }

    /// Drops the requests and grants that depended on a read that has failed.
    pub fn on_read_failed(&mut self) {
        self.batch.clear();
        self.groups.values_mut().for_each(DiskGroup::on_read_failed);
    }

    /// Reports the outcome of the write for `group`. A miscompare and an unknown outcome both count as not written.
    pub fn on_written(&mut self, group: GroupId, is_written: bool) {
        if let Some(group) = self.groups.get_mut(&group) {
            group.on_written(is_written);
        }
    }

    /// Returns the messages that may be sent now.
    pub fn take_messages(&mut self) -> Vec<(GroupId, DiskMessage)> {
        let mut messages = Vec::new();
        for (id, group) in &mut self.groups {
            messages.extend(group.outbox.drain(..).map(|message| (*id, message)));
        }
        messages
    }

    /// Returns whether a request or a grant waits for a read.
    #[must_use]
    pub fn needs_read(&self) -> bool {
        !self.queued.is_empty() || self.groups.values().any(DiskGroup::has_unconfirmed_grant)
    }

    /// Returns the boot-clock time of the next cycle, given that the last one ended at `now`.
    #[must_use]
    pub fn wake_at(&self, now: Timestamp) -> u64 {
        self.groups
            .values()
            .map(|group| group.wake_at(now))
            .min()
            .unwrap_or(u64::MAX)
    }

    /// Returns the state of a group's voter, or `None` if it has no sector or must read it again.
    #[must_use]
    pub fn state(&self, group: GroupId) -> Option<(&VoterState, Phase)> {
        self.groups.get(&group)?.state()
    }
}
