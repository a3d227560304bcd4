//! Reduces the reasons of a group to its independent causes, each stated once.

use crate::explanation::Explanation;
use crate::verdict::{Assessment, Diagnosis, DiagnosisKind, is_intended, unique};
use hotspare_core::eligibility::Cause;

pub fn causes(assessment: &Assessment) -> Vec<String> {
    let mut reasons = assessment.reasons();
    reasons.retain(|reason| {
        !assessment
            .faults()
            .any(|fault| is_secondary(assessment, fault, reason))
    });

    // The action has taken over the command at the end of its reason.
    let command = assessment
        .actions()
        .first()
        .and_then(|action| action.text.split('`').nth(1));
    let command = command.unwrap_or_default();
    let shorten = |reason: &str| {
        reason
            .trim_end_matches(&format!(": {command}"))
            .replace(&format!(" ({command})"), "")
    };
    let candidates = &assessment.state.group.candidates;
    let shortened: Vec<Explanation> = reasons
        .into_iter()
        .map(|reason| match &reason {
            Explanation::Reported { node, text }
                if candidates.contains(node) && !text.is_empty() =>
            {
                Explanation::reported(node, &shorten(text))
            }
            Explanation::Unreachable(_) => reason,
            _ => Explanation::Text(shorten(&reason.to_string())),
        })
        .collect();
    unique(
        shortened
            .iter()
            .map(|it| merge_nodes(it, &shortened).to_string()),
    )
}

/// Returns whether `fault` has `reason` only as a consequence of another one, or of an operator's choice.
fn is_secondary(assessment: &Assessment, fault: &Diagnosis, reason: &Explanation) -> bool {
    let is_among = |lines: &[Explanation]| lines.contains(reason);
    let is_paused = assessment
        .faults()
        .any(|it| it.cause == DiagnosisKind::Paused);
    match fault.cause {
        DiagnosisKind::Paused => matches!(reason, Explanation::Text(text) if *text == fault.text),
        _ if is_paused && fault.reported.is_some_and(is_intended) => is_among(&fault.reasons),
        _ if fault.reported == Some(Cause::UnitStopped) => {
            is_among(&fault.reasons) && has_crashed(assessment, fault)
        }
        _ => is_among(&fault.details),
    }
}

/// Returns whether another reason tells why the unit of `stopped` is not running.
fn has_crashed(assessment: &Assessment, stopped: &Diagnosis) -> bool {
    stopped.unit.is_some()
        && assessment
            .faults()
            .any(|fault| fault.reported == Some(Cause::ServiceFault) && fault.unit == stopped.unit)
}

/// Extends `reason` to every node of which one of `all` says the same.
fn merge_nodes(reason: &Explanation, all: &[Explanation]) -> Explanation {
    use Explanation::{Reported, Text, Unreachable};
    let mut nodes: Vec<String> = Vec::new();
    for other in all {
        match (reason, other) {
            (Unreachable(_), Unreachable(names)) => nodes.extend_from_slice(names),
            (Reported { text: own, .. }, Reported { node, text }) if own == text => {
                nodes.push(node.clone())
            }
            _ => {}
        }
    }

    let nodes = unique(nodes);
    match reason {
        Unreachable(_) => Unreachable(nodes),
        Reported { text, .. } => Explanation::reported(&nodes.join(" and "), text),
        Text(_) => reason.clone(),
    }
}
