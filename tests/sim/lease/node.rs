//! One simulated machine: its clocks, and for each group its disk, its /run, its daemons and its systemd.

use crate::data::{Replica, Writer};
use crate::replica_unit::ReplicaUnit;
use crate::seeded::{ModelFault, is_seeded};
use crate::systemd::{Manager, State, Unit};
use crate::units::Units;
use hotspare_core::joining::{JoinStage, VoterJoin};
use hotspare_core::lease::{GateOutcome, Input, Lease, LeaseTerm, PhaseName};
use hotspare_core::membership::Membership;
use hotspare_core::message::Pause;
use hotspare_core::rng::Rng;
use hotspare_core::voter::{Register, VolatileState, Voter};
use hotspare_core::{Incarnation, NodeId, Timestamp, Timetable};
use hotspare_wire::register::{self, BYTES, InvalidRegister, SLOT, StoredRegister};
use std::collections::BTreeMap;
use std::time::Duration;

/// Two clocks that start at boot and run at rates of their own; `raw` stops in suspend, both in a pause of the VM.
#[derive(Clone, Debug)]
pub struct Clock {
    booted_at: u64,
    boot_rate_ppm: u64,
    raw_rate_ppm: u64,
    /// Suspends of this boot: (from, to), in real time.
    suspends: Vec<(u64, u64)>,
    /// Pauses of the virtual machine: (from, to), in real time.
    pauses: Vec<(u64, u64)>,
    /// Times in which NTP slews the boot clock by so many millionths: (from, to, millionths). The raw clock is not slewed.
    slews: Vec<(u64, u64, i64)>,
}

fn within(spans: &[(u64, u64)], now: u64) -> u64 {
    spans
        .iter()
        .map(|(from, to)| now.min(*to) - now.min(*from))
        .sum()
}

impl Clock {
    pub fn new(now: u64, spread_ppm: u64, rng: &mut Rng) -> Clock {
        let mut rate = || 1_000_000 - spread_ppm + rng.below(2 * spread_ppm + 1);
        let boot_rate_ppm = rate();
        let raw_rate_ppm = rate();
        let (suspends, pauses, slews) = (Vec::new(), Vec::new(), Vec::new());
        Clock {
            booted_at: now,
            boot_rate_ppm,
            raw_rate_ppm,
            suspends,
            pauses,
            slews,
        }
    }

    pub fn read(&self, now: u64) -> Timestamp {
        let up = now - self.booted_at - within(&self.pauses, now);
        let asleep = within(&self.suspends, now);
        let slewed = |(from, to, ppm): &(u64, u64, i64)| {
            i128::from(now.min(*to) - now.min(*from)) * i128::from(*ppm)
        };
        let millionths = |span: u64, ppm: u64| i128::from(span) * i128::from(ppm);
        let boot = millionths(up, self.boot_rate_ppm) + self.slews.iter().map(slewed).sum::<i128>();
        let raw = millionths(up.saturating_sub(asleep), self.raw_rate_ppm);
        let nanos = |millionths: i128| u64::try_from(millionths / 1_000_000).expect("fits");
        Timestamp {
            boot: nanos(boot),
            raw: nanos(raw),
        }
    }

    /// Slews the boot clock by `ppm` until `to`, beyond the drift bound, as NTP can.
    pub fn slew(&mut self, from: u64, to: u64, ppm: i64) {
        if self.slews.last().is_none_or(|(_, end, _)| *end <= from) {
            self.slews.push((from, to, ppm));
        }
    }

