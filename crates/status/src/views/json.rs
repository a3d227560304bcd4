//! The key `answers` of `hotspare status --json`, which Cockpit also displays.

use crate::group::CandidateState;
use crate::snapshot::{LinkSummary, Snapshot};
use crate::verdict::{Assessment, Verdict};
use hotspare_config::Config;
use hotspare_core::eligibility::{CandidateCondition, Cause};
use serde_json::{Value, json};

pub fn answers(snapshot: &Snapshot, verdict: &Verdict) -> Vec<Value> {
    let links = snapshot.links();
    verdict
        .groups
        .iter()
        .map(|assessment| answer(snapshot, assessment, &links))
        .collect()
}

fn answer(snapshot: &Snapshot, assessment: &Assessment, links: &[LinkSummary]) -> Value {
    let config = &snapshot.config;
    let state = &assessment.state;
    let answering = state.answering();
    let node = |node: &hotspare_config::Node| {
        let candidate = state.candidate(&node.name);
        json!({
            "node": node.name,
            "condition": candidate.and_then(|candidate| candidate.condition).map(CandidateCondition::as_str),
            "display": candidate.map(CandidateState::cell),
            "state": candidate.map(|candidate| &candidate.state),
            "reasons": candidate.map(CandidateState::reasons),
            "out": candidate.is_some_and(|candidate| candidate.has(Cause::Out)),
            "votes": votes(config, answering, &node.name),
            "links": links.iter().find(|links| links.node == node.name),
        })
    };

    let moved = state
        .primary()
        .and_then(|candidate| Some((&candidate.name, candidate.moved.as_ref()?)));
    let moved =
        moved.map(|(to, it)| json!({"from": it.from, "to": to, "at": snapshot.clock_time(it.ms), "ms": it.ms, "out_ms": it.out_ms}));

    let mut answer = json!({
        "group": assessment.name(),
        "grade": assessment.grade(),
        "label": assessment.word(),
        "headline": assessment.headline(),
        "reasons": assessment.reasons(),
        "action": (!assessment.actions().is_empty()).then(|| crate::action::join(assessment.actions(), "; or, ")),
        "stopped": state.is_stopped(),
        "findings": assessment.findings,
        "successors": assessment.successors,
        "nodes": config.nodes.iter().map(node).collect::<Vec<_>>(),
        "reachability": state.observations(),
        "moved": moved,
        "catching_up": state.primary().and_then(|primary| primary.catching_up.as_ref()),
    });

    if let Some(mode) = assessment.failover {
        answer["failover"] = mode.into();
    } else if state
        .primary()
        .is_some_and(|primary| primary.has(Cause::Pinned))
    {
        answer["failover"] = "pinned".into();
    }
    answer
}

/// Returns the value of the JSON key `votes` for `node`.
pub fn votes(config: &Config, answering: Option<&Vec<String>>, node: &String) -> &'static str {
    match answering {
        _ if !config.voters.contains(node) => "-",
        Some(answering) if answering.contains(node) => "yes",
        Some(_) => "silent",
        None => "?",
    }
}
