//! Fences an unreachable holder to end its lease early (F1, F2, F6). Whichever comes first, proof or expiry, allows the
//! takeover.
//!
//! A holder that renews is never fenced, even if this node cannot reach it. An ineligible node never fences, or it
//! would repeatedly power off the only in-sync replica.

use super::view::LeaseView;
use super::{Command, Event, Lease, Phase};
use crate::copies::NodeSet;
use crate::fault::{Fault, is_disabled};
use crate::id::{Incarnation, NodeId};
use crate::message::{FenceProof, LiveLease};
use crate::time::Timestamp;
use std::time::Duration;

/// When this node may fence another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FenceConfig {
    /// The time without contact before fencing.
    pub silence: Duration,
    /// An extra delay on less preferred nodes, which prevents mutual fencing.
    pub delay: Duration,
    /// This is a fence pair: a fenced voter counts as having granted its vote (F3).
    pub votes: bool,
    /// The nodes that have fence devices.
    pub devices: NodeSet,
}

/// The fence action in progress, its proof, and the earliest time of the next attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fencing {
    /// The target of the action in progress.
    asked: Option<FenceProof>,
    proof: Option<FenceProof>,
    not_before: Timestamp,
}

impl Lease {
    /// Sets the fence delay of all `groups` on one node of a fence pair (F6). Both nodes must list them in the same
    /// order.
    ///
    /// The holder of the first running group starts within five steps, and a device may take two. Its peer may have last
    /// heard it two steps before the partition, so it waits for nine steps of silence.
    pub fn order_fencing(groups: &mut [&mut Lease]) {
        groups.sort_by_key(|it| (!it.config.automatic, it.config.timetable.lease));
        let shared = || groups.iter().filter(|it| it.config.fence.is_some());
        let is_held = |it: &Lease| matches!(it.phase, Phase::Held(_));
        let is_live = |it: &Lease| matches!(it.lease_view(), LeaseView::Live(_));
        let running = shared().find(|it| is_held(it) || is_live(it));
        let Some(first) = running.or_else(|| shared().next()) else {
            return;
        };

        let me = first.config.me;
        let rank = if is_held(first) {
            0
        } else if first.newest_accepted().is_some_and(|it| it.holder != me) {
            1
        } else if first.config.candidates[0] == me {
            2
        } else {
            3
        };
        let step = first.config.timetable.step();
        for config in groups.iter_mut().map(|it| &mut it.config) {
            if let Some(fence) = &mut config.fence {
                let wait = step.max(config.timetable.step()) * (3 + 6 * rank);
                fence.delay = match rank {
                    0 => Duration::ZERO,
                    _ => wait.saturating_sub(fence.silence),
                };
            }
        }
    }

    pub(super) fn fence_votes(&self) -> bool {
        self.pinning.is_manual || self.config.fence.is_some_and(|config| config.votes)
    }

    /// Starts a fence action if one is due.
    pub(super) fn consider_fence(&mut self) {
        let Some(config) = self.config.fence else {
            return;
        };
        // P7: a primary that seems not to renew may be running on its own voter.
        if (self.pinning.is_manual || self.knows_of_pin()) && !is_disabled(Fault::PinnedIsFenced) {
            return;
        }
        if self.fencing.asked.is_some() || !self.now.any_past(self.fencing.not_before) {
            return;
        }
        let target = match &self.phase {
            Phase::Held(_) if config.votes => self.unreachable_voter(config),
            Phase::Watching | Phase::Bidding(_) => self.unreachable_holder(config),
            _ => None,
        };
        let may =
            |target: &FenceProof| config.devices.contains(target.node) && !self.is_proven(*target);
        let Some(target) = target.filter(may) else {
            return;
        };
        let last_seen = self
            .peers
            .get(&target.node)
            .map_or(self.started, |peer| peer.last_seen);
        let left = self.left_of(target.node);
        self.fencing.asked = Some(target);
        self.journal(Event::FenceStarted {
            node: target.node,
            silent: self.now.longest_since(last_seen),
            left,
        });
        self.out.push(Command::Fence(target));
    }

