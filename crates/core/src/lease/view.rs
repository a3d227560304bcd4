//! What this node knows of the voters and of the other candidates, and how old that is.

use super::departure::Departure;
use super::{Command, Event, Lease, Phase};
use crate::ballot::{Ballot, LeaseRecord};
use crate::fault::{Fault, is_disabled};
use crate::id::{Epoch, Incarnation, NodeId};
use crate::message::{FromVoter, LiveLease, PeerMessage, Refusal, SendTime, ToVoter};
use crate::time::Timestamp;

/// The interval of hellos while an address pair may have two holders.
const HEALING_INTERVAL: std::time::Duration = std::time::Duration::from_millis(150);

/// The latest replies of one voter.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct VoterView {
    /// When it last answered anything.
    pub last_seen: Option<Timestamp>,
    /// When it last answered with its state or a live lease.
    pub read: Option<Timestamp>,
    /// When it last reported its accepted value.
    pub reported: Option<Timestamp>,
    pub accepted: Option<(Ballot, LeaseRecord)>,
    /// The promise in its latest reply to a renewal.
    pub promised: Ballot,
    pub live: Option<(LiveLease, Timestamp)>,
    /// It also votes for its fenced peer (F3).
    pub credit: bool,
    /// The boot in which it last saw its peer (F3).
    pub peer_voter: Option<u64>,
    /// When that boot id changed.
    pub peer_boot_changed: Option<Timestamp>,
    pub silent: bool,
    /// When it last reported a different voter list (V5).
    pub other_voters: Option<Timestamp>,
    /// When it last reported that this node is not a candidate.
    pub not_candidate: Option<Timestamp>,
    /// It granted this node's latest request for the lease.
    pub grants: bool,
    pub departure: Option<Departure>,
}

/// The latest hello of another candidate.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerView {
    pub last_seen: Timestamp,
    pub ready: Option<Incarnation>,
    pub ready_since: Timestamp,
    /// When it last withdrew its readiness.
    pub withdrawn: Option<Timestamp>,
    pub holding: Option<Epoch>,
    pub sent: SendTime,
}

/// The state of the lease according to recent replies from a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseView {
    /// Too few voters answer to say anything.
    Unknown,
    Live(LiveLease),
    Free,
}

impl Lease {
    /// Updates the view from a reply. Returns false if the sender is not a voter under this list (V5).
    pub(super) fn note_voter(&mut self, from: NodeId, message: &FromVoter) -> bool {
        let now = self.now;
        let Some(view) = self.voters.get_mut(&from) else {
            return false;
        };
        view.other_voters = matches!(
            message,
            FromVoter::Refused {
                why: Refusal::OtherVoters,
                ..
            }
        )
        .then_some(now);
        if view.other_voters.is_some() {
            return false;
        }

        view.last_seen = Some(now);
        view.departure.take_if(|departure| departure.has_ended(now));
        // During a handover, the refusal can refer to the successor.
        if matches!(
            message,
            FromVoter::Refused {
                why: Refusal::NotCandidate,
                ..
            }
        ) && !matches!(self.phase, Phase::HandingOver(_))
        {
            view.not_candidate = Some(now);
        }
        view.grants = match *message {
            FromVoter::Renewed { granted, .. } => granted,
            FromVoter::Accepted { .. } => true,
            FromVoter::Refused {
                why: Refusal::Quarantine | Refusal::Parked,
                ..
            } => false,
            _ => view.grants && !matches!(self.phase, Phase::Watching),
        };

        let (promised, live) = match *message {
            FromVoter::State {
                promised,
                accepted,
                live,
                peer_voter,
            } => {
                if peer_voter != view.peer_voter {
                    (view.credit, view.peer_boot_changed) = (false, Some(now)); // it is back, in another boot
                }
                (view.accepted, view.reported, view.peer_voter) = (accepted, Some(now), peer_voter);
                (promised, Some(live))
            }
            FromVoter::Refused { promised, live, .. } => (promised, Some(live)),
            FromVoter::Renewed { promised, .. } => {
                view.promised = promised;
                (promised, None)
            }
            FromVoter::Promise { accepted, .. } => {
                (view.accepted, view.reported) = (accepted, Some(now));
                (Ballot::default(), Some(None)) // a promise implies no live grant to another node (V1)
            }
            FromVoter::Accepted { .. } => (Ballot::default(), None),
        };
        if let FromVoter::Promise { credit, .. }
        | FromVoter::Accepted { credit, .. }
        | FromVoter::Renewed { credit, .. } = *message
        {
            view.credit = credit;
        }
        if let Some(live) = live {
            view.read = Some(now);
            view.live = live.map(|lease| (lease, now.plus(lease.left)));
            self.seen_holder |= live.is_some();
        }
        if promised.counter > self.counter && !is_disabled(Fault::CounterNotRaised) {
            self.counter = promised.counter;
            self.outbidder = promised.node;
        }
        true
    }

