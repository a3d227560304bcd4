//! Decides what a starting voter does with its register: resume, recover or refuse (V2, V5, V8, V10 to V13, F4).

use crate::catch_up::CatchUp;
use crate::fault::{Fault, is_disabled};
use crate::id::NodeId;
use crate::joining::{JoinStage, VoterJoin};
use crate::membership::Membership;
use crate::time::Timestamp;
use crate::timetable::Timetable;
use crate::voter::{Register, VolatileState, Voter};
use crate::voters::VoterList;
use std::time::Duration;

/// A register with the voter state that is stored alongside it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredRegister {
    pub register: Register,
    /// The boot ID of the voter's latest start.
    pub boot: u64,
    /// The longest lease it may have granted since.
    pub lease: Duration,
    /// Whether the voter votes.
    pub stage: JoinStage,
    /// The number of quorum overrides (`hotspare force`) at the time of writing.
    pub era: u32,
    /// The digest of the voter list, or `None` if the register records none.
    pub voters: Option<u64>,
}

/// The configuration and circumstances in which the voter of one group starts.
#[derive(Clone, Debug)]
pub struct VoterSetup {
    pub me: NodeId,
    pub candidates: Vec<NodeId>,
    pub timetable: Timetable,
    /// The longest lease that any earlier configuration can have had.
    pub lease_max: Duration,
    pub voters: Vec<NodeId>,
    pub list: VoterList,
    pub fence_pair: bool,
    /// The group has replicated data.
    pub has_data: bool,
    pub era: u32,
    /// The latest quorum override lists this node as lost.
    pub declared_lost: bool,
    /// A newer register of another group shows that the configured voters are the current ones (V10).
    pub list_confirmed: bool,
    pub boot: u64,
    /// A time at or after the start of this boot.
    pub booted: Timestamp,
}

/// Whether a group's voter takes part in votes.
#[derive(Clone, Debug)]
pub enum VoterState {
    /// It is recovering its state from the peer voters.
    Joining(Box<VoterJoin>),
    Voting(Box<Voter>),
    /// The configured voters differ from those in the register, so it does not vote (V5).
    Refused,
}

/// The result of starting a voter.
pub struct Started {
    pub state: VoterState,
    pub membership: Membership,
    /// What to write to the register, after a voting voter's volatile state has been saved. After a crash in between,
    /// the register still has the old era and the wait repeats.
    pub write: Option<StoredRegister>,
    pub startup: Startup,
}

/// What a voter must remember from its start until it votes.
#[derive(Clone, Debug)]
pub struct Startup {
    setup: VoterSetup,
    /// The longest lease that may be outstanding.
    lease: Duration,
    /// Until this time, a lease granted by the majority before `hotspare force` may still be valid.
    forced: Option<Timestamp>,
    /// Until this time, a lease that this voter has forgotten may still be valid.
    quarantine: Option<Timestamp>,
    /// The other voter of a fence pair (F3).
    peer_voter: Option<NodeId>,
}

