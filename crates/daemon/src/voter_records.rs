//! Adds the cluster's record of a change of the voters to a file that only lists the voters.
//!
//! The record is part of the active configuration, in the lines that a user can also write by hand. Each stage is
//! therefore an ordinary configuration, and passes the same admission.

pub mod stages;

use crate::identity::format_public_key;
use crate::overrides::list;
use hotspare_config::{Config, Node, quoted, standardize};
use hotspare_core::voter_change::ChangeStage;
use hotspare_ipc::status::voter_changes::{ChangeRecord, Member};
use kdl::{KdlDocument, KdlNode};

#[must_use]
pub fn record_of(config: &Config) -> ChangeRecord {
    let lines = config.voter_lines.clone();
    let moves = |it: &&Node| lines.voters.contains(&it.name) != lines.previous.contains(&it.name);
    let nodes = config.nodes.iter().filter(|_| !lines.previous.is_empty());
    ChangeRecord {
        nodes: nodes.filter(moves).map(member).collect(),
        lines,
    }
}

fn member(node: &Node) -> Member {
    Member {
        name: node.name.clone(),
        key: format_public_key(&node.key),
        links: node.links.iter().map(ToString::to_string).collect(),
    }
}

/// Returns the configuration that the file `text` stands for while `active` is active, unless that is the file itself.
#[must_use]
pub fn complete(text: &str, active: &Config) -> Option<String> {
    let declared = Config::parse("", text).ok()?;
    let lines = stages::derive(&declared.voter_lines, &active.voter_lines)?;

    // Disks and pairs need more than a list, and an override suspends a change.
    let is_plain = |it: &Config| {
        it.quorum_disks.is_empty() && it.forced.iter().all(|it| it.without_vote().count() == 0)
    };
    let can_begin = is_plain(&declared) && is_plain(active);
    if declared.cluster != active.cluster || (lines != active.voter_lines && !can_begin) {
        return None;
    }
    let nodes = active.nodes.iter().map(member).collect();
    with_record(text, &ChangeRecord { lines, nodes })
}

/// Writes `record` into the valid configuration `text`. A former witness leaves at the last stage.
#[must_use]
pub fn with_record(text: &str, record: &ChangeRecord) -> Option<String> {
    let lines = &record.lines;
    let config = Config::parse("", text).ok()?;
    let is_leaving = |name: &str| {
        lines.previous.iter().any(|it| it == name) && lines.voters.iter().all(|it| it != name)
    };
    let has_left = |name: &str| {
        lines.stage == ChangeStage::Done
            && is_leaving(name)
            && config.groups_of(name).next().is_none()
    };

    let mut document = KdlDocument::parse_v2(&standardize(text)).ok()?;
    document
        .nodes_mut()
        .retain(|line| match line.name().value() {
            "node" => !line
                .get(0)
                .and_then(|it| it.as_string())
                .is_some_and(has_left),
            keyword => keyword != "previous-voters",
        });
    // The lists of an override would suspend the change. They have served their purpose once every voter is back.
    let has_ended = config
        .forced
        .iter()
        .all(|it| it.without_vote().count() == 0);
    if let Some(forced) = document.get_mut("forced")
        && has_ended
        && lines.stage != ChangeStage::Done
    {
        forced.clear_children();
    }

    let voters = format!(
        "voters {} generation={}\n",
        list(&lines.voters),
        lines.generation
    );
    let mut added = String::new();
    match document.get_mut("voters") {
        Some(line) => *line.entries_mut() = KdlNode::parse(&voters).ok()?.entries().to_vec(),
        None => added += &voters,
    }

    for Member { name, key, links } in &record.nodes {
        let is_needed = lines.voters.contains(name) || is_leaving(name) && !has_left(name);
        if is_needed && config.node(name).is_none() {
            let links = String::from_iter(links.iter().map(|it| format!("link {}; ", quoted(it))));
            added += &format!("node {} key={} {{ {links}}}\n", quoted(name), quoted(key));
        }
    }
    if !lines.previous.is_empty() {
        let stage = lines.stage.as_str();
        added += &format!(
            "previous-voters {} stage=\"{stage}\"\n",
            list(&lines.previous)
        );
    }
    Some(format!("{}\n{added}", document.to_string().trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = include_str!("../../../kdl-examples/three-node.kdl");
    const WITNESS_KEY: &str = "8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=";

    fn parse(text: &str) -> Config {
        Config::parse("", text).unwrap_or_else(|it| panic!("{}", it.render(false)))
    }

    /// The example with the witness replaced.
    fn edited() -> String {
        let text = BEFORE
            .replace("\"witness\"", "\"cloud\"")
            .replace(".3\"", ".5\"");
        text.replace(WITNESS_KEY, &format_public_key(&[7; 32]))
    }

    #[test]
    fn one_file_stands_for_every_stage() {
        let file = edited();
        let mut text = complete(&file, &parse(BEFORE)).unwrap();
        for (stage, voters) in ChangeStage::ALL.into_iter().zip([
            "alpha beta witness",
            "alpha beta cloud witness",
            "alpha beta cloud",
        ]) {
            let mut record = record_of(&parse(&text));
            record.lines.stage = stage;
            let of_new_node = with_record(&file, &record).unwrap();
            text = with_record(&text, &record).unwrap();

            let active = parse(&text);
            assert_eq!(active.voters.join(" "), voters);
            assert_eq!(parse(&of_new_node).settings, active.settings);
            assert_eq!(complete(&file, &active), Some(of_new_node));
        }
        assert!(parse(&text).node("witness").is_none());
    }

    #[test]
    fn the_old_file_cancels_a_prepared_change() {
        let prepared = complete(&edited(), &parse(BEFORE)).unwrap();
        assert_eq!(complete(BEFORE, &parse(&prepared)), None);
    }

    #[test]
    fn what_needs_more_than_one_step_is_left_to_the_admission() {
        let lost = format!("{}forced count=1 reason=fire {{ lost beta; }}", edited());
        let one = BEFORE.replace("voters \"alpha\" \"beta\" \"witness\"", "voters alpha");
        for file in [lost, one, edited().replace("shop", "other")] {
            parse(&file);
            assert_eq!(complete(&file, &parse(BEFORE)), None, "{file}");
        }
    }

    #[test]
    fn a_reported_name_cannot_add_a_line() {
        let mut record = record_of(&parse(&complete(&edited(), &parse(BEFORE)).unwrap()));
        record.nodes[1].links = vec!["192.0.2.3\"; fence \"exec".into()];
        let text = with_record(&edited(), &record).unwrap();
        let errors = Config::parse("", &text).unwrap_err().render(false);
        assert!(
            errors.contains("neither an IP address nor a DNS name"),
            "{errors}"
        );
    }
}
