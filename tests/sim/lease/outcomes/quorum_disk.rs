//! Runs each node's instance of a quorum disk's voter, on a device whose commands can be slow, fail or land late.
//!
//! The third machine of each group stands for the device. Its paths are the local sockets of the instances.

use super::network::{Body, Scope};
use super::resources::resource_set;
use super::world::{Event, LEASE, World};
use crate::cluster::{id, index};
use hotspare_core::GroupId;
use hotspare_core::quorum_disk::{DiskMessage, DiskRequest, DiskVoter, Sector, SectorWrite};
use hotspare_core::startup::{VoterSetup, VoterState};

/// The node that is the disk.
pub const DISK: usize = 2;
/// The time after an error until the device is opened again.
const REOPEN_INTERVAL: u64 = 250_000_000;

/// What is wrong with one node's path to the device.
#[derive(Clone, Copy, Debug)]
pub enum PathProblem {
    Slow,
    Unreliable,
    Down,
}

#[derive(Default)]
pub struct Device {
    sectors: [Option<Sector>; 2],
    /// For each node, a problem and its end.
    pub problems: [Option<(PathProblem, u64)>; 2],
}

/// The process `hotspare-quorum-disk@.service` of one node.
pub struct DiskProcess {
    pub process: u64,
    /// The start of the next cycle, or `u64::MAX` during one.
    pub wake: u64,
    voter: DiskVoter,
    /// The writes of this cycle that have not been issued.
    writes: Vec<SectorWrite>,
}

/// A command that reaches the device, or its result. `None` is an error.
#[derive(Debug)]
pub enum DiskStep {
    Read,
    ReadEnded(Option<Vec<Option<Sector>>>),
    Write(Box<SectorWrite>),
    /// A write that has been reported as failed.
    LateWrite(Box<SectorWrite>),
    WriteEnded(GroupId, Option<bool>),
}

impl World {
    pub fn is_disk(&self, machine: usize) -> bool {
        self.scenario.has_disk() && self.machines[machine].node == DISK
    }

    fn disk_process(&mut self, node: usize) -> &mut DiskProcess {
        self.machines[node]
            .live
            .disk_process
            .as_mut()
            .expect("it is running")
    }

    pub fn start_disk_process(&mut self, node: usize) {
        let host = &self.machines[node];
        if !self.scenario.has_disk()
            || node == DISK
            || !host.is_on()
            || host.live.disk_process.is_some()
        {
            return;
        }
        let groups = (0..2).filter(|group| host.config.resources(*group) != 0);
        let setups = groups.map(|group| {
            (
                GroupId(group as u64),
                VoterSetup {
                    me: id(DISK),
                    ..self.voter_setup(node)
                },
            )
        });
        let voter = DiskVoter::new(setups.collect::<Vec<_>>(), self.rng.bits());
        let process = self.unique();
        self.machines[node].live.disk_process = Some(DiskProcess {
            process,
            wake: self.now,
            voter,
            writes: Vec::new(),
        });
    }

    /// Returns whether both instances vote on `group`.
    pub fn disk_votes(&self, group: usize) -> bool {
        self.machines[..DISK].iter().all(|host| {
            let state = host
                .live
                .disk_process
                .as_ref()
                .and_then(|it| it.voter.state(GroupId(group as u64)));
            host.dead || matches!(state, Some((VoterState::Voting(_), _)))
        })
    }

    /// Passes a message from the node `from` to the instance that runs beside `machine`.
    pub fn submit_to_disk(&mut self, machine: usize, from: usize, body: &Body) {
        let from = id(from);
        let request = match *body {
            Body::Request(message, Scope { list, resources }) => DiskRequest::Client {
                from,
                list,
                resources: resource_set(resources),
                message,
            },
            Body::PeerVoter(message, list) => DiskRequest::Peer {
                from,
                list,
                message,
            },
            Body::Reply(_) | Body::Peer(_) => unreachable!("a disk has no lease client"),
        };
        let group = GroupId(self.machines[machine].group as u64);
        let node = self.machines[machine].node;
        let Some(instance) = &mut self.machines[node].live.disk_process else {
            return;
        };
        instance.voter.submit(group, request);
        if instance.wake != u64::MAX {
            instance.wake = self.now;
        }
    }

    pub fn start_disk_cycle(&mut self, node: usize) {
        let instance = self.disk_process(node);
        instance.wake = u64::MAX;
        instance.voter.start_read();
        let process = instance.process;
        self.schedule_disk(node, process, DiskStep::Read);
    }

    fn path_problem(&self, node: usize) -> Option<PathProblem> {
        self.device.problems[node]
            .filter(|(_, until)| self.now < *until)
            .map(|(problem, _)| problem)
    }

    fn schedule_disk(&mut self, node: usize, process: u64, step: DiskStep) {
        let is_slow = matches!(self.path_problem(node), Some(PathProblem::Slow))
            || (self.faults.is_some() && self.rng.one_in(64));
        let after = if is_slow {
            self.delay() / 2
        } else {
            self.rng.below(LEASE / 1000)
        };
        self.schedule(
            after,
            Event::Disk {
                node,
                process,
                step,
            },
        );
    }

