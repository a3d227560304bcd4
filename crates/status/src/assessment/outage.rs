//! Explains why a group has no primary, and how to recover both with and without the missing machines.

use super::{advice, are};
use crate::action::{Action, ActionKind};
use crate::failure;
use crate::group::{CandidateState, GroupState, QuorumLoss, is_unheard_holder};
use crate::select;
use crate::snapshot::Snapshot;
use crate::verdict::{Diagnosis, DiagnosisKind};
use hotspare_config::{FenceProofKind, Group};
use hotspare_core::eligibility::Cause;
use hotspare_core::eligibility::{CandidateCondition, Subcause};
use hotspare_core::joining::JoinStage;
use hotspare_ipc::status::voter::VotingState;
use hotspare_ui::format::span;

const REBUILD: &str = "set the cluster up again (see `hotspare setup --help`)";

pub fn cut_off(snapshot: &Snapshot, state: &GroupState, loss: &QuorumLoss) -> Diagnosis {
    let Snapshot { config, me, .. } = snapshot;
    let reachable = &loss.reachable_voters;
    let finding = finding!(
        CutOff,
        "{me} reaches {} of {} voters, so the state of {} is unknown",
        reachable.len(),
        config.voters.len(),
        state.group.name
    )
    .on(me);
    if loss.rejected {
        let action = "copy the configuration from a working node, then run `hotspare apply`";
        return finding
            .because([hotspare_ipc::OTHER_VOTERS.to_owned()])
            .advise([action]);
    }

    let mut silent = select(&config.voters, |voter| !reachable.contains(voter));
    let waiting = local_voter_waits(snapshot, state.group);
    let mismatched = snapshot.mismatched_voters(state);
    silent.retain(|voter| (voter != me || waiting.is_none()) && !mismatched.contains(voter));
    let (reasons, mut actions): (Vec<_>, Vec<_>) = advice::missing_voters(config, state, &silent)
        .into_iter()
        .unzip();
    let failed = state
        .candidate(me)
        .filter(|node| node.failed.is_some())
        .map(CandidateState::problem);
    let own = state.candidate(me).and_then(|node| node.reasons.as_ref());
    let halted = own
        .into_iter()
        .flatten()
        .filter(|it| it.cause == Cause::NotServing)
        .map(|it| it.text.clone());
    let finding = finding
        .because(halted)
        .because(failed)
        .because(reasons)
        .because(waiting);

    silent.retain(|voter| voter != me);
    if silent.is_empty() {
        return finding.advise([advice::run_doctor(me)]);
    }

    let names = silent.join(" and ");
    if silent
        .iter()
        .all(|name| config.quorum_disk(name).is_none() && !state.absent_voters.contains_key(name))
    {
        actions[0].text += ", and run `hotspare status` there";
    }
    let finding = finding.advise(actions);

    let mut actions = Vec::new();
    if config.forced.is_some() {
        actions.push(format!(
            "if a running node has missed an override, {}",
            advice::sync_config()
        ));
    }
    if config.fence_votes()
        && reachable.contains(me)
        && state.group.proofs.contains(&FenceProofKind::Human)
    {
        actions.push(format!(
            "if you have verified that {names} is powered off, run \
             `hotspare-fence confirm {names} --reason 'verified to be off'`"
        ));
    }

    let gone = format!("if {} gone for good", are(&silent));
    actions.push(if config.voters.len() == 1 {
        format!(
            "{gone}, no voter is left: follow \"The only voter is lost\" in \
             troubleshooting.md; data that exists only there and the record of \
             which replica is in sync are lost"
        )
    } else if silent.len() == config.voters.len() {
        format!(
            "{gone}, no voter is left: {REBUILD}; the epochs and the record of \
             which replica is in sync are lost"
        )
    } else {
        let lost: String = silent
            .iter()
            .map(|voter| format!(" --lost {voter}"))
            .collect();
        format!(
            "{gone} and powered off, run `hotspare force{lost} --reason \
             'permanently lost'`; data that exists only there is lost, and a lost \
             node that still runs could be a second primary"
        )
    });
    finding.advise(actions)
}

