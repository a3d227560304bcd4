//! Executes the commands of a machine's lease client, with a minimal gate, volume and fence device.

use super::Scenario;
use super::network::{Body, Scope};
use super::resources::ResourceBits;
use super::world::{Event, LEASE, World};
use crate::cluster::{id, index};
use crate::seeded::{ModelFault, is_seeded};
use hotspare_core::lease::{
    Command, FenceConfig, GateOutcome, GuardEvidence, Input, Lease, LeaseConfig, PhaseName,
    ReplicaState, Request,
};
use hotspare_core::message::FenceProof;
use hotspare_core::{Epoch, Incarnation, NodeSet, Timestamp, Timetable};
use std::time::Duration;

pub struct Client {
    pub process: u64,
    pub wake: u64,
    pub lease: Lease,
    list: u64,
    /// The last reported state of the replica unit.
    replica: Option<ReplicaState>,
    /// The resources to which the running group is being extended, and when its requests began to cover them.
    extension: Option<(ResourceBits, Timestamp)>,
}

#[derive(Clone, Copy)]
pub enum FenceStep {
    PowersOff(FenceProof),
    Reports { target: FenceProof, proven: bool },
}

impl World {
    fn lease_config(&self, machine: usize) -> LeaseConfig {
        let node = self.machines[machine].node;
        let config = &self.machines[machine].config;
        let lease = config.timetable().lease;
        let votes = self.scenario == Scenario::FencePair;
        let is_initial = node == config.abandoned.map_or(0, |(_, to)| to) && !self.has_replica_unit;
        let has_volume = self.machines[machine].has_volume();
        let is_blank = self.machines[machine].is_blank;
        let forgotten = self.machines[machine].disk.register.accepted;
        let forgotten =
            forgotten.filter(|_| !has_volume && is_seeded(ModelFault::SetEndsWithVolume));
        LeaseConfig {
            me: id(node),
            candidates: (0..config.candidates).map(id).collect(),
            voters: config.voters(),
            timetable: config.timetable(),
            boot_grace: Duration::from_nanos(LEASE),
            hold_down: Duration::from_nanos(LEASE),
            uplink_lag: lease / 4,
            failback: false,
            automatic: !self.is_lock,
            prepares: false,
            epoch_floor: Epoch(u64::from(config.forced.count) << 32),
            moves_per_hour: 0,
            data: (self.has_data && has_volume).then_some(ReplicaState {
                is_initial: is_initial && !is_blank,
                promotable: !self.has_replica_unit && !is_blank,
            }),
            abandoned: config
                .abandoned
                .map(|(generation, to)| (generation, to == node))
                .or(forgotten.map(|(_, it)| (it.copies.generation, true))),
            fence: self.has_fences.then(|| FenceConfig {
                silence: if votes {
                    hotspare_core::Timetable::new(lease).pair_silence()
                } else {
                    lease / 2
                },
                delay: lease * u32::try_from(node).expect("small") / 8,
                votes,
                devices: NodeSet::from_nodes(
                    (0..self.candidates).filter(|other| *other != node).map(id),
                )
                .expect("few"),
            }),
        }
    }

    pub fn start_client(&mut self, index: usize) {
        let machine = &self.machines[index];
        if machine.node >= machine.config.candidates || machine.live.client.is_some() {
            return;
        }
        let process = self.unique();
        let config = self.lease_config(index);
        let machine = &mut self.machines[index];
        let now = machine.clock(self.now);
        let lease = Lease::new(config, now, machine.live.boot, self.rng.bits())
            .with_pause(machine.pause)
            .with_suspension(self.suspends)
            .with_manual_failover(matches!(
                self.scenario,
                Scenario::ManualPair | Scenario::AddressPair
            ))
            .with_address_failover(self.scenario == Scenario::AddressPair)
            .with_pin(machine.live.cached_pin.unwrap_or(machine.pin), false);
        let live = &mut machine.live;
        let claimed = live.running.is_some() && !self.is_lock;
        let mut lease = match live.page {
            Some(page) if is_seeded(ModelFault::ReloadReleasesLock) => {
                lease.readopt(page, !claimed)
            }
            page => lease.resume(
                page,
                GuardEvidence {
                    claimed,
                    proof: live.proof,
                },
            ),
        };
        let configured = machine.config.resources(machine.group);
        let mut extension = None;
        if claimed && live.loaded != configured {
            let only_adds = live.loaded & !configured == 0;
            if process.is_multiple_of(2) {
                lease.end_regrouped_term();
            } else if !only_adds {
                // A step stops them first.
            } else if is_seeded(ModelFault::ExtendsBeforeGrant) {
                live.loaded = configured;
            } else {
                extension = Some((configured, now));
            }
        }
        live.client = Some(Client {
            process,
            wake: self.now,
            lease,
            list: machine.config.list().digest(),
            replica: None,
            extension,
        });
        let is_idle = live.running.is_none();
        let unclaimed = live.page.filter(|_| is_idle && self.is_lock);
        self.begin_step(index);
        self.input(index, Input::Standby(is_idle && !self.is_lock));
        if let Some(page) = unclaimed {
            self.input(
                index,
                Input::StopProof {
                    incarnation: page.value.incarnation,
                    how: GateOutcome::Died,
                },
            );
        }
    }

