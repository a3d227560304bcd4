//! Renders the status screen: assessments by severity, the node table and the last takeovers.

use super::{Assessment, CandidateState, FormatTime, Grade, GroupState, LinkSummary, span, votes};
use crate::ui::color::Paint;
use hotspare_config::Config;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum number of groups that get their own column. With more, the table shows counts.
const COLUMNS: usize = 4;

/// Returns the worst grade and the screen. `links` is empty if the heartbeat daemon is not running.
pub fn render(
    config: &Config,
    me: &str,
    facts: &[GroupState],
    links: &[LinkSummary],
    at: FormatTime,
    colour: bool,
) -> (Grade, String) {
    let mut answers: Vec<Assessment> = facts.iter().map(|group| group.assess(config, me, at)).collect();
    answers.sort_by_key(|assessment| Reverse(assessment.grade));
    let mut text: String = answers.iter().map(|assessment| lines(assessment, &Paint(colour))).collect();
    text.push_str(&table(config, me, facts, links));
    text.extend(facts.iter().filter_map(|group| last_takeover(group, facts.len() > 1, at)));
    (answers.first().map_or(Grade::Protected, |worst| worst.grade), text)
}

fn lines(assessment: &Assessment, paint: &Paint) -> String {
    let word = format!("{:<8}", assessment.word);
    let word = match assessment.grade {
        Grade::Protected => paint.good(&word),
        Grade::Unprotected => paint.warn(&word),
        Grade::Down => paint.bad(&word),
    };
    let mut text = format!("{word} {}\n", assessment.what);
    text.extend(assessment.why.iter().map(|why| format!("  reason: {why}\n")));
    text.extend(assessment.next.iter().map(|next| format!("  action: {next}\n")));
    text
}

fn last_takeover(group: &GroupState, named: bool, at: FormatTime) -> Option<String> {
    let primary = group.primary()?;
    let moved = primary.moved.as_ref()?;
    let name = if named { format!("{}: ", group.group.name) } else { String::new() };
    let failed = find_candidate(group, &moved.from).and_then(|candidate| candidate.failed.as_ref());
    let failed = failed.map(|failed| format!(", {} failed", failed.subject())).unwrap_or_default();
    let (at, out) = (at(moved.ms), span(moved.out_ms));
    Some(format!("last takeover  {at} {name}{} -> {}{failed}, outage up to {out}\n", moved.from, primary.name))
}

fn find_candidate<'a>(group: &'a GroupState, node: &str) -> Option<&'a CandidateState> {
    group.candidates.iter().find(|candidate| candidate.name == node)
}

fn table(config: &Config, me: &str, facts: &[GroupState], links: &[LinkSummary]) -> String {
    let column = |head: &str, cell: &dyn Fn(&String) -> Option<String>| {
        let cells = config.nodes.iter().map(|node| cell(&node.name).unwrap_or_else(|| "-".into()));
        let cells: Vec<String> = std::iter::once(head.to_owned()).chain(cells).collect();
        let width = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or_default();
        cells.iter().map(|cell| format!("  {cell:<width$}")).collect::<Vec<_>>()
    };
    let mut columns = vec![column("node", &|node| Some(if node == me { format!("{node} *") } else { node.clone() }))];
    if facts.len() > COLUMNS {
        columns.push(column("groups", &|node| role_counts(facts, node)));
    } else {
        columns.extend(
            facts
                .iter()
                .map(|group| column(&group.group.name, &|node| find_candidate(group, node).map(CandidateState::cell))),
        );
    }
    let answering = facts.iter().find_map(GroupState::answering);
    columns.push(column("votes", &|node| Some(votes(config, answering, node).replace("silent", "unreachable"))));
    if !links.is_empty() {
        columns
            .push(column("links", &|node| links.iter().find(|links| links.node == *node).map(LinkSummary::to_string)));
    }
    let row = |n: usize| columns.iter().map(|column| column[n].as_str()).collect::<String>();
    (0..=config.nodes.len()).map(|n| format!("{}\n", row(n).trim_end())).collect()
}

/// Counts the groups in which `node` has each role.
fn role_counts(facts: &[GroupState], node: &str) -> Option<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for candidate in facts.iter().filter_map(|group| find_candidate(group, node)) {
        *counts.entry(candidate.role()).or_default() += 1;
    }
    let counts: Vec<_> = counts.iter().map(|(word, count)| format!("{word} {count}")).collect();
    (!counts.is_empty()).then(|| counts.join(", "))
}
