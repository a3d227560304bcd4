//! The lease state machine for one group on one node.
//!
//! ```text
//!            parked bid / free lease               Accept chosen
//!  Watching -------------------------> Bidding -----------------------> Held
//!     ^  |                                                             | |  |
//!     |  '--named as successor--> Confirming --renewed by a majority-->' |  | 33/48 L without a majority
//!     |                                                                  |  v
//!     |<---release---- (proof: nothing runs) ----------------------------'  Lost
//!     |<---chosen----- HandingOver <-- proof, a ready successor ---- Held    |
//!     '<---release---- (proof) ----------------------------------------------'
//! ```
//!
//! The rules of docs/internals/protocol.md are in `bid` (H0, H1, H7), `hold` (H2, H3, H8), `handover` (H5, H9) and
//! `request` (operator requests). A lease term that a gate has claimed ends only with [`Input::StopProof`].

mod address_pair;
mod bid;
mod copies;
mod departure;
mod event;
mod fencing;
mod flush;
mod forced;
mod handover;
mod hold;
mod io;
mod limit;
mod pin;
mod prestart;
mod proposal;
mod readoption;
mod reclaim;
mod request;
mod status;
mod suspension;
mod uplink;
mod view;

pub use event::{Event, GateOutcome, StopReason};
pub use fencing::FenceConfig;
pub use forced::{TAKEOVER_BALLOTS, TakeoverRefusal};
pub use io::{Command, Input};
pub use pin::{PinRecord, PinStatus};
pub use readoption::{GuardAbsence, GuardEvidence};
pub use request::{Request, RequestOutcome};
pub use status::{DataStatus, PeerStatus, PhaseName, Status, VoterStatus};
pub use suspension::SUSPENSION_MAX;

use crate::ballot::{Ballot, LeaseRecord};
use crate::eligibility::EligibilityImpact;
use crate::fault::{Fault, is_disabled};
use crate::id::{Epoch, Incarnation, NodeId};
use crate::message::{FromVoter, Pause, PeerMessage, ToVoter};
use crate::rng::Rng;
use crate::time::Timestamp;
use crate::timetable::Timetable;
use bid::{Bid, Confirm, Evidence};
use fencing::Fencing;
use handover::{Backoff, Handover};
use hold::Held;
use prestart::Prestart;
use request::PendingRequest;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use view::{PeerView, VoterView};

/// Time for a gate to claim a granted lease before its start counts as failed.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval for repeating a stop request, because another systemd job can cancel it.
pub const STOP_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The initial backoff after a permanent service failure. It doubles up to [`BACKOFF_MAX`].
pub const BACKOFF_MIN: Duration = Duration::from_secs(60);
/// The maximum backoff.
pub const BACKOFF_MAX: Duration = Duration::from_secs(3600);

/// The group settings that the state machine needs.
#[derive(Clone, Debug, PartialEq)]
pub struct LeaseConfig {
    pub me: NodeId,
    /// In order of preference.
    pub candidates: Vec<NodeId>,
    pub voters: Vec<NodeId>,
    pub timetable: Timetable,
    /// How long a candidate waits after startup for a preferred one to become ready.
    pub boot_grace: Duration,
    /// The backoff after a manual stop, and the minimum age of a lease term before failback.
    pub hold_down: Duration,
    /// How much later another node may detect the loss of a shared uplink.
    pub uplink_lag: Duration,
    /// Hand over to a preferred candidate once that one has been ready for `hold_down`.
    pub failback: bool,
    /// Bid without being asked. False for a group that is a pure lock (`hotspare-lease hold`).
    pub automatic: bool,
    /// Allow starting the gate before the lease arrives. False with standby units, because application-level
    /// replication must run until the last write.
    pub prepares: bool,
    /// Epochs are above this one (`hotspare force`).
    pub epoch_floor: Epoch,
    /// The limit on automatic moves per hour; 0 disables it.
    pub moves_per_hour: usize,
    /// The local replica state, if the group has volumes.
    pub data: Option<ReplicaState>,
    /// A data generation that an operator discarded, and whether the local replica replaces it.
    pub abandoned: Option<(u64, bool)>,
    /// Settings for fencing an unreachable holder.
    pub fence: Option<FenceConfig>,
}

