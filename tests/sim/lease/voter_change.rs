//! Changes the voters of a running cluster (C1 to C6).
//!
//! While faults are injected, the operator also gives nodes any stage of the change in any order, which must be safe.
//! Afterwards the operator follows the procedure, which must finish, and must not cause a failover.

use crate::cluster::{SimEvent, World, id, index};
use crate::faults::{restart_lease, restart_voter};
use crate::node::span;
use hotspare_core::joining::JoinStage;
use hotspare_core::membership::{MembershipCommand, Phase};
use hotspare_core::message::VoterMessage;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use hotspare_core::{NodeId, VoterList};
use hotspare_wire::FrameBody;

/// One configuration of the voters.
#[derive(Clone, Debug)]
pub struct VoterConfig {
    pub list: VoterList,
    /// The voters that lease clients use.
    pub voters: Vec<NodeId>,
}

/// The configurations that the operator has written, and which of them each node has.
#[derive(Debug, Default)]
pub struct ChangeHistory {
    /// The founding configuration, followed by three stages for each change.
    pub configs: Vec<VoterConfig>,
    applied: Vec<usize>,
    /// The furthest configuration that any node has had.
    furthest: usize,
    /// The voters of the lease client whose request is being handled.
    pub requester: Vec<NodeId>,
}

impl ChangeHistory {
    pub fn new(nodes: usize, founders: usize) -> ChangeHistory {
        let voters: Vec<NodeId> = (0..founders).map(id).collect();
        let configs = vec![VoterConfig {
            list: VoterList::new(&voters, &[]),
            voters,
        }];
        ChangeHistory {
            configs,
            applied: vec![0; nodes],
            furthest: 0,
            requester: Vec::new(),
        }
    }

    pub fn of(&self, node: usize) -> &VoterConfig {
        &self.configs[self.applied[node]]
    }

    pub fn latest(&self) -> &VoterConfig {
        self.configs
            .last()
            .expect("there is a founding configuration")
    }

    pub fn runs_voter(&self, node: usize) -> bool {
        let config = self.of(node);
        config
            .list
            .change()
            .map_or(config.voters.contains(&id(node)), |change| {
                change.involves(id(node))
            })
    }

    /// Returns the old and new voters of the latest change.
    pub fn members(&self) -> Vec<usize> {
        let old = self
            .latest()
            .list
            .change()
            .map_or(&[][..], VoterChange::old_voters);
        old.iter()
            .chain(&self.latest().voters)
            .copied()
            .map(index)
            .collect()
    }
}

impl World {
    /// Takes one step as the operator, and schedules the next.
    pub fn operate(&mut self) {
        let pause = span(self.profile.lease) / 4;
        let delay = pause + self.rng.below(pause);
        self.at(self.now + delay, SimEvent::Operate);
        let last = self.changes.configs.len() - 1;
        if !self.faults_on {
            self.follow_procedure();
        } else if self.is_change_finished() {
            self.begin_change();
        } else if last > 0 && self.rng.one_in(4) {
            let node = usize::try_from(self.rng.below(self.nodes.len() as u64)).expect("small");
            let config = last - usize::try_from(self.rng.below(4)).expect("small");
            self.apply_config(node, config);
        } else {
            self.follow_procedure();
        }
    }

    /// Returns whether all nodes have the last stage, and all its voters vote.
    pub fn is_change_finished(&self) -> bool {
        let last = self.changes.configs.len() - 1;
        self.changes.applied.iter().all(|config| *config == last) && self.are_voters_ready(true)
    }

    fn are_voters_ready(&self, transferred: bool) -> bool {
        let mut parts = self
            .changes
            .latest()
            .voters
            .iter()
            .flat_map(|voter| &self.nodes[index(*voter)].parts);
        parts.all(|part| {
            part.voter.is_some()
                && part
                    .membership
                    .as_ref()
                    .is_some_and(|it| !transferred || it.phase() == Phase::New)
        })
    }

    /// Writes the stages of a random change: a replacement, growth or shrinkage.
    pub fn begin_change(&mut self) {
        let old = self.changes.latest().voters.clone();
        let generation = u32::try_from(self.changes.configs.len() / 3 + 1).expect("few changes");
        let new = loop {
            let new: Vec<NodeId> = (0..self.nodes.len())
                .map(id)
                .filter(|_| !self.rng.one_in(3))
                .collect();
            if VoterChange::new(&old, &new, generation, ChangeStage::Prepare).is_some() {
                break new;
            }
        };
        self.log(|| format!("the voters change from {old:?} to {new:?}"));
        self.stats.voter_changes += 1;
        for stage in ChangeStage::ALL {
            let change = VoterChange::new(&old, &new, generation, stage).expect("checked above");
            let voters = change.voters_at(stage);
            self.changes.configs.push(VoterConfig {
                list: VoterList::changing(change),
                voters,
            });
        }
    }

