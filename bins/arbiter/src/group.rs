//! The voter of one group: its durable register, its volatile state, and whether it can vote yet.

use crate::reports::CandidateReports;
use crate::store::{RegisterError, RegisterFile, StoredRegister};
use crate::volatile::{StateScope, VolatileStore};
use hotspare_config::{Config, Group, Node};
use hotspare_core::joining::{JoinStage, VoterJoin};
use hotspare_core::membership::{Membership, Phase};
use hotspare_core::message::VoterMessage;
use hotspare_core::timetable::LEASE_MAX;
use hotspare_core::voter::{Register, VolatileState, Voter, VoterCommand};
use hotspare_core::{NodeId, Timestamp, Timetable};
use hotspare_daemon::{Exit, Failure, Priority, clock, identity, message_id, record};
use std::path::Path;
use std::time::Duration;

/// Whether a group's voter takes part in votes.
pub enum VoterState {
    /// It is recovering its state from the peer voters.
    Joining(Box<VoterJoin>),
    Voting(Box<Voter>),
    /// The configured voters differ from those in the register, so it does not vote (V5).
    Refused,
}

/// The voter of one group, with its stored and volatile state.
pub struct GroupVoter {
    pub group: Group,
    pub state: VoterState,
    pub store: RegisterFile,
    volatile: VolatileStore,
    era: u32,
    /// The voter lists that it answers.
    pub membership: Membership,
    /// Until this time, a lease granted by the majority before `hotspare force` may still be valid.
    forced: Option<Timestamp>,
    /// F3: the other voter in a two-voter cluster, which counts as granting once it is fenced.
    peer_voter: Option<NodeId>,
    /// F4: until this time, a lease that this voter granted before its reboot may still be valid.
    quarantine_until: Option<Timestamp>,
    pub reports: CandidateReports,
}

impl GroupVoter {
    /// Opens the register of `group`, and starts voting if that is safe.
    ///
    /// # Errors
    /// Fails if the register is unusable.
    pub fn open(
        config: &Config,
        me: &Node,
        group: &Group,
        state: &Path,
        run: &Path,
        boot: u64,
    ) -> Result<GroupVoter, Failure> {
        let owner = format!("{}\0{}", me.name, config.cluster);
        let store = RegisterFile::open(state, &group.name, &owner).map_err(store_failure)?;
        let era = config.era();
        let rejoining =
            config.forced.as_ref().is_some_and(|forced| forced.lost.contains(&me.name)) && store.stored.era < era;
        // The earlier promises of a node that was declared lost are void, so it joins as a new voter
        // (docs/protocol.md).
        let stage = if rejoining { JoinStage::Fresh } else { store.stored.stage };
        let (now, list) = (clock::now(), identity::voter_list(config));
        let volatile =
            VolatileStore::new(run.join(format!("{}.json", group.name)), StateScope { boot, voters: list.digest() });
        let longest_lease = Timetable::new(store.stored.lease.max(group.timetable.lease));
        // Other voters may have granted a lease until now, regardless of when this node booted.
        let forced = (store.stored.era < era).then(|| now.plus(longest_lease.quarantine()));
        // A quorum override replaces the list that the register records. A planned change is no such override.
        let overridden = forced.is_some() && list.change().is_none();
        let mut membership = Membership::new(me.id, list, longest_lease, now, clock::seed());
        let restored = if overridden { Some(stage) } else { membership.restore(stage, store.stored.voters) };
        let stage = restored.unwrap_or(stage);
        let voters = membership.recovery_list().map_or_else(|| config.voter_ids(), <[NodeId]>::to_vec);
        let wait = Timetable::new(LEASE_MAX).quarantine(); // An earlier configuration may have had a longer lease.
        let unjoined = if stage == JoinStage::Joined { JoinStage::Fresh } else { stage };
        let mut joining = VoterJoin::new(me.id, &voters, unjoined, clock::now(), wait, boot, clock::seed());
        let is_in_pair = config.fence_votes() && voters.contains(&me.id);
        let peer_voter = voters.iter().copied().find(|voter| is_in_pair && *voter != me.id);
        let returns = peer_voter.is_some() && stage == JoinStage::Joined && volatile.load().is_none();
        if peer_voter.is_some() {
            joining = joining.waits_for_all(returns.then_some(store.stored.register));
        }
        let (group, state) = (group.clone(), VoterState::Joining(Box::new(joining)));
        let voters = membership.digest();
        let reports = CandidateReports::default();
        let mut group_voter = GroupVoter {
            group,
            state,
            store,
            volatile,
            era,
            membership,
            forced,
            peer_voter,
            quarantine_until: None,
            reports,
        };
        if restored.is_none() {
            group_voter.state = VoterState::Refused;
            return Ok(group_voter);
        }
        if returns {
            group_voter.quarantine_until = Some(group_voter.quarantine(longest_lease));
            let stored =
                StoredRegister { boot, lease: longest_lease.lease, voters: Some(voters), ..group_voter.store.stored };
            group_voter.store.write(stored).map_err(Exit::IoErr.context("cannot write a register"))?;
        } else if stage == JoinStage::Joined {
            group_voter.state = VoterState::Voting(Box::new(group_voter.resume_voting(longest_lease)?));
        }
        Ok(group_voter)
    }

