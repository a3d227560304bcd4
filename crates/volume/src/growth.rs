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

use crate::event::{Event, ResizeError};
use crate::fault::{VolumeFault, is_disabled};
use crate::geometry::{Geometry, PIECE_BLOCKS, Range};
use crate::message::{Command, Op, Request, ToReplica, WriteKind};
use crate::primary::PeerState;
use crate::volume::{Role, Volume};
use hotspare_core::NodeId;
use std::collections::BTreeSet;

/// The tag bit of requests that the resize issues itself.
pub(crate) const INTERNAL: u64 = 1 << 63;

/// The progress of a resize.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ResizeStage {
    /// Zeroing has been issued up to `at`, and one request may still be in flight.
    Zeroing { at: u64, in_flight: bool },
    /// The zeroed space is being flushed.
    Flushing,
    /// Waiting for these peers to store the new size.
    Announcing(BTreeSet<NodeId>),
    /// Waiting for the local superblock with this sequence number.
    Saving(u64),
}

/// A resize in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Resize {
    pub to: u64,
    pub stage: ResizeStage,
}

impl Volume {
    /// Returns the geometry that is exposed to applications.
    pub(crate) fn exposed(&self) -> Geometry {
        Geometry {
            size: self.exposed,
            ..self.shape
        }
    }

    /// Returns the geometry that is replicated. During a resize, it is briefly larger than the exposed one.
    pub(crate) fn common(&self) -> Geometry {
        Geometry {
            size: self.superblock.size,
            ..self.shape
        }
    }

    /// Returns the usable capacity of the local backing device in bytes.
    #[must_use]
    pub fn capacity(&self) -> u64 {
        self.shape.size
    }

    pub(crate) fn on_grow(&mut self) {
        match self.resize_target() {
            Ok(to) => {
                let (from, stage) = (
                    self.superblock.size,
                    ResizeStage::Zeroing {
                        at: self.superblock.size,
                        in_flight: false,
                    },
                );
                let Role::Primary(primary) = &mut self.role else {
                    return;
                };
                primary.growth = Some(Resize { to, stage });
                self.journal(Event::GrowthBegins { from, to });
            }
            Err(why) => self.journal(Event::NotGrown { why }),
        }
    }

    /// Returns the largest size that all replicas can hold.
    fn resize_target(&self) -> Result<u64, ResizeError> {
        let Role::Primary(primary) = &self.role else {
            return Err(ResizeError::NotPrimary);
        };
        if !primary.serving || primary.sealed {
            return Err(ResizeError::NotPrimary);
        }
        if primary.growth.is_some() {
            return Err(ResizeError::InProgress);
        }
        if let Some(node) = self.missing() {
            return Err(ResizeError::Missing(node));
        }
        let peers = self
            .config
            .others
            .iter()
            .filter_map(|node| Some((primary.peers.get(node)?.room, *node)));
        let (to, node) = peers
            .chain([(self.shape.size, self.superblock.node)])
            .min()
            .expect("the local replica is included");
        if to <= self.superblock.size {
            Err(ResizeError::NoCapacity(node))
        } else {
            Ok(to)
        }
    }

    /// Advances the resize if its current stage is complete.
    pub(crate) fn step_resize(&mut self) {
        let Role::Primary(primary) = &self.role else {
            return;
        };
        let Some(growth) = primary.growth.clone() else {
            return;
        };

        if let ResizeStage::Saving(number) = growth.stage {
            if self.saved(number) {
                self.grown(growth.to);
            }
            return;
        }
        if let Some(node) = self.missing() {
            return self.abort_resize(ResizeError::Missing(node));
        }

        let next = match growth.stage {
            ResizeStage::Zeroing {
                at,
                in_flight: false,
            } if at == growth.to || is_disabled(VolumeFault::GrowsUnzeroed) => {
                self.flush(Some(INTERNAL));
                ResizeStage::Flushing
            }
            ResizeStage::Zeroing {
                at,
                in_flight: false,
            } => {
                let piece = self.shape.block * PIECE_BLOCKS;
                let range = Range {
                    at,
                    len: (at / piece * piece + piece).min(growth.to) - at,
                };
                let op = Op::Write {
                    what: WriteKind::Discard,
                    durable: false,
                };
                self.begin(Request {
                    tag: INTERNAL | 1,
                    op,
                    range,
                });
                self.issue_writes();
                ResizeStage::Zeroing {
                    at: range.end(),
                    in_flight: true,
                }
            }
            ResizeStage::Announcing(waits) if waits.is_empty() => {
                self.superblock.size = growth.to;
                ResizeStage::Saving(self.save())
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
    pub(crate) fn on_resize_request_done(&mut self, ok: bool) {
        let me = self.superblock.node;
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let counts = primary.required_peers(me).unwrap_or_default();
        let Some(growth) = &mut primary.growth else {
            return;
        };
        if !ok {
            return self.abort_resize(ResizeError::Failed);
        }
        match &mut growth.stage {
            ResizeStage::Zeroing { in_flight, .. } => *in_flight = false,
            stage @ ResizeStage::Flushing => {
                let unreported = is_disabled(VolumeFault::GrowsUnconfirmed);
                *stage =
                    ResizeStage::Announcing(counts.into_iter().filter(|_| !unreported).collect());
                let size = growth.to;
                for (peer, state) in primary
                    .peers
                    .iter()
                    .filter(|(_, state)| state.step == PeerState::Joined && !unreported)
                {
                    let (peer, session, message) = (*peer, state.session, ToReplica::Grow { size });
                    self.out.push(Command::ToReplica {
                        peer,
                        session,
                        message,
                        bytes: None,
                    });
                }
            }
            ResizeStage::Announcing(_) | ResizeStage::Saving(_) => {}
        }
    }

    /// Records that a peer has stored the new size.
    pub(crate) fn on_grown(&mut self, node: NodeId, size: u64) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        if let Some(Resize {
            to,
            stage: ResizeStage::Announcing(waits),
        }) = &mut primary.growth
            && *to == size
        {
            waits.remove(&node);
        }
    }

    fn grown(&mut self, size: u64) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        primary.growth = None;
        self.exposed = size;
        self.journal(Event::Grown { size });
    }

    /// Returns a configured peer that is not up to date.
    fn missing(&self) -> Option<NodeId> {
        let Role::Primary(primary) = &self.role else {
            return None;
        };
        self.config
            .others
            .iter()
            .copied()
            .find(|node| !primary.is_joined(*node))
    }

    pub(crate) fn abort_resize(&mut self, why: ResizeError) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        if primary.growth.take().is_some() {
            self.journal(Event::NotGrown { why });
        }
    }
}
