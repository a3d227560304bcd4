//! Turns a snapshot into a verdict, without I/O. A group is OK only if there is evidence that a standby would take over.

pub(crate) mod advice;
mod manual;
mod outage;
mod reachability;
mod running;
pub(crate) mod takeover;
mod versions;

use super::group::{self, GroupState};
use super::snapshot::Snapshot;
use super::verdict::{Assessment, Diagnosis, DiagnosisKind, Protection, Verdict};
use crate::explanation::Explanation;
use hotspare_config::{Config, PATH};
use hotspare_core::NodeId;
use hotspare_core::eligibility::Cause;
use hotspare_core::takeover::{Loss, Outlook};
use hotspare_ipc::{ControlError, health};
use hotspare_os::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const START_DAEMONS: &str = "systemctl enable --now hotspare.target";
pub(crate) const START_ARBITER: &str = "systemctl start hotspare-arbiter";

pub fn assess(snapshot: &Snapshot) -> Verdict<'_> {
    let faults = local_faults(snapshot);
    let states = snapshot.groups();
    let facts = group::facts(&snapshot.config, &states);
    let mut forecasts = BTreeMap::new();
    let groups = states.into_iter().map(|state| {
        let outlook = state.primary().map(|primary| {
            let node = NodeId::from_name(&primary.name);
            &forecasts
                .entry(node)
                .or_insert_with(|| facts.forecast(&Loss::of(node)))[&state.group.id]
        });
        assess_group(snapshot, state, outlook, &faults)
    });
    let groups: Vec<Assessment> = groups.collect();

    let Snapshot { config, me, .. } = snapshot;
    // No service reports to a node that neither votes nor runs one.
    let runs_only_locks = !config.runs_voter(me)
        && config.groups_of(me).next().is_some()
        && config.groups_of(me).all(|it| it.is_lock());
    let unknown = (groups.is_empty()
        && !runs_only_locks
        && config.groups.iter().any(|group| !group.is_lock()))
    .then(|| unknown_state(snapshot));
    Verdict {
        groups,
        general: unknown
            .into_iter()
            .chain(faults)
            .chain(notes(snapshot))
            .collect(),
    }
}

/// Returns the verdict of a caller that cannot load the configuration, for example because only the daemons may read it.
pub fn without_configuration(error: &str) -> Verdict<'static> {
    let action = "run `hotspare status` as root, or on another node";
    Verdict {
        groups: Vec::new(),
        general: vec![
            finding!(
                StateUnknown,
                "cannot assess the cluster without its configuration ({error}); {action}"
            )
            .advise([action]),
        ],
    }
}

/// Explains why this node knows none of the groups with a service.
fn unknown_state(snapshot: &Snapshot) -> Diagnosis {
    let me = &snapshot.me;
    let cause = if snapshot.is_between_lists() {
        "the voters are changing, and "
    } else {
        ""
    };
    let action = "run `hotspare status` on a candidate";
    finding!(
        StateUnknown,
        "{cause}no service reports its state to {me}; {action}"
    )
    .on(me)
    .advise([action])
}

/// `outlook` is what would happen to the group if its primary died.
fn assess_group<'a>(
    snapshot: &Snapshot,
    state: GroupState<'a>,
    outlook: Option<&Outlook>,
    local_faults: &[Diagnosis],
) -> Assessment<'a> {
    let config = &snapshot.config;
    let (successors, mut findings) = match (&state.cut_off, state.primary().zip(outlook)) {
        (None, Some((primary, outlook))) => {
            let (successors, mut findings) = takeover::assess(config, &state, primary, outlook);
            if primary.failed.is_some() {
                // The finding for the failure already lists every node on which it has occurred.
                let listed: Vec<_> = state
                    .candidates
                    .iter()
                    .filter(|it| it.failed.is_some())
                    .map(|it| it.problem())
                    .collect();
                findings.retain(|finding| {
                    finding
                        .reasons
                        .iter()
                        .any(|reason| !listed.contains(reason))
                });
            }
            findings.extend(running::assess(snapshot, &state, primary));
            findings.extend(reachability::assess(&state));
            (successors, findings)
        }
        _ if state.is_stopped() => (Vec::new(), absent_while_stopped(config, &state)),
        (cut_off, _) => {
            let outage = match cut_off {
                Some(loss) => outage::cut_off(snapshot, &state, loss),
                None => outage::no_primary(snapshot, &state),
            };
            (
                Vec::new(),
                vec![manual::advise_takeover(snapshot, &state, outage)],
            )
        }
    };

    if let Some(paused) = findings
        .iter_mut()
        .find(|finding| finding.cause == DiagnosisKind::Paused)
        && let Some(choice) = outage::replica_choice(snapshot)
    {
        paused.actions = vec![choice.into()];
    }

    let mismatched = snapshot.mismatched_voters(&state);
    for finding in &mut findings {
        let lacks_votes = matches!(
            finding.cause,
            DiagnosisKind::CutOff | DiagnosisKind::QuorumAtRisk | DiagnosisKind::NoMajority
        );
        if lacks_votes && !mismatched.is_empty() {
            finding
                .reasons
                .push(format!("{} running with another configuration", are(&mismatched)).into());
            finding.actions.insert(0, advice::sync_config().into());
        }
    }

    findings.extend(local_faults.iter().map(|fault| {
        let text = format!("{}, but {} has a problem", state.runs_on(), snapshot.me);
        Diagnosis {
            text,
            reasons: vec![fault.text.clone().into()],
            ..fault.clone()
        }
    }));
    findings.extend(reported_by_nodes(snapshot, &state));

    findings.sort_by_key(|finding| finding.cause as u8);
    let assessment = Assessment {
        state,
        successors,
        findings,
        failover: config.failover().filter(|_| config.is_manual_pair()),
    };
    assert!(
        assessment.grade() > Protection::Protected
            || assessment.state.is_stopped()
            || !assessment.successors.is_empty(),
        "OK needs a successor"
    );
    assessment
}

