//! Shortens the resync of a replica that has lost nothing, as after a crash of an engine or a broken connection (R13).
//!
//! The dirty bitmaps cover a power failure, so they mark every recent write. But a write completes only when both disks
//! have it. As long as both keep what they have accepted, the pair is *intact*: it differs only in incomplete writes.
//! Each side tracks this for itself, and the standby reports it before its welcome. If both agree, the other dirty
//! blocks count as compared. They stay dirty until both sides have flushed, as in any resync.
//!
//! The next engine learns this state from the crash record: [`RECORD_WORDS`] words that [`Command::Record`] updates.
//! The caller keeps them in memory that survives the process, but neither a reboot nor a change of the disk.
//!
//! ```text
//!  | header | incomplete writes, indexed by sequence number |
//! ```

use crate::fault::{VolumeFault, is_disabled};
use crate::geometry::Range;
use crate::message::{Command, DiskTask, ToPrimary};
use crate::primary::PeerState;
use crate::volume::{Role, Volume};
use hotspare_core::time::nanos;
use hotspare_core::{Epoch, NodeId};

/// The version of the record's layout. The caller must discard a record of another version.
pub const RECORD_VERSION: u32 = 1;
/// The length of the crash record.
pub const RECORD_WORDS: usize = HEADER_WORDS + WRITES_MAX;
const HEADER_WORDS: usize = 8;
/// The number of consecutive writes that the record can hold.
pub(crate) const WRITES_MAX: usize = 1024;
/// A recorded write has its number of blocks in this many low bits, and its first block above them.
const LENGTH_BITS: u32 = 16;

/// The completed writes that a disk is known to have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Retained {
    #[default]
    Unknown,
    /// A flush may have failed unnoticed, and the disk may then have dropped its cache.
    Flushed,
    All,
}

/// The peers with which this replica is intact, as masks of their slots.
#[derive(Clone, Copy, Debug, Default)]
struct IntactPeers {
    standbys: u64,
    primary: u64,
}

/// The state of the previous engine. It is not recorded again, so a second crash causes a full comparison.
#[derive(Clone, Debug, Default)]
struct Inherited {
    peers: IntactPeers,
    was_flushing: bool,
    /// The standbys whose resync shows whether that flush has failed.
    references: u64,
    writes: Vec<Range>,
}

/// The state of R13 in both roles.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recovery {
    peers: IntactPeers,
    inherited: Inherited,
    /// The epoch to which both apply.
    epoch: Epoch,
    /// The IDs of the flushes and FUA writes in flight on the local disk.
    flushes: Vec<u64>,
    /// The time of the latest tick in nanoseconds.
    pub alive_at: u64,
    /// The header as the caller has it.
    header: [u64; HEADER_WORDS],
}

impl Recovery {
    /// Ends every intact pair.
    pub fn forget_all(&mut self) {
        self.peers = IntactPeers::default();
        self.inherited = Inherited::default();
    }

    /// Ends the intact pair with the standby in `slot`.
    pub fn forget_standby(&mut self, slot: usize) {
        self.peers.standbys &= !(1 << slot);
        self.inherited.peers.standbys &= !(1 << slot);
        self.inherited.references &= !(1 << slot);
    }

    /// Whether the previous engine left a write to `range` incomplete.
    pub fn was_writing(&self, range: Range) -> bool {
        self.inherited.writes.iter().any(|it| it.overlaps(&range))
    }

    pub fn on_task_started(&mut self, id: u64, task: &DiskTask) {
        if matches!(
            task,
            DiskTask::Flush | DiskTask::Write { durable: true, .. }
        ) {
            self.flushes.push(id);
        }
    }

    pub fn on_task_done(&mut self, id: u64, ok: bool) {
        self.flushes.retain(|flush| *flush != id);
        if !ok && !is_disabled(VolumeFault::IntactAfterDiskError) {
            self.forget_all();
        }
    }

