//! Reduces the reasons of a group to its independent causes, each stated once.

use crate::assessment::are;
use crate::verdict::{Assessment, Finding, Problem, is_intended, unique};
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
        .and_then(|action| action.split('`').nth(1));
    let command = command.unwrap_or_default();
    let shorten = |reason: &str| {
        reason
            .trim_end_matches(&format!(": {command}"))
            .replace(&format!(" ({command})"), "")
    };
    merge_nodes(
        reasons.into_iter().map(shorten),
        &assessment.state.group.candidates,
    )
}

/// Returns whether `fault` has `reason` only as a consequence of another one, or of an operator's choice.
fn is_secondary(assessment: &Assessment, fault: &Finding, reason: &str) -> bool {
    let is_among = |lines: &[String]| lines.iter().any(|line| line == reason);
    let is_paused = assessment.faults().any(|it| it.cause == Problem::Paused);
    match fault.cause {
        Problem::Paused => fault.text == reason,
        _ if is_paused && fault.reported.is_some_and(is_intended) => is_among(&fault.reasons),
        _ if fault.reported == Some(Cause::UnitStopped) => {
            is_among(&fault.reasons) && has_crashed(assessment, reason)
        }
        _ => is_among(&fault.details),
    }
}

/// Returns whether another reason tells why the unit in `stopped` is not running.
fn has_crashed(assessment: &Assessment, stopped: &str) -> bool {
    let mut crashes = assessment
        .faults()
        .filter(|it| it.reported == Some(Cause::ServiceFault))
        .flat_map(|it| &it.reasons);
    crate::legacy::stopped_unit(stopped)
        .is_some_and(|unit| crashes.any(|crash| crash.starts_with(unit)))
}

/// Splits a reason into the nodes that it is about, and what it says of them. That is `None` for unreachable nodes.
fn split<'a>(reason: &'a str, candidates: &[String]) -> (Vec<&'a str>, Option<&'a str>) {
    let subject = reason
        .strip_suffix(" is unreachable")
        .or_else(|| reason.strip_suffix(" are unreachable"));
    let nodes: Vec<&str> = subject
        .into_iter()
        .flat_map(|names| names.split(" and "))
        .collect();
    match reason.split_once(": ") {
        Some((node, text)) if candidates.iter().any(|name| name == node) => {
            (vec![node], Some(text))
        }
        _ if subject.is_some() && nodes.iter().all(|name| !name.contains(' ')) => (nodes, None),
        _ => (Vec::new(), Some(reason)),
    }
}

/// Joins the reasons that say the same of several nodes.
fn merge_nodes(reasons: impl Iterator<Item = String>, candidates: &[String]) -> Vec<String> {
    let reasons: Vec<String> = reasons.collect();
    let parts: Vec<_> = reasons
        .iter()
        .map(|reason| split(reason, candidates))
        .collect();
    let mut lines = Vec::new();
    for (own, text) in &parts {
        let nodes = unique(
            parts
                .iter()
                .filter(|it| it.1 == *text)
                .flat_map(|it| &it.0)
                .map(ToString::to_string),
        );
        lines.push(match text {
            None => format!("{} unreachable", are(&nodes)),
            Some(text) if own.is_empty() => (*text).to_owned(),
            Some(text) => format!("{}: {text}", nodes.join(" and ")),
        });
    }
    unique(lines)
}