/// Reports the nodes that a stopped group would miss at its start.
fn absent_while_stopped(config: &Config, state: &GroupState) -> Vec<Diagnosis> {
    let mut absent = BTreeSet::from_iter(state.missing());
    let is_silent = |name: &&String| state.answering().is_some_and(|it| !it.contains(name));
    absent.extend(config.voters.iter().filter(is_silent).cloned());

    let group = &state.group.name;
    let finding = |name: String| {
        finding!(
            QuorumAtRisk,
            "{group} is stopped, and {name} is unreachable"
        )
        .on(&name)
        .advise([format!("check the power and network of {name}")])
    };
    absent.into_iter().map(finding).collect()
}

/// Returns the advice of the candidates and the health of the voters, which leave every standby able to take over.
fn reported_by_nodes(snapshot: &Snapshot, state: &GroupState) -> Vec<Diagnosis> {
    let runs = state.runs_on();
    let mut findings = Vec::new();
    for node in &state.candidates {
        let name = &node.name;
        for reason in node.reasons().iter().filter(|it| it.is_advisory()) {
            let mut finding = if reason.cause == Cause::Footprint {
                finding!(Footprint, "{runs}, but may not work the same on every node")
                    .because([Explanation::reported(name, &reason.text)])
                    .advise(["run `hotspare drift` to fix or accept it"])
            } else if reason.cause == Cause::Backup {
                finding!(Backup, "{runs}, but lacks a current backup")
                    .because([Explanation::reported(name, &reason.text)])
                    .advise([format!(
                        "on {name}, fix the cause and run `hotspare volume backup VOLUME`"
                    )])
            } else {
                finding!(Warning, "{} on {name}: {}", state.group.name, reason.text)
            };
            finding.reported = Some(reason.cause);
            finding.unit.clone_from(&reason.details.unit);
            findings.push(finding.on(name));
        }
    }

    for (name, reason) in snapshot.voter_problems() {
        if reason.cause == Cause::Unhealthy {
            findings.push(
                finding!(WitnessUnhealthy, "{runs}, but {name} is unhealthy")
                    .on(name)
                    .because([Explanation::reported(name, &reason.text)])
                    .advise([advice::run(name, "hotspare health")]),
            );
        }
    }
    findings
}

/// Explains the effect of a stopped hotspare-leased, if this node needs it.
pub fn missing_lease_client(snapshot: &Snapshot) -> Option<String> {
    let me = &snapshot.me;
    let fix = snapshot.startup_problem.as_deref().unwrap_or(START_DAEMONS);
    (snapshot.leased.is_err() && snapshot.config.groups_of(me).next().is_some())
        .then(|| format!("hotspare-leased is not running, so {me} cannot become primary: {fix}"))
}

/// Explains why this node has no vote, if it is a voter.
pub fn missing_arbiter(snapshot: &Snapshot) -> Option<String> {
    let Snapshot { config, me, .. } = snapshot;
    (snapshot.voter().is_none() && config.voters.contains(me)).then(|| match &snapshot.arbiter {
        Ok(_) => format!(
            "hotspare-arbiter has not loaded this cluster, so {me} has no vote: hotspare events"
        ),
        Err(failure) if failure.exit == Exit::Unavailable => {
            format!("hotspare-arbiter is not running, so {me} has no vote: {START_ARBITER}")
        }
        Err(failure) => format!("cannot read the status of hotspare-arbiter: {failure}"),
    })
}