    pub fn input(&mut self, index: usize, input: Input) {
        let machine = &mut self.machines[index];
        let now = machine.clock(self.now);
        let Some(client) = &mut machine.live.client else {
            return;
        };
        let commands = client.lease.handle(now, input);
        let Client { list, process, .. } = *client;
        client.extension = client.extension.filter(|_| machine.live.running.is_some());
        let extension = client.extension;
        let wake = client.lease.wake_at();
        let awaited = client.lease.ack_set();
        let is_loaded =
            machine.live.running.is_some() || client.lease.phase() == PhaseName::HandingOver;
        let resources =
            if is_loaded && !(extension.is_none() && is_seeded(ModelFault::ReleasesBeforeStop)) {
                extension.map_or(machine.live.loaded, |(resources, _)| resources)
            } else {
                machine.config.resources(machine.group)
            };
        machine.live.awaited = awaited.or(machine.live.awaited);
        machine.live.client.as_mut().expect("it is running").wake = machine.real_time(wake);
        for command in commands {
            match command {
                Command::ToVoter { to, message } => {
                    self.send(index, to, Body::Request(message, Scope { list, resources }))
                }
                Command::ToPeer { to, message } => self.send(index, to, Body::Peer(message)),
                Command::Publish(term) => {
                    self.check_resumption(index, term);
                    self.machines[index].live.page = Some(term);
                    if !term.held {
                        self.stop(index, GateOutcome::Expired);
                    } else if let Some((resources, _)) =
                        extension.filter(|(_, since)| term.sent.both_past(*since))
                    {
                        self.machines[index].live.loaded = resources;
                    }
                }
                Command::StartPrimary => {
                    let term = self.machines[index]
                        .live
                        .page
                        .expect("it was published")
                        .value;
                    self.machines[index].live.awaited = awaited;
                    self.check_promotion(index, term.epoch);
                    let after = if self.rng.one_in(4) { self.delay() } else { 0 };
                    self.schedule(after, Event::Claim(index, term.incarnation));
                }
                Command::StartStandby => self.stop(index, GateOutcome::Stopped),
                Command::Fence(target) => {
                    let fails = self.faults.is_some() && self.rng.one_in(4);
                    let step = if fails {
                        FenceStep::Reports {
                            target,
                            proven: false,
                        }
                    } else {
                        FenceStep::PowersOff(target)
                    };
                    let after = self.delay() / 4;
                    self.schedule(
                        after,
                        Event::Fence {
                            by: index,
                            process,
                            step,
                        },
                    );
                }
                Command::PersistPause(pause) => self.machines[index].pause = pause,
                Command::PersistPin(record) => self.store_pin(index, process, record),
                Command::Journal(event) => self.log(|| format!("machine {index}: {event:?}")),
                _ => {}
            }
        }
        if self.has_replica_unit {
            self.poll_replica_unit(index);
        }
    }

    /// Reports the state of a replica unit. Unlike a volume, it has no generation of its own, so the recorded one
    /// decides whether it may start a new one.
    fn poll_replica_unit(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(client) = &mut machine.live.client else {
            return;
        };
        let is_initial = match client.lease.status().data.and_then(|data| data.copies) {
            Some(recorded) => machine.config.abandoned == Some((recorded.generation, machine.node)),
            None => machine.node == 0 && self.last_epoch[0] == Epoch(0),
        };
        let state = ReplicaState {
            is_initial,
            promotable: !machine.unfit,
        };
        if client.replica.replace(state) != Some(state) {
            self.input(index, Input::Data(state));
        }
    }

