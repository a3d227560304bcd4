//! Online verification of replicas.
//!
//! The primary locks each block while hashing it, and sends the digest before any later write to it. The peer processes
//! the comparison in order with the writes, so both hash the same version and there are no false mismatches. The
//! primary is authoritative, because applications read from it. Differing blocks are marked dirty, and the session is
//! restarted to resync them. The peer saves its version first, and disconnects if it cannot.

use crate::event::Event;
use crate::fault::{VolumeFault, is_disabled};
use crate::geometry::Range;
use crate::message::{Command, DiskTask, ToReplica};
use crate::primary::{LockOwner, PeerState};
use crate::volume::{PendingIo, Role, Volume};
use hotspare_core::{NodeId, NodeSet};
use std::collections::{BTreeMap, BTreeSet};

/// The number of blocks in flight on an idle volume.
const IN_FLIGHT_MAX: usize = 2;
/// Verification stops after this many mismatches.
const DIFFERENCES_MAX: usize = 1024;

/// The hash of a block.
pub type Digest = [u8; 32];

/// Stands for the digest of a range of any length that is unallocated, and therefore reads as zeros.
pub const HOLE: Digest = [0xff; 32];

/// A verification in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verification {
    /// The next block.
    next: u64,
    /// Blocks in flight, with the peers whose replies are outstanding once the digest is sent.
    checks: BTreeMap<u64, (Range, Option<BTreeSet<NodeId>>)>,
    /// The number of blocks that were compared with a peer.
    compared: u64,
    differ: Vec<(NodeId, Range)>,
    /// Configured peers that were skipped for at least one block.
    missed: BTreeSet<NodeId>,
    /// Peers that disconnected during a comparison, and are not asked again.
    lost: BTreeSet<NodeId>,
}

impl Volume {
    /// Starts verifying all up-to-date replicas, unless a verification is running.
    pub(crate) fn on_verify(&mut self) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        if primary.serving && !primary.sealed && primary.verify.is_none() {
            primary.verify = Some(Verification::default());
            self.journal(Event::VerifyBegins);
        }
    }

    /// Returns the number of blocks started and the total number.
    #[must_use]
    pub fn verifying(&self) -> Option<(u64, u64)> {
        let Role::Primary(primary) = &self.role else {
            return None;
        };
        primary
            .verify
            .as_ref()
            .map(|verify| (verify.next, self.exposed().blocks()))
    }

    pub(crate) fn verify_blocks(&mut self) {
        loop {
            let exposed = self.exposed();
            let blocks = exposed.blocks();
            let Role::Primary(primary) = &mut self.role else {
                return;
            };
            let most = primary.background_depth(self.now, IN_FLIGHT_MAX);
            let Some(verify) = primary.verify.as_mut().filter(|_| !primary.sealed) else {
                return;
            };
            let enough = verify.differ.len() >= DIFFERENCES_MAX;
            if verify.next == blocks || enough {
                if verify.checks.is_empty() {
                    self.verified();
                }
                return;
            }
            if verify.checks.len() >= most {
                return;
            }
            let range = exposed.block_at(verify.next);
            verify.next += 1;
            primary.next += 1;
            let check = primary.next;
            verify.checks.insert(check, (range, None));
            if primary.locks.take(LockOwner::Check(check), range)
                || is_disabled(VolumeFault::VerifyWithoutLock)
            {
                self.digest_own(check);
            }
        }
    }

    /// Hashes a local block once its lock is held.
    pub(crate) fn digest_own(&mut self, check: u64) {
        let Role::Primary(primary) = &self.role else {
            return;
        };
        let Some((range, _)) = primary
            .verify
            .as_ref()
            .and_then(|verify| verify.checks.get(&check))
        else {
            return;
        };
        let range = *range;
        self.start(PendingIo::DigestOwn(check), DiskTask::Digest { range });
    }

    /// Sends the digest to the peers. It is `None` if the block is unreadable.
    pub(crate) fn on_own_digest(&mut self, check: u64, digest: Option<Digest>) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let Some(verify) = primary.verify.as_mut() else {
            return;
        };
        let Some((range, asked)) = verify.checks.get_mut(&check) else {
            return;
        };
        let joined = primary
            .peers
            .iter()
            .filter(|(node, _)| !verify.lost.contains(node))
            .filter(|(_, peer)| peer.step == PeerState::Joined && digest.is_some());
        let joined: Vec<(NodeId, u64)> = joined.map(|(node, peer)| (*node, peer.session)).collect();
        let asks = |other: &&NodeId| joined.iter().any(|(node, _)| node == *other);
        verify
            .missed
            .extend(self.config.others.iter().filter(|other| !asks(other)));
        *asked = Some(joined.iter().map(|(node, _)| *node).collect());
        for (peer, session) in &joined {
            let message = ToReplica::Check {
                check,
                range: *range,
                digest: digest.expect("peers are only asked if there is a digest"),
            };
            self.out.push(Command::ToReplica {
                peer: *peer,
                session: *session,
                message,
                bytes: None,
            });
        }
        if joined.is_empty() {
            verify.checks.remove(&check); // There is no peer to compare with.
        }
        let granted = primary.locks.release(LockOwner::Check(check));
        self.granted(granted);
        if digest.is_none() {
            self.journal(Event::DiskFailed);
        }
    }

    pub(crate) fn on_checked(&mut self, node: NodeId, check: u64, same: bool) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let Some(verify) = primary.verify.as_mut() else {
            return;
        };
        let Some((range, Some(asked))) = verify.checks.get_mut(&check) else {
            return;
        };
        if !asked.remove(&node) {
            return;
        }
        let (range, over) = (*range, asked.is_empty());
        verify.compared += u64::from(over);
        if over {
            verify.checks.remove(&check);
        }
        if !same {
            verify.differ.push((node, range));
            self.journal(Event::Differs {
                peer: node,
                at: range.at,
                len: range.len,
            });
        }
    }

    /// Stops waiting for a peer whose session has ended.
    pub(crate) fn verify_without(&mut self, node: NodeId) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let Some(verify) = primary.verify.as_mut() else {
            return;
        };
        let mut missed = false;
        verify.checks.retain(|_, (_, asked)| match asked {
            None => true,
            Some(asked) => {
                missed |= asked.remove(&node);
                !asked.is_empty()
            }
        });
        verify.missed.extend(missed.then_some(node));
        verify.lost.extend(missed.then_some(node));
    }

    /// Finishes the verification and resyncs the differing blocks.
    fn verified(&mut self) {
        let Role::Primary(primary) = &mut self.role else {
            return;
        };
        let Some(verify) = primary.verify.take() else {
            return;
        };
        let number = primary.number;
        let joined = |node: &NodeId| {
            primary
                .peers
                .get(node)
                .filter(|peer| peer.step == PeerState::Joined)
        };
        let mut again: BTreeMap<NodeId, u64> = BTreeMap::new();
        let mut marks = Vec::new();
        for (node, range) in &verify.differ {
            // A peer that reconnected in the meantime may already have the block. Marking it again is harmless.
            again.extend(joined(node).map(|peer| (*node, peer.session)));
            marks.push((*node, *range));
        }
        for (node, range) in marks {
            if let Some(slot) = self.slot(node) {
                self.bits.mark_one(slot, range, number);
                self.recovery.forget_standby(slot);
            }
        }
        let missed = NodeSet::from_nodes(verify.missed)
            .expect("the configuration limits the number of replicas");
        self.journal(Event::Verified {
            compared: verify.compared,
            differ: verify.differ.len() as u64,
            missed,
        });
        for (peer, session) in again {
            self.close(peer, session);
        }
    }
}
