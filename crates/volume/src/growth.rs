//! Online resize of a volume.
//!
//! The operator first enlarges every backing device. The new space must be identical on all replicas before it is
//! exposed, and no later primary may expose a smaller size:
//!
//! ```text
//!  replicated zeroing --> flush --> Grow to all peers --> peers store the size --> primary stores it --> exposed
//! ```
//! All replicas must be up to date. If one disconnects, the resize is aborted before anything is exposed, and the next
//! attempt starts over. A replica that connects later stores the primary's size before it joins.

use crate::event::{Event, NoGrowth};
use crate::fault::{VolumeFault, taken_out};
use crate::geometry::{Geometry, PIECE_BLOCKS, Range};
use crate::message::{Command, Op, Request, ToReplica, What};
use crate::primary::Step;
use crate::volume::{Role, Volume};
use hotspare_core::NodeId;
use std::collections::BTreeSet;

/// The tag bit of requests that the resize issues itself.
pub(crate) const INTERNAL: u64 = 1 << 63;

/// The progress of a resize.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Zeroing has been issued up to `at`, and one request may still be in flight.
    Zeroing { at: u64, under_way: bool },
    /// The zeroed space is being flushed.
    Flushing,
    /// Waiting for these peers to store the new size.
    Telling(BTreeSet<NodeId>),
    /// Waiting for the local superblock with this sequence number.
    Saving(u64),
}

/// A resize in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Growth {
    pub to: u64,
    pub stage: Stage,
}

impl Volume {
    /// Returns the geometry that is exposed to applications.
    pub(crate) fn shown(&self) -> Geometry {
        Geometry { size: self.shown, ..self.shape }
    }

    /// Returns the geometry that is replicated. During a resize, it is briefly larger than the exposed one.
    pub(crate) fn common(&self) -> Geometry {
        Geometry { size: self.block.size, ..self.shape }
    }

    /// Returns the usable capacity of the local backing device in bytes.
    #[must_use]
    pub fn room(&self) -> u64 {
        self.shape.size
    }

    pub(crate) fn on_grow(&mut self) {
        match self.may_grow() {
            Ok(to) => {
                let (from, stage) = (self.block.size, Stage::Zeroing { at: self.block.size, under_way: false });
                let Role::Primary(primary) = &mut self.role else { return };
                primary.growth = Some(Growth { to, stage });
                self.journal(Event::GrowthBegins { from, to });
            }
            Err(why) => self.journal(Event::NotGrown { why }),
        }
    }

    /// Returns the largest size that all replicas can hold.
    fn may_grow(&self) -> Result<u64, NoGrowth> {
        let Role::Primary(primary) = &self.role else { return Err(NoGrowth::NotHere) };
        if !primary.serving || primary.sealed {
            return Err(NoGrowth::NotHere);
        }
        if primary.growth.is_some() {
            return Err(NoGrowth::UnderWay);
        }
        if let Some(node) = self.missing() {
            return Err(NoGrowth::Missing(node));
        }
        let peers = self.config.others.iter().filter_map(|node| Some((primary.peers.get(node)?.room, *node)));
        let (to, node) =
            peers.chain([(self.shape.size, self.block.node)]).min().expect("the local replica is included");
        if to <= self.block.size { Err(NoGrowth::NoRoom(node)) } else { Ok(to) }
    }

    /// Advances the resize if its current stage is complete.
    pub(crate) fn go_on_growing(&mut self) {
        let Role::Primary(primary) = &self.role else { return };
        let Some(growth) = primary.growth.clone() else { return };
        if let Stage::Saving(number) = growth.stage {
            if self.saved(number) {
                self.grown(growth.to);
            }
            return;
        }
        if let Some(node) = self.missing() {
            return self.stop_growing(NoGrowth::Missing(node));
        }
        let next = match growth.stage {
            Stage::Zeroing { at, under_way: false } if at == growth.to || taken_out(VolumeFault::GrowsUnzeroed) => {
                self.flush(Some(INTERNAL));
                Stage::Flushing
            }
            Stage::Zeroing { at, under_way: false } => {
                let piece = self.shape.block * PIECE_BLOCKS;
                let range = Range { at, len: (at / piece * piece + piece).min(growth.to) - at };
                let op = Op::Write { what: What::Discard, durable: false };
                self.begin(Request { tag: INTERNAL | 1, op, range });
                self.issue_writes();
                Stage::Zeroing { at: range.end(), under_way: true }
            }
            Stage::Telling(waits) if waits.is_empty() => {
                self.block.size = growth.to;
                Stage::Saving(self.save())
            }
            _ => return,
        };
        if let Role::Primary(primary) = &mut self.role
            && let Some(growth) = &mut primary.growth
        {
            growth.stage = next;
        }
    }

    /// Handles the completion of an internal request.
    pub(crate) fn grew(&mut self, ok: bool) {
        let me = self.block.node;
        let Role::Primary(primary) = &mut self.role else { return };
        let counts = primary.counts(me).unwrap_or_default();
        let Some(growth) = &mut primary.growth else { return };
        if !ok {
            return self.stop_growing(NoGrowth::Failed);
        }
        match &mut growth.stage {
            Stage::Zeroing { under_way, .. } => *under_way = false,
            stage @ Stage::Flushing => {
                let unheard = taken_out(VolumeFault::GrowsUnheard);
                *stage = Stage::Telling(counts.into_iter().filter(|_| !unheard).collect());
                let size = growth.to;
                for (peer, state) in primary.peers.iter().filter(|(_, state)| state.step == Step::Joined && !unheard) {
                    let (peer, session, message) = (*peer, state.session, ToReplica::Grow { size });
                    self.out.push(Command::ToReplica { peer, session, message, bytes: None });
                }
            }
            Stage::Telling(_) | Stage::Saving(_) => {}
        }
    }

    /// Records that a peer has stored the new size.
    pub(crate) fn on_grown(&mut self, node: NodeId, size: u64) {
        let Role::Primary(primary) = &mut self.role else { return };
        if let Some(Growth { to, stage: Stage::Telling(waits) }) = &mut primary.growth
            && *to == size
        {
            waits.remove(&node);
        }
    }

    fn grown(&mut self, size: u64) {
        let Role::Primary(primary) = &mut self.role else { return };
        primary.growth = None;
        self.shown = size;
        self.journal(Event::Grown { size });
    }

    /// Returns a configured peer that is not up to date.
    fn missing(&self) -> Option<NodeId> {
        let Role::Primary(primary) = &self.role else { return None };
        self.config.others.iter().copied().find(|node| !primary.is_joined(*node))
    }

    pub(crate) fn stop_growing(&mut self, why: NoGrowth) {
        let Role::Primary(primary) = &mut self.role else { return };
        if primary.growth.take().is_some() {
            self.journal(Event::NotGrown { why });
        }
    }
}
