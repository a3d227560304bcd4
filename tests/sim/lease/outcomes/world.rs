//! The machines, their configuration and the event loop.

use super::Scenario;
use super::client::{Client, FenceStep};
use super::faults::FaultMix;
use super::network::{Network, Packet, Path};
use super::quorum_disk::{Device, DiskProcess, DiskStep};
use super::resources::{ALL_RESOURCES, ResourceBits};
use super::voter::Arbiter;
use crate::cluster::id;
use crate::run::Stats;
use hotspare_core::lease::{GateOutcome, Input, LeaseTerm, PinRecord};
use hotspare_core::message::Pause;
use hotspare_core::quorum_override::QuorumOverride;
use hotspare_core::resources::{Owner, Reservations, ResourceId};
use hotspare_core::rng::Rng;
use hotspare_core::startup::StoredRegister;
use hotspare_core::voter::VolatileState;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use hotspare_core::{Epoch, Incarnation, NodeId, NodeSet, Timestamp, Timetable, VoterList};
use std::collections::BTreeMap;
use std::time::Duration;

/// The lease duration in nanoseconds.
pub const LEASE: u64 = 1_200_000_000;
/// The longest lease that is ever configured.
pub const LEASE_MAX: u64 = 3 * LEASE;

/// One node's configuration. A node's name is its index.
#[derive(Clone, Debug, Default)]
pub struct Config {
    pub founders: usize,
    /// The number of candidates, which are the first nodes.
    pub candidates: usize,
    /// The resources of the second group. The first group has the others.
    pub regrouped: ResourceBits,
    /// The volume has been removed.
    pub lacks_volume: bool,
    pub generation: u32,
    pub change: Option<VoterChange>,
    pub forced: QuorumOverride,
    /// The data generation that `force --volume` or `--replica` discarded, and the node whose replica replaces it.
    pub abandoned: Option<(u64, usize)>,
    pub long_lease: bool,
}

impl Config {
    pub fn voters(&self) -> Vec<NodeId> {
        let votes = |node: &usize| {
            !self
                .forced
                .is_excluded(&node.to_string(), &self.forced.votes)
        };
        match &self.change {
            Some(change) => change.voters_at(change.stage),
            None => (0..self.founders).filter(votes).map(id).collect(),
        }
    }

    pub fn list(&self) -> VoterList {
        let again: Vec<_> = self
            .forced
            .votes
            .iter()
            .map(|name| id(name.parse().expect("an index")))
            .collect();
        let steady = || VoterList::of_generation(self.generation, &self.voters(), &again);
        self.change.clone().map_or_else(steady, VoterList::changing)
    }

    pub fn timetable(&self) -> Timetable {
        Timetable::new(Duration::from_nanos(if self.long_lease {
            LEASE_MAX
        } else {
            LEASE
        }))
    }
}

/// Everything that a machine loses with its power.
#[derive(Default)]
pub struct Volatile {
    /// Zero while the machine is off.
    pub boot: u64,
    pub booted_at: u64,
    /// The rate of its clocks, in thousandths.
    rate: u64,
    pub arbiter: Option<Arbiter>,
    /// The arbiter's state in /run, with the digest of its voter list.
    pub memory: Option<(u64, VolatileState)>,
    /// Only the machine of the first group has these.
    pub reservations: Reservations,
    /// Only the machine of the first group has this.
    pub disk_process: Option<DiskProcess>,
    pub client: Option<Client>,
    /// A pin file that a restarted lease client reads, although it is not durable.
    pub cached_pin: Option<PinRecord>,
    /// Until then no daemon runs, but the clocks do.
    pub frozen_until: u64,
    pub page: Option<LeaseTerm>,
    /// The lease term in which the group or the lock's job is running.
    pub running: Option<Incarnation>,
    /// The resources with which the group was last started.
    pub loaded: ResourceBits,
    /// The running group uses the volume.
    pub has_volume: bool,
    pub stopping: bool,
    pub proof: Option<(Incarnation, GateOutcome)>,
    /// The replicas that writes wait for.
    pub awaited: Option<NodeSet>,
}

