//! Turns the forecast for the death of a group's primary into findings.

use super::advice;
use crate::action::Action;
use crate::explanation::Explanation;
use crate::group::{CandidateState, GroupState};
use crate::select;
use crate::verdict::{Diagnosis, DiagnosisKind};
use hotspare_config::Config;
use hotspare_core::NodeId;
use hotspare_core::eligibility::{CandidateCondition, Cause};
use hotspare_core::takeover::{FenceEvidence, Obstacle, Outlook, VoteEvidence, write_limit};
use hotspare_core::timetable::BUDGET_MAX;
use hotspare_daemon::admission::local_data;
use hotspare_os::paths;
use hotspare_ui::format::span;

/// Returns the standbys that would take over in time, and the findings. If there is none, a fault explains why.
pub fn assess(
    config: &Config,
    state: &GroupState,
    primary: &CandidateState,
    outlook: &Outlook,
) -> (Vec<String>, Vec<Diagnosis>) {
    if primary.paused || primary.has(Cause::Pinned) {
        return (
            Vec::new(),
            vec![super::manual::paused(config, state, primary)],
        );
    }

    let successors: Vec<String> = outlook
        .successors
        .iter()
        .map(|node| config.node_name(*node).to_owned())
        .collect();
    let obstacles = state.with(CandidateCondition::Ready).filter_map(|standby| {
        let obstacle = outlook.obstacles.get(&NodeId::from_name(&standby.name))?;
        Some(explain(config, state, standby, obstacle, outlook.writers).on(&standby.name))
    });
    let mut findings: Vec<Diagnosis> = obstacles.collect();
    if !successors.is_empty() {
        findings = spare_votes(config, state, outlook.writers);
    } else if findings.is_empty() {
        findings.push(no_standby(config, state, primary));
    }

    // `running::assess` lists the faults of every standby, one by one.
    findings.retain(|finding| finding.cause != DiagnosisKind::StandbyUnhealthy);
    let lacks_majority = findings
        .iter()
        .any(|finding| finding.cause == DiagnosisKind::NoMajority);
    findings.extend(without_one_voter(config, state, primary, lacks_majority));
    (successors, findings)
}

fn no_standby(config: &Config, state: &GroupState, primary: &CandidateState) -> Diagnosis {
    let others = || {
        state
            .candidates
            .iter()
            .filter(|candidate| candidate.name != primary.name)
    };
    let actions = match others().min_by_key(|candidate| candidate.condition.is_none()) {
        Some(candidate) => advice::repair(config, state.group, candidate),
        None => match (
            advice::restore_lost_node(config),
            local_data::holder(state.group),
        ) {
            (Some(action), _) => vec![action.into()],
            (None, Some(node)) => local_data::advice(state.group, node)
                .map(Action::from)
                .into(),
            (None, None) => vec![advice::add_candidate(&state.group.name).into()],
        },
    };
    finding!(
        NoStandby,
        "no standby: {}, and no other node can take over",
        state.runs_on()
    )
    .because(others().map(CandidateState::problem))
    .advise(actions)
}

