//! Runs the ordinary voter of one group on the state that was last read from its sector.

use super::{DiskMessage, DiskRequest, ObservedGrants, RESOURCES_MAX, Sector, short_hash};
use crate::ballot::Ballot;
use crate::fault::{Fault, is_disabled};
use crate::id::{GroupId, NodeId};
use crate::joining::{JoinCommand, JoinStage, STILL_WAITING, VoterJoin};
use crate::machines::Standing;
use crate::membership::{Membership, MembershipCommand, Phase};
use crate::message::{FromVoter, Refusal, ToVoter, VoterMessage};
use crate::resources::ResourceSet;
use crate::startup::{Started, Startup, StoredRegister, VoterSetup, VoterState};
use crate::time::Timestamp;
use crate::voter::{Grant, Register, VolatileState, VoterCommand};
use std::collections::BTreeSet;
use std::time::Duration;

/// A state that the disk has had, with this instance's deadlines for it if it was voting.
#[derive(Clone, Debug)]
struct Snapshot {
    sector: Sector,
    memory: Option<VolatileState>,
}

/// The results of one cycle, which take effect only together with its write.
#[derive(Clone, Debug, Default)]
struct Effects {
    messages: Vec<DiskMessage>,
    needs_write: bool,
    /// The resources of the lease that was granted.
    granted: Option<ResourceSet>,
}

/// A voter that was started from a sector.
#[derive(Clone, Debug)]
struct RunningVoter {
    state: VoterState,
    membership: Membership,
    startup: Startup,
    /// What the next write stores.
    stored: StoredRegister,
    lease: Duration,
}

#[derive(Clone, Debug)]
pub(super) struct DiskGroup {
    id: GroupId,
    setup: VoterSetup,
    nonce: u64,
    starts: u64,
    known: Option<Snapshot>,
    running: Option<RunningVoter>,
    /// The sector went back in time, and does not record that yet (Q4).
    is_lost: bool,
    /// The write in progress (Q1).
    pending: Option<(Snapshot, Effects)>,
    /// A grant that has been written and waits for the next read (Q3).
    unconfirmed: Option<Effects>,
    pub(super) outbox: Vec<DiskMessage>,
}

impl DiskGroup {
    pub(super) fn new(id: GroupId, setup: VoterSetup, nonce: u64) -> DiskGroup {
        DiskGroup {
            id,
            // Queries are relayed under a node's identity, so they must not announce a boot (F4).
            setup: VoterSetup {
                boot: STILL_WAITING,
                fence_pair: false,
                ..setup
            },
            nonce,
            starts: 0,
            known: None,
            running: None,
            is_lost: false,
            pending: None,
            unconfirmed: None,
            outbox: Vec::new(),
        }
    }

    pub(super) fn stop(&mut self) {
        self.running = None;
    }

    /// Returns the first contents of the group's sector.
    pub(super) fn allocate(&mut self) -> Sector {
        let blank = Sector {
            group: self.id,
            sequence: 0,
            writer: 0,
            grants: 0,
            stored: StoredRegister::default(),
            released: None,
            resources: BTreeSet::new(),
        };
        self.begin_write(blank, None, Effects::default())
    }