    /// A real time at which the boot clock shows `boot` or more.
    pub fn true_time_of(&self, boot: u64) -> u64 {
        let span = u128::from(boot) * 1_000_000 / u128::from(self.boot_rate_ppm);
        let paused: u64 = self.pauses.iter().map(|(from, to)| to - from).sum();
        let span = u64::try_from(span).unwrap_or(u64::MAX);
        let mut at = self
            .booted_at
            .saturating_add(span)
            .saturating_add(paused)
            .saturating_add(1);
        if self.slews.is_empty() || boot > u64::MAX / 4 {
            return at;
        }
        // The rates are close to one: each step leaves less than a quarter of what was wrong.
        for _ in 0..20 {
            let shown = self.read(at.max(self.booted_at)).boot;
            match shown.checked_sub(boot) {
                Some(0..1_000) => return at,
                Some(late) => at = at.saturating_sub(late - late / 8),
                None => at += boot - shown,
            }
        }
        if self.read(at.max(self.booted_at)).boot < boot {
            at + 1_000_000
        } else {
            at
        }
    }

    /// Suspends the clock. The sleep time comes from the hardware clock and is not slewed (Linux,
    /// `timekeeping_resume`).
    pub fn suspend(&mut self, from: u64, to: u64) {
        self.end_slew(from);
        Self::add(&mut self.suspends, from, to);
    }

    pub fn pause(&mut self, from: u64, to: u64) {
        self.end_slew(from); // a stopped clock is not slewed
        Self::add(&mut self.pauses, from, to);
    }

    fn end_slew(&mut self, from: u64) {
        if let Some((_, end, _)) = self.slews.last_mut() {
            *end = from.min(*end);
        }
    }

    fn add(spans: &mut Vec<(u64, u64)>, from: u64, to: u64) {
        let from = spans.last().map_or(from, |(_, end)| from.max(*end));
        spans.push((from, to.max(from)));
    }
}

/// A register on a disk, as the bytes that the arbiter writes. A power cut may tear the write in flight.
#[derive(Clone, Debug)]
pub struct Disk {
    pub bytes: Vec<u8>,
    sequence: u64,
    /// As it was written last.
    pub stage: JoinStage,
}

impl Disk {
    pub fn blank() -> Disk {
        let mut disk = Disk {
            bytes: vec![0; BYTES],
            sequence: 0,
            stage: JoinStage::Fresh,
        };
        disk.write(&StoredRegister::default(), SLOT);
        disk.write(&StoredRegister::default(), SLOT);
        disk
    }

    /// Writes `kept`; only its first `whole` bytes get there.
    pub fn write(&mut self, kept: &StoredRegister, whole: usize) {
        self.sequence += 1;
        if whole == SLOT {
            self.stage = kept.stage;
        }
        let (place, slot) = register::slot(self.sequence, OWNER, kept);
        self.bytes[place..place + whole].copy_from_slice(&slot[..whole]);
    }

    /// Returns whether the register would survive the corruption of any single byte.
    pub fn whole(&self) -> bool {
        (0..4).all(|copy| {
            let mut other = self.bytes.clone();
            other[(copy ^ 1) * SLOT / 2..][..SLOT / 2].fill(0);
            register::read(&other, OWNER).is_ok()
        })
    }

    fn read(&mut self) -> Result<StoredRegister, InvalidRegister> {
        let (sequence, kept) = register::read(&self.bytes, OWNER)?;
        (self.sequence, self.stage) = (sequence, kept.stage);
        Ok(kept)
    }
}

const OWNER: u64 = 1;

/// The gate process of a lease term.
#[derive(Clone, Copy, Debug)]
pub struct Gate {
    pub incarnation_id: Incarnation,
    pub serial: u64,
}

/// The lease client's volatile state about its gate.
#[derive(Clone, Copy, Debug, Default)]
pub struct GateTracker {
    pub attached: bool,
    pub gone: Option<(Incarnation, Timestamp)>,
    /// The request of a gate that waits for an answer.
    pub waiting: Option<u64>,
    pub next_request: u64,
}

