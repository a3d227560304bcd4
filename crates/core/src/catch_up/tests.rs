use super::*;
use crate::ballot::LeaseRecord;
use crate::id::{Epoch, Incarnation};
use crate::membership::{Membership, MembershipCommand};
use crate::message::ToVoter;
use crate::startup::{StoredRegister, VoterSetup, VoterState};
use crate::timetable::Timetable;
use crate::voter::VolatileState;
use crate::voters::VoterList;

const PRIMARY: NodeId = NodeId(1);
const STANDBY: NodeId = NodeId(2);
const WITNESS: NodeId = NodeId(3);
const LEASE: Duration = Duration::from_secs(2);
const BOOT: u64 = 2;
const ROUND: u64 = 7;
const STALE: u64 = 1;
const CURRENT: u64 = 5;

fn at(seconds: u64) -> Timestamp {
    Timestamp::default().plus(Duration::from_secs(seconds))
}

fn register(counter: u64) -> Register {
    let ballot = Ballot {
        counter,
        node: PRIMARY,
        nonce: 0,
    };
    let value = LeaseRecord::lease_term(Epoch(counter), PRIMARY, Incarnation::default());
    Register {
        promised: ballot,
        accepted: Some((ballot, value)),
    }
}

/// A witness that has booted with a stale register.
struct Witness {
    setup: VoterSetup,
    stored: StoredRegister,
    voter: Voter,
    membership: Membership,
}

impl Witness {
    fn boot(voter_count: u64) -> Self {
        let voters: Vec<NodeId> = (1..=voter_count).map(NodeId).collect();
        let setup = VoterSetup {
            me: WITNESS,
            candidates: vec![PRIMARY, STANDBY],
            timetable: Timetable::new(LEASE),
            lease_max: LEASE,
            list: VoterList::new(&voters, &[]),
            voters,
            fence_pair: false,
            has_data: true,
            era: 0,
            declared_lost: false,
            list_confirmed: false,
            boot: BOOT,
            booted: at(0),
        };
        let stored = StoredRegister {
            register: register(STALE),
            stage: JoinStage::Joined,
            voters: Some(setup.list.digest()),
            ..StoredRegister::default()
        };
        Self::start(setup, stored, None)
    }

    fn start(setup: VoterSetup, stored: StoredRegister, memory: Option<VolatileState>) -> Self {
        let started = setup.clone().start(at(0), stored, memory, ROUND);
        let VoterState::Voting(voter) = started.state else {
            panic!("the register has joined");
        };
        Self {
            setup,
            stored: started.write.unwrap(),
            voter: *voter,
            membership: started.membership,
        }
    }

    fn restart(self) -> Self {
        Self::start(self.setup, self.stored, Some(*self.voter.memory()))
    }

    fn hear(&mut self, seconds: u64, from: NodeId, stage: JoinStage, register: Register) {
        let reply = VoterMessage::Recalled {
            round: ROUND,
            stage,
            register,
            boot: 0,
        };
        let command = self
            .membership
            .on_recalled(at(seconds), from, &reply, &mut self.voter);
        if let Some(MembershipCommand::Persist(register)) = command {
            self.stored.register = register;
        }
    }

    /// Hears only the standby, for longer than the other peers are waited for.
    fn hear_stale_standby(&mut self, stage: JoinStage) {
        for seconds in [10, 12] {
            self.hear(seconds, STANDBY, stage, register(STALE));
        }
    }

    fn votes(&self) -> bool {
        !self.membership.defers(&ToVoter::Prepare {
            ballot: Ballot::default(),
            park: false,
            fenced: None,
        })
    }
}

#[test]
fn a_restart_repeats_only_an_unfinished_catch_up() {
    let mut witness = Witness::boot(3).restart().restart();
    assert!(!witness.votes());

    witness.hear(10, STANDBY, JoinStage::Joined, register(STALE));
    witness.hear(10, PRIMARY, JoinStage::Joined, register(CURRENT));
    assert_eq!(witness.stored.register, register(CURRENT));
    assert!(witness.restart().votes());
}

#[test]
fn a_quorum_override_ends_the_wait() {
    let mut witness = Witness::boot(3);
    witness.setup.era = 1;
    assert!(witness.restart().restart().votes());
}

#[test]
fn a_late_peer_still_repairs_the_register() {
    let mut witness = Witness::boot(3);
    witness.hear_stale_standby(JoinStage::Joined);
    assert!(witness.votes(), "a majority starts while one voter is down");

    let queries = witness.membership.tick(at(20), &witness.voter, BOOT);
    assert!(matches!(
        queries[..],
        [MembershipCommand::Send { to: PRIMARY, .. }]
    ));
    witness.hear(20, PRIMARY, JoinStage::Joined, register(CURRENT));
    assert_eq!(witness.stored.register, register(CURRENT));
    assert_eq!(witness.membership.wake_at(), None);
}

#[test]
fn a_late_promise_does_not_disturb_a_voter() {
    let mut witness = Witness::boot(3);
    witness.hear_stale_standby(JoinStage::Joined);
    let after_failed_bid = Register {
        promised: register(CURRENT).promised,
        ..register(STALE)
    };
    witness.hear(20, PRIMARY, JoinStage::Joined, after_failed_bid);
    assert_eq!(witness.stored.register, register(STALE));
}

#[test]
fn a_minority_does_not_end_the_wait() {
    let mut witness = Witness::boot(5);
    witness.hear_stale_standby(JoinStage::Joined);
    assert!(!witness.votes());

    for seconds in [20, 22] {
        witness.hear(seconds, PRIMARY, JoinStage::Joined, register(CURRENT));
    }
    assert!(witness.votes());
    assert_eq!(witness.stored.register, register(CURRENT));
}

#[test]
fn a_peer_without_a_register_does_not_end_the_wait() {
    let mut witness = Witness::boot(3);
    witness.hear_stale_standby(JoinStage::Fresh);
    assert!(!witness.votes());
}