    fn command_fails(&mut self, node: usize) -> bool {
        match self.path_problem(node) {
            _ if !self.machines[DISK].is_on() => true,
            Some(PathProblem::Down) => true,
            Some(PathProblem::Unreliable) => self.rng.one_in(3),
            Some(PathProblem::Slow) | None => self.faults.is_some() && self.rng.one_in(64),
        }
    }

    fn compare_and_write(&mut self, write: &SectorWrite) -> bool {
        let sector = &mut self.device.sectors[write.index];
        let is_equal = *sector == write.expected;
        if is_equal {
            *sector = Some(write.new.clone());
            self.stats.fsyncs += 1;
            self.machines[write.new.group.0 as usize * self.nodes + DISK].disk = write.new.stored;
        }
        is_equal
    }

    /// Advances a command. One that has been issued reaches the device even if its process has exited.
    pub fn disk_step(&mut self, node: usize, process: u64, step: DiskStep) {
        let is_running = self.machines[node]
            .live
            .disk_process
            .as_ref()
            .is_some_and(|it| it.process == process);
        self.log(|| format!("  disk of {node}: {step:?}"));
        match step {
            DiskStep::Read => {
                let sectors = (!self.command_fails(node)).then(|| self.device.sectors.to_vec());
                self.schedule_disk(node, process, DiskStep::ReadEnded(sectors));
            }
            DiskStep::Write(write) => {
                let group = write.new.group;
                let result = (!self.command_fails(node)).then(|| self.compare_and_write(&write));
                if result.is_none() && !self.rng.one_in(3) {
                    let after = if self.rng.one_in(2) { 0 } else { self.delay() };
                    self.schedule(
                        after,
                        Event::Disk {
                            node,
                            process,
                            step: DiskStep::LateWrite(write),
                        },
                    );
                }
                self.schedule_disk(node, process, DiskStep::WriteEnded(group, result));
            }
            DiskStep::LateWrite(write) => _ = self.compare_and_write(&write),
            _ if !is_running => {}
            DiskStep::ReadEnded(None) => self.fail_disk_cycle(node),
            DiskStep::ReadEnded(Some(sectors)) => {
                let now = self.machines[node].clock(self.now);
                let instance = self.disk_process(node);
                instance.writes = instance.voter.on_read(now, &sectors);
                self.continue_disk_cycle(node);
            }
            DiskStep::WriteEnded(group, result) => {
                self.disk_process(node)
                    .voter
                    .on_written(group, result == Some(true));
                if result.is_some() {
                    self.continue_disk_cycle(node)
                } else {
                    self.fail_disk_cycle(node)
                }
            }
        }
    }

    fn continue_disk_cycle(&mut self, node: usize) {
        let instance = self.disk_process(node);
        if !instance.writes.is_empty() {
            let step = DiskStep::Write(Box::new(instance.writes.remove(0)));
            let process = instance.process;
            return self.schedule_disk(node, process, step);
        }
        self.send_disk_messages(node);
        let host = &self.machines[node];
        let voter = &host
            .live
            .disk_process
            .as_ref()
            .expect("it is running")
            .voter;
        let wake = if voter.needs_read() {
            self.now
        } else {
            host.real_time(voter.wake_at(host.clock(self.now)))
        };
        self.disk_process(node).wake = wake;
    }

    fn fail_disk_cycle(&mut self, node: usize) {
        let DiskProcess { voter, writes, .. } = self.disk_process(node);
        writes
            .drain(..)
            .for_each(|write| voter.on_written(write.new.group, false));
        self.send_disk_messages(node);
        self.disk_process(node).voter.on_read_failed();
        self.disk_process(node).wake = self.now + REOPEN_INTERVAL;
    }

    fn send_disk_messages(&mut self, node: usize) {
        for (group, message) in self.disk_process(node).voter.take_messages() {
            let first = group.0 as usize * self.nodes;
            match message {
                DiskMessage::Reply { to, message } => {
                    self.send(first + DISK, to, Body::Reply(message))
                }
                DiskMessage::Reserved { .. } => {}
                DiskMessage::Peer { to, list, message } if index(to) == node => {
                    self.send(first + DISK, to, Body::PeerVoter(message, list));
                }
                // The local arbiter sends it as its own.
                DiskMessage::Peer { to, list, message } => {
                    if self.machines[first + node].live.arbiter.is_some() {
                        self.send(first + node, to, Body::PeerVoter(message, list));
                    }
                }
            }
        }
    }

    /// Checks that a healthy cluster keeps its primary through a partition or the loss of the disk, and fails over.
    pub fn exercise_disk(&mut self) {
        let Some(primary) = self.active().next() else {
            return;
        };
        let standby = 1 - primary;
        let span = LEASE * 8;
        match self.pick(3) {
            0 => self.isolate(primary, [u64::MAX; 2], span),
            1 => self.device.problems[primary] = Some((PathProblem::Down, self.now + span)),
            _ => self.device.problems = [Some((PathProblem::Down, self.now + span)); 2],
        }
        self.expect_to_stay(primary, span);
        self.settle();
        self.kill(primary);
        if self.stats.faults == 0 {
            // No node is backing off, and all have the short lease.
            self.run(LEASE * 3 / 2);
            assert!(
                self.active().eq([standby]),
                "fails_over: a failover through the disk is late"
            );
        }
        self.expect_primary();
        self.revive(primary);
        self.settle();
    }
}
