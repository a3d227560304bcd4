//! Runs the voters and lease clients of one group in virtual time.

use crate::state::group::{CandidateState, GroupState};
use hotspare_config::{Config, Group};
use hotspare_core::lease::{Input, LeaseConfig, PhaseName};
use hotspare_core::virtual_cluster::VirtualCluster;
use hotspare_core::voter::{Register, VolatileState, Voter};
use hotspare_core::{Epoch, NodeId};
use hotspare_wire::CandidateCondition;
use std::time::Duration;

/// If no node has taken over by then, none will without intervention.
const TIME_LIMIT_MS: u64 = 60_000;
const STEP_MS: u64 = 10;

/// The resulting primary and the time until it holds the lease.
#[derive(Debug, PartialEq, Eq)]
pub struct Outcome {
    pub primary: Option<NodeId>,
    pub after_ms: u64,
    /// When the old primary would have stopped, by its own clock.
    pub stops_ms: Option<u64>,
}

/// Recreates the current state, then disconnects `lost_nodes` and passes `trigger` to the primary.
pub fn simulate(
    config: &Config,
    facts: &GroupState,
    primary: &str,
    lost_nodes: &[String],
    destination: Option<NodeId>,
    trigger: Option<Input>,
) -> Outcome {
    let ids = |names: &[String]| names.iter().map(|name| NodeId::from_name(name)).collect::<Vec<_>>();
    let group = facts.group;
    let (mut candidates, first) = (ids(&group.candidates), NodeId::from_name(primary));
    candidates.sort_by_key(|id| Some(*id) != destination);
    // A node's arbiter and lease client can fail independently, so they get separate IDs.
    let vote_of = |node: NodeId| NodeId(!node.0);
    let votes: Vec<NodeId> = config.voter_ids().into_iter().map(vote_of).collect();
    let voter = || Voter::new(candidates.clone(), group.timetable, Register::default(), VolatileState::default(), None);
    let voters = votes.iter().map(|id| (*id, voter())).collect();
    let configs = candidates.iter().map(|me| lease(group, *me, &candidates, &votes));
    let mut cluster = VirtualCluster::with_voters(voters, configs.collect());
    if let Some(answering) = facts.primary().and_then(|candidate| candidate.voters.as_ref()) {
        let silent = config.voters.iter().filter(|voter| !answering.contains(voter) && *voter != primary);
        cluster.partitioned.extend(silent.map(|name| vote_of(NodeId::from_name(name))));
    }
    cluster.input(first, Input::Standby(true));
    cluster.run(TIME_LIMIT_MS);
    let eligible = |candidate: &&CandidateState| {
        candidate.condition == Some(CandidateCondition::Ready)
            || destination == Some(NodeId::from_name(&candidate.name))
    };
    for candidate in facts.candidates.iter().filter(|candidate| eligible(candidate) && candidate.name != primary) {
        cluster.input(NodeId::from_name(&candidate.name), Input::Standby(true));
    }
    if facts.candidates.iter().any(|candidate| candidate.paused) {
        cluster.input(first, Input::Pause(true));
    }
    cluster.run(TIME_LIMIT_MS);
    let began = cluster.ms();
    cluster.partitioned.extend(ids(lost_nodes).into_iter().flat_map(|id| [id, vote_of(id)]));
    let moves = trigger.is_some() || lost_nodes.iter().any(|name| name == primary);
    if let Some(input) = trigger {
        cluster.input(first, input);
    }
    let mut outcome = Outcome { primary: None, after_ms: 0, stops_ms: None };
    while cluster.ms() < began + TIME_LIMIT_MS {
        cluster.run(STEP_MS);
        let after = cluster.ms() - began;
        if cluster.phase(first) != PhaseName::Held {
            outcome.stops_ms.get_or_insert(after);
        }
        let is_primary_now = |id: &&NodeId| cluster.phase(**id) == PhaseName::Held && !cluster.partitioned.contains(id);
        outcome.primary = candidates.iter().find(|id| is_primary_now(id) && !(moves && **id == first)).copied();
        outcome.after_ms = after;
        // If no takeover is expected, run to the end to confirm that the primary keeps its lease.
        if moves && outcome.primary.is_some() {
            break;
        }
    }
    outcome
}

fn lease(group: &Group, me: NodeId, candidates: &[NodeId], voters: &[NodeId]) -> LeaseConfig {
    LeaseConfig {
        me,
        candidates: candidates.to_vec(),
        voters: voters.to_vec(),
        timetable: group.timetable,
        boot_grace: Duration::ZERO,
        hold_down: group.hold_down,
        uplink_lag: group.uplink_lag(),
        failback: false,
        automatic: true,
        prepares: group.standby_units.is_empty(),
        epoch_floor: Epoch(0),
        // A ready node already has an in-sync replica.
        data: None,
        abandoned: None,
        fence: None,
        moves_per_hour: 0,
    }
}