    /// Requests a switchover to `machine`, or starts a job there that waits for the lock.
    pub fn request(&mut self, machine: usize) {
        self.log(|| format!("machine {machine} is requested"));
        let request = Request {
            id: self.unique(),
            to: None,
            ask: !self.is_lock,
        };
        if self.is_lock {
            self.input(machine, Input::GateWaiting(true));
        }
        self.input(machine, Input::Request(request));
    }

    pub fn claim(&mut self, index: usize, term: Incarnation) {
        let now = self.machines[index].clock(self.now);
        let resources = self.machines[index]
            .config
            .resources(self.machines[index].group);
        let has_volume = self.machines[index].has_volume();
        let live = &mut self.machines[index].live;
        let Some(page) = live
            .page
            .filter(|page| page.held && page.value.incarnation == term)
        else {
            return;
        };
        if live.client.is_none()
            || now.any_past(page.sent.plus(Timetable::new(page.lease).begin_stop()))
        {
            return self.schedule(LEASE / 12, Event::Claim(index, term));
        }
        live.running = Some(term);
        live.loaded = resources;
        live.has_volume = has_volume;
        for input in [
            Input::Standby(false),
            Input::Claimed(term),
            Input::RoleUp(term),
            Input::Suspendable(true),
        ] {
            self.input(index, input);
        }
        if self.is_lock {
            let after = self.rng.below(2 * LEASE);
            self.schedule(after, Event::Stopped(index, term, GateOutcome::Stopped));
        }
    }

    pub fn stop(&mut self, machine: usize, how: GateOutcome) {
        let live = &mut self.machines[machine].live;
        let Some(term) = live.running.filter(|_| !live.stopping) else {
            return;
        };
        live.stopping = true;
        let after = if how == GateOutcome::Stopped {
            self.delay()
        } else {
            self.rng.below(LEASE / 12)
        };
        self.schedule(after, Event::Stopped(machine, term, how));
    }

    pub fn stopped(&mut self, machine: usize, incarnation: Incarnation, how: GateOutcome) {
        let live = &mut self.machines[machine].live;
        if live.running.take_if(|term| *term == incarnation).is_some() {
            live.proof = Some((incarnation, how));
            live.stopping = false;
            self.input(machine, Input::StopProof { incarnation, how });
            self.input(machine, Input::Standby(!self.is_lock));
            if self.machines[machine].live.has_volume != self.machines[machine].has_volume() {
                self.restart_client(machine);
            }
        }
    }

    pub fn fence(&mut self, by: usize, process: u64, step: FenceStep) {
        match step {
            FenceStep::PowersOff(target) => {
                self.stats.fence_actions += 1;
                self.power_off(index(target.node));
                let after = self.delay() / 4;
                self.schedule(
                    after,
                    Event::Fence {
                        by,
                        process,
                        step: FenceStep::Reports {
                            target,
                            proven: true,
                        },
                    },
                );
            }
            FenceStep::Reports { target, proven } => {
                if self.machines[by]
                    .live
                    .client
                    .as_ref()
                    .is_some_and(|client| client.process == process)
                {
                    self.input(by, Input::FenceEnded { target, proven });
                }
            }
        }
    }

    /// Makes the primary resync the running replicas, except `dropped`, and request them as the in-sync set.
    pub fn replicate(&mut self, dropped: Option<usize>) {
        let Some(primary) = self
            .active()
            .find(|machine| self.machines[*machine].live.running.is_some())
        else {
            return;
        };
        if !self.machines[primary].has_volume()
            || self.machines[primary]
                .live
                .client
                .as_ref()
                .is_none_or(|client| client.lease.copies().is_none())
        {
            return;
        }
        let is_kept = |node: &usize| {
            *node == primary || (self.machines[*node].replicates() && Some(*node) != dropped)
        };
        let set: Vec<usize> = (0..self.machines[primary].config.candidates)
            .filter(is_kept)
            .collect();
        self.log(|| format!("machine {primary} wants {set:?} in sync"));
        self.stats.sets += 1;
        set.iter().for_each(|node| self.sync_replica(*node));
        self.input(
            primary,
            Input::InSync(NodeSet::from_nodes(set.into_iter().map(id)).expect("few")),
        );
    }
}