    /// Updates the view from a hello. Returns false if the hello arrived out of order.
    pub(super) fn note_peer(
        &mut self,
        from: NodeId,
        ready: Option<Incarnation>,
        holding: Option<Epoch>,
        sent: SendTime,
    ) -> bool {
        let now = self.now;
        if self
            .peers
            .get(&from)
            .is_some_and(|peer| !sent.is_after(&peer.sent))
        {
            return false; // overtaken on the way
        }
        let known = self
            .peers
            .get(&from)
            .filter(|peer| peer.ready.is_some() && ready.is_some());
        // After a shared outage, the peer may merely be the first to notice that it is over.
        let known = known.filter(|peer| {
            self.uplink || now.longest_since(peer.last_seen) <= self.config.timetable.lease / 2
        });
        let ready_since = known.map_or(now, |peer| peer.ready_since);
        let withdrawn = self.peers.get(&from).and_then(|peer| match peer.ready {
            Some(_) if ready.is_none() => Some(now),
            _ => peer.withdrawn,
        });
        self.peers.insert(
            from,
            PeerView {
                last_seen: now,
                ready,
                ready_since,
                withdrawn,
                holding,
                sent,
            },
        );
        // Two holders of one epoch use different registers; the node id breaks the tie.
        let twin = holding.is_some() && holding == self.epoch_of_phase() && from > self.config.me;
        if (twin || holding.is_some() && holding > self.epoch_of_phase())
            && !is_disabled(Fault::LaterEpochIgnored)
        {
            self.seen_holder = true;
            self.depose(from); // H6
        }
        true
    }

    /// Returns a peer that is primary without being `recorded` by these voters. It uses another voter list, so this
    /// node must not bid (H6).
    pub(super) fn foreign_primary(&self, recorded: Option<LeaseRecord>) -> Option<NodeId> {
        let known = recorded.map(|value| (value.epoch, value.holder));
        let unknown = |peer: NodeId, epoch| {
            known.is_none_or(|(last, holder)| epoch > last || epoch == last && peer != holder)
        };
        let held = self
            .peers
            .iter()
            .filter(|(peer, _)| self.is_reachable(**peer));
        held.filter_map(|(peer, view)| Some((*peer, view.holding?)))
            .find(|(peer, epoch)| unknown(*peer, *epoch))
            .map(|(peer, _)| peer)
    }

    /// Returns the incarnation of `peer` if it recently advertised readiness. The holder also checks the in-sync set,
    /// because it learns of a dropped replica before the peer does (D5).
    pub(super) fn ready_peer(&self, peer: NodeId) -> Option<Incarnation> {
        let view = self.peers.get(&peer)?;
        let fresh = self.now.longest_since(view.last_seen) <= self.config.timetable.lease;
        let in_sync = self.copies().is_none()
            || self.has_current_data(peer)
            || is_disabled(Fault::HandoverToOutOfSync);
        view.ready.filter(|_| fresh && in_sync)
    }

