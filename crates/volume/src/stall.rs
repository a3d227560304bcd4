//! Decides when a disk that does not respond counts as hung, and when a primary gives up on it.
//!
//! A stall is worth a failover only if the service waits for the disk and another node can take over. The freeze of a
//! backup usually meets neither condition, so the primary waits, as a single machine would.

use crate::event::Event;
use crate::message::{DiskTask, ToPrimary};
use crate::primary::{PeerState, Primary};
use crate::replica::Replica;
use crate::volume::{Role, Volume};
use std::collections::BTreeMap;
use std::time::Duration;

/// On a disk that makes progress, one operation may take this many timeouts.
const BUSY_FACTOR: u32 = 10;
/// The additional time for a disk that no request waits for. A frozen file system on the volume sends no writes.
const IDLE_ALLOWANCE: Duration = Duration::from_secs(120);
/// A disk is under load once this many blocks have been written to it without a flush.
const LOAD_BLOCKS: u64 = 16;
/// It also is with this many outstanding operations of any size.
const LOAD_OPERATIONS: usize = 16;

/// A standby's sign that its disk is busy. No write has this number.
pub(crate) const STILL_WORKING: ToPrimary = ToPrimary::Wrote { number: 0 };

/// The outstanding operations of the local disk, including abandoned ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskProgress {
    started: BTreeMap<u64, Duration>,
    advanced_at: Duration,
    unflushed_bytes: u64,
    loaded_at: Option<Duration>,
}

impl DiskProgress {
    /// Notes the load that a task puts on a disk with blocks of `block` bytes.
    pub(crate) fn weigh(&mut self, task: &DiskTask, block: u64, now: Duration) {
        match task {
            DiskTask::Write { range, .. } => self.unflushed_bytes += range.len,
            DiskTask::Flush => self.unflushed_bytes = 0,
            _ => return,
        }
        if self.unflushed_bytes >= LOAD_BLOCKS * block {
            self.loaded_at = Some(now);
        }
    }

    pub(crate) fn start(&mut self, id: u64, now: Duration) {
        self.started.insert(id, now);
        if self.started.len() >= LOAD_OPERATIONS {
            self.loaded_at = Some(now);
        }
    }

    /// Counts a write or the oldest operation as progress. Other reads also complete on a frozen file system.
    pub(crate) fn finish(&mut self, id: u64, is_write: bool, now: Duration) {
        if is_write || self.started.keys().next() == Some(&id) {
            self.advanced_at = now;
        }
        self.started.remove(&id);
    }

    /// Counts the work of other programs on the same disk as both load and progress.
    pub(crate) fn note_busy(&mut self, now: Duration) {
        (self.loaded_at, self.advanced_at) = (Some(now), now);
    }

    pub(crate) fn restart(&mut self, now: Duration) {
        self.started.values_mut().for_each(|started| *started = now);
    }

    fn busy_since(&self) -> Option<Duration> {
        self.started.values().next().copied()
    }

    /// Returns when the disk counts as hung, unless it makes progress.
    fn deadline(&self, timeout: Duration) -> Option<Duration> {
        let since = self.busy_since()?;
        Some((since.max(self.advanced_at) + timeout).min(since + timeout * BUSY_FACTOR))
    }
}

/// What a primary has observed of a stall of its disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct StallWatch {
    /// The tag of the oldest incomplete request, and since when it has been the oldest.
    oldest_request: Option<(u64, Duration)>,
    seeks_successor: bool,
    lacks_successor_since: Option<Duration>,
    /// A successor that appears must last for a whole timeout, because disks that stall together recover one by one.
    keeps_role_until: Duration,
    is_logged: bool,
}

impl Primary {
    /// Returns since when the service has waited for the same request, or for the volume to open.
    fn track_waiting(&mut self, now: Duration) -> Option<Duration> {
        if !self.serving {
            return Some(self.began);
        }
        let tags = [
            self.queue.front().map(|request| request.tag),
            self.waiting.keys().next().copied(),
            self.writes.values().next().map(|write| write.request.tag),
            self.reads.keys().next().copied(),
            self.flushes.values().find_map(|flush| flush.tag),
        ];
        let oldest = tags.into_iter().flatten().min();
        if oldest != self.stall.oldest_request.map(|(tag, _)| tag) {
            self.stall.oldest_request = oldest.map(|tag| (tag, now));
        }
        self.stall.oldest_request.map(|(_, since)| since)
    }
}

