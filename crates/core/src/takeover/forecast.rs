//! Answers the question of what happens to all groups if some nodes die now.
//!
//! Groups compete for `room`, so the answer for one group depends on the others. The verdict, `what-if` and the lease
//! client's status all call [`ClusterFacts::forecast`].

use super::room::{Contender, Contention};
use super::{Evidence, Obstacle, Quorum, VoteEvidence};
use crate::eligibility::{Cause, EligibilityImpact, Reason, restriction};
use crate::id::{GroupId, NodeId};
use crate::placement::{ObservedGroup, PlacementPlan, PlacementRules};
use std::collections::BTreeMap;
use std::time::Duration;

/// Whether a standby would bid for a free lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    Eligible,
    /// It bids like an eligible standby, but reports a fault.
    Faulty,
    /// It would be eligible if it had room.
    NeedsRoom,
    LastResort,
    Ineligible,
}

impl Readiness {
    /// Classifies a standby by its own report.
    #[must_use]
    pub fn of(is_eligible: bool, reasons: &[Reason]) -> Readiness {
        let restricting = reasons
            .iter()
            .filter(|reason| reason.restricts())
            .map(|reason| reason.cause);
        match restriction(reasons) {
            _ if is_eligible && reasons.iter().all(Reason::is_advisory) => Readiness::Eligible,
            _ if is_eligible => Readiness::Faulty,
            Some(EligibilityImpact::LastResort) => Readiness::LastResort,
            _ if restricting.eq([Cause::Full]) => Readiness::NeedsRoom,
            _ => Readiness::Ineligible,
        }
    }

    fn is_unrestricted(self) -> bool {
        matches!(self, Readiness::Eligible | Readiness::Faulty)
    }
}

/// What a candidate has reported.
#[derive(Clone, Debug)]
pub struct CandidateFacts {
    pub node: NodeId,
    pub readiness: Readiness,
    pub evidence: Evidence,
}

/// What is known about one group.
#[derive(Clone, Debug)]
pub struct GroupFacts {
    pub id: GroupId,
    pub rules: PlacementRules,
    pub outage_budget: Duration,
    /// The voters record which of its replicas are in sync.
    pub has_data: bool,
    /// The node that runs or starts the group.
    pub holder: Option<NodeId>,
    /// The holder needs only its own voter (P4).
    pub is_pinned: bool,
    /// A candidate has promised not to take over without the holder's voter (P3).
    pub has_promise: bool,
    pub candidates: Vec<CandidateFacts>,
}

/// What one node knows about the cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterFacts {
    pub voters: Vec<NodeId>,
    pub fence_pair: bool,
    /// The forecast for a manual pair assumes that an operator takes over when the primary has died.
    pub manual_pair: bool,
    /// The capacity of each node that has a limit.
    pub rooms: BTreeMap<NodeId, usize>,
    /// In configuration order.
    pub groups: Vec<GroupFacts>,
    /// The candidates of each group whose state this node does not know.
    pub unknown: Vec<Vec<NodeId>>,
}

/// The event to predict.
#[derive(Clone, Debug, Default)]
pub struct Loss {
    pub nodes: Vec<NodeId>,
    /// The groups whose primary releases the lease.
    pub released: Vec<GroupId>,
    /// A switchover does not go to a last resort.
    pub is_switchover: bool,
}

impl Loss {
    #[must_use]
    pub fn of(node: NodeId) -> Loss {
        Loss {
            nodes: vec![node],
            ..Loss::default()
        }
    }
}

/// What happens to one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outlook {
    /// The current holder could keep renewing its lease.
    pub keeps_lease: bool,
    /// The primary once all groups have settled.
    pub primary: Option<NodeId>,
    /// The eligible standbys that would take over within the outage budget. OK requires one.
    pub successors: Vec<NodeId>,
    /// What would delay or prevent each remaining candidate's takeover, or the holder's next write to the voters.
    pub obstacles: BTreeMap<NodeId, Obstacle>,
    /// The number of groups that would write to the voters at the same time.
    pub writers: u32,
}