/// Describes what keeps `standby` from taking over while so many groups are `writers` to the voters.
pub fn explain(
    config: &Config,
    state: &GroupState,
    standby: &CandidateState,
    obstacle: &Obstacle,
    writers: u32,
) -> Diagnosis {
    let runs = state.runs_on();
    let name = &standby.name;

    match obstacle {
        Obstacle::TooFewVoters => {
            let action = advice::restore_lost_node(config).unwrap_or(advice::add_voters().into());
            finding!(
                TooFewVoters,
                "no failover: {runs}, and there is no majority without it"
            )
            .because([format!("too few voters: {}", config.voters.join(", "))])
            .advise([action])
        }
        Obstacle::NoRoom => {
            let room = config
                .node(name)
                .and_then(|node| node.room)
                .unwrap_or_default();
            finding!(
                NoRoom,
                "no room: {runs}, and {name} cannot take over all groups at once"
            )
            .because([format!(
                "{name} has room={room}, and other groups could use it up"
            )])
            .advise([format!(
                "raise `room` on {name}, add a candidate, or move a group to another \
                 node"
            )])
        }
        Obstacle::Faulty => finding!(StandbyUnhealthy, "{runs}, but {name} is unhealthy")
            .because([standby.problem()]),
        Obstacle::Fencing => fence_problem(state, standby),
        Obstacle::Promise => finding!(NoMajority, "no failover: {runs}, and is still pinned")
            .because([format!(
                "{name} would not get a majority that includes the primary's vote"
            )])
            .advise([
                "wait for two outage budgets; if this persists, check `hotspare \
                 events` on the candidates",
            ]),
        Obstacle::Voters(voters) | Obstacle::SlowVoters(voters) => {
            let problems = voters.iter().map(|voter| {
                vote_problem(
                    config,
                    state,
                    standby,
                    &config.node_name(*voter).to_owned(),
                    writers,
                )
            });
            let finding = match obstacle {
                Obstacle::Voters(_) => finding!(
                    NoMajority,
                    "no failover: {runs}, and {name} would not get a majority without it"
                ),
                _ => finding!(
                    SlowVoter,
                    "slow failover: {runs}, and a takeover would exceed the outage budget"
                ),
            };
            finding.explain(problems)
        }
    }
}

fn fence_problem(state: &GroupState, node: &CandidateState) -> Diagnosis {
    let name = &node.name;
    let test = format!("on {name}, run `hotspare-fence test` and fix what it reports");
    let (reason, action) = match node.evidence().fence {
        Some(FenceEvidence::Failed) => (format!("the fence test on {name} has failed"), test),
        Some(FenceEvidence::NoProof) => (
            format!(
                "the configuration gives {name} no way to fence a peer that has lost \
                 power"
            ),
            "give each `fence \"pill\"` a `level` of its own, and include \
             \"power-off\" in the group's `proof`"
                .into(),
        ),
        Some(FenceEvidence::Inactive) => (
            format!("the units that run a fence action on {name} are inactive or masked"),
            format!("on {name}, check `systemctl status --all 'hotspare-fence@*'`"),
        ),
        _ => (
            format!("the fence test on {name} has not run recently"),
            format!(
                "{test}, and check `systemctl status hotspare-fence-test.timer \
                 hotspare-fence-test.service`"
            ),
        ),
    };
    finding!(
        FenceDevice,
        "{}, but {name} may be unable to fence its peer",
        state.runs_on()
    )
    .because([reason])
    .advise([action])
}