/// Reports that the snapshot lacks the configuration on which a failover would depend.
pub fn unknown_config(snapshot: &Snapshot) -> Option<Diagnosis> {
    let me = &snapshot.me;
    snapshot.is_config_unknown.then(|| {
        let action = format!("on {me}, run `hotspare apply`, or undo the edit");
        finding!(
            ConfigUnknown,
            "{PATH} has changed, and there is no copy of the active configuration \
             to assess; {action}"
        )
        .on(me)
        .advise([action])
    })
}

/// Returns the faults whose details only this node knows. The other nodes see their effects.
fn local_faults(snapshot: &Snapshot) -> Vec<Diagnosis> {
    let Snapshot { config, me, .. } = snapshot;
    let fences = snapshot
        .leased
        .iter()
        .filter(|_| config.fence_votes())
        .flat_map(|status| &status.fences);
    let fences = fences.filter(|fence| !fence.wrong.is_empty()).map(|fence| {
        let errors = fence.wrong.join("; ");
        finding!(
            FenceDevice,
            "the fence devices of {} failed their test: {errors} (hotspare-fence test)",
            fence.node
        )
    });

    let daemons = missing_lease_client(snapshot)
        .into_iter()
        .chain(missing_arbiter(snapshot));
    let faults =
        fences.chain(daemons.map(|text| Diagnosis::new(DiagnosisKind::DaemonMissing, text)));

    let duplicates = snapshot
        .voter()
        .into_iter()
        .flat_map(|status| &status.duplicates);
    let duplicates = duplicates.map(|it| {
        Diagnosis::new(DiagnosisKind::DuplicateNode, it.to_string())
            .on(&it.node)
            .advise([format!("power off the machine at {}", it.refused)])
    });

    faults
        .map(|fault| fault.on(me).advise([advice::run_doctor(me)]))
        .chain(duplicates)
        .chain(unknown_config(snapshot))
        .collect()
}

/// Returns the general findings that leave the grade alone.
fn notes(snapshot: &Snapshot) -> Vec<Diagnosis> {
    let Snapshot {
        config,
        details,
        me,
        ..
    } = snapshot;
    let mut notes: Vec<Diagnosis> = details
        .pending
        .iter()
        .map(|text| Diagnosis::new(DiagnosisKind::Pending, text))
        .collect();
    notes.extend(
        details
            .unfinished
            .iter()
            .map(|text| Diagnosis::new(DiagnosisKind::Warning, text)),
    );

    for disk in config.quorum_disks_of(me) {
        if let Some(cause) = snapshot
            .voter()
            .and_then(|status| status.quorum_disk_problem(&disk.name))
        {
            notes.push(finding!(Warning, "{} does not vote for {me}: {cause}", disk.name).on(me));
        }
    }

    // The wait is brief: it ends when the replica answers or leaves the in-sync set, which is a fault of its own.
    for (_, text) in snapshot.blocked_writes() {
        notes.push(Diagnosis::new(DiagnosisKind::WritesWaiting, text));
    }

    if let Some((forced, action)) = config
        .forced
        .as_ref()
        .zip(advice::restore_lost_node(config))
    {
        let lost = are(&advice::excluded_voters(config));
        notes.push(finding!(
            Override,
            "{lost} excluded from voting by an operator ({}); {action}",
            forced.reason
        ));
    }
    notes.extend(versions::assess(snapshot));

    // Critical findings are reported for each group instead.
    let has_reported = snapshot.leased.is_ok()
        || snapshot
            .voter_problems()
            .any(|(name, it)| name == me && it.cause == Cause::Unhealthy);
    for found in details.health.iter().flatten() {
        if !has_reported || found.grade < health::Grade::Bad {
            notes.push(finding!(Warning, "{} ({})", found.describe(), found.next));
        }
    }

    let links = details.links_error.as_ref().map(|error| match error {
        ControlError::Absent { .. } => {
            "hotspare-heartbeat is not running, so links are not shown: systemctl \
             start hotspare-heartbeat"
                .into()
        }
        error => format!("cannot query hotspare-heartbeat, so links are not shown: {error}"),
    });
    notes.extend(links.map(|text| Diagnosis::new(DiagnosisKind::LinksUnknown, text)));
    notes
}

pub fn are(names: &[String]) -> String {
    format!(
        "{} {}",
        names.join(" and "),
        if names.len() == 1 { "is" } else { "are" }
    )
}