    /// Returns the time by which every lease that an earlier incarnation may have granted has expired.
    fn quarantine(&self, longest_lease: Timetable) -> Timestamp {
        let now = clock::now();
        if self.store.stored.boot == self.volatile.scope.boot {
            return now.plus(longest_lease.quarantine());
        }
        // After a reboot, all forgotten grants predate the boot. If the boot time is unknown, the current time is safe.
        let began = clock::started().map_or(now, |since| {
            let up = Duration::from_nanos(now.boot).saturating_sub(since);
            let back = |clock: u64| clock.saturating_sub(hotspare_core::time::nanos(up));
            Timestamp { boot: back(now.boot), raw: back(now.raw) }
        });
        began.plus(longest_lease.quarantine())
    }

    fn candidates(&self) -> Vec<NodeId> {
        self.group.candidates.iter().map(|name| NodeId::from_name(name)).collect()
    }

    /// Resumes voting after a restart (docs/protocol.md). If the volatile state of this boot is readable, the
    /// outstanding grants are known. Otherwise, the voter waits until any lease that it might have granted has expired.
    fn resume_voting(&mut self, longest_lease: Timetable) -> Result<Voter, Failure> {
        let memory = self.volatile.load();
        let quarantine = memory.is_none().then(|| self.quarantine(longest_lease));
        // Record the longest lease that may be outstanding. It is lowered when the next value is accepted.
        let stored = StoredRegister {
            boot: self.volatile.scope.boot,
            lease: longest_lease.lease,
            era: self.era.max(self.store.stored.era),
            voters: Some(self.membership.digest()),
            ..self.store.stored
        };
        let memory = memory.unwrap_or_default();
        let memory = VolatileState { forced: self.forced.or(memory.forced), ..memory };
        let mut voter = Voter::new(self.candidates(), self.group.timetable, stored.register, memory, quarantine);
        if let Some(peer_voter) = self.peer_voter {
            voter = voter.with_fence_vote(peer_voter, None);
        }
        // Save the volatile state first. After a crash in between, the register still has the old era and the wait
        // repeats.
        self.volatile.save(voter.memory());
        if stored != self.store.stored {
            let failed = Exit::IoErr.context("cannot write a register");
            self.store.write(stored).map_err(failed)?;
        }
        Ok(voter)
    }

    /// Persists the progress of a joining voter, and starts voting once it has joined.
    ///
    /// # Errors
    /// If the register cannot be written.
    pub fn persist_join_progress(&mut self, stage: JoinStage, register: Register) -> Result<(), Failure> {
        let lease = self.quarantine_until.map_or(self.group.timetable.lease, |_| self.store.stored.lease);
        let stored = StoredRegister {
            register,
            stage,
            boot: self.volatile.scope.boot,
            lease,
            era: self.era,
            voters: Some(self.membership.digest()),
        };
        self.store.write(stored).map_err(Exit::IoErr.context("cannot write a register; the arbiter is exiting"))?;
        if stage != JoinStage::Joined {
            return Ok(());
        }
        let memory = VolatileState { forced: self.forced, ..VolatileState::default() };
        let mut voter =
            Voter::new(self.candidates(), self.group.timetable, register, memory, self.quarantine_until.take());
        if let (Some(peer_voter), VoterState::Joining(joining)) = (self.peer_voter, &self.state) {
            voter = voter.with_fence_vote(peer_voter, joining.boot_of(peer_voter));
        }
        self.volatile.save(voter.memory());
        self.state = VoterState::Voting(Box::new(voter));
        let epoch = register.accepted.map_or(0, |(_, value)| value.epoch.0);
        let message = match epoch {
            0 => format!("{}: joined as a voter", self.group.name),
            _ => format!("{}: joined as a voter at epoch {epoch}", self.group.name),
        };
        let fields = [("GROUP", self.group.name.clone()), ("EPOCH", epoch.to_string())];
        record(message_id::ARBITER_JOINED, Priority::Info, message, &fields);
        Ok(())
    }