    pub(super) fn is_reachable(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|view| {
            self.now.longest_since(view.last_seen) <= self.config.timetable.lease
        })
    }

    /// Returns whether `peer` has been ready for the hold-down time and has not missed a hello. A dead node still counts
    /// as ready when its other groups fail over, which can make it look like the better place.
    pub(super) fn is_steady(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|view| {
            self.now.any_past(view.ready_since.plus(self.hold_down()))
                && self.now.longest_since(view.last_seen) <= self.config.timetable.lease / 2
        })
    }

    /// The preferred one among the other candidates that are ready.
    pub(super) fn best_peer(&self) -> Option<(NodeId, Incarnation)> {
        self.config
            .candidates
            .iter()
            .find_map(|node| Some((*node, self.ready_peer(*node)?)))
    }

    pub(super) fn lease_view(&self) -> LeaseView {
        let fresh = |view: &&VoterView| {
            view.read
                .is_some_and(|read| self.now.longest_since(read) <= self.config.timetable.lease / 2)
        };
        let views = || self.voters.values().filter(fresh);
        // In a fence pair, a voter replies only when its register is current (F2, F4).
        let enough = if self.fence_votes() {
            1
        } else {
            self.majority()
        };
        if views().count() < enough {
            return LeaseView::Unknown;
        }
        let live = views().filter_map(|view| view.live);
        let running = live
            .filter(|(lease, until)| !self.now.both_past(*until) && lease.holder != self.config.me);
        match running.max_by_key(|(lease, until)| (lease.epoch, until.boot)) {
            Some((lease, until)) => LeaseView::Live(LiveLease {
                left: self.now.longest_until(until),
                ..lease
            }),
            None => LeaseView::Free,
        }
    }

    /// Returns whether a new lease has not reached a majority yet. A bid parked now could win the remaining voters.
    pub(super) fn is_being_granted(&self, lease: LiveLease) -> bool {
        let same = |(known, _): &(LiveLease, Timestamp)| {
            (known.holder, known.epoch) == (lease.holder, lease.epoch)
        };
        let granted = self
            .voters
            .values()
            .filter_map(|view| view.live)
            .filter(same)
            .count()
            >= self.majority();
        let bids = self
            .peers
            .get(&lease.holder)
            .is_some_and(|peer| peer.holding.is_none());
        bids && !granted && lease.left > self.config.timetable.lease / 2
    }

    /// Returns whether a majority has recently reported its accepted value.
    pub(super) fn knows_recorded_value(&self) -> bool {
        let enough = if self.fence_votes() {
            1
        } else {
            self.majority()
        };
        self.voters
            .values()
            .filter(|view| self.has_reported_recently(view))
            .count()
            >= enough
    }

    pub(super) fn has_reported_recently(&self, view: &VoterView) -> bool {
        view.reported.is_some_and(|reported| {
            self.now.longest_since(reported) <= self.config.timetable.lease / 2
        })
    }

    /// Returns whether this voter is reachable and has granted the latest renewal.
    pub(super) fn is_renewing(&self, view: &VoterView) -> bool {
        let is_recent = |at| self.now.longest_since(at) <= self.config.timetable.lease / 2;
        view.grants && view.last_seen.is_some_and(is_recent)
    }

    pub(super) fn answering(&self) -> usize {
        self.voters
            .values()
            .filter(|view| view.last_seen.is_some() && !view.silent)
            .count()
    }

    /// Returns whether the reachable voters, plus a fenced peer, form a majority (F3), or include one that
    /// suffices (P1).
    pub(super) fn has_quorum(&self) -> bool {
        let is_answering = |view: &&VoterView| view.last_seen.is_some() && !view.silent;
        let solo = self
            .holder_quorum()
            .solo
            .and_then(|own| self.voters.get(&own));
        let votes: usize = self
            .voters
            .values()
            .filter(is_answering)
            .map(|view| 1 + usize::from(view.credit))
            .sum();
        votes >= self.majority() || solo.filter(is_answering).is_some()
    }

    /// Logs voters that become unreachable or return.
    pub(super) fn watch_voters(&mut self) {
        let (now, started, lease) = (self.now, self.started, self.config.timetable.lease);
        let mut changed = Vec::new();
        for (voter, view) in &mut self.voters {
            let silent = now.longest_since(view.last_seen.unwrap_or(started)) > lease;
            if silent != view.silent {
                view.silent = silent;
                changed.push((*voter, silent));
            }
        }
        let (answering, voters) = (self.answering(), self.config.voters.len());
        for (voter, silent) in changed {
            self.journal(if silent {
                Event::VoterUnreachable {
                    voter,
                    answering,
                    voters,
                }
            } else {
                Event::VoterBack {
                    voter,
                    answering,
                    voters,
                }
            });
        }
    }

    /// Polls the voters.
    pub(super) fn read_voters(&mut self) {
        if self.now.boot < self.next_read.boot {
            return;
        }
        let timetable = self.config.timetable;
        // Poll often enough that one lost reply does not make a voter look unreachable.
        let every = timetable.period() * if self.is_idle_lock() { 2 } else { 1 };
        self.next_read = self.now.next_turn(every);
        // Replies to a parked bid replace polling, except that fencing and volumes need the recorded value. A voter that
        // is still catching up after its boot answers only reads, and without those this node would seem to be cut off.
        let has_answered = |view: &VoterView| {
            view.read
                .is_some_and(|at| self.now.longest_since(at) < every * 3 / 2)
        };
        let parks = matches!(&self.phase, Phase::Bidding(bid) if bid.proposal.accept.is_none());
        let parks = parks
            && self.voters.values().all(has_answered)
            && self.config.fence.is_none()
            && !self.pinning.is_manual
            && self.config.data.is_none();
        if self.reads() && !parks {
            self.send_to_voters(ToVoter::Read);
        }
    }

    /// Returns whether polling is needed. A holder needs it only in a fence pair, to learn the peer's boot id.
    pub(super) fn reads(&self) -> bool {
        !matches!(self.phase, Phase::Held(_)) || self.fence_votes()
    }

    /// Returns whether this is a lock without a local request.
    fn is_idle_lock(&self) -> bool {
        !self.config.automatic && self.pending.is_none() && matches!(self.phase, Phase::Watching)
    }

    /// Sends a hello when one is due, and at once when this node's readiness changes, so that the holder does not
    /// refuse a switchover to a node that already reports itself ready.
    pub(super) fn send_hello(&mut self) {
        let timetable = self.config.timetable;
        let every = if self.is_alone() {
            HEALING_INTERVAL
        } else {
            timetable.period() * if self.is_idle_lock() { 6 } else { 1 }
        };
        let ready = ((self.may_bid() || self.is_called()) && !self.is_impaired())
            .then_some(self.incarnation);
        if self.now.boot < self.next_hello.boot && ready.is_some() == self.advertised_ready {
            return;
        }
        (self.next_hello, self.advertised_ready) = (self.now.next_turn(every), ready.is_some());
        let holding = match &self.phase {
            Phase::Held(held) => Some(held.lease_term.value.epoch),
            _ => None,
        };
        let (pause, sent) = (
            self.pause,
            SendTime {
                boot: self.boot,
                at: self.now.boot,
            },
        );
        let message = PeerMessage::Hello {
            ready,
            holding,
            yielding: self.yielding(),
            pause,
            sent,
        };
        let pin = self.pin_message();
        for peer in self.config.candidates.clone() {
            if peer != self.config.me {
                self.out.push(Command::ToPeer {
                    to: peer,
                    message: message.clone(),
                });
                self.out.extend(
                    pin.clone()
                        .map(|message| Command::ToPeer { to: peer, message }),
                );
            }
        }
    }
}