impl Volume {
    /// Whether the local disk has timed out.
    pub(crate) fn disk_hangs(&self) -> bool {
        self.disk
            .deadline(self.config.disk_timeout)
            .is_some_and(|deadline| self.now >= deadline)
    }

    /// Keeps the primary waiting for this standby while its disk is under load and does not hang. Such a disk can take
    /// seconds to empty its cache.
    pub(crate) fn report_busy_disk(&mut self) {
        let Role::Replica(Replica {
            link: Some(link), ..
        }) = &self.role
        else {
            return;
        };
        let (grace, timeout) = (self.config.grace, self.config.disk_timeout);
        let (Some(since), Some(deadline)) = (self.disk.busy_since(), self.disk.deadline(timeout))
        else {
            return;
        };
        let is_loaded = self.disk.loaded_at.is_some_and(|at| at + timeout > since);
        let is_late = self.now >= since + grace / 8;
        // The primary waits for one more grace period after the last report.
        if is_loaded && is_late && self.now + grace < deadline {
            self.answer(link.session, STILL_WORKING);
        }
    }

    /// Returns the number of outstanding operations of the local disk.
    #[must_use]
    pub fn disk_queue_length(&self) -> usize {
        self.disk.started.len()
    }

    /// Whether this primary is about to give up on its disk, and needs [`crate::Input::MayFailOver`].
    #[must_use]
    pub fn seeks_successor(&self) -> bool {
        matches!(&self.role, Role::Primary(primary) if primary.stall.seeks_successor)
    }

    /// Shuts down all I/O if the local disk hangs and a failover would help.
    pub(crate) fn watch_disk(&mut self) {
        let now = self.now;
        let timeout = self.config.disk_timeout;
        let hangs = self.disk_hangs();
        let since = self.disk.busy_since().unwrap_or(now);
        let deadline = self.failover_deadline().unwrap_or(Duration::MAX);
        let seeks_successor = now + timeout / 2 >= deadline;
        let has_successor = seeks_successor && self.test_standby_disks() && self.may_fail_over;

        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let stall = &mut primary.stall;
        stall.seeks_successor = seeks_successor;
        if has_successor || !seeks_successor {
            stall.lacks_successor_since = None;
        } else if now >= *stall.lacks_successor_since.get_or_insert(now) + self.config.grace {
            stall.keeps_role_until = now + timeout;
        }

        let gives_up_at = deadline.max(stall.keeps_role_until);
        let sealed = has_successor && now >= gives_up_at;
        let waits = hangs && !primary.sealed && gives_up_at > now + timeout / 2;
        let is_new = waits && !stall.is_logged;
        stall.is_logged = hangs && (waits || stall.is_logged);
        if sealed || is_new {
            let after = now - since;
            self.journal(Event::DiskHangs { after, sealed });
        }
        if sealed {
            self.shut_down_io();
        }
    }

    /// Returns when a primary with a successor gives up, unless its disk makes progress.
    fn failover_deadline(&mut self) -> Option<Duration> {
        let timeout = self.config.disk_timeout;
        let Role::Primary(primary) = &mut self.role else {
            return None;
        };
        if primary.sealed {
            return None;
        }
        let waiting_since = primary.track_waiting(self.now).unwrap_or(Duration::MAX);
        let needed_since = waiting_since.min(self.disk.busy_since()? + IDLE_ALLOWANCE);
        Some(self.disk.deadline(timeout)?.max(needed_since + timeout))
    }

    /// Returns whether an in-sync standby has stored a recent checkpoint, and sends a new one if that is outdated. A
    /// stalled primary may send it no other write.
    fn test_standby_disks(&mut self) -> bool {
        let Role::Primary(primary) = &self.role else {
            return false;
        };
        let standbys = primary
            .required_peers(self.superblock.node)
            .unwrap_or_default();
        if !primary.serving || primary.durable.is_none() {
            return !standbys.is_empty(); // No checkpoint can be sent yet.
        }

        let latest = self.superblock.history.checkpoint;
        let is_stored = standbys.iter().any(|node| {
            let peer = &primary.peers[node];
            peer.step == PeerState::Joined && peer.replica_progress.checkpoint >= latest
        });
        if is_stored && self.now >= primary.checkpoint_at + self.config.superblock_interval {
            self.start_checkpoint();
            return false;
        }
        is_stored
    }
}