    /// Applies the due stage on one more node.
    fn follow_procedure(&mut self) {
        let Some(prepare) = self.changes.configs.len().checked_sub(3) else {
            return;
        };
        let (joint, done) = (prepare + 1, prepare + 2);
        let is_everywhere = |config| {
            self.changes
                .applied
                .iter()
                .all(|applied| *applied == config)
        };
        let has_transferred = |voter: &NodeId| {
            let digest = Some(self.changes.latest().list.digest());
            self.nodes[index(*voter)]
                .parts
                .iter()
                .all(|part| part.recorded_list == digest)
        };
        let due = if self.changes.latest().voters.iter().all(has_transferred) {
            done
        } else if self.changes.furthest >= joint
            || (is_everywhere(prepare) && self.are_voters_ready(false))
        {
            joint
        } else {
            prepare
        };
        if let Some(node) = self
            .changes
            .applied
            .iter()
            .position(|applied| *applied != due)
        {
            self.apply_config(node, due);
        }
    }

    fn apply_config(&mut self, node: usize, config: usize) {
        self.changes.applied[node] = config;
        self.changes.furthest = self.changes.furthest.max(config);
        self.nodes[node].voters = self.changes.of(node).voters.clone();
        self.log(|| format!("node {node}: voter configuration {config}"));
        restart_voter(self, node);
        restart_lease(self, node);
    }

    /// Returns whether the register of `node` answers a message that names the list `named`.
    pub fn admits(
        &mut self,
        node: usize,
        group: usize,
        named: Option<u64>,
        body: &FrameBody,
    ) -> bool {
        let stamp = self.nodes[node].clock.read(self.now);
        let membership = self.nodes[node].parts[group].membership.as_mut();
        match body {
            FrameBody::PeerVoter(message) => {
                membership.is_some_and(|it| it.admits_peer(named, message))
            }
            FrameBody::ToVoter(_) => {
                let used = self
                    .changes
                    .configs
                    .iter()
                    .find(|config| Some(config.list.digest()) == named);
                self.changes.requester = used.expect("every list was configured").voters.clone();
                membership.is_some_and(|it| it.admits_client(stamp, named))
            }
            _ => true,
        }
    }

    /// Lets a voter seal its register or transfer state, on a timer or on the `reply` of a peer.
    pub fn step_membership(
        &mut self,
        node: usize,
        group: usize,
        reply: Option<(NodeId, VoterMessage)>,
    ) {
        let (stamp, boot) = (self.nodes[node].clock.read(self.now), self.nodes[node].boot);
        let part = &mut self.nodes[node].parts[group];
        let (Some(membership), Some(voter)) = (&mut part.membership, &mut part.voter) else {
            return;
        };
        let commands = match reply {
            Some((from, reply)) => membership
                .on_recalled(stamp, from, &reply, voter)
                .into_iter()
                .collect(),
            None => membership.tick(stamp, voter, boot),
        };
        for command in commands {
            match command {
                MembershipCommand::Send { to, message } => {
                    self.send(node, to, group, FrameBody::PeerVoter(message))
                }
                MembershipCommand::Persist(register) => {
                    crate::invariants::promises_kept::check_transfer(self, node, group, &register);
                    // The power fails during or just after every fifth write.
                    let crashes = self.faults_on && self.rng.one_in(5);
                    let torn = crashes && self.rng.one_in(2);
                    self.persist(node, group, register, torn);
                    let phase = self.nodes[node].parts[group]
                        .membership
                        .as_ref()
                        .map(|it| it.phase());
                    self.log(|| {
                        format!("node {node}.{group}: {phase:?} with {register:?} (torn: {torn})")
                    });
                    if crashes {
                        return self.power_off(node);
                    }
                }
            }
        }
    }

    /// Returns whether `node` may lose its registers: every other old and new voter has a usable one.
    pub fn others_have_registers(&self, node: usize) -> bool {
        let known: Vec<u64> = self
            .changes
            .configs
            .iter()
            .rev()
            .take(3)
            .map(|config| config.list.digest())
            .collect();
        let others = self
            .changes
            .members()
            .into_iter()
            .filter(|member| *member != node);
        others
            .flat_map(|member| &self.nodes[member].parts)
            .all(|part| {
                part.disk.stage == JoinStage::Joined
                    && part.recorded_list.is_some_and(|list| known.contains(&list))
            })
    }
}