#[derive(Default)]
pub struct Machine {
    /// The node whose key it has. This differs from its own index only for a clone and for the second group.
    pub node: usize,
    pub group: usize,
    pub config: Config,
    pub disk: StoredRegister,
    /// The stored reservations.
    pub owners: Vec<(ResourceId, Owner)>,
    /// Its replica unit cannot be promoted.
    pub unfit: bool,
    /// Its replica has been erased, and has not been synced since.
    pub is_blank: bool,
    /// Its replica has every acknowledged write.
    pub up_to_date: bool,
    /// One bit for each node whose acknowledged writes the replica has missed since it was last up to date.
    pub missed_writers: u64,
    pub pause: Pause,
    pub pin: PinRecord,
    /// It does not boot by itself.
    pub dead: bool,
    pub live: Volatile,
}

impl Machine {
    pub fn is_on(&self) -> bool {
        self.live.boot != 0
    }

    pub fn resync(&mut self) {
        self.up_to_date = true;
        self.missed_writers = 0;
    }

    pub fn clock(&self, now: u64) -> Timestamp {
        let shown = (now - self.live.booted_at) * self.live.rate / 1000;
        Timestamp {
            boot: shown,
            raw: shown,
        }
    }

    /// Returns the real time at which the clocks show `shown`.
    pub fn real_time(&self, shown: u64) -> u64 {
        self.live.booted_at + shown.saturating_mul(1000) / self.live.rate + 2
    }
}

pub enum Event {
    Heal(Path),
    /// Draws other blocked paths, unless that has happened since or the storm is over.
    Rotate {
        timer: u64,
    },
    Resend(Box<Packet>),
    Boot(usize),
    /// Boots a machine that does not boot by itself.
    Revive(usize),
    StartDaemons(usize),
    Takeover(usize),
    Contest,
    VotersLeave(usize),
    ProbeAddress,
    /// `record` is `None` if the write has failed.
    PinStored {
        machine: usize,
        process: u64,
        record: Option<PinRecord>,
    },
    Disk {
        node: usize,
        process: u64,
        step: DiskStep,
    },
    Claim(usize, Incarnation),
    Step(usize, Incarnation),
    Stopped(usize, Incarnation, GateOutcome),
    Fence {
        by: usize,
        process: u64,
        step: FenceStep,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Event,
    Client(usize),
    Arbiter(usize),
    Gate(usize),
    Disk(usize),
}

pub struct World {
    pub scenario: Scenario,
    pub rng: Rng,
    pub now: u64,
    pub machines: Vec<Machine>,
    pub nodes: usize,
    /// The highest number of candidates in any configuration.
    pub candidates: usize,
    pub is_lock: bool,
    pub has_data: bool,
    /// A replica unit holds the data, instead of a volume.
    pub has_replica_unit: bool,
    pub has_fences: bool,
    /// The gate freezes the group when the quorum is lost.
    pub suspends: bool,
    pub network: Network,
    pub device: Device,
    /// `None` while nothing new goes wrong.
    pub faults: Option<FaultMix>,
    /// For each group.
    pub last_epoch: [Epoch; 2],
    /// A running lease term that an operator has wrongly declared dead. Its writes are given up.
    pub written_off: Option<Incarnation>,
    /// Until then, an address pair's probes do not reach the other node.
    pub split_until: u64,
    pub stats: Stats,
    pub trace: Option<Vec<String>>,
    events: BTreeMap<(u64, u64), Event>,
    serial: u64,
}

impl World {
    pub fn new(scenario: Scenario, seed: u64, trace: bool) -> World {
        let mut rng = Rng::new(seed);
        let (founders, successors): (usize, &[usize]) = match (scenario, rng.below(6)) {
            (Scenario::FiveVoters, _) | (Scenario::Pin, 0) => (5, &[]),
            (Scenario::FencePair | Scenario::ManualPair | Scenario::AddressPair, _) => (2, &[]),
            (Scenario::Force, 0) => (7, &[]),
            (Scenario::VoterChange, 0) => (3, &[0, 1, 2, 3, 4]),
            (Scenario::VoterChange, 1) => (5, &[0, 1, 4]),
            (Scenario::VoterChange, 2) => (3, &[1, 2, 3]),
            (Scenario::VoterChange, _) => (3, &[0, 1, 3]),
            _ => (3, &[]),
        };
        let old: Vec<_> = (0..founders).map(id).collect();
        let new: Vec<_> = successors.iter().copied().map(id).collect();
        let change = VoterChange::new(&old, &new, 1, ChangeStage::Prepare);
        let size = successors
            .last()
            .map_or(founders, |last| founders.max(last + 1));
        let is_plain = matches!(
            scenario,
            Scenario::ThreeVoters | Scenario::FiveVoters | Scenario::VoterChange | Scenario::Pin
        );
        let is_lock = scenario == Scenario::Lock || (scenario == Scenario::Force && rng.one_in(2));
        let groups = if scenario.has_two_groups() { 2 } else { 1 };
        let has_data =
            !is_lock && groups == 1 && rng.one_in(2) && scenario != Scenario::AddressPair
                || scenario == Scenario::VolumeRemoval;
        let candidates = 2 + usize::from(
            (is_plain || matches!(scenario, Scenario::Regrouping | Scenario::VolumeRemoval))
                && rng.one_in(3),
        );
        let regrouped = if groups == 2 {
            rng.below(ALL_RESOURCES)
        } else {
            0
        };
        let config = Config {
            founders,
            candidates,
            regrouped,
            change,
            ..Config::default()
        };
        let machine = |index| Machine {
            node: index % size,
            group: index / size,
            config: config.clone(),
            up_to_date: index == 0,
            ..Machine::default()
        };
        World {
            scenario,
            now: 0,
            machines: (0..size * groups).map(machine).collect(),
            nodes: size,
            candidates: if scenario == Scenario::CandidateChange {
                3
            } else {
                candidates
            },
            is_lock,
            has_data,
            has_replica_unit: has_data && scenario == Scenario::Force && rng.one_in(2),
            has_fences: scenario == Scenario::FencePair || (is_plain && rng.one_in(5)),
            suspends: seed % 2 == 1,
            network: Network::default(),
            device: Device::default(),
            faults: None,
            last_epoch: [Epoch(0); 2],
            written_off: None,
            split_until: 0,
            stats: Stats::default(),
            trace: trace.then(Vec::new),
            events: BTreeMap::new(),
            serial: 0,
            rng,
        }
    }

