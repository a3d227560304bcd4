//! The voter of one group: its durable register, its volatile state, and whether it can vote yet.

use crate::effects::{Effect, EffectQueue, Term};
use crate::reports::CandidateReports;
use crate::volatile::{StateScope, VolatileStore};
use hotspare_config::{Config, Group, Node};
use hotspare_core::joining::{JoinStage, VoterJoin};
use hotspare_core::membership::{Membership, Phase};
use hotspare_core::message::VoterMessage;
use hotspare_core::probation::Probation;
use hotspare_core::startup::{Started, Startup, VoterSetup, VoterState};
use hotspare_core::timetable::LEASE_MAX;
use hotspare_core::voter::{Register, VoterCommand};
use hotspare_core::{GroupId, NodeId, Timestamp};
use hotspare_daemon::{Priority, clock, identity, message_id, record};
use hotspare_ipc::status::voter::{VoterRecord, VotingState};
use hotspare_os::prelude::*;
use hotspare_voter_store::store::{RegisterError, RegisterFile, StoredRegister};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// The voter of one group, with its stored and volatile state.
pub struct GroupVoter {
    pub group: Group,
    pub state: VoterState,
    pub store: RegisterFile,
    pub volatile: VolatileStore,
    pub effects: EffectQueue,
    /// The voter lists that it answers.
    pub membership: Membership,
    startup: Startup,
    /// The write that is due once the registers of all groups have been found usable.
    start_record: Option<StoredRegister>,
    pub reports: CandidateReports,
    pub probation: Probation,
}

impl GroupVoter {
    /// Opens the registers of all groups, and starts voting where that is safe.
    pub fn open_all(
        config: &Config,
        me: &Node,
        state: &Path,
        run: &Path,
        boot: u64,
    ) -> Result<BTreeMap<GroupId, GroupVoter>> {
        let open =
            |group, confirmed| GroupVoter::open(config, me, group, state, run, boot, confirmed);
        let groups = config
            .groups
            .iter()
            .map(|group| Ok((group.id, open(group, false)?)));
        let mut groups = groups.collect::<Result<BTreeMap<_, _>>>()?;

        let is_refused = |voter: &GroupVoter| matches!(voter.state, VoterState::Refused);
        let voting = groups
            .values()
            .filter(|voter| matches!(voter.state, VoterState::Voting(_)));
        let confirmed = voting.filter_map(|voter| voter.store.modified).max();
        // V10: a group that was removed for a while has missed the changes that newer registers have followed.
        for group in &config.groups {
            let voter = &groups[&group.id];
            if is_refused(voter)
                && voter
                    .store
                    .modified
                    .is_some_and(|written| Some(written) < confirmed)
            {
                groups.insert(group.id, open(group, true)?);
            }
        }

        if groups.values().any(is_refused) {
            // This includes new groups, whose empty registers cannot detect the mismatch.
            groups
                .values_mut()
                .for_each(|voter| voter.state = VoterState::Refused);
        }
        groups
            .values_mut()
            .filter(|voter| !is_refused(voter))
            .try_for_each(GroupVoter::record_start)?;
        Ok(groups)
    }

    fn open(
        config: &Config,
        me: &Node,
        group: &Group,
        state: &Path,
        run: &Path,
        boot: u64,
        list_confirmed: bool,
    ) -> Result<GroupVoter> {
        let owner = hotspare_voter_store::store::owner(&me.name, &config.cluster);
        let mut store = RegisterFile::open(state, &group.name, &owner);
        if let Err(RegisterError::Damaged { path, what }) = &store
            && config.voter_ids().len() > 2
        {
            let aside = path.with_extension("corrupt");
            std::fs::rename(path, &aside).writing(&aside)?;
            tracing::error!(
                "{}: recovering from the other voters, because {} is corrupt: {what}",
                group.name,
                aside.display()
            );
            store = RegisterFile::open(state, &group.name, &owner);
        }
        let store = store.map_err(store_failure)?;
        let setup = voter_setup(config, group, me.id, &me.name);
        let volatile = VolatileStore::new(
            run.join(format!("{}.json", group.name)),
            StateScope {
                boot,
                voters: setup.list.digest(),
            },
        );

        let now = clock::now();
        let setup = VoterSetup {
            fence_pair: config.is_pair() && !config.is_address_pair(),
            list_confirmed,
            boot,
            booted: boot_time(now),
            ..setup
        };
        let Started {
            state,
            membership,
            write,
            startup,
        } = setup.start(now, store.stored, volatile.load(), clock::seed());

        let reports = CandidateReports::default();
        Ok(GroupVoter {
            group: group.clone(),
            state,
            store,
            volatile,
            effects: EffectQueue::default(),
            membership,
            startup,
            start_record: write,
            reports,
            probation: Probation::default(),
        })
    }

