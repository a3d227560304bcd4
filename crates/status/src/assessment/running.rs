//! Assesses the nodes and replicas of a group that has a primary.

use super::{advice, outage};
use crate::group::{CandidateState, GroupState};
use crate::legacy;
use crate::snapshot::Snapshot;
use crate::verdict::{Finding, Problem};
use hotspare_core::eligibility::{CandidateCondition, Cause};
use hotspare_ui::format::span;

pub fn assess(snapshot: &Snapshot, state: &GroupState, primary: &CandidateState) -> Vec<Finding> {
    let config = &snapshot.config;
    let runs = state.runs_on();
    let on = &primary.name;
    let mut findings = Vec::new();
    if primary.failed.is_some() {
        findings.extend(outage::service_failure(
            snapshot,
            state,
            &format!("{} has failed on {on}", state.group.name),
        ));
    } else if primary.condition == Some(CandidateCondition::Incomplete) {
        let text = format!("{} is only partly running on {on}", state.group.name);
        findings.push(
            Finding::new(Problem::Incomplete, text)
                .on(on)
                .advise(advice::repair(config, state.group, primary)),
        );
    }
    if state
        .group
        .replica
        .as_ref()
        .is_some_and(|replica| replica.strict)
        && state.copies.len() == 1
    {
        let text = format!("{runs}, but writes wait in strict mode because no standby is in sync");
        findings.push(Finding::new(Problem::WritesBlocked, text).advise([
            "restore a standby".into(),
            format!(
                "if none can return, turn off strict mode in the configuration; new writes then exist only on {on}"
            ),
        ]));
    }
    for node in [primary]
        .into_iter()
        .chain(state.with(CandidateCondition::Ready))
    {
        let name = &node.name;
        for reason in node
            .faults()
            .into_iter()
            .filter(|it| node.failed.is_none() || it.cause != Cause::UnitStopped)
        {
            let (cause, text) = match reason.cause {
                _ if node.lacks_report && name == on => (
                    Problem::PrimaryUnhealthy,
                    format!("{runs}, but its health is unknown"),
                ),
                _ if name != on => (
                    Problem::StandbyUnhealthy,
                    format!("{runs}, but {name} is unhealthy"),
                ),
                Cause::NotServing => (
                    Problem::NotServing,
                    format!("{runs}, but does not serve its clients"),
                ),
                _ => {
                    let cause = if legacy::is_address_conflict(&reason) {
                        Problem::AddressConflict
                    } else {
                        Problem::PrimaryUnhealthy
                    };
                    (cause, format!("{runs}, which reports a problem"))
                }
            };
            let finding = Finding {
                reported: Some(reason.cause),
                ..Finding::new(cause, text)
            };
            let detail = if name == on {
                reason.text
            } else {
                format!("{name}: {}", reason.text)
            };
            findings.push(finding.on(name).because([detail]).advise(advice::repair(
                config,
                state.group,
                node,
            )));
        }
    }
    findings.extend(single_replica(state, primary));
    findings
}

/// Reports a replicated volume that has only one replica in sync.
fn single_replica(state: &GroupState, primary: &CandidateState) -> Option<Finding> {
    let volume = state
        .group
        .volumes
        .first()
        .filter(|volume| volume.backings.len() > 1)?;
    let [only] = state.copies.as_slice() else {
        return None;
    };
    let on = &primary.name;
    let inspect = format!("on {on}, run `hotspare volume status {}`", volume.name);
    let (so_far, next) = match &primary.catching_up {
        Some(copy) => {
            let left = copy
                .seconds_left
                .map(|seconds| format!(", {} left", span(u64::from(seconds) * 1000)));
            let next = format!("wait for {} to resync (for details: {inspect})", copy.node);
            (
                format!(", resync at {} %{}", copy.percent, left.unwrap_or_default()),
                next,
            )
        }
        None => (String::new(), inspect),
    };
    let cause = if primary.catching_up.is_some() {
        Problem::Resync
    } else {
        Problem::OneReplica
    };
    let finding = Finding::new(
        cause,
        format!("one replica in sync{so_far}: {}", state.runs_on()),
    );
    Some(
        finding
            .because([format!("only {only} has all acknowledged writes")])
            .advise([next]),
    )
}
