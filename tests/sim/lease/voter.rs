//! Models `bins/arbiter`: the register on disk, the state in /run, and joining.

use crate::cluster::{World, id};
use crate::node::Disk;
use crate::seeded::{ModelFault, is_seeded};
use hotspare_core::joining::{JoinCommand, JoinStage, VoterJoin};
use hotspare_core::membership::Membership;
use hotspare_core::message::{FromVoter, ToVoter, VoterMessage};
use hotspare_core::startup::{Started, VoterSetup, VoterState};
use hotspare_core::voter::{Register, VolatileState, VoterCommand};
use hotspare_core::{Ballot, LeaseRecord, NodeId, Timestamp, Timetable};
use hotspare_wire::FrameBody;
use hotspare_wire::register::{SLOT, StoredRegister};

impl World {
    pub fn voter(&mut self, node: usize, group: usize, message: Option<(NodeId, ToVoter)>) {
        let now = self.now;
        if !self.nodes[node].runs(now) {
            return;
        }
        self.step_membership(node, group, None);
        let stamp = self.nodes[node].clock.read(now);
        let part = &mut self.nodes[node].parts[group];
        if let Some(joining) = &mut part.joining {
            let commands = if message.is_none() {
                joining.tick(stamp)
            } else {
                Vec::new()
            };
            let wake = joining.wake_at();
            let when = self.nodes[node]
                .clock
                .true_time_of(wake.max(stamp.boot + 1_000));
            self.wake_voter_at(node, group, when);
            return self.join(node, group, commands);
        }
        let Some(voter) = &mut part.voter else { return };
        let before = part.memory.and_then(|memory| memory.released);
        let commands = match message {
            Some((from, message)) => voter.handle(stamp, from, message),
            None => voter.tick(stamp),
        };
        let change = part.membership.as_ref().and_then(Membership::wake_at);
        if let Some(wake) = voter.wake_at(stamp).into_iter().chain(change).min() {
            let when = self.nodes[node]
                .clock
                .true_time_of(wake.max(stamp.boot + 1_000));
            self.wake_voter_at(node, group, when);
        }
        let asked = message.map(|(_, message)| message);
        if let Some((from, message)) = &message {
            crate::invariants::promises_kept::release(self, node, group, *from, message);
        }
        for command in &commands {
            if let VoterCommand::Reply { message, .. } = *command {
                crate::invariants::promises_kept::check(self, node, group, asked, message);
            }
        }
        for command in commands {
            // Power may fail between any two steps: what was not persisted is lost, what was not sent is not sent.
            if self.faults_on && self.rng.one_in(4000) {
                if let VoterCommand::Persist(register) = command {
                    self.persist(node, group, register, true);
                }
                self.power_off(node);
                return;
            }
            match command {
                VoterCommand::Persist(register) => self.persist(node, group, register, false),
                VoterCommand::Remember(memory) => {
                    crate::invariants::release_is_final::check(before, memory.grant);
                    self.nodes[node].parts[group].memory = Some(memory);
                }
                VoterCommand::Reply { to, message } => {
                    crate::invariants::promises_kept::note(self, node, group, to, asked, message);
                    if let (
                        FromVoter::Accepted { ballot, .. },
                        Some(ToVoter::Accept { value, .. }),
                    ) = (message, asked)
                    {
                        self.note_vote(node, group, ballot, value);
                        if let FromVoter::Accepted { credit: true, .. } = message {
                            self.note_vote(1 - node, group, ballot, value);
                        }
                    }
                    if let FromVoter::Renewed { granted: true, .. } = message
                        && let Some((ballot, value)) =
                            self.nodes[node].parts[group].register.accepted
                        && self.profile.changes
                        && !self.ledger[group].is_chosen(value)
                    {
                        self.note_vote(node, group, ballot, value); // A successor confirms with its own list.
                    }
                    if let FromVoter::Renewed {
                        granted: true,
                        credit: true,
                        ..
                    } = message
                        && let Some((ballot, value)) =
                            self.nodes[node].parts[group].register.accepted
                    {
                        // F3: a value accepted before the peer was fenced is also chosen by this vote alone.
                        self.note_vote(1 - node, group, ballot, value);
                    }
                    self.send(node, to, group, FrameBody::FromVoter(message));
                }
            }
        }
    }

    /// Records a vote. While the voters change, only replies count, because only a request names a list.
    fn note_vote(&mut self, node: usize, group: usize, ballot: Ballot, value: LeaseRecord) {
        let list = if self.profile.changes {
            &self.changes.requester
        } else {
            &self.changes.latest().voters
        };
        self.ledger[group].note((node, self.now), ballot, value, list);
    }