    /// Handles `requests` and the timers on `sector`, and returns its new contents if they must be written.
    pub(super) fn run<'a>(
        &mut self,
        now: Timestamp,
        sector: &Sector,
        requests: impl Iterator<Item = &'a DiskRequest>,
        observed: &ObservedGrants,
    ) -> Option<Sector> {
        if let Some(known) = self.known.as_ref().filter(|known| known.sector != *sector) {
            self.is_lost |= sector.sequence <= known.sector.sequence
                && !is_disabled(Fault::DiskRollbackIgnored);
            self.running = None;
        }
        if self.is_lost {
            // Q4: the sector records the loss, so that the other instance stops voting too.
            let stored = StoredRegister {
                stage: JoinStage::Fresh,
                ..sector.stored
            };
            return Some(self.begin_write(
                Sector {
                    stored,
                    ..sector.clone()
                },
                None,
                Effects::default(),
            ));
        }

        let mut voter = self
            .running
            .take()
            .unwrap_or_else(|| self.restart(now, sector));
        // Other differences wait for the next write. Two instances would otherwise undo each other's for ever.
        let needs_write =
            (voter.stored.era, voter.stored.voters) != (sector.stored.era, sector.stored.voters);

        let mut effects = Effects {
            needs_write,
            ..Effects::default()
        };
        for request in requests {
            match request {
                DiskRequest::Client {
                    from,
                    list,
                    resources,
                    message,
                } => {
                    if voter.admits_client(now, *from, *list, &mut effects)
                        && self.admits_resources(
                            now,
                            *from,
                            resources,
                            message,
                            observed,
                            &mut effects,
                        )
                    {
                        voter.on_client(now, *from, resources, *message, &mut effects);
                    }
                }
                DiskRequest::Peer {
                    from,
                    list,
                    message,
                } => voter.on_peer(now, *from, *list, message, &mut effects),
            }
        }
        voter.tick(now, &mut effects);

        let memory = voter.memory();
        let mut next = Sector {
            stored: voter.stored,
            ..sector.clone()
        };
        next.released = memory.map_or(sector.released, |memory| memory.released);
        if let Some(resources) = &effects.granted {
            next.grants = next
                .grants
                .wrapping_add(u64::from(!is_disabled(Fault::DiskGrantNotCounted)));
            next.resources = resources.iter().copied().map(short_hash).collect();
        }
        // A voter that has joined starts again from its sector, with a quarantine.
        let has_joined = matches!(voter.state, VoterState::Joining(_))
            && effects.needs_write
            && voter.stored.stage == JoinStage::Joined;
        self.running = (!has_joined).then_some(voter);

        if !effects.needs_write && next.released == sector.released {
            self.outbox.append(&mut effects.messages);
            return None;
        }
        if is_disabled(Fault::DiskRepliesUnwritten) {
            self.outbox.append(&mut effects.messages);
        }
        Some(self.begin_write(next, memory, effects))
    }

    fn begin_write(
        &mut self,
        mut sector: Sector,
        memory: Option<VolatileState>,
        effects: Effects,
    ) -> Sector {
        let highest = self
            .known
            .as_ref()
            .map_or(0, |known| known.sector.sequence)
            .max(sector.sequence);
        sector.sequence = highest.saturating_add(1);
        sector.writer = self.nonce;
        self.pending = Some((
            Snapshot {
                sector: sector.clone(),
                memory,
            },
            effects,
        ));
        sector
    }

    /// Q1: releases the replies of a successful write, and otherwise forgets everything since the last read.
    pub(super) fn on_written(&mut self, is_written: bool) {
        let Some((snapshot, mut effects)) = self.pending.take() else {
            return;
        };
        if !is_written {
            self.running = None;
            return;
        }
        self.known = Some(snapshot);
        self.is_lost = false;
        if effects.granted.is_some() && !is_disabled(Fault::DiskGrantUnconfirmed) {
            self.unconfirmed = Some(effects);
        } else {
            self.outbox.append(&mut effects.messages);
        }
    }

    /// Q3: of two groups that write a grant at the same time, at least one sees the other in its next read.
    pub(super) fn confirm_grant(&mut self, now: Timestamp, observed: &ObservedGrants) {
        if let Some(Effects {
            mut messages,
            granted: Some(resources),
            ..
        }) = self.unconfirmed.take()
            && observed.conflict(now, self.id, &resources).is_none()
        {
            self.outbox.append(&mut messages);
        }
    }

    pub(super) fn has_unconfirmed_grant(&self) -> bool {
        self.unconfirmed.is_some()
    }

    pub(super) fn on_read_failed(&mut self) {
        self.unconfirmed = None;
        // The wait of V8 counts only while the sector is seen to remain unused.
        self.running
            .take_if(|voter| matches!(voter.state, VoterState::Joining(_)));
    }

    /// Starts the voter from `sector` (Q2), unless that belongs to a later quorum override (Q4).
    fn restart(&mut self, now: Timestamp, sector: &Sector) -> RunningVoter {
        self.starts += 1;
        let nonce = self.nonce.wrapping_add(self.starts << 32);
        let setup = VoterSetup {
            booted: now,
            ..self.setup.clone()
        };
        let Started {
            mut state,
            membership,
            mut write,
            startup,
        } = setup.start(
            now,
            sector.stored,
            Some(self.assumed_memory(now, sector)),
            nonce,
        );
        if self.setup.era < sector.stored.era && !is_disabled(Fault::DiskIgnoresEra) {
            state = VoterState::Refused;
            write = None;
        }
        let stored = write.unwrap_or(sector.stored);
        let voter = RunningVoter {
            state,
            membership,
            startup,
            stored,
            lease: self.setup.timetable.lease,
        };
        self.known = Some(Snapshot {
            sector: sector.clone(),
            memory: voter.memory(),
        });
        voter
    }

    /// Q2: returns the deadlines that cover whatever the other instance may have granted.
    fn assumed_memory(&self, now: Timestamp, sector: &Sector) -> VolatileState {
        let until = now.plus(sector.quarantine());
        let before = self
            .known
            .as_ref()
            .and_then(|known| Some((&known.sector, known.memory?)));
        let unknown = VolatileState {
            quarantine: Some(until),
            ..VolatileState::default()
        };
        let mut memory = VolatileState {
            released: sector.released,
            ..before.map_or(unknown, |(_, memory)| memory)
        };
        // The other instance may still be waiting for the leases from before a quorum override.
        if sector.stored.era > before.map_or(0, |(old, _)| old.stored.era) {
            memory.forced = Some(until);
        }
        let Some((_, value)) = sector.stored.register.accepted else {
            return memory;
        };
        if sector
            .released
            .is_some_and(|released| released.is_same_term(&value))
        {
            return VolatileState {
                grant: None,
                quarantine: None,
                ..memory
            };
        }
        if before.is_some_and(|(old, _)| old.grants != sector.grants)
            && !is_disabled(Fault::DiskChangeIgnored)
        {
            let until = memory.grant.map_or(until, |grant| until.later(grant.until));
            memory.grant = Some(Grant {
                holder: value.holder,
                incarnation: value.incarnation,
                epoch: value.epoch,
                until,
            });
        }
        memory
    }

    /// Refuses a request for resources of another group before it is written, so that it does not disturb that group.
    fn admits_resources(
        &self,
        now: Timestamp,
        to: NodeId,
        resources: &ResourceSet,
        message: &ToVoter,
        observed: &ObservedGrants,
        effects: &mut Effects,
    ) -> bool {
        if resources.len() > RESOURCES_MAX {
            return matches!(message, ToVoter::Release { .. });
        }
        let Some(resource) = observed.conflict(now, self.id, resources) else {
            return true;
        };
        effects
            .messages
            .push(DiskMessage::Reserved { to, resource });
        let promised = Ballot::default();
        let message = match *message {
            ToVoter::Prepare { ballot, .. } | ToVoter::Accept { ballot, .. } => {
                FromVoter::Refused {
                    ballot,
                    promised,
                    why: Refusal::Quarantine,
                    live: None,
                }
            }
            ToVoter::Renew { round, .. } => FromVoter::Renewed {
                round,
                lease: self.setup.timetable.lease,
                granted: false,
                promised,
                credit: false,
            },
            ToVoter::Read | ToVoter::Release { .. } => return true,
        };
        effects.messages.push(DiskMessage::Reply { to, message });
        false
    }

    pub(super) fn wake_at(&self, now: Timestamp) -> u64 {
        let poll = now.plus(self.setup.timetable.step()).boot;
        let Some(running) = &self.running else {
            return poll;
        };
        match &running.state {
            VoterState::Refused => poll,
            VoterState::Joining(joining) => poll.min(joining.wake_at()),
            VoterState::Voting(voter) => voter
                .wake_at(now)
                .into_iter()
                .chain(running.membership.wake_at())
                .fold(poll, u64::min),
        }
    }

    pub(super) fn state(&self) -> Option<(&VoterState, Phase)> {
        self.running
            .as_ref()
            .map(|voter| (&voter.state, voter.membership.phase()))
    }
}