    /// Stores the state with which the voter starts. This must precede its first reply.
    fn record_start(&mut self) -> Result {
        if let VoterState::Voting(voter) = &self.state {
            self.volatile.save(voter.memory());
        }
        let Some(stored) = self
            .start_record
            .take()
            .filter(|stored| *stored != self.store.stored)
        else {
            return Ok(());
        };
        self.store
            .write(stored)
            .context(Exit::IoErr, "cannot write a register")
    }

    /// Persists the progress of a joining voter, and starts voting once it has joined.
    pub fn persist_join_progress(&mut self, stage: JoinStage, register: Register) {
        let stored = self
            .startup
            .progress(stage, register, self.membership.digest());
        self.effects
            .push_write(self.store.prepare_write(stored), Term::Changed);

        let (JoinStage::Joined, VoterState::Joining(joining)) = (stage, &self.state) else {
            return;
        };
        let voter = self.startup.joined(joining, register);
        self.effects.push(Effect::Remember(*voter.memory()));
        self.state = VoterState::Voting(Box::new(voter));

        let epoch = register.accepted.map_or(0, |(_, value)| value.epoch.0);
        let message = match epoch {
            0 => format!("{}: joined as a voter", self.group.name),
            _ => format!("{}: joined as a voter at epoch {epoch}", self.group.name),
        };
        let fields = [
            ("GROUP", self.group.name.clone()),
            ("EPOCH", epoch.to_string()),
        ];
        record(message_id::ARBITER_JOINED, Priority::Info, message, &fields);
    }

    /// Answers a peer voter's state query. The query proves that the peer is running again, so this voter stops voting
    /// on its behalf before replying (F4). A witness that is joining the pair proves nothing.
    #[must_use]
    pub fn answer_peer(
        &mut self,
        config: &Config,
        from: NodeId,
        question: &VoterMessage,
    ) -> Option<VoterMessage> {
        match &mut self.state {
            VoterState::Refused => None,
            VoterState::Joining(joining) => {
                VoterJoin::answer(joining.known(), self.volatile.scope.boot, question)
            }
            VoterState::Voting(voter) => {
                if let VoterMessage::Recall { boot, .. } = question
                    && config.voter_ids().contains(&from)
                {
                    for command in voter.peer_returned(*boot) {
                        if let VoterCommand::Remember(memory) = command {
                            self.effects.push(Effect::Remember(memory));
                        }
                    }
                }
                VoterJoin::answer(
                    (JoinStage::Joined, *voter.register()),
                    self.volatile.scope.boot,
                    question,
                )
            }
        }
    }

    /// Stops voting on behalf of a fenced peer that is running in the same `boot` again (F8).
    pub fn note_sender(&mut self, config: &Config, from: NodeId, boot: u64) {
        let VoterState::Voting(voter) = &mut self.state else {
            return;
        };
        if voter.note_sender(from, boot) {
            self.effects.push(Effect::Remember(*voter.memory()));
            let name = config.node_name(from);
            tracing::warn!(
                "{}: {name} was fenced but has not rebooted; its own vote is required again",
                self.group.name
            );
        }
    }