    /// Returns what the disk has retained for the peer whose bit `select` picks.
    fn retained(&self, select: impl Fn(IntactPeers) -> u64) -> Retained {
        if select(self.peers) != 0 {
            Retained::All
        } else if select(self.inherited.peers) == 0 {
            Retained::Unknown
        } else if self.inherited.was_flushing && !is_disabled(VolumeFault::FlushOutcomeAssumed) {
            Retained::Flushed
        } else {
            Retained::All
        }
    }
}

/// Returns the position of write `number` in the record.
fn write_index(number: u64) -> usize {
    HEADER_WORDS + usize::try_from(number % WRITES_MAX as u64).expect("it is less than WRITES_MAX")
}

impl Volume {
    /// Adopts the crash record of the previous engine, before the first input. The caller then starts a record of zeros.
    ///
    /// The record is ignored if the superblock has changed since, or if it is older than the grace period. Writes have
    /// stopped waiting by then, and an operator may have worked on the disk.
    pub fn recover(&mut self, record: &[u64]) {
        let Some((header, writes)) = record.split_first_chunk::<HEADER_WORDS>() else {
            return;
        };
        let [
            standbys,
            primary,
            flushing,
            epoch,
            incarnation,
            durable,
            writing,
            alive_at,
        ] = *header;
        let is_recent = nanos(self.now)
            .checked_sub(alive_at)
            .is_some_and(|age| age <= nanos(self.config.grace));
        let is_current = Epoch(epoch) == self.superblock.min_epoch
            && incarnation == self.superblock.history.starts.now()
            && [durable, writing].contains(&self.newest());
        if writes.len() != WRITES_MAX
            || !(is_recent && is_current || is_disabled(VolumeFault::StaleRecordUsed))
        {
            return;
        }
        let block = self.shape.block;
        let decode = |word: &u64| Range {
            at: (word >> LENGTH_BITS) * block,
            len: word % (1 << LENGTH_BITS) * block,
        };
        let writes = writes
            .iter()
            .map(decode)
            .filter(|range| range.len > 0)
            .collect();
        self.recovery.epoch = self.superblock.min_epoch;
        self.recovery.inherited = Inherited {
            peers: IntactPeers { standbys, primary },
            was_flushing: flushing != 0,
            references: 0,
            writes,
        };
    }

    /// Updates the record's header ahead of the other commands of this input. The masks come first, so that a crash
    /// between two words never leaves a pair intact that is not.
    pub(crate) fn record_header(&mut self) {
        if std::mem::replace(&mut self.recovery.epoch, self.superblock.min_epoch)
            != self.superblock.min_epoch
        {
            self.recovery.forget_all();
        }
        let header = [
            self.recovery.peers.standbys,
            self.recovery.peers.primary,
            u64::from(!self.recovery.flushes.is_empty()),
            self.recovery.epoch.0,
            self.superblock.history.starts.now(),
            self.block_durable,
            self.block_writing.unwrap_or(self.block_durable),
            self.recovery.alive_at,
        ];
        let former = std::mem::replace(&mut self.recovery.header, header);
        for index in (0..HEADER_WORDS)
            .rev()
            .filter(|index| header[*index] != former[*index])
        {
            self.out.insert(
                0,
                Command::Record {
                    index,
                    value: header[index],
                },
            );
        }
    }

