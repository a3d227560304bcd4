//! Lets a primary keep its lease with its own voter alone, once every bid needs that voter (P1 to P7).
//!
//! In a manual pair, every majority contains that voter. With more voters, the candidates must promise it.
//!
//! ```text
//!          wish             all echo, then a refresh           wish ends       wait, then a refresh
//!  free --------> promised --------------------------> effective ------> promised ------------------> free
//! ```

use super::proposal::Quorum;
use super::{Command, Lease, Phase};
use crate::ballot::{Ballot, LeaseRecord};
use crate::fault::{Fault, is_disabled};
use crate::id::{Epoch, NodeId, fnv1a};
use crate::message::{PeerMessage, Pin};
use crate::time::Timestamp;
use crate::timetable::Timetable;
use std::collections::BTreeMap;
use std::time::Duration;

/// The top 24 bits of a ballot's nonce if its proposer may rely on a pin. Voters store it unchanged (P14).
const PIN_MARK: u64 = 0x0070_696e;
const MARK_SHIFT: u32 = 40;

fn is_marked(ballot: Ballot, holder: NodeId) -> bool {
    ballot.nonce >> MARK_SHIFT == PIN_MARK && ballot.node == holder
}

/// A candidate's durable state for pinning. The default is never stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PinRecord {
    /// The highest pin that this node knows.
    pub pin: Pin,
    /// The version of the pause that asks for a pin.
    pub wish: u64,
    /// On a holder that relies on the pin, a digest of its term, the candidates and the voters (P5).
    pub relied: Option<u64>,
    /// The ballot counter with which a solo holder has recorded this replica as out of sync (P12).
    pub dropped: Option<u64>,
}

/// The state of a pin, as one candidate sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PinStatus {
    /// The current pause asks for a pin.
    pub wanted: bool,
    /// The node whose voter this node's proposals need.
    pub promised_to: Option<NodeId>,
    /// That node keeps its lease without a majority, even if its lease client restarts.
    pub effective: bool,
    /// The candidates that are not known to have stored the promise.
    pub waiting_for: Vec<NodeId>,
}

/// What the holder does once its next refresh is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    Rely,
    Release,
}

/// The state of pinning on one candidate.
#[derive(Clone, Debug, Default)]
pub(super) struct Pinning {
    /// The cluster is a manual pair.
    pub is_manual: bool,
    voters_are_changing: bool,
    pub record: PinRecord,
    /// The last record that is known to be durable.
    stored: PinRecord,
    writing: Option<PinRecord>,
    /// A write has failed, so the disk holds either record. It is repeated at this time.
    retry_at: Option<Timestamp>,
    /// The highest pin that each peer has stored.
    echoes: BTreeMap<NodeId, Pin>,
    /// The pin and the wish that their holder has last reported as effective.
    reported: Option<(Pin, u64)>,
    /// A goal that needs a refresh with a ballot counter above this one.
    barrier: Option<(Goal, u64)>,
    /// The longest lease held since startup.
    longest_lease: Duration,
    /// When all grants of the own voter alone have expired.
    release_at: Option<Timestamp>,
}

impl Lease {
    /// Selects the rules of a manual pair (P2).
    #[must_use]
    pub fn with_manual_failover(mut self, is_manual: bool) -> Lease {
        assert!(
            !is_manual || self.config.voters.len() == 2,
            "a manual pair has two voters"
        );
        self.pinning.is_manual = is_manual;
        self
    }

    /// Restores the record of [`Command::PersistPin`]. It is stored again before it is echoed, because the previous
    /// instance may have exited before its write was durable.
    #[must_use]
    pub fn with_pin(mut self, record: PinRecord, voters_are_changing: bool) -> Lease {
        self.pinning.record = record;
        if is_disabled(Fault::DropForgotten) {
            self.pinning.record.dropped = None;
        }
        self.pinning.voters_are_changing = voters_are_changing;
        self
    }

    /// Returns the state of the pin.
    #[must_use]
    pub fn pin_status(&self) -> PinStatus {
        let PinRecord { pin, wish, .. } = self.pinning.record;
        let is_reported =
            self.pinning.reported == Some((pin, wish)) && self.is_reachable(pin.holder);
        PinStatus {
            wanted: self.is_pin_wished(),
            promised_to: self.promised_to(),
            effective: self.is_pin_effective() || is_reported,
            waiting_for: self.missing_echoes().filter(|_| pin.is_promise()).collect(),
        }
    }