    /// Answers a peer voter's state query. The query proves that the peer is running again, so this voter stops voting
    /// on its behalf before replying (F4).
    #[must_use]
    pub fn answer_peer(&mut self, question: &VoterMessage) -> Option<VoterMessage> {
        match &mut self.state {
            VoterState::Refused => None,
            VoterState::Joining(joining) => VoterJoin::answer(joining.known(), self.volatile.scope.boot, question),
            VoterState::Voting(voter) => {
                if let VoterMessage::Recall { boot, .. } = question {
                    for command in voter.peer_returned(*boot) {
                        if let VoterCommand::Remember(memory) = command {
                            self.volatile.save(&memory);
                        }
                    }
                }
                VoterJoin::answer((JoinStage::Joined, *voter.register()), self.volatile.scope.boot, question)
            }
        }
    }

    /// Writes the register and returns once it is durable.
    ///
    /// # Errors
    /// Fails if the write fails. No reply may be sent then.
    pub fn persist(&mut self, now: Timestamp, register: Register) -> Result<(), Failure> {
        let longer = matches!(&self.state, VoterState::Voting(voter) if voter.has_longer_grant(now));
        let lease = match register.accepted == self.store.stored.register.accepted || longer {
            true => self.store.stored.lease,
            false => self.group.timetable.lease, // This value's lease supersedes all earlier ones.
        };
        let stored = StoredRegister { register, lease, voters: Some(self.membership.digest()), ..self.store.stored };
        self.store.write(stored).map_err(Exit::IoErr.context("cannot write a register; the arbiter is exiting"))
    }

    /// Persists a step of a change of the voters.
    ///
    /// # Errors
    /// As [`GroupVoter::persist`].
    pub fn persist_membership(&mut self, now: Timestamp, register: Register) -> Result<(), Failure> {
        let is_new_phase = self.store.stored.voters != Some(self.membership.digest());
        self.persist(now, register)?;
        match self.membership.phase() {
            Phase::Sealed if is_new_phase => {
                tracing::info!("{}: stopped voting with the previous voters", self.group.name)
            }
            Phase::New => tracing::info!("{}: copied the state of the previous voters", self.group.name),
            Phase::Old | Phase::Sealed => {}
        }
        Ok(())
    }

    /// Returns the identifier of this boot.
    #[must_use]
    pub fn boot(&self) -> u64 {
        self.volatile.scope.boot
    }

    pub fn remember(&self, memory: &VolatileState) {
        self.volatile.save(memory);
    }

    /// Returns the boot-clock time of the next timer.
    #[must_use]
    pub fn wake_at(&self, now: Timestamp) -> Option<u64> {
        match &self.state {
            VoterState::Refused => None,
            VoterState::Joining(joining) => Some(joining.wake_at()),
            VoterState::Voting(voter) => voter.wake_at(now).into_iter().chain(self.membership.wake_at()).min(),
        }
    }
}

