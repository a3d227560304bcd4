//! Writes an operator's overrides into a configuration: the `forced` block and the `abandon` lines.
//!
//! They are records of the cluster. The active configuration has them, and a user's file need not.

use hotspare_config::{AbandonedGeneration, Config, QuorumOverride, quoted, standardize};
use kdl::{KdlDocument, KdlNode};

fn is(line: &KdlNode, keyword: &str) -> bool {
    line.name().value() == keyword
}

/// Puts the line `text` in the place of any with the same keyword.
fn replace_line(lines: &mut Vec<KdlNode>, indent: &str, text: &str) {
    let mut line = KdlNode::parse(text).expect("all values are quoted");
    // It starts a new line, because the previous one may have no terminator.
    let format = line.format_mut().expect("it was parsed");
    format.leading = format!("\n{indent}");
    format.terminator = "\n".into();
    lines.retain(|it| !is(it, line.name().value()));
    lines.push(line);
}

pub fn set_forced(document: &mut KdlDocument, forced: &QuorumOverride) {
    let mut text = format!(
        "forced count={} reason={}",
        forced.count,
        quoted(&forced.reason)
    );
    let lists = [
        ("lost", &forced.lost),
        ("back", &forced.back),
        ("votes", &forced.votes),
    ];
    let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
    let block = String::from_iter(lists.map(|(key, names)| format!("{key} {}; ", list(names))));
    if !block.is_empty() {
        text += &format!(" {{ {block}}}");
    }
    replace_line(document.nodes_mut(), "", &text);
}

pub(crate) fn list(names: &[String]) -> String {
    Vec::from_iter(names.iter().map(|it| quoted(it))).join(" ")
}

/// Returns the `volume` and `replica` lines of the groups that `is_wanted`.
fn data_lines(
    document: &mut KdlDocument,
    is_wanted: impl Fn(Option<&str>) -> bool,
) -> impl Iterator<Item = &mut KdlNode> {
    let groups = document.nodes_mut().iter_mut();
    groups
        .filter(move |it| is(it, "group") && is_wanted(it.get(0).and_then(|it| it.as_string())))
        .flat_map(|it| it.iter_children_mut())
        .filter(|it| is(it, "volume") || is(it, "replica"))
}

/// Records `decision` for all data of `group`, because a primary needs all of it (D0).
pub fn set_abandoned(document: &mut KdlDocument, group: &str, decision: &AbandonedGeneration) {
    let mut text = format!(
        "abandon \"{:x}\" for={} reason={}",
        decision.generation,
        quoted(&decision.to),
        quoted(&decision.reason)
    );
    if decision.count > 0 {
        text += &format!(" count={}", decision.count);
    }
    for line in data_lines(document, |name| name == Some(group)) {
        replace_line(line.ensure_children().nodes_mut(), "        ", &text);
    }
}

/// Returns the valid configuration `text` after `edit`, unless the result is invalid.
pub fn edited(text: &str, edit: impl FnOnce(&mut KdlDocument)) -> Option<String> {
    let mut document = KdlDocument::parse_v2(&standardize(text)).ok()?;
    edit(&mut document);
    Some(document.to_string()).filter(|it| Config::parse("", it).is_ok())
}

/// Returns `text` without the overrides.
#[must_use]
pub fn without(text: &str) -> Option<String> {
    edited(text, |document| {
        document.nodes_mut().retain(|it| !is(it, "forced"));
        for block in data_lines(document, |_| true).flat_map(|it| it.children_mut()) {
            block.nodes_mut().retain(|it| !is(it, "abandon"));
        }
    })
}

/// Adds the overrides of `active` that are later than those of the file `text`. Returns `None` if there are none.
#[must_use]
pub fn complete(text: &str, active: &Config) -> Option<String> {
    if active.forced.is_none() && active.groups.iter().all(|it| it.abandoned().is_none()) {
        return None;
    }
    let declared = Config::parse("", text).ok()?;
    if declared.cluster != active.cluster {
        return None;
    }

    let mut result = None;
    if let Some(mut forced) = active.forced.clone() {
        // A voter that has returned may be the one that the file replaces.
        let is_named = |name| declared.voter_lines.voters.contains(name);
        if forced.without_vote().next().is_none() && !forced.lost.iter().all(is_named) {
            (forced.lost, forced.back, forced.votes) = Default::default();
        }
        if declared.forced.as_ref().map(|it| it.rank()) < Some(forced.rank()) {
            result = edited(text, |document| set_forced(document, &forced));
        }
    }

    for group in declared.groups.iter().filter(|it| it.has_data()) {
        let known = active.group(&group.name).and_then(|it| it.abandoned());
        let is_later =
            |it: &&AbandonedGeneration| group.abandoned().map(|it| it.count) < Some(it.count);
        // A decision ends when its node leaves the group, which makes the line invalid.
        if let Some(decision) = known.filter(is_later) {
            let edit = |document: &mut _| set_abandoned(document, &group.name, decision);
            result = edited(result.as_deref().unwrap_or(text), edit).or(result);
        }
    }
    result
}

#[cfg(test)]
mod tests;
