//! Voters and lease clients of one group in virtual time: the code of the daemons, with the nodes as they are.

use crate::state::assessment::{Facts, Seen};
use hotspare_config::{Config, Group};
use hotspare_core::desk::Desk;
use hotspare_core::lease::{Input, LeaseConfig, PhaseName};
use hotspare_core::voter::{Memory, Register, Voter};
use hotspare_core::{Epoch, NodeId};
use hotspare_wire::Condition;
use std::time::Duration;

/// Whoever has not taken over by then waits for something that does not come by itself.
const PATIENCE_MS: u64 = 60_000;
const STEP_MS: u64 = 10;

/// Who would lead then, and how long after.
#[derive(Debug, PartialEq, Eq)]
pub struct Outcome {
    pub leader: Option<NodeId>,
    pub after_ms: u64,
    /// When the one that led before would have stopped, by its own clock.
    pub stops_ms: Option<u64>,
}

/// The cluster as it is, on a desk; then `gone` are silent, and the node that leads is `told` something.
pub fn play(
    config: &Config,
    facts: &Facts,
    leader: &str,
    (gone, there): (&[String], Option<NodeId>),
    told: Option<Input>,
) -> Outcome {
    let ids = |names: &[String]| names.iter().map(|name| NodeId::of(name)).collect::<Vec<_>>();
    let group = facts.group;
    let (mut candidates, first) = (ids(&group.candidates), NodeId::of(leader));
    candidates.sort_by_key(|id| Some(*id) != there);
    // A node's vote and its lease client may be silent without each other.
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
        // Where nothing has to move, it has to last.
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
        // Whoever is ready has a copy that counts.
        data: None,
        abandoned: None,
        fence: None,
        moves_per_hour: 0,
    }
}