impl RunningVoter {
    fn memory(&self) -> Option<VolatileState> {
        if let VoterState::Voting(voter) = &self.state {
            Some(*voter.memory())
        } else {
            None
        }
    }

    /// Checks the client's voter list (V5). A voter does not reply until it has joined (V8).
    fn admits_client(
        &mut self,
        now: Timestamp,
        to: NodeId,
        list: u64,
        effects: &mut Effects,
    ) -> bool {
        if self.membership.admits_client(now, Some(list))
            && !matches!(self.state, VoterState::Refused)
        {
            return matches!(self.state, VoterState::Voting(_));
        }
        let none = Ballot::default();
        let message = FromVoter::Refused {
            ballot: none,
            promised: none,
            why: Refusal::OtherVoters,
            live: None,
        };
        effects.messages.push(DiskMessage::Reply { to, message });
        false
    }

    fn on_client(
        &mut self,
        now: Timestamp,
        from: NodeId,
        covers: &ResourceSet,
        message: ToVoter,
        effects: &mut Effects,
    ) {
        let VoterState::Voting(voter) = &mut self.state else {
            return;
        };
        // The disk cannot tell a reboot from a second machine (V9).
        let commands = voter.handle_from(now, from, Standing::Unverified, message);
        let grants = |command: &VoterCommand| {
            let VoterCommand::Reply { message, .. } = command else {
                return false;
            };
            matches!(
                message,
                FromVoter::Accepted { .. } | FromVoter::Renewed { granted: true, .. }
            )
        };
        if commands.iter().any(grants) {
            effects.granted = Some(covers.clone());
            effects.needs_write = true;
        }
        self.execute(now, commands, effects);
    }