/// Explains why the local voter does not answer, although it runs.
fn local_voter_waits(snapshot: &Snapshot, group: &Group) -> Option<String> {
    let VotingState::Joining { joining, waits_for } = &snapshot.voter()?.group(&group.name)?.state
    else {
        return None;
    };
    let me = &snapshot.me;
    let peers = if waits_for.is_empty() {
        "the other voters".into()
    } else {
        waits_for.join(" and ")
    };
    Some(match joining {
        JoinStage::Returning => {
            format!(
                "{me} does not vote until it has heard from {peers}, which may have continued without it"
            )
        }
        _ => format!("{me} does not vote until it has learned the state of {peers}"),
    })
}

/// Assesses a group for which no node reports that it is primary.
pub fn no_primary(snapshot: &Snapshot, state: &GroupState) -> Diagnosis {
    let missing = state.missing();
    if let Some(finding) = unreachable_primary(snapshot, state, &missing) {
        return finding;
    }

    let finding = explain_outage(snapshot, state);
    // The other outages have their own advice on missing nodes, because those hold data that is needed.
    if finding.cause == DiagnosisKind::Starting
        || missing.len() == state.candidates.len()
        || !recover_data(snapshot, state).is_empty()
    {
        return finding;
    }

    let replace = |name: &String| {
        format!(
            "if {name} is gone for good, reinstall it, then {}; data that exists only there is lost",
            advice::replace_node(name)
        )
    };
    finding
        .because(
            missing
                .iter()
                .filter_map(|name| state.candidate(name))
                .map(CandidateState::problem),
        )
        .advise((!missing.is_empty()).then(|| advice::find_candidates(state, &missing)))
        .advise(missing.iter().map(replace))
}

/// Reports a `missing` node that keeps renewing its lease with other voters.
fn unreachable_primary(
    snapshot: &Snapshot,
    state: &GroupState,
    missing: &[String],
) -> Option<Diagnosis> {
    let me = &snapshot.me;
    let here = snapshot.local_group(&state.group.name)?;
    let name = &here
        .candidates
        .iter()
        .find(|node| node.name != *me && is_unheard_holder(node, here))?
        .name;
    missing.contains(name).then(|| {
        finding!(
            PrimaryUnreachable,
            "{name} holds the lease of {}, but does not report to {me}",
            here.name
        )
        .on(name)
        .because([format!(
            "{name} is unreachable, so the state of the service is unknown"
        )])
        .advise([format!(
            "check the network between {name} and {me}, and run `hotspare status` on {name}"
        )])
    })
}

fn switchover_command(group: &str) -> String {
    if group == "default" {
        "hotspare switchover".into()
    } else {
        format!("hotspare switchover {group}")
    }
}

/// Returns the action that must precede `hotspare resume`, if a paused group has had no primary since `force --lost`.
/// The pause ends for all groups at once, and any of that group's replicas could then overwrite the others.
pub fn replica_choice(snapshot: &Snapshot) -> Option<String> {
    let config = &snapshot.config;
    if config
        .forced
        .as_ref()
        .is_none_or(|forced| forced.lost.is_empty())
    {
        return None;
    }

    let is_undecided = |state: &GroupState| {
        let name = &state.group.name;
        let recorded = snapshot
            .voter()
            .and_then(|voter| Some(voter.group(name)?.record()?.epoch));
        let epoch = recorded.max(snapshot.local_group(name).map(|here| here.epoch));
        state.group.has_data()
            && state.candidates.len() > 1
            && state.primary().is_none()
            && state.candidates.iter().any(|node| node.paused)
            && epoch.is_none_or(|epoch| epoch <= config.epoch_floor().0)
    };
    let group = snapshot.groups().into_iter().find(is_undecided)?.group;
    Some(format!(
        "before you resume, find which of {} has the newest data of {} ({}), and only there run `{}`; this overwrites the other replicas, so back them up first",
        group.candidates.join(" and "),
        group.name,
        compare_replicas(group, &group.candidates),
        switchover_command(&group.name)
    ))
}