    pub(super) fn current_pin(&self) -> Pin {
        self.pinning.record.pin
    }

    /// Returns the node whose voter this node has promised to include in its proposals (P3).
    pub(super) fn promised_to(&self) -> Option<NodeId> {
        let (current, stored) = (self.pinning.record.pin, self.pinning.stored.pin);
        // A restart would resume the stored pin, so a release counts only once it is durable.
        let pin = [current, stored]
            .into_iter()
            .find(|pin| pin.is_promise() && pin.epoch == current.epoch)?;
        let is_declared_lost =
            pin.epoch <= self.config.epoch_floor && !self.config.voters.contains(&pin.holder);
        (!is_declared_lost && self.epoch_of_phase() <= Some(pin.epoch)).then_some(pin.holder)
    }

    /// Returns the quorum for a bid or a handover.
    pub(super) fn quorum(&self) -> Quorum {
        let required = self.promised_to().filter(|_| !self.is_taking_over());
        Quorum {
            majority: self.majority(),
            required,
            solo: self.may_bid_alone().then_some(self.config.me),
        }
    }

    /// Returns the quorum for the holder's renewals and refreshes (P1).
    pub(super) fn holder_quorum(&self) -> Quorum {
        let is_claimed =
            self.is_claimed() || self.address_pair.is_some() || is_disabled(Fault::SoloBeforeClaim);
        let is_solo = is_claimed && (self.pinning.is_manual || self.relies_on_pin());
        Quorum {
            solo: is_solo.then_some(self.config.me),
            ..self.quorum()
        }
    }

    /// Returns whether the holder's own voter may be a quorum after the next refresh (P13).
    pub(super) fn may_run_solo(&self) -> bool {
        self.pinning.is_manual
            || self.relies_on_pin()
            || matches!(self.pinning.barrier, Some((Goal::Rely, _)))
    }

    /// Marks the ballot of a refresh after which the holder may rely on its pin, or on a grant that it got under it.
    pub(super) fn mark_pin(&self, mut ballot: Ballot) -> Ballot {
        let has_solo_grants = self.pinning.release_at.is_some() && self.pinning.barrier.is_none();
        if (self.may_run_solo() || has_solo_grants) && !self.pinning.is_manual {
            ballot.nonce = (PIN_MARK << MARK_SHIFT) | (ballot.nonce % (1 << MARK_SHIFT));
        }
        ballot
    }

    /// Makes the promise that this node has missed or lost, if a majority's newest value is marked. This ends its bid.
    pub(super) fn learn_pin(&mut self, (ballot, value): (Ballot, LeaseRecord)) {
        let LeaseRecord { epoch, holder, .. } = value;
        let known = self.current_pin();
        let version = if known.epoch == epoch {
            known.version | 1
        } else {
            1
        };
        let is_new = (epoch, version) > (known.epoch, known.version);
        if is_marked(ballot, holder)
            && is_new
            && self.config.voters.contains(&holder)
            && !is_disabled(Fault::PinMarkIgnored)
        {
            self.adopt_pin(Pin {
                epoch,
                version,
                holder,
            });
        }
    }

    /// Returns whether this node has a promise, or would make one in its next bid (P7).
    pub(super) fn knows_of_pin(&self) -> bool {
        let values = self.voters.values().filter_map(|view| view.accepted);
        let newest = values.max_by_key(|(ballot, _)| *ballot);
        self.promised_to().is_some()
            || newest.is_some_and(|(ballot, value)| is_marked(ballot, value.holder))
    }

    fn relies_on_pin(&self) -> bool {
        self.pinning
            .record
            .relied
            .is_some_and(|relied| Some(relied) == self.reliance_digest())
    }

    fn is_pin_effective(&self) -> bool {
        let is_needed =
            self.is_pin_wished() || self.voters.values().any(|view| view.departure.is_some());
        is_needed && self.relies_on_pin() && self.pinning.stored == self.pinning.record
    }

