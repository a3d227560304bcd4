//! Explains the groups that fail over only when an operator takes over: those of a manual pair, and pinned ones.

use super::advice;
use crate::action::ActionKind;
use crate::group::{CandidateState, GroupState};
use crate::select;
use crate::snapshot::Snapshot;
use crate::verdict::{Diagnosis, DiagnosisKind, is_intended};
use hotspare_config::Config;
use hotspare_core::eligibility::Cause;
use hotspare_core::joining::JoinStage;
use hotspare_ipc::status::voter::VotingState;

/// Reports a pause or a pin.
pub fn paused(config: &Config, state: &GroupState, primary: &CandidateState) -> Diagnosis {
    let is_pinned = primary.has(Cause::Pinned);
    let mode = if is_pinned {
        "pinned: it needs no quorum, and"
    } else {
        "but"
    };

    // A pinned primary needs its voters again after a resume.
    let missing = select(&config.voters, |voter| is_pinned && state.lacks_vote(voter));
    if !primary.paused {
        return finding!(
            NoMajority,
            "no failover: {}, pinned while the other voters are shut down",
            state.runs_on()
        )
        .explain(advice::missing_voters(config, state, &missing))
        .advise(["start the other voters, which ends the pin"]);
    }
    let name = &state.group.name;
    let services = config.groups.iter().filter(|it| !it.is_lock());
    let action = match state.repairing_node() {
        Some(node) => {
            format!("when the repair is done, run on {node}: hotspare volume repair --done {name}")
        }
        None if services.count() > 1 && !is_pinned => format!("hotspare resume {name}"),
        None => "hotspare resume".into(),
    };
    finding!(
        Paused,
        "{}, {mode} automatic failover is paused",
        state.runs_on()
    )
    .explain(advice::missing_voters(config, state, &missing))
    .advise([action])
}

/// Adds the takeover to the advice for an outage, if this node waits for one that it does not hear.
pub fn advise_takeover(
    snapshot: &Snapshot,
    state: &GroupState,
    mut finding: Diagnosis,
) -> Diagnosis {
    let Some(here) = snapshot.local_group(&state.group.name) else {
        return finding;
    };
    let is_silent = |name: &&String| {
        !here
            .voters
            .iter()
            .any(|voter| voter.name == **name && (voter.answering || voter.refuses))
            && state
                .candidate(name)
                .is_none_or(|node| node.condition.is_none())
    };
    let is_manual = snapshot.config.is_manual_pair();
    let peer =
        snapshot.config.voters.iter().find(|name| {
            is_manual && **name != snapshot.me && finding.cause == DiagnosisKind::CutOff
        });
    let Some(name) = here.depends_on.as_ref().or(peer).filter(is_silent) else {
        return finding;
    };

    let mode = if snapshot.config.is_address_pair() {
        "address failover waits until no address answers (journalctl -u 'cluster-takeover*')"
    } else if is_manual {
        "manual failover"
    } else {
        "pinned"
    };
    if finding.cause == DiagnosisKind::NoPrimary {
        finding.text = format!("{} has no reachable primary", here.name);
        // A standby that waits as it has promised is not at fault.
        for node in state.reporting() {
            if node.faults().iter().all(|it| is_intended(it.cause)) {
                finding.details.push(node.problem());
            }
        }
    }
    finding.reasons.push(
        format!(
            "{mode}: {name} needs no quorum, so it may still be running {}",
            here.name
        )
        .into(),
    );

    let voter = snapshot.voter().and_then(|voter| voter.group(&here.name));
    let has_rebooted = voter.is_some_and(|it| {
        matches!(
            it.state,
            VotingState::Joining {
                joining: JoinStage::Returning,
                ..
            }
        )
    });
    if here.quorum
        || (is_manual && (has_rebooted || here.voters.iter().any(|voter| voter.answering)))
    {
        let loss = if state.group.has_data() {
            "; writes that only it has are lost"
        } else {
            ""
        };
        let check = advice::find_candidates(state, std::slice::from_ref(name));
        // Neither a resume nor a switchover helps while it is missing.
        finding
            .actions
            .retain(|action| action.kind != ActionKind::Resume && action.kind != check.kind);
        let action = format!(
            "{}; if it has failed, power it off and run `hotspare force --takeover-from {name}`{loss}",
            check.text
        );
        finding.actions.insert(0, action.into());
    }
    finding
}