/// The state of the local replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// This is the initial replica, so this node must be the first primary (D0).
    pub is_initial: bool,
    /// The replica is online and consistent, so it can be promoted (H0, R3).
    pub promotable: bool,
}

impl ReplicaState {
    /// Returns whether a new data generation can start from this replica (D0).
    fn can_start_generation(self) -> bool {
        self.is_initial && self.promotable
    }
}

/// A lease term and its deadline, as published for the gate and for a restarted daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTerm {
    pub value: LeaseRecord,
    /// When the last round that a majority granted was sent: zero of the stop timetable.
    pub sent: Timestamp,
    /// The lease that this majority granted.
    pub lease: Duration,
    /// False once this node has stopped acting in this term.
    pub held: bool,
    /// Without a renewal, the group is frozen instead of killed (H15).
    pub may_suspend: bool,
}

/// The state of this node's lease, with the data of that state.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "one for each group, and never moved about"
)]
enum Phase {
    Watching,
    Bidding(Bid),
    Confirming(Confirm),
    Held(Held),
    HandingOver(Handover),
    /// The lease has ended, but its services may still be running.
    Lost(LeaseRecord),
}

/// The lease client of one group.
#[derive(Clone, Debug)]
pub struct Lease {
    flush: flush::FlushState,
    suspension: suspension::Policy,
    config: LeaseConfig,
    rng: Rng,
    now: Timestamp,
    started: Timestamp,
    boot: u64,
    /// Random per start of the daemon: part of every ballot.
    nonce: u64,
    /// The highest ballot counter seen anywhere. It starts at the epoch floor, so that a value which was chosen after a
    /// quorum override outranks whatever a surviving voter accepted before it.
    counter: u64,
    /// The proposer whose ballot last raised the counter.
    outbidder: NodeId,
    /// The incarnation that a predecessor may name in a handover.
    incarnation: Incarnation,
    phase: Phase,
    standby: bool,
    gate_waiting: bool,
    /// This node can reach its clients, as far as is known.
    uplink: bool,
    /// The effect of the eligibility checks that the daemon runs (H11).
    restriction: Option<EligibilityImpact>,
    /// When this node last became impaired.
    impaired_since: Timestamp,
    /// The epoch of a local lease term that ended involuntarily (H12).
    interrupted: Option<Epoch>,
    preempted: Option<Epoch>,
    /// The term that a previous instance of the daemon granted to a job (H13).
    job: Option<Incarnation>,
    /// The nodes that satisfy the placement rules better.
    better: Vec<NodeId>,
    /// The nodes that have recently given up the group because of a faulty unit.
    faulty: Vec<NodeId>,
    pause: Pause,
    pinning: pin::Pinning,
    address_pair: Option<address_pair::AddressPair>,
    takeover: Option<forced::Takeover>,
    /// The times of the recent automatic moves that this node decided on.
    moves: VecDeque<Timestamp>,
    backoff: Option<Backoff>,
    failures: u32,
    /// Another node serves the group, as far as the daemon knows.
    is_served: bool,
    /// A `check` or all `uplink` checks fail here, so clients are not served.
    fails_checks: bool,
    pending: Option<PendingRequest>,
    expected: Option<Prestart>,
    /// The holder that last announced a handover to this node, and when.
    called_by: Option<(NodeId, Timestamp)>,
    /// The last epoch for whose end a gate was started here.
    prepared: Epoch,
    /// The early start was caused by missed renewals instead of an announced handover.
    prestarted_for_expiry: bool,
    /// The holder's missed renewals have been logged.
    suspects: bool,
    voters: BTreeMap<NodeId, VoterView>,
    peers: BTreeMap<NodeId, PeerView>,
    /// A holder has been seen since startup, so this is not a cold start.
    seen_holder: bool,
    free_since: Option<Timestamp>,
    bid_not_before: Timestamp,
    fencing: Fencing,
    next_read: Timestamp,
    next_hello: Timestamp,
    /// Whether the last hello advertised readiness.
    advertised_ready: bool,
    /// Scheduled retransmissions. A lost release or handover message would cost a whole lease period.
    retransmissions: Vec<(Timestamp, Command)>,
    out: Vec<Command>,
}