    pub fn log(&mut self, text: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>10.3} ms  {}", self.now as f64 / 1e6, text()));
        }
    }

    pub fn pick(&mut self, count: usize) -> usize {
        usize::try_from(self.rng.below(count as u64)).expect("small")
    }

    /// Returns a number that has not been used before.
    pub fn unique(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub fn schedule(&mut self, after: u64, event: Event) {
        let order = self.unique();
        self.events.insert((self.now + after, order), event);
    }

    pub fn boot(&mut self, machine: usize) {
        if self.machines[machine].is_on() || self.machines[machine].dead {
            return;
        }
        self.log(|| format!("machine {machine} boots"));
        let rate = [953, 1000, 1047][self.pick(3)];
        let boot = self.unique();
        for part in self.host(machine) {
            self.machines[part].live = Volatile {
                boot,
                booted_at: self.now,
                rate,
                ..Volatile::default()
            };
        }
        self.start_daemons(machine);
    }

    pub fn power_off(&mut self, machine: usize) {
        self.log(|| format!("machine {machine} loses power"));
        self.stats.crashes += 1;
        self.host(machine)
            .for_each(|part| self.machines[part].live = Volatile::default());
        let after = self.delay();
        self.schedule(after, Event::Boot(machine));
    }

    /// Restarts both daemons with the machine's configuration.
    pub fn reload(&mut self, machine: usize) {
        let config = self.machines[machine].config.clone();
        self.log(|| format!("machine {machine} applies {config:?}"));
        for part in self.host(machine) {
            self.machines[part].config = config.clone();
            self.machines[part].live.arbiter = None;
            self.machines[part].live.client = None;
            self.machines[part].live.disk_process = None;
        }
        self.start_daemons(machine);
    }

    fn start_daemons(&mut self, machine: usize) {
        if self.is_disk(machine) {
            return;
        }
        self.start_disk_process(self.machines[machine].node);
        for part in self.host(machine) {
            let Machine { config, group, .. } = &self.machines[part];
            if self.machines[part].is_on() && config.resources(*group) != 0 {
                self.start_arbiter(part);
                self.start_client(part);
            }
        }
    }

    /// Lets `span` pass, and checks the outcomes after every step.
    pub fn run(&mut self, span: u64) {
        let end = self.now + span;
        loop {
            while self.deliver_next() {
                self.check_step();
            }
            let (due, timer) = self.next_timer();
            self.now = self.now.max(due.min(end));
            match timer {
                _ if due > end => return,
                Timer::Event => {
                    let (_, event) = self.events.pop_first().expect("it is due");
                    self.apply(event);
                }
                Timer::Client(machine) => self.input(machine, Input::Tick),
                Timer::Arbiter(machine) => self.tick_arbiter(machine),
                Timer::Disk(node) => self.start_disk_cycle(node),
                Timer::Gate(machine) => self.stop(machine, GateOutcome::Expired),
            }
            self.check_step();
        }
    }

    fn next_timer(&self) -> (u64, Timer) {
        let mut next = (
            self.events
                .first_key_value()
                .map_or(u64::MAX, |(key, _)| key.0),
            Timer::Event,
        );
        for (index, machine) in self.machines.iter().enumerate() {
            let live = &machine.live;
            if let Some(client) = &live.client {
                next = next.min((client.wake.max(live.frozen_until), Timer::Client(index)));
            }
            if let Some(arbiter) = &live.arbiter {
                next = next.min((arbiter.wake.max(live.frozen_until), Timer::Arbiter(index)));
            }
            if let Some(instance) = &live.disk_process {
                next = next.min((instance.wake.max(live.frozen_until), Timer::Disk(index)));
            }
            if let Some(page) = live
                .page
                .as_ref()
                .filter(|_| live.running.is_some() && !live.stopping)
            {
                let kill = page.kill_at();
                next = next.min((machine.real_time(kill.boot), Timer::Gate(index)));
            }
        }
        next
    }

    /// Returns how much longer the machine that handles `event` is frozen.
    fn frozen_for(&self, event: &Event) -> Option<u64> {
        let machine = match event {
            Event::Claim(machine, _)
            | Event::Stopped(machine, ..)
            | Event::PinStored { machine, .. } => *machine,
            Event::Disk {
                node,
                step: DiskStep::ReadEnded(_) | DiskStep::WriteEnded(..),
                ..
            } => *node,
            // A process can also be frozen between its decision and its write.
            Event::Disk {
                node,
                step: DiskStep::Write(_),
                ..
            } => *node,
            _ => return None,
        };
        self.machines[machine]
            .live
            .frozen_until
            .checked_sub(self.now)
            .filter(|left| *left > 0)
    }

    fn apply(&mut self, event: Event) {
        if let Some(left) = self.frozen_for(&event) {
            return self.schedule(left, event);
        }
        match event {
            Event::Heal(path) => self.network.heal(path),
            Event::Rotate { timer } => self.rotate(timer),
            Event::Resend(packet) => self.network.in_flight.push(*packet),
            Event::Boot(machine) => self.boot(machine),
            Event::Revive(machine) => self.revive(machine),
            Event::ProbeAddress => self.probe_address(),
            Event::VotersLeave(primary) => self.announce_shutdown(primary),
            Event::Contest => self.contest(),
            Event::Takeover(machine) => self.take_over_if_off(machine),
            Event::PinStored {
                machine,
                process,
                record,
            } => self.pin_stored(machine, process, record),
            Event::Disk {
                node,
                process,
                step,
            } => self.disk_step(node, process, step),
            Event::StartDaemons(machine) => self.start_daemons(machine),
            Event::Claim(machine, term) => self.claim(machine, term),
            Event::Step(machine, term) => self.step(machine, term),
            Event::Stopped(machine, term, how) => self.stopped(machine, term, how),
            Event::Fence { by, process, step } => self.fence(by, process, step),
        }
    }
}