    /// Records write `number` before it is sent anywhere. If it does not fit, no pair is intact until it is flushed.
    pub(crate) fn record_write(&mut self, number: u64, range: Range) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let first = range.at / self.shape.block;
        let blocks = range.end().div_ceil(self.shape.block) - first;
        let wraps = primary
            .writes
            .first_key_value()
            .is_some_and(|(oldest, _)| number - oldest >= WRITES_MAX as u64);
        if wraps || blocks >= 1 << LENGTH_BITS {
            primary.last_unrecorded = number;
            self.recovery.forget_all();
        } else {
            self.out.push(Command::Record {
                index: write_index(number),
                value: first << LENGTH_BITS | blocks,
            });
        }
    }

    /// Removes a write from the record once the local disk and all required peers have it.
    pub(crate) fn record_completion(&mut self, number: u64) {
        self.out.push(Command::Record {
            index: write_index(number),
            value: 0,
        });
    }

    /// Ends the intact pairs with all peers that writes do not wait for.
    pub(crate) fn forget_unrequired(&mut self, required: &[NodeId]) {
        for (slot, node) in self
            .superblock
            .peers
            .iter()
            .enumerate()
            .take(self.superblock.peer_count())
        {
            if !required.contains(node) && !is_disabled(VolumeFault::IntactAfterRemoval) {
                self.recovery.forget_standby(slot);
            }
        }
    }

    /// Starts an intact pair with each synchronous peer, once both sides have flushed the writes that did not wait for it.
    pub(crate) fn find_intact_standbys(&mut self) {
        let Role::Primary(primary) = &self.role else {
            return;
        };
        if primary.sealed || primary.disk_failed {
            return;
        }
        for (node, peer) in &primary.peers {
            let flushed = primary.durable.min(peer.durable)
                >= Some(peer.joined_at.max(primary.last_unrecorded));
            let is_intact = peer.step == PeerState::Joined
                && !peer.asynchronous
                && (flushed || is_disabled(VolumeFault::IntactTooEarly));
            if let Some(slot) = self.slot(*node).filter(|_| is_intact) {
                self.recovery.peers.standbys |= 1 << slot;
            }
        }
    }

    /// Starts an intact pair with the primary that this standby has joined.
    pub(crate) fn set_intact_primary(&mut self, peer: NodeId) {
        if let Some(slot) = self.slot(peer) {
            self.recovery.peers.primary = 1 << slot;
        }
    }

    /// Returns the report for the primary in `slot`, if any. The session that follows ends every intact pair.
    pub(crate) fn take_retained_report(&mut self, slot: usize) -> Option<ToPrimary> {
        let retained = self.recovery.retained(|peers| peers.primary & 1 << slot);
        self.recovery.forget_all();
        match retained {
            Retained::Unknown => is_disabled(VolumeFault::UnknownIsIntact)
                .then_some(ToPrimary::Retained { all: true }),
            Retained::Flushed => Some(ToPrimary::Retained { all: false }),
            Retained::All => Some(ToPrimary::Retained {
                all: self.recovery.flushes.is_empty(),
            }),
        }
    }

    /// Whether the resync of `node` must compare every block, to find writes that an interrupted flush has lost.
    pub(crate) fn checks_flush_against(&self, node: NodeId) -> bool {
        self.slot(node)
            .is_some_and(|slot| self.recovery.inherited.references & 1 << slot != 0)
    }

    /// Returns the blocks that can differ if the pair with the standby in `slot` is intact, and ends that pair. `theirs`
    /// is the standby's bitmap, which must not be merged yet.
    pub(crate) fn take_suspects(
        &mut self,
        slot: usize,
        reported: Retained,
        theirs: &[u64],
    ) -> Option<Vec<u64>> {
        let retained = self
            .recovery
            .retained(|peers| peers.standbys & 1 << slot)
            .min(reported);
        let is_inherited = self.recovery.inherited.peers.standbys & 1 << slot != 0;
        self.recovery.forget_standby(slot);
        if is_inherited && self.recovery.inherited.was_flushing && retained == Retained::Flushed {
            self.recovery.inherited.references |= 1 << slot;
        }

        let Role::Primary(primary) = &self.role else {
            return None;
        };
        let mut suspects = self.bits.for_peer(slot).to_vec();
        match retained {
            Retained::Unknown => return None,
            // Both sides mark a completed write until both have flushed it. The survivor's marks are exact.
            Retained::Flushed => suspects
                .iter_mut()
                .zip(theirs)
                .for_each(|(word, theirs)| *word &= theirs),
            Retained::All => suspects.fill(0),
        }
        let own = primary.writes.values().map(|write| write.request.range);
        let own = own.filter(|_| !is_disabled(VolumeFault::IncompleteWritesSkipped));
        let inherited = self.recovery.inherited.writes.iter().copied();
        let inherited =
            inherited.filter(|_| is_inherited && !is_disabled(VolumeFault::RecordedWritesSkipped));
        for (extent, mask) in own
            .chain(inherited)
            .flat_map(|range| self.shape.touched(range))
        {
            *suspects.get_mut(extent)? |= mask;
        }
        Some(suspects)
    }
}