/// One group on one machine.
#[derive(Debug)]
pub struct GroupState {
    pub disk: Disk,
    /// The register as last persisted.
    pub register: Register,
    // /run
    pub memory: Option<VolatileState>,
    pub page: Option<LeaseTerm>,
    /// The deadlines published in this term: the latest one and any that were longer.
    pub shown: Vec<Timestamp>,
    /// The incarnation that a gate has claimed, or `Some(None)` while a gate is starting.
    pub claim: Option<Option<Incarnation>>,
    pub proof: Option<(Incarnation, GateOutcome)>,
    pub take: bool,
    /// The start of the role was queued for a handover that was announced, and no gate has asked since.
    pub prepared: bool,
    /// The lease client was stopped while an early gate start was outstanding.
    pub left_prestart: bool,
    // processes
    pub voter: Option<Voter>,
    /// Set while the voter is joining.
    pub joining: Option<VoterJoin>,
    /// Set while the voter runs, in profiles whose voters change.
    pub membership: Option<Membership>,
    /// The list in the last complete write of a joined register.
    pub recorded_list: Option<u64>,
    pub lease: Option<Lease>,
    pub shell: GateTracker,
    pub manager: Manager,
    pub gate: Option<Gate>,
    /// Units with processes in the group's slice.
    pub populated: Vec<Unit>,
    pub address: bool,
    /// The incarnation in which the running units were started.
    pub incarnation_id: Option<Incarnation>,
    pub keeper_runs: bool,
    /// A serial number for each unit's jobs, used to discard stale events.
    pub begun: BTreeMap<Unit, u64>,
    pub serial: u64,
    /// True times of the next wake-ups that count; others are stale.
    pub lease_wake: u64,
    pub voter_wake: u64,
    pub paused: bool,
    /// The persisted pause state.
    pub pause: Pause,
    /// The end of the backoff, in real time.
    pub backoff_until: u64,
    /// Since when its gate has had no role behind it.
    pub idle_since: Option<u64>,
    /// An operator stopped both roles.
    pub stopped_by_operator: bool,
    /// An operator started a unit since the gate opened, which may have cancelled a stop job.
    pub started_by_operator: bool,
    /// An operator stopped the service.
    pub stopped_by_hand: bool,
    /// A gate was started early and has not requested the lease yet. The path unit restarts it if it stops.
    pub ordered: bool,
    /// An operator asked for this node since it last held.
    pub asked: bool,
    /// When it acquired the lease, until a gate has charge of it.
    pub untaken_since: Option<u64>,
    /// Until then no gate can be started here.
    pub gate_broken_until: u64,
    /// A predecessor has named this node, which confirms it now.
    pub named: bool,
    /// The node held the lease at its last input.
    pub held: bool,
    /// The node was eligible at the lease client's last input.
    pub could: bool,
    /// This voter's outstanding lease and its end in real time.
    pub owes: Option<((NodeId, Incarnation), u64)>,
    pub startup: Option<hotspare_core::startup::Startup>,
    /// This node's replica.
    pub replica: Replica,
    /// The view of the other replicas while this node is primary.
    pub writer: Writer,
    pub unit: ReplicaUnit,
    /// The longest lease that may have been granted, according to the register.
    pub disk_lease: Duration,
}

impl GroupState {
    fn new(units: &Units) -> GroupState {
        GroupState {
            disk: Disk::blank(),
            register: Register::default(),
            memory: None,
            page: None,
            shown: Vec::new(),
            claim: None,
            proof: None,
            take: false,
            prepared: false,
            left_prestart: false,
            voter: None,
            joining: None,
            membership: None,
            recorded_list: None,
            lease: None,
            shell: GateTracker::default(),
            manager: Manager::new(&units.graph),
            gate: None,
            populated: Vec::new(),
            address: false,
            incarnation_id: None,
            keeper_runs: false,
            begun: BTreeMap::new(),
            serial: 0,
            lease_wake: 0,
            voter_wake: 0,
            paused: false,
            pause: Pause::default(),
            backoff_until: 0,
            asked: false,
            named: false,
            held: false,
            could: false,
            idle_since: None,
            stopped_by_operator: false,
            started_by_operator: false,
            stopped_by_hand: false,
            ordered: false,
            untaken_since: None,
            gate_broken_until: 0,
            owes: None,
            startup: None,
            replica: Replica::default(),
            writer: Writer::default(),
            unit: ReplicaUnit::default(),
            disk_lease: Duration::ZERO,
        }
    }