    /// Identifies the circumstances in which this holder's pin is effective (P5).
    fn reliance_digest(&self) -> Option<u64> {
        let Phase::Held(held) = &self.phase else {
            return None;
        };
        let term = held.lease_term.value;
        let mut words = vec![term.epoch.0, term.incarnation.boot, term.incarnation.nonce];
        if !is_disabled(Fault::PinSurvivesReconfiguration) {
            words.extend([
                self.config.epoch_floor.0,
                u64::from(self.pinning.voters_are_changing),
            ]);
            words.extend(
                [&self.config.candidates, &self.config.voters]
                    .map(|nodes| crate::voters::digest(0, nodes)),
            );
        }
        Some(fnv1a(
            &words
                .into_iter()
                .flat_map(u64::to_be_bytes)
                .collect::<Vec<u8>>(),
        ))
    }

    fn is_pin_wished(&self) -> bool {
        self.pause.on && self.pause.version == self.pinning.record.wish
    }

    /// A lock is never pinned, because no holder may be left to release the promise when its job has ended.
    fn may_be_pinned(&self) -> bool {
        let voters = &self.config.voters;
        self.config.automatic
            && voters.len() >= 3
            && voters.contains(&self.config.me)
            && !self.pinning.voters_are_changing
    }

    fn missing_echoes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.config.candidates.iter().copied().filter(|node| {
            let own = (*node == self.config.me).then_some(&self.pinning.stored.pin);
            own.or(self.pinning.echoes.get(node)) != Some(&self.pinning.record.pin)
        })
    }

    /// Pauses the group, and asks its holder to pin itself until that pause ends.
    pub(super) fn on_pin_requested(&mut self) {
        self.on_pause(true);
        if self.config.automatic && !self.pinning.is_manual {
            self.pinning.record.wish = self.pinning.record.wish.max(self.pause.version);
            self.next_hello = self.now;
        }
    }

    /// Handles a peer's [`PeerMessage::Pin`].
    pub(super) fn on_pin(&mut self, from: NodeId, pin: Pin, wish: u64, effective: bool) {
        self.pinning.record.wish = self.pinning.record.wish.max(wish);
        let echo = self.pinning.echoes.entry(from).or_default();
        *echo = pin.max(*echo);
        if pin > self.pinning.record.pin {
            self.adopt_pin(pin);
        }
        if from == pin.holder && pin == self.pinning.record.pin {
            self.pinning.reported = effective.then_some((pin, wish));
        }
    }

    /// Replaces the pin. A new promise ends every open proposal, which may have passed phase 1 without that voter (P3).
    fn adopt_pin(&mut self, pin: Pin) {
        self.pinning.record = PinRecord {
            pin,
            relied: None,
            ..self.pinning.record
        };
        self.pinning.barrier = None;
        self.pinning.release_at = None;
        if !pin.is_promise()
            || self.epoch_of_phase() > Some(pin.epoch)
            || is_disabled(Fault::PromiseKeepsProposal)
        {
            return;
        }
        match &mut self.phase {
            Phase::Bidding(_) => self.drop_bid(),
            Phase::Held(held) => held.refresh = None,
            Phase::HandingOver(_) => self.clear_term(),
            Phase::Watching | Phase::Confirming(_) | Phase::Lost(_) => {}
        }
    }

    /// Handles the result of [`Command::PersistPin`].
    pub(super) fn on_pin_stored(&mut self, is_durable: bool) {
        let Some(record) = self.pinning.writing.take() else {
            return;
        };
        self.pinning.retry_at = (!is_durable).then(|| self.now.plus(self.config.timetable.lease));
        if is_durable {
            self.pinning.stored = record;
            self.next_hello = self.now;
        }
    }

    /// Returns the message that accompanies a hello. It names only a pin that is durable (P3, P6).
    pub(super) fn pin_message(&self) -> Option<PeerMessage> {
        let Pinning { record, stored, .. } = self.pinning;
        let pin = if is_disabled(Fault::PinEchoedBeforeStored) {
            record.pin
        } else {
            stored.pin
        };
        (record != PinRecord::default()).then(|| PeerMessage::Pin {
            pin,
            wish: record.wish,
            effective: self.is_pin_effective(),
        })
    }

    /// Moves the holder's pin towards the wish, and stores every change of the record, one at a time.
    pub(super) fn step_pin(&mut self) {
        if let Phase::Held(held) = &self.phase {
            let (epoch, is_settled) = (
                held.lease_term.value.epoch,
                held.claimed && held.ending.is_none(),
            );
            self.pinning.longest_lease = self.pinning.longest_lease.max(held.lease_term.lease);
            self.advance_pin(epoch, is_settled);
        } else {
            self.pinning.record.relied = None;
            self.pinning.barrier = None;
        }
        let state = &mut self.pinning;
        let is_due = state
            .retry_at
            .map_or(state.record != state.stored, |at| self.now.any_past(at));
        if is_due && state.writing.is_none() {
            state.writing = Some(state.record);
            self.out.push(Command::PersistPin(state.record));
        }
    }

    fn advance_pin(&mut self, epoch: Epoch, is_settled: bool) {
        let holder = self.config.me;
        let is_wanted =
            (self.is_pin_wished() || self.departure_needs_pin()) && self.may_be_pinned();
        if self.current_pin().is_promise() && self.current_pin().epoch < epoch {
            self.adopt_pin(Pin {
                epoch,
                version: 0,
                holder,
            }); // P6: this term was chosen under that promise
        }

        let pin = self.current_pin();
        if !pin.is_promise() && pin.epoch <= epoch && is_wanted && is_settled {
            let version = if pin.epoch == epoch {
                pin.version + 1
            } else {
                1
            };
            self.adopt_pin(Pin {
                epoch,
                version,
                holder,
            });
        }

        let pin = self.current_pin();
        if !pin.is_promise() || (pin.epoch, pin.holder) != (epoch, holder) {
            return;
        }
        if self.relies_on_pin() && (is_wanted || !self.is_majority_renewing()) {
            return;
        }

        self.pinning.record.relied = None;
        let goal = if is_wanted {
            self.pinning.release_at = None;
            (self.are_candidates_bound() || is_disabled(Fault::PinWithoutEchoes))
                .then_some(Goal::Rely)
        } else {
            let longest =
                Timetable::new(self.pinning.longest_lease.max(self.config.timetable.lease));
            let release_at = *self
                .pinning
                .release_at
                .get_or_insert(self.now.plus(longest.quarantine()));
            (self.now.both_past(release_at) || is_disabled(Fault::UnpinWithoutWaiting))
                .then_some(Goal::Release)
        };
        let unchanged = self
            .pinning
            .barrier
            .filter(|(known, _)| Some(*known) == goal);
        self.pinning.barrier = unchanged.or(goal.map(|goal| (goal, self.counter)));

        match goal {
            Some(goal @ Goal::Rely) if is_disabled(Fault::PinWithoutRefresh) => self.reach(goal),
            Some(goal @ Goal::Release) if is_disabled(Fault::UnpinWithoutRefresh) => {
                self.reach(goal)
            }
            _ => {}
        }
    }

    fn is_majority_renewing(&self) -> bool {
        let staying = self.voters.values().filter(|view| view.departure.is_none());
        staying.filter(|view| self.is_renewing(view)).count() >= self.majority()
    }

    /// Returns whether no candidate can take over without this node's voter, once a marked refresh is chosen (P4, S3).
    fn are_candidates_bound(&self) -> bool {
        self.departure_needs_pin() || self.missing_echoes().next().is_none()
    }

    /// Returns whether the pin waits for a refresh.
    pub(super) fn pin_needs_refresh(&self) -> bool {
        self.pinning.barrier.is_some()
    }

    /// Notes that a refresh was chosen. The holder does not rely on the pin while it has a goal, so a refresh that began
    /// after the goal was set had a majority with its own voter in both phases (P4, P6).
    pub(super) fn note_refresh(&mut self, ballot: Ballot) {
        if let Some((goal, _)) = self
            .pinning
            .barrier
            .filter(|(_, counter)| ballot.counter > *counter)
        {
            self.reach(goal);
        }
    }

    fn reach(&mut self, goal: Goal) {
        self.pinning.barrier = None;
        let pin = self.current_pin();
        match goal {
            Goal::Rely => self.pinning.record.relied = self.reliance_digest(),
            Goal::Release => self.adopt_pin(Pin {
                version: pin.version + 1,
                ..pin
            }),
        }
    }
}