    /// How much longer the lease of `node` runs, if it has one.
    fn left_of(&self, node: NodeId) -> Option<Duration> {
        match self.lease_view() {
            LeaseView::Live(live) if live.holder == node => Some(live.left),
            _ => None,
        }
    }

    /// Fixes the target of a starting fence action. Its proof covers only the incarnation known now (F1).
    pub(super) fn on_fence_begins(&mut self, node: NodeId) {
        // P9: in a manual pair, only a takeover gives a proof.
        let Some(config) = self.config.fence.filter(|_| !self.pinning.is_manual) else {
            return;
        };
        let known = match self.lease_view() {
            LeaseView::Live(live) if live.holder == node => self.incarnation_of(live),
            _ if config.votes => self.other_voter().filter(|target| target.node == node),
            _ => None,
        };
        self.fencing.asked = known.or(self.fencing.asked);
    }

    /// Returns the incarnation that is being fenced.
    #[must_use]
    pub fn fence_target(&self) -> Option<FenceProof> {
        self.fencing.asked
    }

    /// Returns whether `target` is already fenced. For a voter, any proof for the same boot suffices.
    fn is_proven(&self, target: FenceProof) -> bool {
        let of_boot = |proof: FenceProof| {
            (proof.node, proof.incarnation.boot) == (target.node, target.incarnation.boot)
        };
        self.fencing.proof.is_some_and(|proof| {
            proof == target || (target.incarnation.nonce == 0 && of_boot(proof))
        })
    }

    /// Returns when the holder counts as unreachable, unless it already does. The next poll could be too late to
    /// shorten its lease. A fence pair does not race against the lease.
    pub(super) fn fence_wake(&self) -> Option<u64> {
        let config = self.config.fence.filter(|config| !config.votes)?;
        let LeaseView::Live(live) = self.lease_view() else {
            return None;
        };
        let since = self.silent_since(live.holder, config);
        let due = since.plus(config.silence + config.delay).boot + 1;
        (due > self.now.boot).then_some(due)
    }

    fn is_peer_unreachable(&self, node: NodeId, config: FenceConfig) -> bool {
        self.now.longest_since(self.silent_since(node, config)) > config.silence + config.delay
    }

    fn silent_since(&self, node: NodeId, config: FenceConfig) -> Timestamp {
        // F7: a pair needs the peer's vote, for which its hellos are no substitute.
        let refuses = self
            .voters
            .get(&node)
            .is_some_and(|view| view.other_voters.is_some());
        let hellos_count = !config.votes || refuses || is_disabled(Fault::HellosPreventFencing);
        let last_seen = self
            .peers
            .get(&node)
            .filter(|_| hellos_count)
            .map_or(self.started, |peer| peer.last_seen);
        // The local voter sees a returning peer first, and a node whose voter replies is alive.
        let back = self
            .voters
            .get(&self.config.me)
            .and_then(|view| view.peer_boot_changed);
        let voted = self.voters.get(&node).and_then(|view| view.last_seen);
        // An idle lock polls too rarely to tell, so the peer gets the whole time to answer after a request.
        let requested = self
            .pending
            .as_ref()
            .filter(|_| !self.config.automatic)
            .map(|pending| pending.since);
        [requested, back, voted]
            .into_iter()
            .flatten()
            .fold(last_seen, Timestamp::later)
    }

    /// Returns the holder if it is unreachable and not renewing, and this node is eligible (F2).
    fn unreachable_holder(&self, config: FenceConfig) -> Option<FenceProof> {
        let eligible =
            (self.may_bid() && self.knows_recorded_value()) || is_disabled(Fault::IneligibleFences);
        let target = match self.lease_view() {
            LeaseView::Live(live) if live.left <= self.config.timetable.lease / 2 => {
                self.incarnation_of(live)
            }
            // There is no holder, and the peer voter is missing.
            LeaseView::Free if config.votes => self.missing_voter(),
            LeaseView::Live(_) | LeaseView::Free | LeaseView::Unknown => None,
        };
        // With a proof, a last resort would overtake an eligible standby (H11).
        let defers = |holder| {
            let mut others = self.peers.keys().filter(|node| **node != holder);
            self.is_impaired() && others.any(|node| self.ready_peer(*node).is_some())
        };
        target
            .filter(|it| eligible && !defers(it.node) && self.is_peer_unreachable(it.node, config))
    }

