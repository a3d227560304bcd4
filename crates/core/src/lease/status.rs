//! Snapshots of the lease state machine.

use super::view::LeaseView;
use super::{Lease, Phase};
use crate::ballot::LeaseRecord;
use crate::copies::InSyncSet;
use crate::id::{Epoch, NodeId};
use crate::message::LiveLease;
use std::time::Duration;

/// The phase of the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PhaseName {
    Watching,
    Bidding,
    Confirming,
    Held,
    Yielding,
    HandingOver,
    Lost,
}

/// A snapshot of a [`Lease`].
#[derive(Clone, Debug)]
pub struct Status {
    /// The time of the last input. All durations are relative to it.
    pub at: crate::Timestamp,
    pub phase: PhaseName,
    /// This node's lease term, if any.
    pub lease_term: Option<LeaseRecord>,
    /// How much longer this node may act.
    pub left: Option<Duration>,
    /// A gate has claimed the lease term.
    pub claimed: bool,
    pub role_up: bool,
    /// The lease that a majority of the voters reports to be live, of another node.
    pub live: Option<LiveLease>,
    /// A candidate that is primary under a different voter list.
    pub elsewhere: Option<NodeId>,
    pub quorum: bool,
    pub standby: bool,
    /// A hand-over to this node was announced.
    pub expects: bool,
    pub uplink: bool,
    pub paused: bool,
    pub is_stopped: bool,
    /// The hourly limit on automatic moves is reached.
    pub too_many_moves: bool,
    pub backoff_left: Option<Duration>,
    /// What is known of the group's data, if it has any.
    pub data: Option<DataStatus>,
    /// The generation of recorded data that this node lacks, although its configuration has no data for the group.
    pub unconfigured_data: Option<u64>,
    pub voters: Vec<VoterStatus>,
    pub peers: Vec<PeerStatus>,
    /// The highest epoch seen at any voter.
    pub epoch: Epoch,
}

/// What is known of a group's data.
#[derive(Clone, Copy, Debug)]
pub struct DataStatus {
    /// The last known in-sync set.
    pub copies: Option<InSyncSet>,
    /// Whether the local replica is in that set.
    pub counts: bool,
    /// Whether the local replica reports that it can be promoted.
    pub fit: bool,
}

/// What is known of a voter.
#[derive(Clone, Copy, Debug)]
pub struct VoterStatus {
    pub node: NodeId,
    /// Time since its last answer.
    pub silent_for: Option<Duration>,
    pub answering: bool,
    /// It rejects this node because their voter lists differ (V5).
    pub refuses: bool,
    /// It answers, but would refuse a bid, because its configuration does not list this node as a candidate.
    pub refuses_bids: bool,
    /// This node holds the lease, but the voter has not granted it.
    pub withholds_lease: bool,
}

/// What is known of another candidate.
#[derive(Clone, Copy, Debug)]
pub struct PeerStatus {
    pub node: NodeId,
    pub ready: bool,
    pub silent_for: Option<Duration>,
    pub holding: Option<Epoch>,
}

impl Lease {
    /// Returns the current phase.
    #[must_use]
    pub fn phase(&self) -> PhaseName {
        match &self.phase {
            Phase::Watching => PhaseName::Watching,
            Phase::Bidding(_) => PhaseName::Bidding,
            Phase::Confirming(_) => PhaseName::Confirming,
            Phase::Held(held) if held.ending.is_some() => PhaseName::Yielding,
            Phase::Held(_) => PhaseName::Held,
            Phase::HandingOver(_) => PhaseName::HandingOver,
            Phase::Lost(_) => PhaseName::Lost,
        }
    }

    /// Returns whether a gate has claimed the lease term.
    #[must_use]
    pub fn is_claimed(&self) -> bool {
        matches!(&self.phase, Phase::Held(held) if held.claimed)
    }

    /// Returns a snapshot of the group as this node sees it.
    #[must_use]
    pub fn status(&self) -> Status {
        let (lease_term, left) = match &self.phase {
            Phase::Held(held) => {
                let end = held
                    .lease_term
                    .sent
                    .plus(held.timetable().holder_validity());
                (
                    Some(held.lease_term.value),
                    Some(self.now.longest_until(end)),
                )
            }
            Phase::HandingOver(handover) => (Some(handover.value), None),
            Phase::Lost(value) => (Some(*value), None),
            Phase::Watching | Phase::Bidding(_) | Phase::Confirming(_) => (None, None),
        };
        let lease_view = self.lease_view();
        let holds = matches!(self.phase, Phase::Held(_));

        // Replies to a parked bid carry the grant but not the register.
        let granted = self
            .voters
            .values()
            .filter_map(|view| view.live)
            .map(|(lease, _)| lease.epoch);
        let recorded = self
            .voters
            .values()
            .filter_map(|view| view.accepted)
            .map(|(_, value)| value.epoch);
        let epoch = lease_term
            .map(|value| value.epoch)
            .into_iter()
            .chain(granted)
            .chain(recorded)
            .max();
        let is_recent = |at| self.now.longest_since(at) < self.config.timetable.lease * 2;

        Status {
            at: self.now,
            phase: self.phase(),
            lease_term,
            left,
            claimed: self.is_claimed(),
            role_up: matches!(&self.phase, Phase::Held(held) if held.role_up),
            live: match lease_view {
                LeaseView::Live(live) if !holds => Some(live),
                _ => None,
            },
            elsewhere: if holds {
                None
            } else {
                self.foreign_primary(self.newest_accepted())
            },
            quorum: self.has_quorum(),
            standby: self.standby,
            expects: self.expects(),
            uplink: self.uplink,
            paused: self.pause.on,
            is_stopped: self.pause.is_stopped,
            too_many_moves: self.moved_too_often(),
            backoff_left: self
                .backoff_end()
                .filter(|_| self.is_backing_off())
                .map(|end| self.now.longest_until(end)),
            data: self.config.data.map(|data| {
                let last_seen = self
                    .newest_accepted()
                    .map(|value| value.copies)
                    .filter(|copies| copies.generation != 0);
                let copies = self.copies().or(last_seen);
                let counts = copies.map_or(data.is_initial, |copies| self.counts(copies));
                DataStatus {
                    copies,
                    counts,
                    fit: data.promotable,
                }
            }),
            unconfigured_data: (self.newest_accepted().map(|value| value.copies))
                .filter(|copies| self.config.data.is_none() && !self.counts(*copies))
                .map(|copies| copies.generation),
            voters: self
                .config
                .voters
                .iter()
                .filter_map(|node| Some((node, self.voters.get(node)?)))
                .map(|(node, view)| VoterStatus {
                    node: *node,
                    silent_for: view
                        .last_seen
                        .map(|last_seen| self.now.longest_since(last_seen)),
                    answering: view.last_seen.is_some() && !view.silent,
                    refuses: view.other_voters.is_some_and(is_recent),
                    refuses_bids: view.not_candidate.is_some_and(is_recent),
                    withholds_lease: holds && !view.grants,
                })
                .collect(),
            peers: self
                .config
                .candidates
                .iter()
                .filter(|node| **node != self.config.me)
                .map(|node| PeerStatus {
                    node: *node,
                    ready: self.ready_peer(*node).is_some(),
                    silent_for: self
                        .peers
                        .get(node)
                        .map(|peer| self.now.longest_since(peer.last_seen)),
                    holding: self.peers.get(node).and_then(|peer| peer.holding),
                })
                .collect(),
            epoch: epoch.unwrap_or_default(),
        }
    }
}
