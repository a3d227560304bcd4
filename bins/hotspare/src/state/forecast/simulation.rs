//! Runs the voters and lease clients of one group in virtual time.

use crate::state::assessment::{Facts, Seen};
use hotspare_config::{Config, Group};
use hotspare_core::desk::Desk;
use hotspare_core::lease::{Input, LeaseConfig, PhaseName};
use hotspare_core::voter::{Memory, Register, Voter};
use hotspare_core::{Epoch, NodeId};
use hotspare_wire::Condition;
use std::time::Duration;

/// If no node has taken over by then, none will without intervention.
const PATIENCE_MS: u64 = 60_000;
const STEP_MS: u64 = 10;

/// The resulting primary and the time until it holds the lease.
#[derive(Debug, PartialEq, Eq)]
pub struct Outcome {
    pub leader: Option<NodeId>,
    pub after_ms: u64,
    /// When the old primary would have stopped, by its own clock.
    pub stops_ms: Option<u64>,
}

/// Recreates the current state, then disconnects `gone` and passes `trigger` to the primary.
pub fn play(
    config: &Config,
    facts: &Facts,
    leader: &str,
    gone: &[String],
    there: Option<NodeId>,
    told: Option<Input>,
) -> Outcome {
    let ids = |names: &[String]| names.iter().map(|name| NodeId::of(name)).collect::<Vec<_>>();
    let group = facts.group;
    let (mut candidates, first) = (ids(&group.candidates), NodeId::of(leader));
    candidates.sort_by_key(|id| Some(*id) != there);
    // A node's arbiter and lease client can fail independently, so they get separate IDs.
    let vote_of = |node: NodeId| NodeId(!node.0);
    let votes: Vec<NodeId> = config.voter_ids().into_iter().map(vote_of).collect();
    let voter = || Voter::new(candidates.clone(), group.timetable, (Register::default(), Memory::default()), None);
    let voters = votes.iter().map(|id| (*id, voter())).collect();
    let configs = candidates.iter().map(|me| lease(group, *me, &candidates, &votes));
    let mut desk = Desk::on(voters, configs.collect());
    if let Some(answering) = facts.leader().and_then(|seen| seen.voters.as_ref()) {
        let silent = config.voters.iter().filter(|voter| !answering.contains(voter) && *voter != leader);
        desk.cut.extend(silent.map(|name| vote_of(NodeId::of(name))));
    }
    desk.input(first, Input::Standby(true));
    desk.run(PATIENCE_MS);
    let able = |seen: &&Seen| seen.condition == Some(Condition::Ready) || there == Some(NodeId::of(&seen.name));
    for seen in facts.seen.iter().filter(|seen| able(seen) && seen.name != leader) {
        desk.input(NodeId::of(&seen.name), Input::Standby(true));
    }
    if facts.seen.iter().any(|seen| seen.paused) {
        desk.input(first, Input::Pause(true));
    }
    desk.run(PATIENCE_MS);
    let began = desk.ms();
    desk.cut.extend(ids(gone).into_iter().flat_map(|id| [id, vote_of(id)]));
    let moves = told.is_some() || gone.iter().any(|name| name == leader);
    if let Some(input) = told {
        desk.input(first, input);
    }
    let mut outcome = Outcome { leader: None, after_ms: 0, stops_ms: None };
    while desk.ms() < began + PATIENCE_MS {
        desk.run(STEP_MS);
        let after = desk.ms() - began;
        if desk.phase(first) != PhaseName::Held {
            outcome.stops_ms.get_or_insert(after);
        }
        let leads = |id: &&NodeId| desk.phase(**id) == PhaseName::Held && !desk.cut.contains(id);
        outcome.leader = candidates.iter().find(|id| leads(id) && !(moves && **id == first)).copied();
        outcome.after_ms = after;
        // If no takeover is expected, run to the end to confirm that the primary keeps its lease.
        if moves && outcome.leader.is_some() {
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
