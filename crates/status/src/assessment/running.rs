//! Assesses the nodes and replicas of a group that has a primary.

use super::{advice, outage};
use crate::explanation::Explanation;
use crate::group::{CandidateState, GroupState};
use crate::snapshot::Snapshot;
use crate::verdict::Diagnosis;
use hotspare_core::eligibility::{CandidateCondition, Cause, Subcause};
use hotspare_ui::format::span;

pub fn assess(snapshot: &Snapshot, state: &GroupState, primary: &CandidateState) -> Vec<Diagnosis> {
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
        findings.push(
            finding!(
                Incomplete,
                "{} is only partly running on {on}",
                state.group.name
            )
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
        findings.push(
            finding!(
                WritesBlocked,
                "{runs}, but writes wait in strict mode because no standby is in sync"
            )
            .advise([
                "restore a standby".into(),
                format!(
                    "if none can return, turn off strict mode in the configuration; new \
                     writes then exist only on {on}"
                ),
            ]),
        );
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
            .filter(|it| node.paused || it.cause != Cause::Pinned)
        {
            let mut finding = if name != on {
                finding!(StandbyUnhealthy, "{runs}, but {name} is unhealthy")
            } else if node.lacks_report {
                finding!(PrimaryUnhealthy, "{runs}, but its health is unknown")
            } else if reason.cause == Cause::NotServing {
                finding!(NotServing, "{runs}, but does not serve its clients")
            } else if reason.has_subcause(Subcause::AddressConflict) {
                finding!(AddressConflict, "{runs}, which reports a problem")
            } else {
                finding!(PrimaryUnhealthy, "{runs}, which reports a problem")
            };
            finding.reported = Some(reason.cause);
            finding.unit.clone_from(&reason.details.unit);

            let detail = if name == on {
                Explanation::Text(reason.text)
            } else {
                Explanation::reported(name, &reason.text)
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
fn single_replica(state: &GroupState, primary: &CandidateState) -> Option<Diagnosis> {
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
    let runs = state.runs_on();
    let finding = match &primary.catching_up {
        Some(copy) => {
            let left = copy
                .seconds_left
                .map(|seconds| format!(", {} left", span(u64::from(seconds) * 1000)));
            let next = format!("wait for {} to resync (for details: {inspect})", copy.node);
            finding!(
                Resync,
                "one replica in sync, resync at {} %{}: {runs}",
                copy.percent,
                left.unwrap_or_default()
            )
            .advise([next])
        }
        None => finding!(OneReplica, "one replica in sync: {runs}").advise([inspect]),
    };
    Some(finding.because([format!("only {only} has all acknowledged writes")]))
}