    /// Queues a write of the register.
    pub fn persist(&mut self, now: Timestamp, register: Register) {
        let longer =
            matches!(&self.state, VoterState::Voting(voter) if voter.has_longer_grant(now));
        let lease = match register.accepted == self.store.stored.register.accepted || longer {
            true => self.store.stored.lease,
            false => self.group.timetable.lease, // This value's lease supersedes all earlier ones.
        };
        let stored = StoredRegister {
            register,
            lease,
            voters: Some(self.membership.digest()),
            ..self.store.stored
        };
        let term = Term::compare(&self.store.stored, &stored);
        self.effects
            .push_write(self.store.prepare_write(stored), term);
    }

    /// Persists what this voter has learned after a boot or in a change of the voters.
    pub fn persist_membership(&mut self, now: Timestamp, register: Register) {
        let is_new_phase = self.store.stored.voters != Some(self.membership.digest());
        self.persist(now, register);
        match self.membership.phase() {
            Phase::Sealed if is_new_phase => {
                tracing::info!(
                    "{}: stopped voting with the previous voters",
                    self.group.name
                )
            }
            Phase::New => {
                tracing::info!("{}: copied the state of the other voters", self.group.name)
            }
            Phase::Old | Phase::Sealed => {}
        }
    }

    /// Returns the identifier of this boot.
    #[must_use]
    pub fn boot(&self) -> u64 {
        self.volatile.scope.boot
    }

    pub fn send_to_peer(&mut self, to: NodeId, message: VoterMessage) {
        let list = self.membership.digest();
        self.effects.push(Effect::ToPeer { to, list, message });
    }

    /// Returns the boot-clock time of the next timer.
    #[must_use]
    pub fn wake_at(&self, now: Timestamp) -> Option<u64> {
        match &self.state {
            VoterState::Refused => None,
            VoterState::Joining(joining) => Some(joining.wake_at()),
            VoterState::Voting(voter) => voter
                .wake_at(now)
                .into_iter()
                .chain(self.membership.wake_at())
                .min(),
        }
    }
}

/// Returns the settings of the voter `me` that follow from the configuration alone.
pub fn voter_setup(config: &Config, group: &Group, me: NodeId, name: &str) -> VoterSetup {
    VoterSetup {
        me,
        candidates: group
            .candidates
            .iter()
            .map(|name| NodeId::from_name(name))
            .collect(),
        timetable: group.timetable,
        lease_max: LEASE_MAX,
        voters: config.voter_ids(),
        list: identity::voter_list(config),
        fence_pair: false,
        has_data: group.has_data(),
        era: config.era(),
        declared_lost: config
            .forced
            .as_ref()
            .is_some_and(|forced| forced.lost.iter().any(|lost| lost == name)),
        list_confirmed: false,
        boot: 0,
        booted: Timestamp::default(),
    }
}

/// Describes a voter for its status, without the live lease.
pub fn voting_state(
    config: &Config,
    state: &VoterState,
    phase: Phase,
    now: Timestamp,
) -> VotingState {
    let name = |id| config.node_name(id).to_owned();
    match state {
        VoterState::Refused => VotingState::Refused {
            refused: hotspare_ipc::OTHER_VOTERS.into(),
        },
        VoterState::Joining(joining) => VotingState::Joining {
            joining: joining.stage(),
            waits_for: joining.silent().map(name).collect(),
        },
        VoterState::Voting(voter) => {
            let accepted = voter.register().accepted.map(|(_, value)| value);
            let generation = accepted.map_or(0, |value| value.copies.generation);
            VotingState::Voting(VoterRecord {
                epoch: accepted.map_or(0, |value| value.epoch.0),
                recorded: accepted.map(|value| name(value.holder)),
                copies: accepted
                    .iter()
                    .flat_map(|value| value.copies.insync.iter())
                    .map(name)
                    .collect(),
                generation: Some(format!("{generation:x}")),
                quarantine: voter.in_quarantine(now),
                voter_change: config.voter_change.as_ref().map(|_| phase),
                ..VoterRecord::default()
            })
        }
    }
}