    /// Returns the peer voter if the holder must fence it to renew in time (F3).
    fn unreachable_voter(&self, config: FenceConfig) -> Option<FenceProof> {
        let Phase::Held(held) = &self.phase else {
            return None;
        };
        let second_retry = held.lease_term.sent.plus(held.timetable().attempt(2)?);
        let late = self.now.any_past(second_retry);
        self.missing_voter().filter(|target| {
            late && held.ending.is_none() && self.is_peer_unreachable(target.node, config)
        })
    }

    /// Returns the peer voter, unless the local voter already votes on its behalf.
    fn missing_voter(&self) -> Option<FenceProof> {
        self.other_voter()
            .filter(|_| !self.voters.values().any(|view| view.credit))
    }

    /// Identifies the peer voter by the boot in which it was last seen. If it held the lease in that boot, the recorded
    /// incarnation is used, because a restarted voter may have forgotten the grant.
    fn other_voter(&self) -> Option<FenceProof> {
        let node = self
            .config
            .voters
            .iter()
            .copied()
            .find(|voter| *voter != self.config.me)?;
        let reported = self
            .voters
            .get(&self.config.me)
            .and_then(|view| view.peer_voter);
        let boot = reported.or_else(|| Some(self.peers.get(&node)?.sent.boot))?;
        let recorded = self
            .voters
            .values()
            .filter_map(|view| view.accepted)
            .map(|(_, value)| value);
        let led = recorded.filter(|value| value.holder == node && value.incarnation.boot == boot);
        let led = led
            .max_by_key(|value| value.epoch)
            .map(|value| value.incarnation);
        Some(FenceProof {
            node,
            incarnation: led.unwrap_or(Incarnation { boot, nonce: 0 }),
        })
    }

    /// Returns the recorded incarnation of a live lease.
    fn incarnation_of(&self, live: LiveLease) -> Option<FenceProof> {
        let recorded = self
            .voters
            .values()
            .filter_map(|view| view.accepted)
            .map(|(_, value)| value);
        let mut incarnations =
            recorded.filter(|value| value.holder == live.holder && value.epoch == live.epoch);
        incarnations.next().map(|value| FenceProof {
            node: value.holder,
            incarnation: value.incarnation,
        })
    }

    /// Handles the result of [`Command::Fence`].
    pub(super) fn on_fence_ended(&mut self, target: FenceProof, proven: bool) {
        if self.fencing.asked != Some(target) {
            return;
        }
        if is_disabled(Fault::ProofForLaterIncarnation) {
            self.on_fence_begins(target.node);
        }
        let target = self.fencing.asked.unwrap_or(target);
        self.fencing.asked = None;
        if proven || is_disabled(Fault::UnprovenCounts) {
            self.journal(Event::Fenced {
                node: target.node,
                left: self.left_of(target.node),
            });
            self.fencing.proof = Some(target);
            self.bid_not_before = self.now;
            self.resend_bid();
        } else {
            self.fencing.not_before = self.now.plus(self.config.timetable.lease);
        }
    }

    /// Takes an operator's confirmation as the proof for the other voter of a manual pair (P8).
    pub(super) fn confirm_peer_is_off(&mut self) {
        self.fencing.proof = self.other_voter();
    }

    /// Returns the proof to send with a bid. Voters compare it with the recorded incarnation.
    pub(super) fn proof(&self) -> Option<FenceProof> {
        self.fencing.proof
    }

    /// Whether the lease that the voters report is one that a proof has ended.
    pub(super) fn is_fenced(&self, holder: NodeId, live: LiveLease) -> bool {
        let incarnation_id: Option<Incarnation> =
            self.incarnation_of(live).map(|target| target.incarnation);
        self.fencing.proof.is_some_and(|proof| {
            incarnation_id.is_some_and(|incarnation_id| proof.ends(holder, incarnation_id))
        })
    }

    /// Discards a proof after use (F1).
    pub(super) fn forget_proof(&mut self) {
        self.fencing.proof = None;
    }
}