impl Lease {
    /// A client that starts at `now` in the boot whose digest is `boot`; `seed` makes its back-off and nonces.
    #[must_use]
    pub fn new(config: LeaseConfig, now: Timestamp, boot: u64, seed: u64) -> Lease {
        assert!(
            config.candidates.contains(&config.me),
            "only candidates run a lease client"
        );
        let mut rng = Rng::new(seed);
        let (nonce, incarnation) = (
            rng.bits(),
            Incarnation {
                boot,
                nonce: rng.bits(),
            },
        );
        let voters = config
            .voters
            .iter()
            .map(|voter| (*voter, VoterView::default()))
            .collect();
        let counter = config.epoch_floor.0;
        Lease {
            outbidder: config.me,
            config,
            rng,
            now,
            started: now,
            boot,
            nonce,
            counter,
            incarnation,
            phase: Phase::Watching,
            standby: false,
            gate_waiting: false,
            uplink: true,
            restriction: None,
            impaired_since: now,
            interrupted: None,
            preempted: None,
            job: None,
            better: Vec::new(),
            faulty: Vec::new(),
            pause: Pause::default(),
            pinning: pin::Pinning::default(),
            address_pair: None,
            takeover: None,
            moves: VecDeque::new(),
            backoff: None,
            flush: flush::FlushState::default(),
            suspension: suspension::Policy::default(),
            failures: 0,
            is_served: true,
            fails_checks: false,
            pending: None,
            expected: None,
            called_by: None,
            prepared: Epoch(0),
            prestarted_for_expiry: false,
            suspects: false,
            voters,
            peers: BTreeMap::new(),
            seen_holder: false,
            free_since: None,
            bid_not_before: now,
            fencing: Fencing::default(),
            next_read: now,
            next_hello: now,
            advertised_ready: false,
            retransmissions: Vec::new(),
            out: Vec::new(),
        }
    }

    /// Restores the flag saved by [`Command::PersistPause`].
    ///
    /// With replicated data, a pause outranks every version from before the last quorum override. It lets the operator
    /// choose a replica, and this node may have missed earlier changes of the flag.
    #[must_use]
    pub fn with_pause(mut self, pause: Pause) -> Lease {
        self.pause = pause;
        if pause.on && self.config.data.is_some() {
            self.pause.version = pause.version.max(self.first_pause_version(true));
        }
        self
    }

    /// Returns the lowest version of the flag `on` after the last quorum override. A pause has an odd version.
    fn first_pause_version(&self, on: bool) -> u64 {
        self.config.epoch_floor.0 + if on { 1 } else { 2 }
    }

    /// Resumes the lease term that a previous daemon instance published in this boot. `emptied` means that its gate has
    /// left a stop proof.
    #[must_use]
    pub fn readopt(mut self, mut lease_term: LeaseTerm, emptied: bool) -> Lease {
        assert_eq!(
            lease_term.value.incarnation.boot, self.boot,
            "a lease belongs to one boot"
        );
        self.seen_holder = true;
        self.readopt_permission(&mut lease_term);
        let late = self.now.any_past(lease_term.kill_at()) && !is_disabled(Fault::ReadoptTooLate);
        let in_time = !late;
        let emptied = emptied && !is_disabled(Fault::ReadoptAfterTeardown);
        if emptied || !in_time {
            // Invalidate the page first, or a new gate would trust it.
            self.out.push(Command::Publish(LeaseTerm {
                held: false,
                ..lease_term
            }));
        }
        if emptied {
            self.release(lease_term.value);
        } else if lease_term.held && in_time {
            self.phase = Phase::Held(Held::readopted(lease_term));
            self.journal(Event::Readopted {
                epoch: lease_term.value.epoch,
            });
            self.out.push(Command::CheckFailedUnits); // failures may have been missed
        } else {
            self.phase = Phase::Lost(lease_term.value);
        }
        self
    }

