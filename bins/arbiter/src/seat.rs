//! The voter of one group: its durable register, its volatile state, and whether it can vote yet.

use crate::heard::Heard;
use crate::memory::{Life, Notes};
use crate::store::{Kept, Store, StoreError};
use hotspare_config::{Config, Group, Node};
use hotspare_core::joining::{JoinStage, VoterJoin};
use hotspare_core::message::VoterMessage;
use hotspare_core::timetable::LEASE_MAX;
use hotspare_core::voter::{Memory, Register, Voter, VoterCommand};
use hotspare_core::{NodeId, Stamp, Timetable};
use hotspare_daemon::{Exit, Failure, Priority, clock, identity, message_id, record};
use std::path::Path;
use std::time::Duration;

/// Whether a group's voter takes part in votes.
pub enum Role {
    /// It is recovering its state from the peer voters.
    Joining(Box<VoterJoin>),
    Voting(Box<Voter>),
    /// The configured voters differ from those in the register, so it does not vote (V5).
    Refused,
}

pub struct Seat {
    pub group: Group,
    pub role: Role,
    pub store: Store,
    notes: Notes,
    era: u32,
    /// The digest of the voter list.
    voters: u64,
    /// Until this time, a lease granted by the majority before `hotspare force` may still be valid.
    forced: Option<Stamp>,
    /// F3: the other voter in a two-voter cluster, which counts as granting once it is fenced.
    fellow: Option<NodeId>,
    /// F4: until this time, a lease that this voter granted before its reboot may still be valid.
    owed_until: Option<Stamp>,
    pub heard: Heard,
}

impl Seat {
    /// Opens the register of `group`, and starts voting if that is safe.
    ///
    /// # Errors
    /// Fails if the register is unusable.
    pub fn open(
        config: &Config,
        me: &Node,
        group: &Group,
        state: &Path, run: &Path,
        boot: u64,
    ) -> Result<Seat, Failure> {
        let owner = format!("{}\0{}", me.name, config.cluster);
        let store = Store::open(state, &group.name, &owner).map_err(store_failure)?;
        let era = config.era();
        let anew = config.forced.as_ref().is_some_and(|forced| forced.lost.contains(&me.name)) && store.kept.era < era;
        // The earlier promises of a node that was declared lost are void, so it joins as a new voter
        // (docs/protocol.md).
        let stage = if anew { JoinStage::Fresh } else { store.kept.stage };
        let (voters, list) = (config.voter_ids(), identity::voter_list(config));
        let notes = Notes::new(run.join(format!("{}.json", group.name)), Life { boot, voters: list.digest() });
        let wait = Timetable::new(LEASE_MAX).quarantine(); // An earlier configuration may have had a longer lease.
        let unjoined = if stage == JoinStage::Joined { JoinStage::Fresh } else { stage };
        let mut joining = VoterJoin::new(me.id, &voters, unjoined, (clock::now(), wait), (boot, clock::seed()));
        let fellow = voters.iter().copied().find(|voter| config.fence_votes() && *voter != me.id);
        let returns = fellow.is_some() && stage == JoinStage::Joined && notes.recall().is_none();
        if fellow.is_some() {
            joining = joining.waits_for_all(returns.then_some(store.kept.register));
        }
        let owed = Timetable::new(store.kept.lease.max(group.timetable.lease));
        // Other voters may have granted a lease until now, regardless of when this node booted.
        let forced = (store.kept.era < era).then(|| clock::now().plus(owed.quarantine()));
        let (group, role) = (group.clone(), Role::Joining(Box::new(joining)));
        let voters = list.digest();
        let heard = Heard::default();
        let mut seat = Seat { group, role, store, notes, era, voters, forced, fellow, owed_until: None, heard };
        if stage == JoinStage::Joined && forced.is_none() && !list.goes_with(seat.store.kept.voters) {
            seat.role = Role::Refused;
            return Ok(seat);
        }
        if returns {
            seat.owed_until = Some(seat.quarantine(owed));
            let kept = Kept { boot, lease: owed.lease, voters: Some(voters), ..seat.store.kept };
            seat.store.write(kept).map_err(Exit::IoErr.why("cannot write a register"))?;
        } else if stage == JoinStage::Joined {
            seat.role = Role::Voting(Box::new(seat.take_up_vote(owed)?));
        }
        Ok(seat)
    }

    /// Returns the time by which every lease that an earlier incarnation may have granted has expired.
    fn quarantine(&self, owed: Timetable) -> Stamp {
        let now = clock::now();
        if self.store.kept.boot == self.notes.life.boot {
            return now.plus(owed.quarantine());
        }
        // After a reboot, all forgotten grants predate the boot. If the boot time is unknown, the current time is safe.
        let began = clock::started().map_or(now, |since| {
            let up = Duration::from_nanos(now.boot).saturating_sub(since);
            let back = |clock: u64| clock.saturating_sub(hotspare_core::time::nanos(up));
            Stamp { boot: back(now.boot), raw: back(now.raw) }
        });
        began.plus(owed.quarantine())
    }

