//! The client that writes, reads and flushes on the primary.
//!
//! Request tags are ordered by epoch and then by submission, so comparing tags compares their age.

use crate::disk::{Cell, sectors};
use hotspare_core::rng::Rng;
use hotspare_volume::geometry::SECTOR;
use hotspare_volume::{Op, Range, Request, WriteKind};
use std::collections::BTreeMap;

/// The queue depth.
const DEPTH: usize = 12;

#[derive(Clone, Debug, Default)]
pub struct User {
    pub epoch: u64,
    count: u64,
    pub pending: BTreeMap<u64, Pending>,
    /// The engine has died. Pending requests are resubmitted when it restarts.
    pub waits: bool,
}

#[derive(Clone, Debug)]
pub struct Pending {
    pub request: Request,
    /// When it was asked for.
    pub since: u64,
    /// For a flush, the content of all idle sectors at the time of submission.
    pub seen: Vec<(usize, Cell)>,
}

impl User {
    pub fn new(epoch: u64) -> User {
        User {
            epoch,
            ..User::default()
        }
    }

    /// Returns the next request unless the queue is full. `overlaps` allows overlapping writes, and `flush` forces a
    /// flush.
    pub fn ask(
        &mut self,
        rng: &mut Rng,
        cells: &[Cell],
        (overlaps, flush): (bool, bool),
        now: u64,
    ) -> Option<Request> {
        if self.pending.len() >= DEPTH {
            return None;
        }
        self.count += 1;
        let tag = (self.epoch << 32) | self.count;
        let most = if rng.one_in(20) { 128 } else { 6 };
        let total = cells.len() as u64;
        let len = (1 + rng.below(most)).min(total);
        // Half of the requests go to a few sectors, to provoke conflicts.
        let spread = if rng.one_in(2) { total } else { total.min(16) };
        let at = rng.below(spread).min(total - len);
        let range = Range {
            at: at * SECTOR,
            len: len * SECTOR,
        };
        let busy = self
            .pending
            .values()
            .any(|other| other.request.op != Op::Flush && other.request.range.overlaps(&range));
        let (op, range) = match if flush { 0 } else { rng.below(20) } {
            0..4 => (Op::Flush, Range { at: 0, len: 0 }),
            4 => (Op::Read, range),
            _ if busy && !overlaps => return None,
            5 => (
                Op::Write {
                    what: WriteKind::Zeroes,
                    durable: rng.one_in(4),
                },
                range,
            ),
            6 => (
                Op::Write {
                    what: WriteKind::Discard,
                    durable: false,
                },
                range,
            ),
            _ => (
                Op::Write {
                    what: WriteKind::Data,
                    durable: rng.one_in(6),
                },
                range,
            ),
        };
        let request = Request { tag, op, range };
        let seen = if op == Op::Flush {
            self.at_rest(cells)
        } else {
            Vec::new()
        };
        self.pending.insert(
            tag,
            Pending {
                request,
                since: now,
                seen,
            },
        );
        Some(request)
    }

    /// Returns the sectors without an in-flight write, and their content.
    fn at_rest(&self, cells: &[Cell]) -> Vec<(usize, Cell)> {
        let mut busy = vec![false; cells.len()];
        for other in self
            .pending
            .values()
            .filter(|other| matches!(other.request.op, Op::Write { .. }))
        {
            sectors(other.request.range).for_each(|sector| busy[sector] = true);
        }
        (0..cells.len())
            .filter(|sector| !busy[*sector])
            .map(|sector| (sector, cells[sector]))
            .collect()
    }

    /// Whether a write to this sector that came before `tag` is in flight.
    pub fn writes_to(&self, sector: usize, tag: Cell) -> bool {
        let write = |other: &Pending| {
            matches!(other.request.op, Op::Write { .. })
                && sectors(other.request.range).contains(&sector)
        };
        self.pending.range(..tag).any(|(_, other)| write(other))
    }
}