fn explain_outage(snapshot: &Snapshot, state: &GroupState) -> Diagnosis {
    let name = &state.group.name;
    let switchover = switchover_command(name);
    if let Some(node) = state.with(CandidateCondition::Starting).next() {
        // The node's summary is too short for a fault and for what is tried next.
        let faults = node.faults().into_iter();
        if node.has(Cause::Backoff)
            && let Some(finding) = service_failure(
                snapshot,
                state,
                &format!("{name} has failed on {}", node.name),
            )
        {
            let others = faults.filter(|it| it.cause != Cause::UnitStopped);
            return finding.because(others.map(|it| it.text));
        }
        let reasons = if node.has(Cause::ServiceFault) {
            faults.map(|it| it.text).collect()
        } else {
            vec![node.state.clone()]
        };

        let away = state
            .with(CandidateCondition::Ready)
            .next()
            .map(|other| format!(", or run `{switchover} --to {}`", other.name));
        let action = format!(
            "if this takes too long, check `systemctl list-jobs` on {}{}",
            node.name,
            away.unwrap_or_default()
        );
        let finding = finding!(Starting, "{name} is starting on {}", node.name);
        return finding.on(&node.name).because(reasons).advise([action]);
    }

    // Nobody can take over until the group has stopped, whatever else the candidates report.
    if let Some(node) = state
        .with(CandidateCondition::Stopping)
        .find(|it| it.failed.is_none())
    {
        let action = format!(
            "if this takes too long, check `systemctl list-jobs` on {}",
            node.name
        );
        let finding = finding!(NoPrimary, "{name} is stopping on {}", node.name);
        return finding
            .on(&node.name)
            .because([node.state.clone()])
            .advise([action]);
    }

    let since = state
        .served_ms
        .map_or_default(|ms| format!(" since {} ({})", snapshot.clock_time(ms), span(ms)));
    let problems = state.candidates.iter().map(CandidateState::problem);
    // If no candidate reports at all, this node may be the one that is partitioned.
    let Some(reachable) = state.reporting().next() else {
        return finding!(NoPrimary, "{name} has no reachable candidate{since}")
            .because(problems)
            .advise([advice::find_candidates(state, &state.group.candidates)])
            .advise([format!(
                "if every candidate is gone for good, {REBUILD} and restore a backup; \
                     later writes are lost"
            )]);
    };

    let text = format!("{name} is not running{since}");
    let data_recovery = recover_data(snapshot, state);
    if let Some(finding) = service_failure(snapshot, state, &text) {
        return finding.advise(data_recovery);
    }
    if !data_recovery.is_empty() {
        let reason = match has_recorded_set(snapshot, state) {
            true => format!(
                "the latest writes are only on {}",
                state.copies.join(" and ")
            ),
            false => "no reachable node has a usable replica with the latest writes".into(),
        };
        return Diagnosis::new(DiagnosisKind::NoCurrentData, text)
            .because(problems)
            .because([reason])
            .advise(data_recovery);
    }

    let action = match state.candidates.iter().any(|node| node.paused) {
        true => replica_choice(snapshot).map(Action::from).or_else(|| {
            Some(ActionKind::Resume.with_text(format!("run `hotspare resume` or `{switchover}`")))
        }),
        false => {
            let in_sync = state
                .reporting()
                .find(|node| state.copies.contains(&node.name));
            advice::repair(&snapshot.config, state.group, in_sync.unwrap_or(reachable))
                .into_iter()
                .next()
        }
    };
    Diagnosis::new(DiagnosisKind::NoPrimary, text)
        .because(state.reporting().map(CandidateState::problem))
        .advise(action)
}

/// Lists the nodes on which the service has failed, and points to the latest failure.
pub fn service_failure(snapshot: &Snapshot, state: &GroupState, text: &str) -> Option<Diagnosis> {
    let mut failed: Vec<_> = state
        .candidates
        .iter()
        .filter_map(|node| Some((&node.name, node.failed.as_ref()?)))
        .collect();
    failed.sort_by_key(|(_, failure)| std::cmp::Reverse(failure.ms));
    let (node, failure) = failed.last()?;
    let reasons = failed.iter().map(|(node, failure)| {
        format!(
            "{} failed on {node} ({})",
            failure::failed_subject(&failure.what),
            snapshot.clock_time(failure.ms)
        )
    });

    let is_stopping = state.with(CandidateCondition::Stopping).next().is_some();
    let starting = state.with(CandidateCondition::Starting).next();
    let then = match state.primary().or(starting) {
        Some(_) => "; it is restarted automatically".into(),
        None if is_stopping => "; a failover waits until the group has stopped".into(),
        None => format!(
            ", then run `{} --to {node}`",
            switchover_command(&state.group.name)
        ),
    };
    let action = format!(
        "on {node}, check `{}` and fix the cause{then}",
        advice::log_command(&failure.what)
    );
    Some(
        Diagnosis::new(DiagnosisKind::ServiceFailed, text.to_owned())
            .on(node)
            .because(reasons)
            .advise([action]),
    )
}