    fn candidates(&self) -> Vec<NodeId> {
        self.group.candidates.iter().map(|name| NodeId::of(name)).collect()
    }

    /// Resumes voting after a restart (docs/protocol.md). If the volatile state of this boot is readable, the
    /// outstanding grants are known. Otherwise, the voter waits until any lease that it might have granted has expired.
    fn take_up_vote(&mut self, owed: Timetable) -> Result<Voter, Failure> {
        let memory = self.notes.recall();
        let quarantine = memory.is_none().then(|| self.quarantine(owed));
        // Record the longest lease that may be outstanding. It is lowered when the next value is accepted.
        let kept = Kept {
            boot: self.notes.life.boot,
            lease: owed.lease,
            era: self.era.max(self.store.kept.era),
            voters: Some(self.voters),
            ..self.store.kept
        };
        let memory = memory.unwrap_or_default();
        let memory = Memory { forced: self.forced.or(memory.forced), ..memory };
        let mut voter = Voter::new(self.candidates(), self.group.timetable, (kept.register, memory), quarantine);
        if let Some(fellow) = self.fellow {
            voter = voter.with_fence_vote(fellow, None);
        }
        // Save the volatile state first. After a crash in between, the register still has the old era and the wait
        // repeats.
        self.notes.keep(voter.memory());
        if kept != self.store.kept {
            let failed = Exit::IoErr.why("cannot write a register");
            self.store.write(kept).map_err(failed)?;
        }
        Ok(voter)
    }

