//! Executes the commands of a machine's voter.

use super::Scenario;
use super::network::{Body, Scope};
use super::world::{LEASE_MAX, World};
use crate::cluster::id;
use hotspare_core::joining::{JoinCommand, JoinStage, VoterJoin};
use hotspare_core::machines::Standing;
use hotspare_core::membership::{Membership, MembershipCommand};
use hotspare_core::message::{FromVoter, Refusal, ToVoter, VoterMessage};
use hotspare_core::startup::{Started, Startup, VoterSetup, VoterState};
use hotspare_core::voter::{Register, VoterCommand};
use hotspare_core::{Ballot, NodeId, Timestamp};
use std::time::Duration;

pub struct Arbiter {
    pub process: u64,
    pub wake: u64,
    pub state: VoterState,
    membership: Membership,
    startup: Startup,
    /// The digest of the configured voter list.
    scope: u64,
}

impl World {
    fn arbiter(&mut self, machine: usize) -> &mut Arbiter {
        self.machines[machine]
            .live
            .arbiter
            .as_mut()
            .expect("it is running")
    }

    pub fn voter_setup(&self, index: usize) -> VoterSetup {
        let machine = &self.machines[index];
        let config = &machine.config;
        VoterSetup {
            me: id(machine.node),
            candidates: (0..config.candidates).map(id).collect(),
            timetable: config.timetable(),
            lease_max: Duration::from_nanos(LEASE_MAX),
            voters: config.voters(),
            list: config.list(),
            fence_pair: matches!(self.scenario, Scenario::FencePair | Scenario::ManualPair),
            has_data: self.has_data,
            era: config.forced.count,
            declared_lost: config.forced.lost.contains(&machine.node.to_string()),
            list_confirmed: self.scenario == Scenario::GroupAddedAgain,
            boot: machine.live.boot,
            booted: Timestamp::default(),
        }
    }

    pub fn start_arbiter(&mut self, index: usize) {
        let process = self.unique();
        let machine = &self.machines[index];
        let config = &machine.config;
        let me = id(machine.node);
        if machine.live.arbiter.is_some()
            || config
                .change
                .as_ref()
                .is_some_and(|change| !change.involves(me))
        {
            return;
        }
        let setup = self.voter_setup(index);
        let machine = &mut self.machines[index];
        let scope = setup.list.digest();
        let memory = machine
            .live
            .memory
            .filter(|(saved, _)| *saved == scope)
            .map(|(_, memory)| memory);
        let Started {
            state,
            membership,
            write,
            startup,
        } = setup.start(
            machine.clock(self.now),
            machine.disk,
            memory,
            self.rng.bits(),
        );
        if let VoterState::Voting(voter) = &state {
            machine.live.memory = Some((scope, *voter.memory()));
        }
        machine.disk = write.unwrap_or(machine.disk);
        machine.live.arbiter = Some(Arbiter {
            process,
            wake: self.now,
            state,
            membership,
            startup,
            scope,
        });
        if self.scenario.has_two_groups() {
            self.restore_reservations(self.machines[index].node);
        }
    }

    pub fn tick_arbiter(&mut self, machine: usize) {
        let now = self.machines[machine].clock(self.now);
        let boot = self.machines[machine].live.boot;
        let arbiter = self.arbiter(machine);
        match &mut arbiter.state {
            VoterState::Voting(voter) => {
                let commands = voter.tick(now);
                let steps = arbiter.membership.tick(now, voter, boot);
                self.execute_votes(machine, commands);
                steps
                    .into_iter()
                    .for_each(|step| self.execute_change(machine, step));
            }
            VoterState::Joining(join) => join
                .tick(now)
                .into_iter()
                .for_each(|step| self.execute_join(machine, step)),
            VoterState::Refused => {}
        }
        let arbiter = self.arbiter(machine);
        let wake = match &arbiter.state {
            VoterState::Voting(voter) => voter
                .wake_at(now)
                .into_iter()
                .chain(arbiter.membership.wake_at())
                .min(),
            VoterState::Joining(join) => Some(join.wake_at()),
            VoterState::Refused => None,
        };
        self.arbiter(machine).wake = self.machines[machine]
            .real_time(wake.unwrap_or(u64::MAX))
            .max(self.now + 1000);
    }

    /// Ends the double vote if a peer that was declared off sends in the same boot.
    pub fn note_sender(&mut self, machine: usize, from: NodeId, boot: u64) {
        if let VoterState::Voting(voter) = &mut self.arbiter(machine).state
            && voter.note_sender(from, boot)
        {
            let command = VoterCommand::Remember(*voter.memory());
            self.execute_votes(machine, vec![command]);
        }
    }