    /// Publishes the lease state on the lease page.
    pub fn show(&mut self, lease_term: LeaseTerm) {
        let end = lease_term
            .sent
            .plus(Timetable::new(lease_term.lease).holder_validity());
        let goes_on = self
            .page
            .is_some_and(|page| page.value.incarnation == lease_term.value.incarnation);
        self.shown.retain(|known| goes_on && !end.both_past(*known));
        self.shown.push(end);
        self.page = Some(lease_term);
    }

    /// When the gate of this very lease term hung up.
    pub fn gate_gone(&self) -> Option<Timestamp> {
        let incarnation_id = self.page?.value.incarnation;
        let bound = |gone: &Incarnation| {
            *gone == incarnation_id || is_seeded(ModelFault::OldGateEndsNewTerm)
        };
        self.shell
            .gone
            .filter(|(gone, _)| bound(gone))
            .map(|(_, since)| since)
    }

    /// Returns whether any part of the primary role is active.
    pub fn acts(&self) -> bool {
        self.address || !self.populated.is_empty() || self.unit.writable.is_some()
    }

    pub fn standby_input(&self, units: &Units) -> Input {
        Input::Standby(self.manager.is_active(units.standby))
    }

    /// H0: returns whether the node is a standby or has a gate that is waiting or about to start.
    pub fn could_take_over(&self, units: &Units) -> bool {
        let waits = self.manager.state(units.gate) == State::Activating;
        let comes = self.ordered || (self.prepared && self.manager.has_job(units.primary));
        self.manager.is_active(units.standby) || waits || comes
    }

    pub fn phase(&self) -> Option<PhaseName> {
        self.lease.as_ref().map(|lease| lease.phase())
    }

    fn cut_power(&mut self, units: &Units) {
        (self.memory, self.page, self.proof, self.claim) = (None, None, None, None);
        (self.take, self.voter, self.lease, self.gate) = (false, None, None, None);
        (self.joining, self.membership) = (None, None);
        (self.prepared, self.ordered, self.left_prestart) = (false, false, false);
        (self.shell, self.manager) = (GateTracker::default(), Manager::new(&units.graph));
        self.populated.clear();
        self.shown.clear();
        (
            self.address,
            self.keeper_runs,
            self.asked,
            self.paused,
            self.stopped_by_operator,
        ) = (false, false, false, false, false);
        (
            self.backoff_until,
            self.untaken_since,
            self.gate_broken_until,
            self.idle_since,
        ) = (0, None, 0, None);
        (self.stopped_by_hand, self.writer) = (false, Writer::default());
        self.begun.clear();
        self.unit.restart();
    }

    /// The register as the disk has it; `Err`: this voter cannot start.
    pub fn open_disk(&mut self) -> Result<StoredRegister, InvalidRegister> {
        let kept = self.disk.read()?;
        self.register = kept.register;
        Ok(kept)
    }
}

/// One machine.
#[derive(Debug)]
pub struct Node {
    pub id: NodeId,
    pub candidate: bool,
    pub powered: bool,
    /// Until then (real time) nothing on this machine runs.
    pub asleep_until: u64,
    /// Until then (real time) the lease client is stopped.
    pub stopped_until: u64,
    pub boot: u64,
    /// Nothing can be written to /run: no proof, no claim.
    pub run_full: bool,
    /// Whether the uplink works.
    pub uplink: bool,
    /// Whether the groups have data in its configuration.
    pub data: bool,
    /// Its configuration has the other length of the lease.
    pub new_config: bool,
    /// The voter list in this node's configuration.
    pub voters: Vec<NodeId>,
    pub clock: Clock,
    pub parts: Vec<GroupState>,
}

