//! The primary's side of a resync: skipping, comparing and copying the dirty blocks (R5).

use crate::fault::{VolumeFault, is_disabled};
use crate::geometry::{BLOCK, Geometry, Range};
use crate::message::{BufferId, Command, DiskTask, ToReplica};
use crate::primary::{LockOwner, Peer, PeerState, Primary, ResyncBlock, ResyncMethod};
use crate::verify::Digest;
use crate::volume::{PendingIo, Role, Volume};
use hotspare_core::NodeId;
use std::time::Duration;

/// The maximum number of resync blocks in flight per peer.
const RESYNC_DEPTH: usize = 8;
/// The maximum length of a resync request in blocks. A disk with few operations per second needs long ones.
const RESYNC_BLOCKS_MAX: u64 = 8;
/// A request covers at most this fraction of the streak before it, which limits what a wrong guess copies in vain.
const STREAK_PER_REQUEST: u64 = 32;
/// The streak at which requests have their full length.
const STREAK_MAX: u64 = STREAK_PER_REQUEST * RESYNC_BLOCKS_MAX * BLOCK;
/// Applications count as active for this long after a request.
const BUSY_FOR: Duration = Duration::from_millis(20);
/// While applications are active, they have the disks to themselves during every other turn of this length.
const TURN: Duration = Duration::from_millis(200);
/// After a mismatch, only every nth block is compared before it is copied.
const COMPARE_EVERY: u64 = 16;

impl Peer {
    /// Extends the streak by a finished request, or ends it if the link or the disk is too slow for long requests.
    pub(crate) fn record_resynced(&mut self, block: &ResyncBlock, now: Duration, grace: Duration) {
        if now < block.since + grace / 4 {
            self.resync_streak += block.range.len;
        } else {
            self.resync_streak /= 2;
        }
        self.resync_streak = self.resync_streak.min(STREAK_MAX);
    }
}

impl Primary {
    /// Counts a request as use until it completes, unless it waits for a resync. Otherwise, a resync that delays
    /// requests would take the volume for idle and keep delaying them.
    pub(crate) fn note_requests_in_flight(&mut self, me: NodeId, now: Duration) {
        if self.requests() > self.queue.len() && !self.is_frozen(me) {
            self.last_request_at = now;
        }
    }

    /// Whether applications are using the volume, so that a resync or a verification should make way.
    fn is_in_use(&self, now: Duration) -> bool {
        now.saturating_sub(self.last_request_at) < BUSY_FOR && !self.is_throttled()
    }

    /// Returns how many requests a resync or a verification may have in flight, given its limit on an idle volume.
    pub(crate) fn background_depth(&self, now: Duration, when_idle: usize) -> usize {
        let is_applications_turn = (now.as_millis() / TURN.as_millis()).is_multiple_of(2);
        if !self.is_in_use(now) {
            when_idle
        } else if self.serving && is_applications_turn {
            0
        } else {
            1 // An application's request then waits for at most one block.
        }
    }
}

impl Volume {
    /// Resyncs dirty blocks a few at a time, and requests a flush once all are copied.
    pub(crate) fn resync_blocks(&mut self) {
        let Role::Primary(primary) = &self.role else {
            return;
        };
        if primary.sealed {
            return;
        }

        let busy =
            |(node, peer): (&NodeId, &Peer)| (peer.step == PeerState::Resyncing).then_some(*node);
        for node in primary.peers.iter().filter_map(busy).collect::<Vec<_>>() {
            while self.resync_next_block(node) {}
            let Role::Primary(primary) = &mut self.role else {
                return;
            };
            let (sent, next) = (primary.number, primary.next + 1);
            let Some(peer) = primary.peers.get_mut(&node) else {
                continue;
            };

            let zeroing = peer.covers(sent) < peer.zeroed_by;
            let left = peer.resync_queue.left() > 0 || !peer.copies.is_empty() || zeroing;
            if left && !is_disabled(VolumeFault::JoinsTooEarly) {
                continue;
            }
            if self
                .superblock
                .history
                .starts
                .enter(self.config.incarnation)
            {
                self.incarnation_sequence = self.save();
            }
            if !self.saved(self.incarnation_sequence) {
                continue; // The incarnation must be durable before the peer learns of it.
            }

            let Role::Primary(primary) = &mut self.role else {
                return;
            };
            let Some(peer) = primary.peers.get_mut(&node) else {
                continue;
            };
            primary.next = next;
            peer.step = PeerState::Flushing {
                flush: next,
                at: peer.covers(sent),
            };
            if is_disabled(VolumeFault::JoinsWithoutFlush) {
                self.send_join(node);
            } else {
                self.send_flush(node, next);
            }
        }
    }