fn store_failure(error: RegisterError) -> Failure {
    let exit = match error {
        RegisterError::Io { .. } => Exit::IoErr,
        RegisterError::Damaged { .. } | RegisterError::OtherVersion { .. } | RegisterError::Foreign { .. } => {
            Exit::DataErr
        }
    };
    Failure::new(exit, error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::message::{FromVoter, ToVoter};
    use hotspare_core::{Ballot, Epoch, Incarnation, LeaseRecord};

    fn opened(directory: &Path, boot: u64) -> GroupVoter {
        let config = Config::parse("forced.kdl", include_str!("../../../kdl-examples/forced.kdl")).unwrap();
        let me = config.node("alpha").unwrap();
        GroupVoter::open(&config, me, &config.groups[0], directory, directory, boot).unwrap()
    }

    #[test]
    fn the_first_start_after_a_quorum_override_is_quarantined() {
        let directory = tempfile::tempdir().unwrap();
        let config = Config::parse("forced.kdl", include_str!("../../../kdl-examples/forced.kdl")).unwrap();
        let mut store =
            RegisterFile::open(directory.path(), &config.groups[0].name, &format!("alpha\0{}", config.cluster))
                .unwrap();
        store.write(StoredRegister { stage: JoinStage::Joined, boot: 1, ..StoredRegister::default() }).unwrap();
        let waits = |group_voter: &GroupVoter| matches!(&group_voter.state, VoterState::Voting(voter) if voter.in_quarantine(clock::now()));
        let group_voter = opened(directory.path(), 2);
        assert!(waits(&group_voter), "other voters may have granted a lease even though this one accepted nothing");
        assert_eq!(group_voter.store.stored.era, config.forced.unwrap().count);
        assert!(waits(&opened(directory.path(), 2)), "the quarantine survives a restart");
    }

    /// Makes the voter accept alpha's value under a new ballot, and stores the result.
    fn accepts(group_voter: &mut GroupVoter, now: Timestamp, counter: u64) {
        let alpha = NodeId::from_name("alpha");
        let ballot = Ballot { counter, node: alpha, nonce: 0 };
        let value = LeaseRecord::lease_term(Epoch(1), alpha, Incarnation { boot: 1, nonce: 1 });
        let VoterState::Voting(voter) = &mut group_voter.state else { panic!("the voter is not voting") };
        for command in voter.handle(now, alpha, ToVoter::Accept { ballot, value }) {
            match command {
                VoterCommand::Persist(register) => group_voter.persist(now, register).unwrap(),
                VoterCommand::Remember(memory) => group_voter.remember(&memory),
                VoterCommand::Reply { message, .. } => assert!(matches!(message, FromVoter::Accepted { .. })),
            }
        }
    }

    #[test]
    fn the_register_keeps_the_longer_lease_until_it_expires() {
        let directory = tempfile::tempdir().unwrap();
        let config = Config::parse("three-node.kdl", include_str!("../../../kdl-examples/three-node.kdl")).unwrap();
        let (me, mut group) = (config.node("alpha").unwrap(), config.groups[0].clone());
        let mut store =
            RegisterFile::open(directory.path(), &group.name, &format!("alpha\0{}", config.cluster)).unwrap();
        store.write(StoredRegister { stage: JoinStage::Joined, boot: 2, ..StoredRegister::default() }).unwrap();
        let open = |group: &Group| GroupVoter::open(&config, me, group, directory.path(), directory.path(), 2).unwrap();
        let [long, short] = [60, 2].map(Duration::from_secs);
        let now = clock::now();
        group.timetable = Timetable::new(long);
        accepts(&mut open(&group), now, 1);
        group.timetable = Timetable::new(short); // Restart with a new configuration.
        let mut group_voter = open(&group);
        accepts(&mut group_voter, now.plus(short), 2);
        assert_eq!(group_voter.store.stored.lease, long, "a reboot must still wait for the long lease");
        accepts(&mut group_voter, now.plus(long), 3);
        assert_eq!(group_voter.store.stored.lease, short, "the long lease has expired");
    }

    #[test]
    fn changing_the_voter_list_requires_a_quorum_override() {
        let directory = tempfile::tempdir().unwrap();
        let original = Config::parse("three-node.kdl", include_str!("../../../kdl-examples/three-node.kdl")).unwrap();
        let fewer = Config { voters: vec!["alpha".into()], ..original.clone() };
        let open = |config: &Config| {
            let me = config.node("alpha").unwrap();
            GroupVoter::open(config, me, &config.groups[0], directory.path(), directory.path(), 2).unwrap()
        };
        let owner = format!("alpha\0{}", original.cluster);
        let mut store = RegisterFile::open(directory.path(), &original.groups[0].name, &owner).unwrap();
        store.write(StoredRegister { stage: JoinStage::Joined, boot: 2, ..StoredRegister::default() }).unwrap();
        let votes = |group_voter: &GroupVoter| matches!(group_voter.state, VoterState::Voting(_));
        assert!(votes(&open(&original)), "a register without a voter list adopts the configured one");
        assert!(!votes(&open(&fewer)), "a shrunken voter list is refused");
        assert!(votes(&open(&original)), "restoring the configuration restores the vote");
        let mut forced = fewer;
        let lost = original.voters.iter().filter(|name| *name != "alpha").cloned().collect();
        forced.forced = Some(hotspare_config::QuorumOverride {
            count: 1,
            reason: "fire".into(),
            lost,
            back: vec![],
            votes: vec![],
        });
        assert!(votes(&open(&forced)), "hotspare force");
        assert!(!votes(&open(&original)), "the configuration from before the override is refused");
    }
}