    /// Advances time to `now`, processes `input` and returns the commands to execute in order.
    pub fn handle(&mut self, now: Timestamp, input: Input) -> Vec<Command> {
        assert!(
            now.boot >= self.now.boot && now.raw >= self.now.raw,
            "a clock went backwards"
        );
        self.now = now;
        self.expire(); // before anything else: a process that slept must not act on an old belief (H3)

        match input {
            Input::Tick => {}
            Input::Voter { from, message } => self.on_voter(from, message),
            Input::Peer { from, message } => self.on_peer(from, message),
            Input::Standby(standby) => {
                if standby != self.standby {
                    self.standby = standby;
                    self.next_hello = now;
                    self.on_standby();
                }
            }
            Input::GateWaiting(waiting) => self.gate_waiting = waiting,
            Input::Claimed(incarnation) => self.on_claimed(incarnation),
            Input::RoleUp(incarnation) => self.on_role_up(incarnation),
            Input::StopProof { incarnation, how } => self.on_emptied(incarnation, how),
            Input::Abandoned if is_disabled(Fault::AbandonedIsRenewed) => {}
            Input::Abandoned => self.lose(StopReason::GateDied),
            Input::FlushRequired(required) => self.flush.required = required,
            Input::Suspendable(is_possible) => self.suspension.is_possible = is_possible,
            Input::Flushed(success) => self.on_flushed(success),
            Input::GiveUp => self.on_give_up(),
            Input::Request(request) => self.on_request(request),
            Input::Pause(paused) => self.on_pause(paused),
            Input::Stop(is_stopped) => self.on_stop(is_stopped),
            Input::VoterLeaving { voter, leave } => self.on_voter_leaving(voter, leave),
            Input::Pin => self.on_pin_requested(),
            Input::PinStored(is_durable) => self.on_pin_stored(is_durable),
            Input::Takeover { request, from } => self.on_takeover(request, from),
            Input::Vacant => self.on_vacant(),
            Input::Data(data) => self.on_data(data),
            Input::InSync(set) => self.on_in_sync(set),
            Input::Noted(noted) => self.on_noted(noted),
            Input::Uplink(there) => self.on_uplink(there),
            Input::Restriction(effect) => self.on_restriction(effect),
            Input::Place(place) => self.on_place(place),
            Input::FenceBegins { node } => self.on_fence_begins(node),
            Input::FenceEnded { target, proven } => self.on_fence_ended(target, proven),
        }

        self.step();
        std::mem::take(&mut self.out)
    }

    /// Runs all time-driven transitions.
    fn step(&mut self) {
        self.watch_voters();
        self.watch_peer();
        self.read_voters();
        self.step_request();
        self.step_expected();
        self.step_takeover();
        self.note_drop();
        self.step_pin();
        self.update_permission();
        self.watch_quorum();
        self.consider_fence();
        match &self.phase {
            Phase::Watching => self.consider_bid(),
            Phase::Bidding(_) => self.step_bid(),
            Phase::Confirming(_) => self.step_confirm(),
            Phase::Held(_) => self.step_held(),
            Phase::HandingOver(_) => self.step_handover(),
            Phase::Lost(_) => {}
        }
        self.send_hello();
        let (due, later) = self
            .retransmissions
            .drain(..)
            .partition(|(at, _)| self.now.boot >= at.boot);
        self.retransmissions = later;
        self.out
            .extend(Vec::into_iter(due).map(|(_, command)| command));
    }