/// Returns why `standby` cannot rely on `voter`, and the action.
fn vote_problem(
    config: &Config,
    state: &GroupState,
    standby: &CandidateState,
    voter: &String,
    writers: u32,
) -> (Explanation, Action) {
    let name = &standby.name;
    let timetable = &state.group.timetable;
    let is_disk = config.quorum_disk(voter).is_some();
    let check_disk = match is_disk {
        true => advice::check_quorum_disk(voter),
        false => format!(
            "check the disk that holds {} on {voter}",
            paths::ARBITER_STATE
        ),
    };

    let (reason, action): (String, String) = match standby.evidence().vote(voter) {
        VoteEvidence::Unreachable if is_disk => (
            format!("{name} cannot reach the quorum disk {voter}"),
            check_disk,
        ),
        VoteEvidence::Unreachable if state.answering().is_some_and(|all| !all.contains(voter)) => {
            return advice::missing_voters(config, state, std::slice::from_ref(voter)).remove(0);
        }
        VoteEvidence::Unreachable => (
            format!("{name} cannot reach the voter {voter}"),
            format!("check the network and firewalls between {name} and {voter}"),
        ),
        VoteEvidence::Distant { ms } => {
            let limit = timetable.step().as_millis();
            // A renewal allows about a thirteenth of the budget. A twentieth leaves room for jitter.
            let budget = u64::from(ms.div_ceil(1000 / 20)).min(BUDGET_MAX.as_secs());
            (
                format!(
                    "the round trip from {name} to the voter {voter} takes {ms} ms, and a renewal allows {limit} ms"
                ),
                format!(
                    "check the load and the network of {name} and {voter}, or set outage-budget \"{budget}s\""
                ),
            )
        }
        VoteEvidence::Refuses | VoteEvidence::NotRenewing { refuses: true } => (
            format!("{voter} would not vote for {name}, because their configurations differ"),
            hotspare_local_node::active::sync_advice().into(),
        ),
        VoteEvidence::NotRenewing { refuses: false } => (
            format!("{voter} does not renew the lease of {name} yet"),
            format!(
                "wait {} for earlier leases to expire; if this persists: {}",
                span((timetable.quarantine() + timetable.period()).as_millis() as u64),
                advice::run_doctor(voter).text
            ),
        ),
        VoteEvidence::WriteFailed { errno } => {
            let error = std::io::Error::from_raw_os_error(errno.try_into().unwrap_or_default());
            (
                format!("{voter} cannot write its votes: {error}"),
                check_disk,
            )
        }
        VoteEvidence::Written { ms } => {
            let limit = write_limit(state.group.outage_budget, writers.max(1)).as_millis();
            let (taken, allowed) = if writers > 1 {
                (
                    format!("{ms} ms"),
                    format!(
                        "{limit} ms for each of the {writers} groups that would need it at once"
                    ),
                )
            } else {
                (span(ms.into()), span(limit as u64))
            };
            (
                format!(
                    "a synced write takes {taken} on {voter}, and the outage budget allows {allowed}"
                ),
                format!("{check_disk}, or raise outage-budget"),
            )
        }
        VoteEvidence::Stalled => (format!("the disk of {voter} does not respond"), check_disk),
        VoteEvidence::Untested | VoteEvidence::Assumed => (
            format!("{voter} has not confirmed a synced write"),
            check_disk,
        ),
    };
    (reason.into(), action.into())
}

/// Warns of votes that are unusable although the next failover does not need them.
fn spare_votes(config: &Config, state: &GroupState, writers: u32) -> Vec<Diagnosis> {
    let pairs = state
        .with(CandidateCondition::Ready)
        .flat_map(|node| config.voters.iter().map(move |voter| (node, voter)));
    let warnings = pairs.filter_map(|(standby, voter)| match standby.evidence().vote(voter) {
        vote if vote.counts(write_limit(state.group.outage_budget, writers)) => None,
        _ => Some(
            vote_problem(config, state, standby, voter, writers)
                .0
                .to_string(),
        ),
    });
    crate::verdict::unique(warnings)
        .into_iter()
        .map(|text| Diagnosis::new(DiagnosisKind::Warning, text))
        .collect()
}

/// Reports that the primary would stop if another voter failed.
///
/// If a standby `lacks_majority`, that finding says better why a reachable voter is of no use, so it keeps the headline.
fn without_one_voter(
    config: &Config,
    state: &GroupState,
    primary: &CandidateState,
    lacks_majority: bool,
) -> Option<Diagnosis> {
    if config.is_manual_pair() {
        return None;
    }
    if config.fence_votes() {
        return (primary.evidence().fence != Some(FenceEvidence::Passed))
            .then(|| fence_problem(state, primary).on(&primary.name));
    }

    let answering = primary.voters.as_ref()?;
    let silent = select(&config.voters, |voter| !answering.contains(voter));
    let mut waiting = primary.voters_not_renewing();
    waiting.retain(|voter| answering.contains(voter));

    let renewing = answering.len() - waiting.len();
    let is_any_missing = !silent.is_empty() || (!waiting.is_empty() && !lacks_majority);
    (is_any_missing && renewing <= hotspare_core::majority(config.voters.len())).then(|| {
        let unreachable = advice::missing_voters(config, state, &silent);
        let waiting = waiting
            .iter()
            .map(|voter| vote_problem(config, state, primary, voter, 1));
        finding!(
            QuorumAtRisk,
            "quorum at risk: {}, and stops if one more voter fails",
            state.runs_on()
        )
        .explain(unreachable)
        .explain(waiting)
    })
}