    /// Writes a register; `torn`: the power fails somewhere in the middle.
    pub fn persist(&mut self, node: usize, group: usize, register: Register, torn: bool) {
        let boot = self.nodes[node].boot;
        let lease = self.timetable(node).lease;
        let voters = Some(self.register_list(node, group));
        let stamp = self.nodes[node].clock.read(self.now);
        let part = &mut self.nodes[node].parts[group];
        let only_promise = part.register.accepted == register.accepted;
        let longer = part
            .voter
            .as_ref()
            .is_some_and(|voter| voter.has_longer_grant(stamp));
        if !only_promise {
            // The new value's lease replaces the old one once the reply is sent.
            part.owes.take_if(|((holder, _), _)| {
                register
                    .accepted
                    .is_none_or(|(_, value)| value.holder != *holder)
            });
        }
        let skip = if only_promise {
            ModelFault::PromiseNotSynced
        } else {
            ModelFault::ValueNotSynced
        };
        let tears = torn && part.disk.whole();
        let whole = if tears {
            usize::try_from(self.rng.below(SLOT as u64)).expect("small")
        } else {
            SLOT
        };
        let part_lease = if only_promise || longer {
            part.disk_lease
        } else {
            lease
        };
        if !is_seeded(skip) {
            part.disk_lease = part_lease;
            part.disk.write(
                &StoredRegister {
                    register,
                    boot,
                    lease: part_lease,
                    stage: JoinStage::Joined,
                    era: 0,
                    voters,
                },
                whole,
            );
        }
        if !torn {
            crate::invariants::registers_grow::check(&part.register, &register);
            self.stats.fsyncs += 1;
            (part.register, part.recorded_list) = (register, voters);
        }
    }

    pub fn start_voter(&mut self, node: usize, boot: u64) {
        if self.nodes[node].boot != boot
            || !self.nodes[node].powered
            || !self.changes.runs_voter(node)
        {
            return;
        }
        let candidates = self.candidates();
        let table = self.timetable(node);
        let stamp = self.nodes[node].clock.read(self.now);
        let peer_voter_boot = self
            .nodes
            .get(1 - node.min(1))
            .map_or(0, |peer_voter| peer_voter.boot);
        for group in 0..self.profile.groups {
            let part = &mut self.nodes[node].parts[group];
            let reported = part.register;
            let kept = match part.open_disk() {
                Ok(kept) => kept,
                Err(why) => {
                    assert!(
                        self.corrupted == Some(node),
                        "an uncorrupted register was refused: {why:?}"
                    );
                    self.log(|| format!("node {node}.{group}: the register is refused ({why:?})"));
                    continue;
                }
            };
            crate::invariants::registers_grow::check(&reported, &kept.register);
            let memory = match part.memory {
                _ if is_seeded(ModelFault::MemoryForgotten) => Some(VolatileState::default()),
                None if self.profile.fence_votes && is_seeded(ModelFault::VotesUnjoined) => {
                    let quarantine =
                        Some(stamp.plus(Timetable::new(kept.lease.max(table.lease)).quarantine()));
                    Some(VolatileState {
                        quarantine,
                        peer_boot: peer_voter_boot,
                        ..VolatileState::default()
                    })
                }
                memory => memory,
            };
            let setup = VoterSetup {
                me: id(node),
                candidates: candidates.clone(),
                timetable: table,
                lease_max: self.longest_lease(),
                voters: self.nodes[node].voters.clone(),
                list: self.list(node),
                fence_pair: self.profile.fence_votes,
                has_data: false, // This matters only after a quorum override.
                era: 0,
                declared_lost: false,
                list_confirmed: false,
                boot,
                booted: Timestamp::default(),
            };
            let Started {
                state,
                membership,
                write,
                startup,
            } = setup.start(stamp, kept, memory, self.rng.bits());
            let part = &mut self.nodes[node].parts[group];
            match state {
                VoterState::Refused => {
                    self.log(|| {
                        format!(
                            "node {node}.{group}: does not vote: its register names other voters"
                        )
                    });
                    continue;
                }
                VoterState::Joining(joining) => part.joining = Some(*joining),
                VoterState::Voting(voter) => {
                    part.memory = Some(*voter.memory());
                    part.voter = Some(*voter);
                }
            }
            part.startup = Some(startup);
            if let Some(stored) = write {
                part.disk_lease = stored.lease;
                part.disk.write(&stored, SLOT); // This also repairs a corrupt byte.
            }
            if self.profile.changes {
                match write {
                    Some(_) => crate::invariants::registers_grow::check_phase(
                        kept.voters,
                        membership.digest(),
                    ),
                    None => part.register = Register::default(), // A former voter's register counts as lost.
                }
                part.recorded_list = write.and_then(|stored| stored.voters);
                part.membership = Some(membership);
            } else if let Some((ballot, value)) = kept.register.accepted {
                // The power may have failed after the write and before the answer: it was accepted all the same.
                self.note_vote(node, group, ballot, value);
            }
            self.wake_voter_at(node, group, self.now);
        }
    }