    fn on_voter(&mut self, from: NodeId, message: FromVoter) {
        if !self.note_voter(from, &message) {
            return; // not a voter of this group
        }
        match message {
            FromVoter::State { .. } => self.notice_succession(),
            FromVoter::Promise {
                ballot,
                accepted,
                credit,
            } => self.on_promise(from, ballot, accepted, credit),
            FromVoter::Refused { ballot, why, .. } => self.on_refused(from, ballot, why),
            FromVoter::Accepted {
                ballot,
                lease,
                credit,
            } => self.on_accepted(from, ballot, lease, credit),
            FromVoter::Renewed {
                round,
                lease,
                granted,
                credit,
                ..
            } => {
                self.on_renewed(from, round, credit, granted.then_some(lease));
            }
        }
    }

    fn on_peer(&mut self, from: NodeId, message: PeerMessage) {
        if from == self.config.me || !self.config.candidates.contains(&from) {
            return;
        }
        match message {
            PeerMessage::Hello {
                ready,
                holding,
                yielding,
                pause,
                sent,
            } => {
                if (pause.version, pause.is_stopped) > (self.pause.version, self.pause.is_stopped) {
                    self.set_pause(pause);
                }
                if self.note_peer(from, ready, holding, sent)
                    && let Some(epoch) = holding
                {
                    self.note_call(from, yielding);
                    self.note_yielding(from, epoch, yielding);
                }
            }
            PeerMessage::Ask { request, to } => self.on_ask(from, request, to),
            PeerMessage::Answer { request, verdict } => self.on_answer(request, verdict),
            PeerMessage::Pin {
                pin,
                wish,
                effective,
            } => self.on_pin(from, pin, wish, effective),
            PeerMessage::Handed { epoch, incarnation } => self.on_named(
                LeaseRecord::lease_term(epoch, self.config.me, incarnation),
                Evidence::Chosen,
            ),
        }
    }

    fn on_pause(&mut self, paused: bool) {
        if paused != self.pause.on {
            let version = (self.pause.version + 1).max(self.first_pause_version(paused));
            self.set_pause(Pause {
                version,
                on: paused,
                ..self.pause
            });
            self.next_hello = self.now;
        }
    }

    /// Stops the group or lets it start. The version keeps its parity, which stands for the pause.
    fn on_stop(&mut self, is_stopped: bool) {
        if is_stopped != self.pause.is_stopped {
            let version = (self.pause.version + 2).max(self.first_pause_version(self.pause.on));
            self.set_pause(Pause {
                version,
                is_stopped,
                ..self.pause
            });
            self.next_hello = self.now;
        }
    }

    fn set_pause(&mut self, pause: Pause) {
        if pause.is_stopped != self.pause.is_stopped {
            self.journal(Event::Stopped(pause.is_stopped));
            self.backoff = None;
            self.next_hello = self.now;
            // The last primary may then start the group during a pause (H12).
            let is_own = |it: &LeaseRecord| it.holder == self.config.me && !pause.is_stopped;
            self.interrupted = self.newest_accepted().filter(is_own).map(|it| it.epoch);
        }
        let changed = pause.on != self.pause.on;
        self.pause = pause;
        self.out.push(Command::PersistPause(pause));
        if !changed {
            return;
        }
        self.journal(if pause.on {
            Event::Paused
        } else {
            Event::Resumed
        });
        if pause.on && !self.is_requested_here() {
            self.drop_bid();
        }
        // A standby's failed units are left from its last term. Their report could arrive in its next one.
        if !pause.on && matches!(&self.phase, Phase::Held(held) if held.claimed) {
            self.out.push(Command::CheckFailedUnits); // an operator may have fixed a failed unit
        }
    }

    /// Whether this node could start the role: it stands by, or a gate already waits or is on its way.
    fn can_start(&self) -> bool {
        let idle = matches!(
            self.phase,
            Phase::Watching | Phase::Bidding(_) | Phase::Confirming(_)
        );
        idle && (self.standby
            || self.gate_waiting
            || self.awaits_gate()
            || is_disabled(Fault::IneligibleBids))
    }

    /// Returns whether an operator has requested this node as primary.
    fn is_requested_here(&self) -> bool {
        self.pending
            .as_ref()
            .is_some_and(|pending| pending.to == self.config.me && !pending.expected)
    }