    fn on_peer(
        &mut self,
        now: Timestamp,
        from: NodeId,
        list: u64,
        message: &VoterMessage,
        effects: &mut Effects,
    ) {
        if !self.membership.admits_peer(Some(list), message) {
            return;
        }
        let known = match (&mut self.state, *message) {
            (VoterState::Refused, _) => return,
            (
                VoterState::Joining(joining),
                VoterMessage::Recalled {
                    round,
                    stage,
                    register,
                    boot,
                },
            ) => {
                let command = joining.on_recalled(from, round, stage, register, boot);
                return self.execute_join(command, effects);
            }
            (VoterState::Voting(voter), VoterMessage::Recalled { .. }) => {
                let command = self.membership.on_recalled(now, from, message, voter);
                return self.execute_membership(now, command, effects);
            }
            (VoterState::Joining(joining), VoterMessage::Recall { .. }) => joining.known(),
            (VoterState::Voting(voter), VoterMessage::Recall { .. }) => {
                (JoinStage::Joined, *voter.register())
            }
        };
        if let Some(answer) = VoterJoin::answer(known, STILL_WAITING, message) {
            self.send_to_peer(from, answer, effects);
        }
    }

    fn tick(&mut self, now: Timestamp, effects: &mut Effects) {
        match &mut self.state {
            VoterState::Refused => {}
            VoterState::Joining(joining) => {
                let commands = joining.tick(now);
                self.execute_join(commands, effects);
            }
            VoterState::Voting(voter) => {
                let commands = voter.tick(now);
                let steps = self.membership.tick(now, voter, STILL_WAITING);
                self.execute(now, commands, effects);
                self.execute_membership(now, steps, effects);
            }
        }
    }

    fn execute(&mut self, now: Timestamp, commands: Vec<VoterCommand>, effects: &mut Effects) {
        for command in commands {
            match command {
                VoterCommand::Persist(register) => self.persist(now, register, effects),
                VoterCommand::Remember(_) => {}
                VoterCommand::Reply { to, message } => {
                    effects.needs_write |= matches!(message, FromVoter::Promise { .. });
                    effects.messages.push(DiskMessage::Reply { to, message });
                }
            }
        }
    }

    fn execute_join(
        &mut self,
        commands: impl IntoIterator<Item = JoinCommand>,
        effects: &mut Effects,
    ) {
        for command in commands {
            match command {
                JoinCommand::Send { to, message } => self.send_to_peer(to, message, effects),
                JoinCommand::Persist(stage, register) => {
                    self.stored = self
                        .startup
                        .progress(stage, register, self.membership.digest());
                    effects.needs_write = true;
                }
            }
        }
    }

    fn execute_membership(
        &mut self,
        now: Timestamp,
        commands: impl IntoIterator<Item = MembershipCommand>,
        effects: &mut Effects,
    ) {
        for command in commands {
            match command {
                MembershipCommand::Send { to, message } => self.send_to_peer(to, message, effects),
                MembershipCommand::Persist(register) => self.persist(now, register, effects),
            }
        }
    }

    fn persist(&mut self, now: Timestamp, register: Register, effects: &mut Effects) {
        let has_longer =
            matches!(&self.state, VoterState::Voting(voter) if voter.has_longer_grant(now));
        if register.accepted != self.stored.register.accepted && !has_longer {
            self.stored.lease = self.lease; // This value's lease supersedes all earlier ones.
        }
        self.stored.register = register;
        self.stored.voters = Some(self.membership.digest());
        effects.needs_write = true;
    }

    fn send_to_peer(&self, to: NodeId, message: VoterMessage, effects: &mut Effects) {
        effects.messages.push(DiskMessage::Peer {
            to,
            list: self.membership.digest(),
            message,
        });
    }
}
