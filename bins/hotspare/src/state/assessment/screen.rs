//! Renders the status screen: assessments by severity, the node table and the last takeovers.

use super::{Answer, At, Facts, Grade, Links, Seen, span, votes};
use crate::ui::color::Paint;
use hotspare_config::Config;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum number of groups that get their own column. With more, the table shows counts.
const COLUMNS: usize = 4;

/// Returns the worst grade and the screen. `links` is empty if the heartbeat daemon is not running.
pub fn render(config: &Config, me: &str, facts: &[Facts], links: &[Links], at: At, colour: bool) -> (Grade, String) {
    let mut answers: Vec<Answer> = facts.iter().map(|group| group.answer(config, me, at)).collect();
    answers.sort_by_key(|answer| Reverse(answer.grade));
    let mut text: String = answers.iter().map(|answer| lines(answer, &Paint(colour))).collect();
    text.push_str(&table(config, me, facts, links));
    text.extend(facts.iter().filter_map(|group| last_move(group, facts.len() > 1, at)));
    (answers.first().map_or(Grade::Protected, |worst| worst.grade), text)
}

fn lines(answer: &Answer, paint: &Paint) -> String {
    let word = format!("{:<8}", answer.word);
    let word = match answer.grade {
        Grade::Protected => paint.good(&word),
        Grade::Unprotected => paint.warn(&word),
        Grade::Down => paint.bad(&word),
    };
    let mut text = format!("{word} {}\n", answer.what);
    text.extend(answer.why.iter().map(|why| format!("  reason: {why}\n")));
    text.extend(answer.next.iter().map(|next| format!("  action: {next}\n")));
    text
}

fn last_move(group: &Facts, named: bool, at: At) -> Option<String> {
    let leader = group.leader()?;
    let moved = leader.moved.as_ref()?;
    let name = if named { format!("{}: ", group.group.name) } else { String::new() };
    let failed = of(group, &moved.from).and_then(|seen| seen.failed.as_ref());
    let failed = failed.map(|failed| format!(", {} failed", failed.unit())).unwrap_or_default();
    let (at, out) = (at(moved.ms), span(moved.out_ms));
    Some(format!("last takeover  {at} {name}{} -> {}{failed}, outage up to {out}\n", moved.from, leader.name))
}

fn of<'a>(group: &'a Facts, node: &str) -> Option<&'a Seen> {
    group.seen.iter().find(|seen| seen.name == node)
}

fn table(config: &Config, me: &str, facts: &[Facts], links: &[Links]) -> String {
    let column = |head: &str, cell: &dyn Fn(&String) -> Option<String>| {
        let cells = config.nodes.iter().map(|node| cell(&node.name).unwrap_or_else(|| "-".into()));
        let cells: Vec<String> = std::iter::once(head.to_owned()).chain(cells).collect();
        let width = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or_default();
        cells.iter().map(|cell| format!("  {cell:<width$}")).collect::<Vec<_>>()
    };
    let mut columns = vec![column("node", &|node| Some(if node == me { format!("{node} *") } else { node.clone() }))];
    if facts.len() > COLUMNS {
        columns.push(column("groups", &|node| counted(facts, node)));
    } else {
        columns.extend(facts.iter().map(|group| column(&group.group.name, &|node| of(group, node).map(Seen::cell))));
    }
    let answering = facts.iter().find_map(Facts::answering);
    columns.push(column("votes", &|node| Some(votes(config, answering, node).replace("silent", "unreachable"))));
    if !links.is_empty() {
        columns.push(column("links", &|node| links.iter().find(|links| links.node == *node).map(Links::to_string)));
    }
    let row = |n: usize| columns.iter().map(|column| column[n].as_str()).collect::<String>();
    (0..=config.nodes.len()).map(|n| format!("{}\n", row(n).trim_end())).collect()
}

/// Counts the groups in which `node` has each role.
fn counted(facts: &[Facts], node: &str) -> Option<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for seen in facts.iter().filter_map(|group| of(group, node)) {
        *counts.entry(seen.role()).or_default() += 1;
    }
    let counts: Vec<_> = counts.iter().map(|(word, count)| format!("{word} {count}")).collect();
    (!counts.is_empty()).then(|| counts.join(", "))
}