    pub fn on_request(
        &mut self,
        machine: usize,
        from: NodeId,
        standing: Standing,
        message: ToVoter,
        scope: Scope,
    ) {
        let now = self.machines[machine].clock(self.now);
        let arbiter = self.arbiter(machine);
        if arbiter.membership.defers(&message) {
            return;
        }
        if !arbiter.membership.admits_client(now, Some(scope.list)) {
            let ballot = Ballot::default();
            let refusal = FromVoter::Refused {
                ballot,
                promised: ballot,
                why: Refusal::OtherVoters,
                live: None,
            };
            self.send(machine, from, Body::Reply(refusal));
        } else if let Some(refusal) = self.reserve(machine, scope.resources, &message) {
            self.send(machine, from, Body::Reply(refusal));
        } else if let VoterState::Voting(voter) = &mut self.arbiter(machine).state {
            let commands = voter.handle_from(now, from, standing, message);
            self.execute_votes(machine, commands);
            self.tick_arbiter(machine);
        }
    }

    pub fn on_peer_voter(
        &mut self,
        machine: usize,
        from: NodeId,
        message: &VoterMessage,
        list: u64,
    ) {
        let now = self.machines[machine].clock(self.now);
        let arbiter = self.arbiter(machine);
        if !arbiter.membership.admits_peer(Some(list), message) {
            return;
        }
        let known = match (*message, &mut arbiter.state) {
            (_, VoterState::Refused) => return,
            (
                VoterMessage::Recalled {
                    round,
                    stage,
                    register,
                    boot,
                },
                VoterState::Joining(join),
            ) => {
                let step = join.on_recalled(from, round, stage, register, boot);
                return step
                    .into_iter()
                    .for_each(|step| self.execute_join(machine, step));
            }
            (VoterMessage::Recalled { .. }, VoterState::Voting(voter)) => {
                let step = arbiter.membership.on_recalled(now, from, message, voter);
                return step
                    .into_iter()
                    .for_each(|step| self.execute_change(machine, step));
            }
            (VoterMessage::Recall { .. }, VoterState::Joining(join)) => join.known(),
            (VoterMessage::Recall { boot, .. }, VoterState::Voting(voter)) => {
                let register = *voter.register();
                let commands = voter.peer_returned(boot);
                self.execute_votes(machine, commands);
                (JoinStage::Joined, register)
            }
        };
        let answer = VoterJoin::answer(known, self.machines[machine].live.boot, message)
            .expect("it is a query");
        self.send_to_voter(machine, from, answer);
    }

    fn send_to_voter(&mut self, machine: usize, to: NodeId, message: VoterMessage) {
        let list = self.arbiter(machine).membership.digest();
        self.send(machine, to, Body::PeerVoter(message, list));
    }

    fn execute_votes(&mut self, machine: usize, commands: Vec<VoterCommand>) {
        for command in commands {
            match command {
                VoterCommand::Persist(register) => self.persist(machine, register),
                VoterCommand::Remember(memory) => {
                    self.machines[machine].live.memory = Some((self.arbiter(machine).scope, memory))
                }
                VoterCommand::Reply { to, message } => self.send(machine, to, Body::Reply(message)),
            }
        }
    }

    fn execute_change(&mut self, machine: usize, command: MembershipCommand) {
        match command {
            MembershipCommand::Send { to, message } => self.send_to_voter(machine, to, message),
            MembershipCommand::Persist(register) => self.persist(machine, register),
        }
    }

    fn execute_join(&mut self, index: usize, command: JoinCommand) {
        let (stage, register) = match command {
            JoinCommand::Send { to, message } => return self.send_to_voter(index, to, message),
            JoinCommand::Persist(stage, register) => (stage, register),
        };
        self.log(|| format!("machine {index} is {stage:?} with {register:?}"));
        let machine = &mut self.machines[index];
        let arbiter = machine.live.arbiter.as_mut().expect("it is running");
        machine.disk = arbiter
            .startup
            .progress(stage, register, arbiter.membership.digest());
        if let (JoinStage::Joined, VoterState::Joining(join)) = (stage, &arbiter.state) {
            let voter = arbiter.startup.joined(join, register);
            machine.live.memory = Some((arbiter.scope, *voter.memory()));
            arbiter.state = VoterState::Voting(Box::new(voter));
        }
    }

    /// Writes the register. It keeps the longest lease ever configured, which only lengthens a quarantine.
    fn persist(&mut self, machine: usize, register: Register) {
        self.stats.fsyncs += 1;
        self.machines[machine].disk.voters = Some(self.arbiter(machine).membership.digest());
        self.machines[machine].disk.register = register;
    }
}