impl Node {
    pub fn new(id: NodeId, candidate: bool, groups: usize, units: &Units, rng: &mut Rng) -> Node {
        Node {
            id,
            candidate,
            powered: false,
            asleep_until: 0,
            uplink: true,
            stopped_until: 0,
            boot: 0,
            run_full: false,
            data: false,
            new_config: false,
            voters: Vec::new(),
            clock: Clock::new(0, 0, rng),
            parts: (0..groups).map(|_| GroupState::new(units)).collect(),
        }
    }

    /// Everything volatile is gone at once.
    pub fn cut_power(&mut self, units: &Units) {
        self.powered = false;
        self.parts.iter_mut().for_each(|part| part.cut_power(units));
    }

    pub fn power_on(&mut self, now: u64, spread_ppm: u64, rng: &mut Rng) {
        assert!(!self.powered);
        self.powered = true;
        self.asleep_until = 0;
        self.stopped_until = 0;
        self.run_full = false;
        self.boot += 1;
        self.clock = Clock::new(now, spread_ppm, rng);
    }

    pub fn runs(&self, now: u64) -> bool {
        self.powered && now >= self.asleep_until
    }

    /// Returns the real time of the gate's next check. Like `bins/gate`, it checks once a second until the first
    /// deadline on the faster clock, and frequently after that.
    pub fn next_gate_poll(&self, group: usize, now: u64) -> u64 {
        let Some(page) = &self.parts[group].page else {
            return now;
        };
        let table = Timetable::new(page.lease);
        let stamp = self.clock.read(now);
        let begin = page.sent.plus(table.begin_stop());
        if stamp.any_past(begin) {
            return now + span(table.step()) / 10;
        }
        self.clock
            .true_time_of(stamp.wake_before(begin).min(stamp.boot + ms(1000)))
            .max(now + 1_000)
    }

    /// Whether the gate has to kill now: the page demands it, or the deadline has passed.
    pub fn gate_must_kill(&self, group: usize, now: u64) -> bool {
        let part = &self.parts[group];
        let (Some(gate), Some(page)) = (&part.gate, &part.page) else {
            return false;
        };
        let over = page.value.incarnation != gate.incarnation_id || !page.held;
        let late = self
            .clock
            .read(now)
            .any_past(page.sent.plus(Timetable::new(page.lease).kill()));
        over || (late && !crate::seeded::is_seeded(crate::seeded::ModelFault::GateIgnoresDeadline))
    }

    /// Whether this node believes at `now` that it may act.
    pub fn believes(&self, group: usize, now: u64) -> Option<Incarnation> {
        let page = self.parts[group]
            .page
            .as_ref()
            .filter(|page| self.powered && page.held)?;
        let end = page.sent.plus(Timetable::new(page.lease).holder_validity());
        (!self.clock.read(now).any_past(end)).then_some(page.value.incarnation)
    }

    /// Returns whether the last granted round has expired.
    pub fn past_belief(&self, group: usize, now: u64) -> bool {
        self.parts[group].page.as_ref().is_none_or(|page| {
            self.clock
                .read(now)
                .any_past(page.sent.plus(Timetable::new(page.lease).holder_validity()))
        })
    }

    /// Returns whether every deadline published in this term has passed.
    pub fn past_all_beliefs(&self, group: usize, now: u64) -> bool {
        let stamp = self.clock.read(now);
        self.parts[group]
            .shown
            .iter()
            .all(|end| stamp.any_past(*end))
    }

    pub fn serves(&self, group: usize, units: &Units) -> bool {
        let part = &self.parts[group];
        let active = |unit| part.manager.state(unit) == State::Active;
        part.gate.is_some() && part.address && active(units.primary) && active(units.service)
    }
}

/// Spans of the model, in nanoseconds of real time.
pub fn ms(n: u64) -> u64 {
    n * 1_000_000
}

/// A span as real time.
pub fn span(duration: Duration) -> u64 {
    hotspare_core::time::nanos(duration)
}