    fn resync_next_block(&mut self, node: NodeId) -> bool {
        let (now, common) = (self.now, self.common().size);
        let checks_flush = self.checks_flush_against(node);
        let Role::Primary(primary) = &mut self.role else {
            return false;
        };

        let copy = primary.next + 1;
        let is_in_use = primary.is_in_use(now);
        let most = primary.background_depth(now, RESYNC_DEPTH);

        let Some(peer) = primary
            .peers
            .get_mut(&node)
            .filter(|peer| peer.copies.len() < most)
        else {
            return false;
        };
        // Copy the volume's last block whole, as far as both capacities allow, because its bit covers all of it.
        let both = Geometry {
            size: self.shape.size.min(peer.room).max(common),
            ..self.shape
        };

        // From now on, writes to the range are replicated.
        let (range, method) = if let Some(run) = peer.resync_queue.take_run() {
            let (at, end) = (
                both.block_range(run.start, 0).at,
                both.block_range(run.end - 1, u64::BITS - 1).end(),
            );
            (Range { at, len: end - at }, ResyncMethod::FindHole)
        } else {
            let length = if is_in_use || checks_flush {
                1
            } else {
                peer.resync_streak / (STREAK_PER_REQUEST * both.block)
            };
            let length = length.clamp(1, RESYNC_BLOCKS_MAX);
            let Some((extent, first, last)) = peer.resync_queue.take_adjacent(length) else {
                return false;
            };
            let at = both.block_range(extent, first).at;
            let len = both.block_range(extent, last).end() - at;
            // After a match, the next block probably matches too. Otherwise, compare only occasionally.
            let compare = checks_flush || peer.last_matched || copy.is_multiple_of(COMPARE_EVERY);
            (
                Range { at, len },
                if compare {
                    ResyncMethod::Compare
                } else {
                    ResyncMethod::Copy
                },
            )
        };
        primary.next = copy;
        peer.copies.insert(
            copy,
            ResyncBlock {
                range,
                since: now,
                method,
            },
        );
        if primary.locks.take(LockOwner::Copy(node, copy), range)
            || is_disabled(VolumeFault::CopyWithoutLock)
        {
            self.read_copy(node, copy);
        }
        true
    }

    /// Reads or hashes a resync block once its lock is held.
    pub(crate) fn read_copy(&mut self, node: NodeId, copy: u64) {
        let Role::Primary(primary) = &self.role else {
            return;
        };
        let Some(copying) = primary
            .peers
            .get(&node)
            .and_then(|peer| peer.copies.get(&copy))
        else {
            return;
        };
        let range = copying.range;
        let digest = PendingIo::CopyDigest { peer: node, copy };
        match copying.method {
            ResyncMethod::Copy => {
                self.start(
                    PendingIo::CopyRead { peer: node, copy },
                    DiskTask::Read { range, tag: None },
                );
            }
            ResyncMethod::Compare => self.start(digest, DiskTask::Digest { range }),
            ResyncMethod::FindHole => self.start(digest, DiskTask::FindHole { range }),
        }
    }

