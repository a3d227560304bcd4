//! Renders the status screen: assessments by severity, the node table and the last takeovers.

use super::brief;
use super::json::votes;
use crate::failure::failed_subject;
use crate::group::{CandidateState, GroupState};
use crate::snapshot::{LinkSummary, Snapshot};
use crate::verdict::{Assessment, DiagnosisKind, Protection, Verdict};
use hotspare_config::Config;
use hotspare_ui::color::Paint;
use hotspare_ui::format::span;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum number of groups that get their own column. With more, the table shows counts.
const COLUMNS: usize = 4;

pub fn render(snapshot: &Snapshot, verdict: &Verdict, colour: bool) -> String {
    let mut answers: Vec<&Assessment> = verdict.groups.iter().collect();
    answers.sort_by_key(|assessment| Reverse(assessment.grade()));
    let mut text: String = answers
        .iter()
        .map(|it| lines(it, &brief::causes(it), 1, colour))
        .collect();
    if let Some(unknown) = verdict.unknown() {
        text += &format!("{}\n", unknown.note());
    } else if answers.is_empty() {
        let word = if verdict.grade() == Protection::Protected {
            "OK"
        } else {
            "DEGRADED"
        };
        text += &format!("{word:<8} no group has a service; `hotspare status -v` lists locks\n");
    }

    let facts = snapshot.groups();
    text.push_str(&table(
        &snapshot.config,
        &snapshot.me,
        &facts,
        &snapshot.links(),
    ));
    text.extend(
        facts
            .iter()
            .filter_map(|group| last_takeover(group, facts.len() > 1, snapshot)),
    );
    text.extend(
        snapshot
            .replicas()
            .map(|(group, peer)| format!("replica  {group} on {peer}\n")),
    );

    // The unknown state is shown above, and each group lists the general faults among its reasons.
    let notes = verdict.notes_where(|it| {
        it.cause != DiagnosisKind::StateUnknown
            && (it.grade == Protection::Protected || answers.is_empty())
    });
    for note in notes {
        text += &note.replace('\n', "\n         ");
        text.push('\n');
    }
    if answers
        .iter()
        .any(|assessment| assessment.actions().len() > 1)
    {
        text += "For other ways to recover, run: hotspare status -v\n";
    }
    text
}

/// Renders only what is not OK, as the first paragraph of the verbose output.
pub fn render_faults(verdict: &Verdict, colour: bool) -> String {
    let groups = verdict
        .groups
        .iter()
        .filter(|group| group.grade() > Protection::Protected);
    let groups = groups.map(|group| lines(group, &group.reasons(), usize::MAX, colour));
    let text: String = groups
        .chain(verdict.ungrouped_faults().map(|fault| fault.note() + "\n"))
        .collect();
    if text.is_empty() { text } else { text + "\n" }
}

/// Renders the headline, the `reasons` and at most so many `actions`.
fn lines(
    assessment: &Assessment,
    reasons: &[impl std::fmt::Display],
    actions: usize,
    colour: bool,
) -> String {
    let paint = Paint(colour);
    let word = format!("{:<8}", assessment.word());
    let word = match assessment.grade() {
        Protection::Protected => paint.good(&word),
        Protection::Unprotected => paint.warn(&word),
        Protection::Down => paint.bad(&word),
    };

    let mut text = format!("{word} {}\n", assessment.headline());
    text.extend(reasons.iter().map(|why| format!("  reason: {why}\n")));
    text.extend(
        assessment
            .actions()
            .iter()
            .take(actions)
            .map(|next| format!("  action: {}\n", next.text)),
    );
    text
}

fn last_takeover(group: &GroupState, named: bool, snapshot: &Snapshot) -> Option<String> {
    let primary = group.primary()?;
    let moved = primary.moved.as_ref()?;
    let name = if named {
        format!("{}: ", group.group.name)
    } else {
        String::new()
    };
    let failed = group
        .candidate(&moved.from)
        .and_then(|candidate| candidate.failed.as_ref());
    let failed =
        failed.map_or_default(|failed| format!(", {} failed", failed_subject(&failed.what)));
    let at = snapshot.clock_time(moved.ms);
    let out = span(moved.out_ms);
    Some(format!(
        "last takeover  {at} {name}{} -> {}{failed}, units started within {out}\n",
        moved.from, primary.name
    ))
}

fn table(config: &Config, me: &str, facts: &[GroupState], links: &[LinkSummary]) -> String {
    let column = |head: &str, cell: &dyn Fn(&String) -> Option<String>| {
        let cells = config
            .nodes
            .iter()
            .map(|node| cell(&node.name).unwrap_or_else(|| "-".into()));
        let cells: Vec<String> = std::iter::once(head.to_owned()).chain(cells).collect();
        let width = cells
            .iter()
            .map(|cell| cell.chars().count())
            .max()
            .unwrap_or_default();
        cells
            .iter()
            .map(|cell| format!("  {cell:<width$}"))
            .collect::<Vec<_>>()
    };

    let mut columns = vec![column("node", &|node| {
        Some(if node == me {
            format!("{node} *")
        } else {
            node.clone()
        })
    })];
    if facts.len() > COLUMNS {
        columns.push(column("groups", &|node| role_counts(facts, node)));
    } else {
        columns.extend(facts.iter().map(|group| {
            column(&group.group.name, &|node| {
                group.candidate(node).map(CandidateState::cell)
            })
        }));
    }

    let answering = facts.iter().find_map(GroupState::answering);
    let absent = |node: &String| {
        if facts.iter().any(|it| it.absent_voters.contains_key(node)) {
            "no"
        } else {
            "unreachable"
        }
    };
    columns.push(column("votes", &|node| {
        Some(votes(config, answering, node).replace("silent", absent(node)))
    }));
    if !links.is_empty() {
        columns.push(column("links", &|node| {
            links
                .iter()
                .find(|links| links.node == *node)
                .map(LinkSummary::to_string)
        }));
    }

    let row = |n: usize| {
        columns
            .iter()
            .map(|column| column[n].as_str())
            .collect::<String>()
    };
    (0..=config.nodes.len())
        .map(|n| format!("{}\n", row(n).trim_end()))
        .collect()
}

/// Counts the groups in which `node` has each role.
fn role_counts(facts: &[GroupState], node: &str) -> Option<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for candidate in facts.iter().filter_map(|group| group.candidate(node)) {
        *counts.entry(candidate.role()).or_default() += 1;
    }
    let counts: Vec<_> = counts
        .iter()
        .map(|(word, count)| format!("{word} {count}"))
        .collect();
    (!counts.is_empty()).then(|| counts.join(", "))
}