/// Returns when this machine booted. If that is unknown, the current time is safe.
fn boot_time(now: Timestamp) -> Timestamp {
    let uptime = clock::started().map_or(Duration::ZERO, |since| {
        Duration::from_nanos(now.boot).saturating_sub(since)
    });
    let back = |clock: u64| clock.saturating_sub(hotspare_core::time::nanos(uptime));
    Timestamp {
        boot: back(now.boot),
        raw: back(now.raw),
    }
}

fn store_failure(error: RegisterError) -> Failure {
    let exit = match error {
        RegisterError::Io { .. } => Exit::IoErr,
        _ => Exit::DataErr,
    };
    Failure::new(exit, error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::message::{FromVoter, ToVoter};
    use hotspare_core::voter::VolatileState;
    use hotspare_core::{Ballot, Epoch, Incarnation, LeaseRecord, Timetable};

    fn start(config: &Config, me: &Node, group: &Group, directory: &Path, boot: u64) -> GroupVoter {
        let config = Config {
            groups: vec![group.clone()],
            ..config.clone()
        };
        GroupVoter::open_all(&config, me, directory, directory, boot)
            .unwrap()
            .remove(&group.id)
            .unwrap()
    }

    #[test]
    fn a_corrupt_register_is_recovered_only_with_two_other_voters() {
        for (text, recovers) in [
            (include_str!("../../../kdl-examples/three-node.kdl"), true),
            (include_str!("../../../kdl-examples/two-nodes.kdl"), false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let state = directory.path();
            let config = Config::parse("cluster.kdl", text).unwrap();
            let open = || GroupVoter::open_all(&config, &config.nodes[0], state, state, 1);
            open().unwrap();
            let path = hotspare_voter_store::store::path(state, &config.groups[0].name);
            let length = std::fs::read(&path).unwrap().len();
            std::fs::write(&path, vec![7; length]).unwrap();

            let is_joining = open()
                .is_ok_and(|all| matches!(all[&config.groups[0].id].state, VoterState::Joining(_)));
            assert_eq!(is_joining, recovers);
            assert_eq!(path.with_extension("corrupt").exists(), recovers);
        }
    }

    #[test]
    fn only_the_other_voter_of_a_pair_ends_the_double_vote() {
        let directory = tempfile::tempdir().unwrap();
        let config = Config::parse(
            "two-nodes.kdl",
            include_str!("../../../kdl-examples/two-nodes.kdl"),
        )
        .unwrap();
        let group = &config.groups[0];
        let mut pair = start(
            &config,
            config.node("alpha").unwrap(),
            group,
            directory.path(),
            1,
        );
        let memory = VolatileState {
            credit: true,
            ..VolatileState::default()
        };
        let voter = hotspare_core::voter::Voter::new(
            Vec::new(),
            group.timetable,
            Register::default(),
            memory,
            None,
        );
        pair.state = VoterState::Voting(Box::new(
            voter.with_fence_vote(NodeId::from_name("beta"), None),
        ));
        for (from, credit) in [("witness", true), ("beta", false)] {
            let query = VoterMessage::Recall { round: 1, boot: 7 };
            assert!(
                pair.answer_peer(&config, NodeId::from_name(from), &query)
                    .is_some()
            );
            assert!(
                matches!(&pair.state, VoterState::Voting(voter) if voter.memory().credit == credit),
                "{from}"
            );
        }
    }

    #[test]
    fn a_restart_does_not_restore_the_double_vote_for_a_resumed_peer() {
        let directory = tempfile::tempdir().unwrap();
        let config = Config::parse(
            "two-nodes.kdl",
            include_str!("../../../kdl-examples/two-nodes.kdl"),
        )
        .unwrap();
        let group = &config.groups[0];
        let beta = NodeId::from_name("beta");
        let mut pair = start(
            &config,
            config.node("alpha").unwrap(),
            group,
            directory.path(),
            1,
        );
        let memory = VolatileState {
            credit: true,
            peer_boot: 7,
            ..VolatileState::default()
        };
        let voter = hotspare_core::voter::Voter::new(
            Vec::new(),
            group.timetable,
            Register::default(),
            memory,
            None,
        );
        pair.state = VoterState::Voting(Box::new(voter.with_fence_vote(beta, None)));
        pair.volatile.save(&memory);
        for (boot, credit) in [(8, true), (7, false)] {
            pair.note_sender(&config, beta, boot);
            settle(&mut pair);
            assert_eq!(pair.volatile.load().unwrap().credit, credit, "boot {boot}");
        }
    }

    #[test]
    fn only_a_newer_register_lets_a_group_with_other_voters_rejoin() {
        let mut config = Config::parse(
            "three-node.kdl",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        config.groups.truncate(1);
        config.groups.push(Group {
            name: "again".into(),
            id: GroupId::from_name("again"),
            ..config.groups[0].clone()
        });
        for ages in [[1, 2], [2, 1]] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path();
            for ((group, list), age) in config
                .groups
                .iter()
                .zip([identity::voter_list(&config).digest(), 7])
                .zip(ages)
            {
                let mut store =
                    RegisterFile::open(path, &group.name, &format!("alpha\0{}", config.cluster))
                        .unwrap();
                store
                    .write(StoredRegister {
                        stage: JoinStage::Joined,
                        voters: Some(list),
                        ..store.stored
                    })
                    .unwrap();
                let file =
                    std::fs::File::open(path.join(format!("{}.register", group.name))).unwrap();
                file.set_modified(std::time::SystemTime::now() - Duration::from_secs(age * 60))
                    .unwrap();
            }
            for boot in 1..=2 {
                let groups =
                    GroupVoter::open_all(&config, config.node("alpha").unwrap(), path, path, boot)
                        .unwrap();
                match [0, 1].map(|index| &groups[&config.groups[index].id].state) {
                    [VoterState::Voting(_), VoterState::Joining(_)] => assert_eq!(ages, [1, 2]),
                    [VoterState::Refused, VoterState::Refused] => assert_eq!(ages, [2, 1]),
                    other => panic!("{other:?}"),
                }
            }
        }
    }

    fn opened(directory: &Path, boot: u64) -> GroupVoter {
        let config = Config::parse(
            "forced.kdl",
            include_str!("../../../kdl-examples/forced.kdl"),
        )
        .unwrap();
        let me = config.node("alpha").unwrap();
        start(&config, me, &config.groups[0], directory, boot)
    }

    #[test]
    fn the_first_start_after_a_quorum_override_is_quarantined() {
        let directory = tempfile::tempdir().unwrap();
        let config = Config::parse(
            "forced.kdl",
            include_str!("../../../kdl-examples/forced.kdl"),
        )
        .unwrap();
        let mut store = RegisterFile::open(
            directory.path(),
            &config.groups[0].name,
            &format!("alpha\0{}", config.cluster),
        )
        .unwrap();
        store
            .write(StoredRegister {
                stage: JoinStage::Joined,
                boot: 1,
                ..StoredRegister::default()
            })
            .unwrap();
        let waits = |group_voter: &GroupVoter| matches!(&group_voter.state, VoterState::Voting(voter) if voter.in_quarantine(clock::now()));
        let group_voter = opened(directory.path(), 2);
        assert!(
            waits(&group_voter),
            "other voters may have granted a lease even though this one accepted nothing"
        );
        assert_eq!(group_voter.store.stored.era, config.forced.unwrap().count);
        assert!(
            waits(&opened(directory.path(), 2)),
            "the quarantine survives a restart"
        );
    }

    /// Makes the voter accept alpha's value under a new ballot, and stores the result.
    fn accepts(group_voter: &mut GroupVoter, now: Timestamp, counter: u64) {
        let alpha = NodeId::from_name("alpha");
        let ballot = Ballot {
            counter,
            node: alpha,
            nonce: 0,
        };
        let value = LeaseRecord::lease_term(Epoch(1), alpha, Incarnation { boot: 1, nonce: 1 });
        let VoterState::Voting(voter) = &mut group_voter.state else {
            panic!("the voter is not voting")
        };
        for command in voter.handle(now, alpha, ToVoter::Accept { ballot, value }) {
            match command {
                VoterCommand::Persist(register) => group_voter.persist(now, register),
                VoterCommand::Remember(memory) => {
                    group_voter.effects.push(Effect::Remember(memory))
                }
                VoterCommand::Reply { message, .. } => {
                    assert!(matches!(message, FromVoter::Accepted { .. }))
                }
            }
        }
        settle(group_voter);
    }

    /// Stores everything that the voter has queued.
    fn settle(voter: &mut GroupVoter) {
        crate::block_on(async {
            while !voter.effects.is_empty() {
                if let Some(Effect::Remember(memory)) = voter.effects.pop()? {
                    voter.volatile.save(&memory);
                }
                std::thread::yield_now();
            }
            Ok(Exit::Done)
        })
        .unwrap();
    }

    #[test]
    fn the_register_keeps_the_longer_lease_until_it_expires() {
        let directory = tempfile::tempdir().unwrap();
        let config = Config::parse(
            "three-node.kdl",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        let (me, mut group) = (config.node("alpha").unwrap(), config.groups[0].clone());
        let mut store = RegisterFile::open(
            directory.path(),
            &group.name,
            &format!("alpha\0{}", config.cluster),
        )
        .unwrap();
        store
            .write(StoredRegister {
                stage: JoinStage::Joined,
                boot: 2,
                ..StoredRegister::default()
            })
            .unwrap();
        let open = |group: &Group| start(&config, me, group, directory.path(), 2);
        let [long, short] = [60, 2].map(Duration::from_secs);
        let now = clock::now();
        group.timetable = Timetable::new(long);
        accepts(&mut open(&group), now, 1);
        group.timetable = Timetable::new(short); // Restart with a new configuration.
        let mut group_voter = open(&group);
        accepts(&mut group_voter, now.plus(short), 2);
        assert_eq!(
            group_voter.store.stored.lease, long,
            "a reboot must still wait for the long lease"
        );
        accepts(&mut group_voter, now.plus(long), 3);
        assert_eq!(
            group_voter.store.stored.lease, short,
            "the long lease has expired"
        );
    }

    #[test]
    fn changing_the_voter_list_requires_a_quorum_override() {
        let directory = tempfile::tempdir().unwrap();
        let original = Config::parse(
            "three-node.kdl",
            include_str!("../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        let fewer = Config {
            voters: vec!["alpha".into()],
            ..original.clone()
        };
        let open = |config: &Config| {
            let me = config.node("alpha").unwrap();
            start(config, me, &config.groups[0], directory.path(), 2)
        };
        let owner = format!("alpha\0{}", original.cluster);
        let mut store =
            RegisterFile::open(directory.path(), &original.groups[0].name, &owner).unwrap();
        store
            .write(StoredRegister {
                stage: JoinStage::Joined,
                boot: 2,
                ..StoredRegister::default()
            })
            .unwrap();
        let votes = |group_voter: &GroupVoter| matches!(group_voter.state, VoterState::Voting(_));
        assert!(
            votes(&open(&original)),
            "a register without a voter list adopts the configured one"
        );
        assert!(!votes(&open(&fewer)), "a shrunken voter list is refused");
        assert!(
            votes(&open(&original)),
            "restoring the configuration restores the vote"
        );
        let mut forced = fewer;
        let lost = original
            .voters
            .iter()
            .filter(|name| *name != "alpha")
            .cloned()
            .collect();
        forced.forced = Some(hotspare_config::QuorumOverride {
            count: 1,
            reason: "fire".into(),
            lost,
            back: vec![],
            votes: vec![],
        });
        assert!(votes(&open(&forced)), "hotspare force");
        assert!(
            !votes(&open(&original)),
            "the configuration from before the override is refused"
        );
    }
}