    /// Executes the commands of a joining voter.
    fn join(&mut self, node: usize, group: usize, commands: Vec<JoinCommand>) {
        for command in commands {
            match command {
                JoinCommand::Send { to, message } => {
                    self.send(node, to, group, FrameBody::PeerVoter(message))
                }
                JoinCommand::Persist(stage, register) => self.keep(node, group, stage, register),
            }
        }
    }

    fn keep(&mut self, node: usize, group: usize, stage: JoinStage, register: Register) {
        let startup = self.nodes[node].parts[group]
            .startup
            .clone()
            .expect("the voter has started");
        let stored = startup.progress(stage, register, self.register_list(node, group));
        let StoredRegister { lease, voters, .. } = stored;
        self.stats.fsyncs += 1;
        // A corrupt byte plus a torn write is a double fault that makes the register unusable. That case is tested
        // separately.
        let torn =
            self.faults_on && self.rng.one_in(40) && self.nodes[node].parts[group].disk.whole();
        let whole = if torn {
            usize::try_from(self.rng.below(SLOT as u64)).expect("small")
        } else {
            SLOT
        };
        let part = &mut self.nodes[node].parts[group];
        part.disk.write(&stored, whole);
        if torn {
            return self.power_off(node);
        }
        let part = &mut self.nodes[node].parts[group];
        part.disk_lease = lease;
        if stage != JoinStage::Joined {
            return;
        }
        (part.register, part.recorded_list) = (register, voters);
        // A new recorded holder ends any forgotten lease of its predecessor.
        part.owes.take_if(|((holder, _), _)| {
            register
                .accepted
                .is_some_and(|(_, value)| value.holder != *holder)
        });
        let voter = startup.joined(
            &part.joining.take().expect("the voter was joining"),
            register,
        );
        part.memory = Some(*voter.memory());
        part.voter = Some(voter);
        if let Some((ballot, value)) = register.accepted.filter(|_| !self.profile.changes) {
            // Adopting a value is equivalent to a delayed accept.
            self.note_vote(node, group, ballot, value);
        }
        if self.corrupted == Some(node)
            && self.nodes[node]
                .parts
                .iter()
                .all(|part| part.voter.is_some())
        {
            self.stats.rejoined += 1;
            self.corrupted = None; // the next one may be lost
        }
        self.log(|| {
            format!(
                "node {node}.{group}: joined as a voter ({:?})",
                register.accepted.map(|(_, value)| value)
            )
        });
    }

    /// Handles a message from a peer voter.
    pub fn peer_voter(&mut self, node: usize, group: usize, from: NodeId, message: VoterMessage) {
        let part = &mut self.nodes[node].parts[group];
        let (stage, register) = match (&part.joining, &part.voter) {
            (Some(joining), _) => joining.known(),
            (None, Some(voter)) => (JoinStage::Joined, *voter.register()),
            (None, None) => return,
        };
        let own_boot = self.nodes[node].boot;
        let part = &mut self.nodes[node].parts[group];
        match message {
            VoterMessage::Recall { boot, .. } => {
                if let Some(voter) = &mut part.voter {
                    for command in voter.peer_returned(boot) {
                        if let VoterCommand::Remember(memory) = command {
                            part.memory = Some(memory);
                        }
                    }
                }
                let answer =
                    VoterJoin::answer((stage, register), own_boot, &message).expect("it was asked");
                self.send(node, from, group, FrameBody::PeerVoter(answer));
            }
            VoterMessage::Recalled {
                round,
                stage,
                register,
                boot,
            } => {
                let Some(joining) = &mut part.joining else {
                    return self.step_membership(node, group, Some((from, message)));
                };
                let commands = joining
                    .on_recalled(from, round, stage, register, boot)
                    .into_iter()
                    .collect();
                self.join(node, group, commands);
            }
        }
    }

    /// The machine of a voter is replaced, or its disk was: it starts with nothing.
    pub fn replace_voter(&mut self, node: usize) {
        self.log(|| {
            format!("node {node}: its registers are lost permanently, and it starts empty")
        });
        for part in &mut self.nodes[node].parts {
            (part.disk, part.memory, part.register) = (Disk::blank(), None, Register::default());
            part.recorded_list = None;
        }
    }

    /// Whether every voter but `node` votes in all groups: only then may `node` lose its registers.
    pub fn others_vote(&self, node: usize) -> bool {
        let voters = (0..self.profile.voters).filter(|voter| *voter != node);
        voters
            .flat_map(|voter| &self.nodes[voter].parts)
            .all(|part| part.disk.stage == JoinStage::Joined)
    }
}