impl ClusterFacts {
    /// Predicts the effect of `loss` on every group.
    #[must_use]
    pub fn forecast(&self, loss: &Loss) -> BTreeMap<GroupId, Outlook> {
        let mut outlooks = BTreeMap::new();
        let mut observed = Vec::new();
        let writers = self.writers(loss);
        for group in &self.groups {
            let (outlook, ready) = self.assess_votes(group, loss, writers);
            let primary_node = group.holder.filter(|_| outlook.keeps_lease);
            let seen = ObservedGroup {
                primary_node,
                ready,
                up: primary_node.is_some(),
            };
            observed.push((group.id, group.rules.clone(), seen));
            outlooks.insert(group.id, outlook);
        }

        let rooms = self.known_rooms(loss);
        let plan = PlacementPlan::new(&observed, &rooms);
        let settled = plan.settled();
        let full = plan.without_room();

        let contention = self.contention(loss, rooms.clone(), &outlooks, &settled);
        let at_risk: BTreeMap<_, _> = contention
            .at_risk()
            .map(|it| (it.group.id, &it.able))
            .collect();

        for group in &self.groups {
            let outlook = outlooks.get_mut(&group.id).expect("every group has one");
            outlook.primary = settled.get(&group.id).copied();
            let Some(full) = full.get(&group.id) else {
                continue;
            };
            let contended = at_risk.get(&group.id).copied().into_iter().flatten();
            outlook.obstacles.extend(
                full.iter()
                    .chain(contended)
                    .map(|node| (*node, Obstacle::NoRoom)),
            );
            let eligible =
                remaining(group, loss).filter(|standby| standby.readiness.is_unrestricted());
            let (delayed, prompt): (Vec<_>, Vec<_>) = eligible
                .map(|standby| standby.node)
                .partition(|node| outlook.obstacles.contains_key(node));
            // A good standby is of no use if a worse one bids first. One with late replies even keeps winning leases
            // that it cannot renew.
            let is_reordered = contention.spreads || group.rules.follows.is_some();
            let mut earlier = group
                .rules
                .candidates
                .iter()
                .take_while(|node| is_reordered || Some(**node) != outlook.primary);
            let is_obstructed = earlier.any(|node| {
                delayed.contains(node) && matches!(outlook.obstacles[node], Obstacle::Voters(_))
            });
            if !is_obstructed && outlook.primary.is_some_and(|node| !delayed.contains(&node)) {
                outlook.successors = prompt;
            }
        }
        outlooks
    }

    /// Counts the groups for which the voters would record a new primary or a lost replica.
    fn writers(&self, loss: &Loss) -> u32 {
        let is_affected = |nodes: &[NodeId]| nodes.iter().any(|node| loss.nodes.contains(node));
        let known = self.groups.iter().filter(|group| {
            is_affected(if group.has_data {
                &group.rules.candidates
            } else {
                group.holder.as_slice()
            }) || loss.released.contains(&group.id)
        });
        let unknown = self
            .unknown
            .iter()
            .filter(|candidates| is_affected(candidates));
        u32::try_from(known.count() + unknown.count())
            .unwrap_or(u32::MAX)
            .max(1)
    }