    /// Persists the progress of a joining voter, and starts voting once it has joined.
    ///
    /// # Errors
    /// If the register cannot be written.
    pub fn keep(&mut self, stage: JoinStage, register: Register) -> Result<(), Failure> {
        let lease = self.owed_until.map_or(self.group.timetable.lease, |_| self.store.kept.lease);
        let kept = Kept { register, stage, boot: self.notes.life.boot, lease, era: self.era, voters: Some(self.voters) };
        self.store.write(kept).map_err(Exit::IoErr.why("cannot write a register; the arbiter is exiting"))?;
        if stage != JoinStage::Joined {
            return Ok(());
        }
        let memory = Memory { forced: self.forced, ..Memory::default() };
        let mut voter = Voter::new(self.candidates(), self.group.timetable, (register, memory), self.owed_until.take());
        if let (Some(fellow), Role::Joining(joining)) = (self.fellow, &self.role) {
            voter = voter.with_fence_vote(fellow, joining.boot_of(fellow));
        }
        self.notes.keep(voter.memory());
        self.role = Role::Voting(Box::new(voter));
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
    pub fn recall(&mut self, question: &VoterMessage) -> Option<VoterMessage> {
        match &mut self.role {
            Role::Refused => None,
            Role::Joining(joining) => VoterJoin::answer(joining.known(), self.notes.life.boot, question),
            Role::Voting(voter) => {
                if let VoterMessage::Recall { boot, .. } = question {
                    for command in voter.fellow_returned(*boot) {
                        if let VoterCommand::Remember(memory) = command {
                            self.notes.keep(&memory);
                        }
                    }
                }
                VoterJoin::answer((JoinStage::Joined, *voter.register()), self.notes.life.boot, question)
            }
        }
    }

    /// Writes the register and returns once it is durable.
    ///
    /// # Errors
    /// Fails if the write fails. No reply may be sent then.
    pub fn persist(&mut self, now: Stamp, register: Register) -> Result<(), Failure> {
        let longer = matches!(&self.role, Role::Voting(voter) if voter.owes_longer(now));
        let lease = match register.accepted == self.store.kept.register.accepted || longer {
            true => self.store.kept.lease,
            false => self.group.timetable.lease, // This value's lease supersedes all earlier ones.
        };
        let kept = Kept { register, lease, ..self.store.kept };
        self.store.write(kept).map_err(Exit::IoErr.why("cannot write a register; the arbiter is exiting"))
    }

    pub fn remember(&self, memory: &Memory) {
        self.notes.keep(memory);
    }

    /// Returns the boot-clock time of the next timer.
    #[must_use]
    pub fn wake_at(&self, now: Stamp) -> Option<u64> {
        match &self.role {
            Role::Refused => None,
            Role::Joining(joining) => Some(joining.wake_at()),
            Role::Voting(voter) => voter.wake_at(now),
        }
    }
}

fn store_failure(error: StoreError) -> Failure {
    let exit = match error {
        StoreError::Io { .. } => Exit::IoErr,
        StoreError::Damaged { .. } | StoreError::OtherVersion { .. } | StoreError::Foreign { .. } => Exit::DataErr,
    };
    Failure::new(exit, error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::message::{FromVoter, ToVoter};
    use hotspare_core::{Ballot, Epoch, Incarnation, Value};

    fn opened(folder: &Path, boot: u64) -> Seat {
        let config = Config::parse("forced.kdl", include_str!("../../../kdl-examples/forced.kdl")).unwrap();
        let me = config.node("alpha").unwrap();
        Seat::open(&config, me, &config.groups[0], folder, folder, boot).unwrap()
    }

    #[test]
    fn the_first_start_after_a_quorum_override_is_quarantined() {
        let folder = tempfile::tempdir().unwrap();
        let config = Config::parse("forced.kdl", include_str!("../../../kdl-examples/forced.kdl")).unwrap();
        let mut store =
            Store::open(folder.path(), &config.groups[0].name, &format!("alpha\0{}", config.cluster)).unwrap();
        store.write(Kept { stage: JoinStage::Joined, boot: 1, ..Kept::default() }).unwrap();
        let waits = |seat: &Seat| matches!(&seat.role, Role::Voting(voter) if voter.in_quarantine(clock::now()));
        let seat = opened(folder.path(), 2);
        assert!(
            waits(&seat),
            "other voters may have granted a lease even though this one accepted nothing"
        );
        assert_eq!(seat.store.kept.era, config.forced.unwrap().count);
        assert!(waits(&opened(folder.path(), 2)), "the quarantine survives a restart");
    }

    /// Makes the voter accept alpha's value under a new ballot, and stores the result.
    fn accepts(seat: &mut Seat, now: Stamp, counter: u64) {
        let alpha = NodeId::of("alpha");
        let ballot = Ballot { counter, node: alpha, nonce: 0 };
        let value = Value::tenure(Epoch(1), alpha, Incarnation { boot: 1, nonce: 1 });
        let Role::Voting(voter) = &mut seat.role else { panic!("the voter is not voting") };
        for command in voter.handle(now, alpha, ToVoter::Accept { ballot, value }) {
            match command {
                VoterCommand::Persist(register) => seat.persist(now, register).unwrap(),
                VoterCommand::Remember(memory) => seat.remember(&memory),
                VoterCommand::Reply { message, .. } => assert!(matches!(message, FromVoter::Accepted { .. })),
            }
        }
    }

    #[test]
    fn the_register_keeps_the_longer_lease_until_it_expires() {
        let folder = tempfile::tempdir().unwrap();
        let config = Config::parse("three-node.kdl", include_str!("../../../kdl-examples/three-node.kdl")).unwrap();
        let (me, mut group) = (config.node("alpha").unwrap(), config.groups[0].clone());
        let mut store = Store::open(folder.path(), &group.name, &format!("alpha\0{}", config.cluster)).unwrap();
        store.write(Kept { stage: JoinStage::Joined, boot: 2, ..Kept::default() }).unwrap();
        let open = |group: &Group| Seat::open(&config, me, group, folder.path(), folder.path(), 2).unwrap();
        let [long, short] = [60, 2].map(Duration::from_secs);
        let now = clock::now();
        group.timetable = Timetable::new(long);
        accepts(&mut open(&group), now, 1);
        group.timetable = Timetable::new(short); // Restart with a new configuration.
        let mut seat = open(&group);
        accepts(&mut seat, now.plus(short), 2);
        assert_eq!(seat.store.kept.lease, long, "a reboot must still wait for the long lease");
        accepts(&mut seat, now.plus(long), 3);
        assert_eq!(seat.store.kept.lease, short, "the long lease has expired");
    }

    #[test]
    fn changing_the_voter_list_requires_a_quorum_override() {
        let folder = tempfile::tempdir().unwrap();
        let calm = Config::parse("three-node.kdl", include_str!("../../../kdl-examples/three-node.kdl")).unwrap();
        let fewer = Config { voters: vec!["alpha".into()], ..calm.clone() };
        let open = |config: &Config| {
            let me = config.node("alpha").unwrap();
            Seat::open(config, me, &config.groups[0], folder.path(), folder.path(), 2).unwrap()
        };
        let owner = format!("alpha\0{}", calm.cluster);
        let mut store = Store::open(folder.path(), &calm.groups[0].name, &owner).unwrap();
        store.write(Kept { stage: JoinStage::Joined, boot: 2, ..Kept::default() }).unwrap();
        let votes = |seat: &Seat| matches!(seat.role, Role::Voting(_));
        assert!(votes(&open(&calm)), "a register without a voter list adopts the configured one");
        assert!(!votes(&open(&fewer)), "a shrunken voter list is refused");
        assert!(votes(&open(&calm)), "restoring the configuration restores the vote");
        let mut forced = fewer;
        let lost = calm.voters.iter().filter(|name| *name != "alpha").cloned().collect();
        forced.forced =
            Some(hotspare_config::Forced { count: 1, reason: "fire".into(), lost, back: vec![], votes: vec![] });
        assert!(votes(&open(&forced)), "hotspare force");
        assert!(!votes(&open(&calm)), "the configuration from before the override is refused");
    }
}