/// Returns whether this node knows the in-sync set from a majority, and no member contradicts it. A single voter's
/// record can be outdated.
fn has_recorded_set(snapshot: &Snapshot, state: &GroupState) -> bool {
    let mut members = state.copies.iter().filter_map(|name| state.candidate(name));
    snapshot
        .local_group(&state.group.name)
        .is_some_and(|here| here.quorum && !here.copies.is_empty())
        && !members.any(|node| node.has_subcause(Subcause::OutOfSync))
}

/// Returns the ways to recover if no in-sync replica is usable, and nothing otherwise.
fn recover_data(snapshot: &Snapshot, state: &GroupState) -> Vec<Action> {
    let group = state.group;
    let (in_sync, outdated): (Vec<_>, Vec<_>) = state
        .reporting()
        .partition(|node| state.copies.contains(&node.name));
    if !group.has_data()
        || state.copies.is_empty()
        || in_sync.iter().any(|node| !advice::has_bad_replica(node))
    {
        return Vec::new();
    }

    let missing = state.missing();
    if !has_recorded_set(snapshot, state) {
        let bring_back = (!missing.is_empty()).then(|| {
            format!(
                "bring back {}, with all disks, which loses nothing",
                missing.join(" and ")
            )
        });
        let ask = state.reporting().next().map(|node| {
            format!(
                "if that data is gone for good: on {}, run `hotspare status` to see \
                 how to recover and which writes that loses",
                node.name
            )
        });
        return bring_back
            .into_iter()
            .chain(ask)
            .map(Action::from)
            .collect();
    }

    let force = force_commands(snapshot, group);
    let missing = missing.iter().filter(|name| state.copies.contains(name));
    let mut actions: Vec<Action> = missing
        .map(|name| format!("bring {name} back with its disk, which loses nothing").into())
        .collect();
    actions.extend(in_sync.iter().map(|node| advice::run_doctor(&node.name)));
    for CandidateState { name, .. } in in_sync {
        actions.push(
            format!(
                "if the data on {name} was replaced by a copy and no better replica \
             can return: on {name}, {force}; writes newer than that copy are lost"
            )
            .into(),
        );
    }

    let all_outdated = select(&group.candidates, |name| !state.copies.contains(name));
    if all_outdated.len() > 1 {
        let names = all_outdated.join(" and ");
        let how = compare_replicas(group, &all_outdated);
        actions.push(
            format!(
                "if that data is gone for good, find which of {names} has the newest \
             data ({how}), and only there {force}; the writes that it lacks are \
             lost, so back up the other replicas first"
            )
            .into(),
        );
    } else if let Some(CandidateState { name, .. }) = outdated.first() {
        let local = snapshot.details.volumes.iter().find(|status| {
            *name == snapshot.me && group.volumes.iter().any(|it| it.name == status.volume)
        });
        let age = match local.and_then(|status| status.heard_seconds) {
            Some(seconds) => format!("last contact with a primary: {} ago", span(seconds * 1000)),
            None => "for the time, see `hotspare events`".into(),
        };
        actions.push(
            format!(
                "if that data is gone for good: on {name}, {force}; all writes that \
             have not reached {name} are lost ({age})"
            )
            .into(),
        );
    }
    actions
}

/// Returns the step that promotes an outdated replica. A node that has missed a change of the configuration catches up
/// first.
fn force_commands(snapshot: &Snapshot, group: &Group) -> String {
    let volume = group.volumes.first();
    let target = volume.map_or(format!("--replica {}", group.name), |volume| {
        format!("--volume {}", volume.name)
    });
    let force = format!("`hotspare force {target} --reason 'no usable in-sync replica'`");
    match snapshot
        .voter()
        .is_some_and(|it| !it.config_differs.is_empty())
    {
        true => format!("{}, then run {force}", advice::sync_config()),
        false => format!("run {force}"),
    }
}

/// Explains how to find the newest replica. The in-sync set does not show it, because replication continues outside it.
fn compare_replicas(group: &Group, nodes: &[String]) -> String {
    let Some(volume) = group.volumes.first() else {
        return "compare their positions in the replication log".into();
    };
    let mut text = format!(
        "on each, `hotspare volume status {}` shows the last message from the primary; after a restart, see `hotspare events`",
        volume.name
    );
    let asynchronous = select(nodes, |node| volume.asynchronous.nodes.contains(node));
    if !asynchronous.is_empty() {
        text += &format!(
            "; {} asynchronous and usually the newest",
            are(&asynchronous)
        );
    }
    text
}