    /// Sends the digest of a resync block. Later writes to the block follow it on the same connection.
    pub(crate) fn on_copy_digest(&mut self, node: NodeId, copy: u64, digest: Option<Digest>) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let Some(peer) = primary.peers.get_mut(&node) else {
            return;
        };
        let Some(copying) = peer.copies.get_mut(&copy) else {
            return;
        };
        copying.since = self.now;
        let (session, range) = (peer.session, copying.range);
        if let Some(digest) = digest {
            let message = ToReplica::Check {
                check: copy,
                range,
                digest,
            };
            self.out.push(Command::ToReplica {
                peer: node,
                session,
                message,
                bytes: None,
            });
        } else if copying.method == ResyncMethod::FindHole {
            peer.copies.remove(&copy);
            peer.resync_queue.end_run(false);
        } else {
            return self.close(node, session); // The next session retries from the bitmap.
        }
        let granted = primary.locks.release(LockOwner::Copy(node, copy));
        self.granted(granted);
    }

    /// Handles the comparison result for a resync block. Returns false if the ID is not part of the resync.
    pub(crate) fn on_resync_compared(&mut self, node: NodeId, copy: u64, same: bool) -> bool {
        let now = self.now;
        let checks_flush = self.checks_flush_against(node);
        let Role::Primary(primary) = &mut self.role else {
            return false;
        };
        let Some(peer) = primary.peers.get_mut(&node) else {
            return false;
        };
        let Some(copying) = peer.copies.get_mut(&copy) else {
            return false;
        };
        let range = copying.range;
        if copying.method == ResyncMethod::FindHole {
            peer.copies.remove(&copy);
            peer.resync_queue
                .end_run(same || is_disabled(VolumeFault::HoleOnOneSide));
            return true;
        }
        let block = *copying;
        if std::mem::replace(&mut peer.last_matched, same) != same {
            peer.resync_streak = 0;
        }
        if same || is_disabled(VolumeFault::ComparedIsSame) {
            peer.copies.remove(&copy);
            peer.record_resynced(&block, now, self.config.grace);
            return true;
        }
        if checks_flush && !self.recovery.was_writing(range) {
            // A completed write is missing, so the repeated flush must not succeed (R13).
            let session = peer.session;
            self.disk_failed();
            self.close(node, session);
            return true;
        }
        *copying = ResyncBlock {
            range,
            since: now,
            method: ResyncMethod::Copy,
        };
        if primary.locks.take(LockOwner::Copy(node, copy), range) {
            self.read_copy(node, copy);
        }
        true
    }

    pub(crate) fn on_copy_read(&mut self, node: NodeId, copy: u64, id: u64, ok: bool) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let Some(peer) = primary.peers.get_mut(&node) else {
            return;
        };
        let Some(copying) = peer.copies.get_mut(&copy) else {
            return;
        };
        copying.since = self.now;
        let (session, last) = (peer.session, primary.number);
        if ok {
            let message = ToReplica::Copy {
                copy,
                last,
                range: copying.range,
            };
            self.out.push(Command::ToReplica {
                peer: node,
                session,
                message,
                bytes: Some(BufferId::Read(id)),
            });
        } else {
            return self.close(node, session); // The next session retries from the bitmap.
        }
        let granted = primary.locks.release(LockOwner::Copy(node, copy));
        self.granted(granted);
    }

    /// Cancels the resync reads for `peer` and releases their locks.
    pub(crate) fn cancel_resync(&mut self, peer: NodeId) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let of_peer = |pending_io: &PendingIo| matches!(pending_io, PendingIo::CopyRead { peer: other, .. } | PendingIo::CopyDigest { peer: other, .. } if *other == peer);
        self.pending_io.retain(|_, pending_io| !of_peer(pending_io));
        let granted = primary
            .locks
            .release_all(|key| matches!(key, LockOwner::Copy(other, _) if *other == peer));
        self.granted(granted);
    }
}