    /// Collects the groups that lose their primary or are displaced, and the part of `rooms` that is free for them.
    fn contention(
        &self,
        loss: &Loss,
        mut rooms: BTreeMap<NodeId, usize>,
        outlooks: &BTreeMap<GroupId, Outlook>,
        settled: &BTreeMap<GroupId, NodeId>,
    ) -> Contention<'_> {
        let mut contenders = Vec::new();
        for group in &self.groups {
            let outlook = &outlooks[&group.id];
            let holder = group.holder.filter(|_| outlook.keeps_lease);
            if let Some(room) = holder.and_then(|node| rooms.get_mut(&node)) {
                *room = room.saturating_sub(1);
            }
            if holder.is_none() || settled.get(&group.id) != holder.as_ref() {
                let standbys =
                    || remaining(group, loss).filter(|it| it.readiness != Readiness::Ineligible);
                let able = standbys()
                    .filter(|it| it.readiness.is_unrestricted())
                    .map(|it| it.node);
                let able = able
                    .filter(|node| !outlook.obstacles.contains_key(node))
                    .collect();
                let has_one_candidate = remaining(group, loss).count() == 1;
                contenders.push(Contender {
                    group,
                    standbys: standbys().map(|it| it.node).collect(),
                    able,
                    has_one_candidate,
                });
            }
        }
        let spreads = self.groups.iter().any(|group| group.rules.apart.is_some());
        Contention {
            contenders,
            free: rooms,
            spreads,
        }
    }

    /// Applies the quorum rules to one group, and returns the standbys that could acquire its lease.
    fn assess_votes(
        &self,
        group: &GroupFacts,
        loss: &Loss,
        writers: u32,
    ) -> (Outlook, Vec<NodeId>) {
        let quorum = Quorum {
            voters: &self.voters,
            fence_pair: self.fence_pair,
            manual_pair: self.manual_pair,
            outage_budget: group.outage_budget,
            writers,
        };
        let is_bound = group.has_promise
            && group
                .holder
                .is_some_and(|holder| loss.nodes.contains(&holder));
        let is_solo = (group.is_pinned || self.manual_pair) && !loss.released.contains(&group.id);
        let solo = Quorum {
            voters: group.holder.as_slice(),
            ..quorum
        };

        let assess = |node: NodeId, evidence: &Evidence| {
            let quorum = if is_solo && group.holder == Some(node) {
                solo
            } else {
                quorum
            };
            quorum.assess_takeover(&loss.nodes, evidence).err()
        };
        let lacks_majority = |obstacle: &Obstacle| {
            matches!(
                obstacle,
                Obstacle::TooFewVoters | Obstacle::Voters(_) | Obstacle::Promise
            )
        };
        let obstacle = |it: &CandidateFacts| {
            is_bound
                .then_some(Obstacle::Promise)
                .or(assess(it.node, &it.evidence))
                .or((it.readiness == Readiness::Faulty).then_some(Obstacle::Faulty))
        };
        let obstacles: BTreeMap<_, _> = remaining(group, loss)
            .filter_map(|it| Some((it.node, obstacle(it)?)))
            .collect();

        let holder = remaining(group, loss).find(|it| Some(it.node) == group.holder);
        let keeps_lease = holder.is_some_and(|holder| {
            // A renewal needs a prompt answer, but no disk.
            let mut evidence = holder.evidence.clone();
            let answering = evidence.votes.values_mut().filter(|vote| {
                !matches!(
                    vote,
                    VoteEvidence::Unreachable
                        | VoteEvidence::NotRenewing { .. }
                        | VoteEvidence::Distant { .. }
                )
            });
            answering.for_each(|vote| *vote = VoteEvidence::Written { ms: 0 });
            !loss.released.contains(&group.id)
                && !assess(holder.node, &evidence)
                    .as_ref()
                    .is_some_and(lacks_majority)
        });

        let bidders = |accepted: &[Readiness]| -> Vec<NodeId> {
            let nodes = remaining(group, loss)
                .filter(|it| accepted.contains(&it.readiness))
                .map(|it| it.node);
            nodes
                .filter(|node| !obstacles.get(node).is_some_and(lacks_majority))
                .collect()
        };
        let mut ready = bidders(&[Readiness::Eligible, Readiness::Faulty, Readiness::NeedsRoom]);
        if ready.is_empty() && !loss.is_switchover {
            ready = bidders(&[Readiness::LastResort]);
        }
        (
            Outlook {
                keeps_lease,
                obstacles,
                writers,
                ..Outlook::default()
            },
            ready,
        )
    }

    /// Returns the capacity that the known groups can rely on. Any unknown group may take a place on each candidate.
    fn known_rooms(&self, loss: &Loss) -> BTreeMap<NodeId, usize> {
        let reliable = |(node, room): (&NodeId, &usize)| {
            let rivals = || {
                self.unknown
                    .iter()
                    .filter(|candidates| candidates.contains(node))
            };
            let running = self
                .groups
                .iter()
                .filter(|group| group.holder == Some(*node))
                .count();
            // An eligible standby has a free place, unless an unknown group fails over to it at the same time.
            let mut reports = self.groups.iter().flat_map(|group| &group.candidates);
            let has_place = reports.any(|it| it.node == *node && it.readiness.is_unrestricted())
                && !rivals()
                    .flatten()
                    .any(|candidate| loss.nodes.contains(candidate));
            (
                *node,
                room.saturating_sub(rivals().count())
                    .max(running + usize::from(has_place))
                    .min(*room),
            )
        };
        self.rooms.iter().map(reliable).collect()
    }
}

fn remaining<'a>(
    group: &'a GroupFacts,
    loss: &'a Loss,
) -> impl Iterator<Item = &'a CandidateFacts> {
    group
        .candidates
        .iter()
        .filter(|candidate| !loss.nodes.contains(&candidate.node))
}