impl VoterSetup {
    /// Starts the voter. `memory` is the volatile state of this boot and voter list, and `nonce` is random.
    #[must_use]
    pub fn start(
        self,
        now: Timestamp,
        stored: StoredRegister,
        memory: Option<VolatileState>,
        nonce: u64,
    ) -> Started {
        let longest = Timetable::new(stored.lease.max(self.timetable.lease));
        let is_new_era = stored.era < self.era;
        // The earlier promises of a node that was declared lost are void.
        let is_void = is_new_era && self.declared_lost;
        let stage = if is_void {
            JoinStage::Fresh
        } else {
            stored.stage
        };

        let mut membership = Membership::new(self.me, self.list.clone(), longest, now, nonce);
        // A quorum override replaces the list that the register records. A planned change is no such override.
        let is_overridden = is_new_era && self.list.change().is_none();
        let restored = if is_overridden {
            Some(stage)
        } else {
            membership.restore(stage, stored.voters)
        };
        let may_rejoin = self.list_confirmed && !is_disabled(Fault::OutdatedRegisterRefuses);
        let stage = restored.or(may_rejoin.then_some(JoinStage::Fresh));

        let voters = membership.recovery_list().unwrap_or(&self.voters).to_vec();
        let is_member = voters.contains(&self.me);
        let digest = Some(membership.digest());
        // V11: what a returning node copied before another one got its vote back is not enough.
        let is_behind = !is_member
            && self.list.change().is_none()
            && stored.voters != digest
            && !is_disabled(Fault::ReadmissionFromMinority);
        // V12: a single remaining voter may know the last in-sync set. Every majority of one or two includes it.
        let may_lack_set = self.has_data
            && is_overridden
            && is_member
            && voters.len() > 2
            && !self.list.is_compatible(stored.voters)
            && !is_disabled(Fault::SurvivorsNotMerged);
        let join =
            |stage, wait| VoterJoin::new(self.me, &voters, stage, now, wait, self.boot, nonce);

        // After a reboot, all forgotten grants predate the boot.
        let forgotten = if stored.boot == self.boot {
            now
        } else {
            self.booted
        }
        .plus(longest.quarantine());
        let mut startup = Startup {
            setup: self.clone(),
            lease: longest.lease,
            forced: is_new_era.then(|| now.plus(longest.quarantine())),
            quarantine: memory.is_none().then_some(forgotten),
            peer_voter: voters
                .iter()
                .copied()
                .find(|voter| self.fence_pair && is_member && *voter != self.me),
        };
        let resumed = StoredRegister {
            boot: self.boot,
            lease: longest.lease,
            voters: digest,
            ..stored
        };

        let joining = |join| VoterState::Joining(Box::new(join));
        let (state, write) = match stage {
            None => (VoterState::Refused, None),
            Some(JoinStage::Joined) if is_behind => {
                (joining(join(JoinStage::Fresh, Duration::ZERO)), None)
            }
            Some(JoinStage::Joined) if may_lack_set => (
                joining(join(JoinStage::Fresh, Duration::ZERO).after_override(stored.register)),
                None,
            ),
            Some(JoinStage::Joined) if startup.peer_voter.is_some() && memory.is_none() => (
                joining(
                    join(JoinStage::Fresh, Duration::ZERO).waits_for_all(Some(stored.register)),
                ),
                Some(resumed),
            ),
            Some(JoinStage::Joined) => {
                let mut memory = memory.unwrap_or(VolatileState {
                    must_catch_up: stored.boot != self.boot,
                    ..VolatileState::default()
                });
                let is_steady = is_member && !is_new_era && self.list.change().is_none();
                if !is_steady || voters.len() <= 2 || is_disabled(Fault::NoCatchUp) {
                    memory.must_catch_up = false;
                }
                if memory.must_catch_up {
                    let peers = voters.iter().copied().filter(|voter| *voter != self.me);
                    membership.catch_up = Some(CatchUp::new(peers, now, nonce));
                }
                let voter = startup.voter(stored.register, memory, None);
                (
                    VoterState::Voting(Box::new(voter)),
                    Some(StoredRegister {
                        era: self.era.max(stored.era),
                        ..resumed
                    }),
                )
            }
            Some(stage) => {
                let outdated = if is_void {
                    Register::default()
                } else {
                    stored.register
                };
                startup.quarantine = outdated.accepted.map(|_| forgotten);
                let join =
                    join(stage, Timetable::new(self.lease_max).quarantine()).founds_with(outdated);
                (
                    joining(if startup.peer_voter.is_some() {
                        join.waits_for_all(None)
                    } else {
                        join
                    }),
                    None,
                )
            }
        };
        Started {
            state,
            membership,
            write,
            startup,
        }
    }
}

impl Startup {
    /// Returns what to store when a joining voter of the list `digest` reaches `stage`.
    #[must_use]
    pub fn progress(&self, stage: JoinStage, register: Register, digest: u64) -> StoredRegister {
        let lease = if self.quarantine.is_some() {
            self.lease
        } else {
            self.setup.timetable.lease
        };
        StoredRegister {
            register,
            stage,
            boot: self.setup.boot,
            lease,
            era: self.setup.era,
            voters: Some(digest),
        }
    }

    /// Returns the voter that results from `join`.
    #[must_use]
    pub fn joined(&self, join: &VoterJoin, register: Register) -> Voter {
        self.voter(
            register,
            VolatileState::default(),
            self.peer_voter.and_then(|peer| join.boot_of(peer)),
        )
    }

    fn voter(&self, register: Register, memory: VolatileState, peer_boot: Option<u64>) -> Voter {
        let memory = VolatileState {
            forced: self.forced.or(memory.forced),
            ..memory
        };
        let voter = Voter::new(
            self.setup.candidates.clone(),
            self.setup.timetable,
            register,
            memory,
            self.quarantine,
        );
        match self.peer_voter {
            Some(peer) => voter.with_fence_vote(peer, peer_boot),
            None => voter,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v12_only_an_override_that_leaves_three_voters_of_replicated_data_makes_them_wait() {
        let nodes = |count: u64| (1..=count).map(NodeId).collect::<Vec<_>>();
        for (before, after, has_data, waits) in [
            (7, 3, true, true),
            (7, 3, false, false),
            (5, 2, true, false),
            (3, 3, true, false),
        ] {
            let lease = Duration::from_secs(2);
            let setup = VoterSetup {
                me: NodeId(1),
                candidates: nodes(2),
                timetable: Timetable::new(lease),
                lease_max: lease,
                voters: nodes(after),
                list: VoterList::new(&nodes(after), &[]),
                fence_pair: false,
                has_data,
                era: 1,
                declared_lost: false,
                list_confirmed: false,
                boot: 1,
                booted: Timestamp::default(),
            };
            let voters = Some(VoterList::new(&nodes(before), &[]).digest());
            let stored = StoredRegister {
                stage: JoinStage::Joined,
                voters,
                ..StoredRegister::default()
            };
            let started = setup.start(Timestamp::default(), stored, None, 7);
            assert_eq!(
                matches!(started.state, VoterState::Joining(_)),
                waits,
                "{after} of {before}"
            );
            assert_eq!(
                started.write.is_none(),
                waits,
                "a restart must repeat the wait"
            );
        }
    }
}