    fn is_backing_off(&self) -> bool {
        self.backoff_end()
            .is_some_and(|end| !self.now.any_past(end))
            && !is_disabled(Fault::NoBackoff)
    }

    /// Returns whether this node may bid: it can start the role, is in sync (D5), and was requested or may take over
    /// automatically (H0).
    fn may_bid(&self) -> bool {
        let paused = self.pause.on && !is_disabled(Fault::PauseIgnored);
        self.may_take_over() && (self.is_requested_here() || !paused)
    }

    /// Like [`Lease::may_bid`], but ignores a pause, which does not prevent handovers.
    fn may_take_over(&self) -> bool {
        let free = self.config.automatic && !self.is_backing_off();
        self.can_start() && self.is_promotable() && (self.is_requested_here() || free)
    }

    fn majority(&self) -> usize {
        crate::id::majority(self.config.voters.len())
            - usize::from(is_disabled(Fault::HalfIsEnough))
    }

    fn send_to_voters(&mut self, message: ToVoter) {
        for voter in &self.config.voters {
            self.out.push(Command::ToVoter {
                to: *voter,
                message,
            });
        }
    }

    fn journal(&mut self, event: Event) {
        self.out.push(Command::Journal(event));
    }

    /// Sends `command` again one and two steps from now.
    fn retransmit(&mut self, command: &Command) {
        for n in 1..=2 {
            self.retransmissions.push((
                self.now.plus(self.config.timetable.step() * n),
                command.clone(),
            ));
        }
    }

    /// Releases the lease term at the voters. The caller must have the stop proof.
    fn release(&mut self, value: LeaseRecord) {
        let message = ToVoter::Release {
            epoch: value.epoch,
            incarnation: value.incarnation,
        };
        self.send_to_voters(message);
        for voter in self.config.voters.clone() {
            self.retransmit(&Command::ToVoter { to: voter, message });
        }
        self.clear_term();
    }

    fn clear_term(&mut self) {
        self.incarnation = Incarnation {
            boot: self.boot,
            nonce: self.rng.bits(),
        };
        self.phase = Phase::Watching;
        self.free_since = None;
        self.next_read = self.now;
        self.next_hello = self.now;
    }

    fn new_ballot(&mut self) -> Ballot {
        if !is_disabled(Fault::CounterNotRaised) || self.counter == 0 {
            self.counter = self.counter.checked_add(1).expect("ballots do not run out");
        }
        Ballot {
            counter: self.counter,
            node: self.config.me,
            nonce: self.nonce,
        }
    }

    /// Boot-clock time at which [`Input::Tick`] is due, at the latest.
    #[must_use]
    pub fn wake_at(&self) -> u64 {
        let mut wake = if self.reads() {
            self.next_read.boot.min(self.next_hello.boot)
        } else {
            self.next_hello.boot
        };
        wake = self
            .peer_detection_deadline()
            .map_or(wake, |at| wake.min(at.boot));
        wake = self
            .retransmissions
            .iter()
            .map(|(at, _)| at.boot)
            .chain(self.fence_wake())
            .fold(wake, u64::min);
        let phase = match &self.phase {
            Phase::Watching => self.bid_wake(),
            Phase::Bidding(bid) => bid.wake_at().min(self.expect_wake()),
            Phase::Confirming(confirm) => confirm.wake_at(),
            Phase::Held(held) => held.wake_at(self.now, self.config.data, self.flush.required),
            Phase::HandingOver(handover) => handover.wake_at(),
            Phase::Lost(_) => u64::MAX,
        };
        // An overdue timer fires immediately, but time must advance.
        wake.min(phase).max(self.now.boot + 1_000)
    }

    fn epoch_of_phase(&self) -> Option<Epoch> {
        match &self.phase {
            Phase::Held(held) => Some(held.lease_term.value.epoch),
            Phase::HandingOver(handover) => Some(handover.value.epoch),
            Phase::Lost(value) => Some(value.epoch),
            Phase::Watching | Phase::Bidding(_) | Phase::Confirming(_) => None,
        }
    }
}

#[cfg(test)]
mod tests;
