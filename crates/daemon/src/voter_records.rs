//! Adds the cluster's record of a change of the voters to a file that only lists the voters.
//!
//! The record is part of the active configuration, in the lines that a user can also write by hand. Each stage is
//! therefore an ordinary configuration, and passes the same admission.

pub mod stages;

use crate::identity::format_public_key;
use crate::overrides::{edited, list, set_forced};
use hotspare_config::{Config, Node, QuorumDisk, QuorumOverride, VoterLines, quoted};
use hotspare_core::voter_change::ChangeStage;
use hotspare_ipc::status::voter_changes::{ChangeRecord, Member};
use kdl::{KdlDocument, KdlNode};

#[must_use]
pub fn record_of(config: &Config) -> ChangeRecord {
    record_with(config, config.voter_lines.clone())
}

/// Returns the record of the change `lines`, with the members that `config` declares.
fn record_with(config: &Config, lines: VoterLines) -> ChangeRecord {
    let moves = |it: &&Node| lines.voters.contains(&it.name) != lines.previous.contains(&it.name);
    let nodes = config.nodes.iter().filter(|_| !lines.previous.is_empty());
    let device = |it: &QuorumDisk| (it.name.clone(), it.device.display().to_string());
    ChangeRecord {
        nodes: nodes.filter(moves).map(member).collect(),
        disks: config.quorum_disks.iter().map(device).collect(),
        failover: config.failover().map(Into::into),
        lines,
    }
}

fn member(node: &Node) -> Member {
    Member {
        name: node.name.clone(),
        key: format_public_key(&node.key),
        links: node.links.iter().map(ToString::to_string).collect(),
        ssh: node.ssh.clone(),
    }
}

/// Returns the configuration that the file `text` stands for while `active` is active, unless that is the file itself.
#[must_use]
pub fn complete(text: &str, active: &Config) -> Option<String> {
    let declared = Config::parse("", text).ok()?;
    let lines = stages::derive(&declared.voter_lines, &active.voter_lines)?;

    // An override suspends a change.
    let can_begin = has_all_votes(&declared) && has_all_votes(active);
    if declared.cluster != active.cluster || (lines != active.voter_lines && !can_begin) {
        return None;
    }
    with_record(text, &record_with(active, lines))
}

fn has_all_votes(config: &Config) -> bool {
    let mut forced = config.forced.iter();
    forced.all(|it| it.without_vote().count() == 0)
}

/// Removes the lists of an override whose lost voters are all back. They would suspend a change.
pub fn clear_override(document: &mut KdlDocument, config: &Config) {
    let has_ended = |it: &&QuorumOverride| !it.lost.is_empty() && has_all_votes(config);
    if let Some(mut forced) = config.forced.as_ref().filter(has_ended).cloned() {
        (forced.lost, forced.back, forced.votes) = Default::default();
        set_forced(document, &forced);
    }
}

/// Removes `previous-voters`, and the witnesses and quorum disks that are among the voters `from` but not among `to`.
pub fn remove_former(document: &mut KdlDocument, config: &Config, from: &[String], to: &[String]) {
    let is_former = |name: &str| {
        from.iter().any(|it| it == name)
            && to.iter().all(|it| it != name)
            && config.groups_of(name).next().is_none()
    };
    document.nodes_mut().retain(|line| {
        let name = line.get(0).and_then(|it| it.as_string());
        match line.name().value() {
            "node" | "quorum-disk" => !name.is_some_and(is_former),
            keyword => keyword != "previous-voters",
        }
    });
}

/// Writes the `voters` line, and returns its position. It keeps its comments.
pub fn set_voters(
    document: &mut KdlDocument,
    names: &[String],
    generation: u32,
    failover: Option<&str>,
) -> usize {
    let mut text = format!("voters {}", list(names));
    text.extend(failover.map(|mode| format!(" failover={}", quoted(mode))));
    text.extend((generation > 0).then(|| format!(" generation={generation}")));
    let line = parse_line(&text);

    let lines = document.nodes_mut();
    let find = |keyword| lines.iter().position(|it| it.name().value() == keyword);
    if let Some(at) = find("voters") {
        *lines[at].entries_mut() = line.entries().to_vec();
        return at;
    }
    let at = find("group").unwrap_or_default();
    lines.insert(at, line);
    at
}

fn parse_line(text: &str) -> KdlNode {
    KdlNode::parse(&format!("{text}\n")).expect("all values are quoted")
}

/// Writes `record` into the valid configuration `text`. A former witness or disk leaves at the last stage.
#[must_use]
pub fn with_record(text: &str, record: &ChangeRecord) -> Option<String> {
    let lines = &record.lines;
    let config = Config::parse("", text).ok()?;
    let is_done = lines.stage == ChangeStage::Done;
    let text = format!("{}\n", hotspare_config::standardize(text).trim_end());
    let mut document = KdlDocument::parse_v2(&text).ok()?;
    remove_former(&mut document, &config, &lines.previous, &lines.voters);
    if !is_done {
        clear_override(&mut document, &config);
    }

    let failover = match lines.previous.len() {
        2 if !is_done => record.failover.as_deref(),
        _ => config.failover().filter(|_| lines.voters.len() == 2),
    };
    let at = set_voters(&mut document, &lines.voters, lines.generation, failover);
    if !lines.previous.is_empty() {
        // A user writes it below `voters`, so that `without` never mistakes that line for this one.
        let previous = list(&lines.previous);
        let stage = lines.stage.as_str();
        let line = parse_line(&format!("previous-voters {previous} stage=\"{stage}\""));
        document.nodes_mut().insert(at, line);
    }

    let is_missing = |name: &String| match lines.voters.contains(name) {
        true => config.possible_voters().all(|it| it != name),
        false => {
            !is_done && lines.previous.contains(name) && config.groups_of(name).next().is_none()
        }
    };
    let nodes = record.nodes.iter().filter(|it| is_missing(&it.name));
    let disks = record.disks.iter().filter(|(name, _)| is_missing(name));
    let disks = disks.map(|(name, device)| disk_line(name, device));
    let added = nodes.map(node_line).chain(disks);
    document.nodes_mut().extend(added);
    Some(format!("{}\n", document.to_string().trim_end()))
}

fn node_line(node: &Member) -> KdlNode {
    let mut text = format!("node {} key={}", quoted(&node.name), quoted(&node.key));
    text.extend(node.ssh.iter().map(|it| format!(" ssh={}", quoted(it))));
    let links = node.links.iter().map(|it| format!("link {}; ", quoted(it)));
    parse_line(&format!("{text} {{ {}}}", String::from_iter(links)))
}

#[must_use]
pub fn disk_line(name: &str, device: &str) -> KdlNode {
    let (name, device) = (quoted(name), quoted(device));
    parse_line(&format!("quorum-disk {name} device={device}"))
}

/// Returns `text` without its record, if it has one.
#[must_use]
pub fn without(text: &str) -> Option<String> {
    let config = Config::parse("", text).ok()?;
    let lines = Some(&config.voter_lines).filter(|it| it.generation > 0)?;
    let failover = config.failover().filter(|_| lines.voters.len() == 2);
    edited(text, |document| {
        remove_former(document, &config, &lines.previous, &lines.voters);
        set_voters(document, &lines.voters, 0, failover);
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::active_config::{with_records_of, without_records};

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

    /// Returns the active text at each stage of the change from `before` to `file`.
    fn stages(before: &str, file: &str) -> [String; 3] {
        let complete =
            |active: &str| String::from_utf8(with_records_of(&parse(active), file.into())).unwrap();
        let mut text = complete(before);
        ChangeStage::ALL.map(|stage| {
            let mut record = record_of(&parse(&text));
            record.lines.stage = stage;
            text = with_record(&text, &record).unwrap();
            assert_eq!(complete(&text), text);
            assert_eq!(parse(&text).voter_lines.stage, stage);

            // The file that `push` leaves on another node has no record, and stands for the same text.
            let pushed = without_records(&text, &parse(&text));
            let lines = parse(&pushed).voter_lines;
            assert_eq!((lines.generation, lines.previous.len()), (0, 0), "{pushed}");
            assert!(parse(&pushed).forced.is_none(), "{pushed}");
            text.clone()
        })
    }

    fn with_voters(text: &str, lines: &str) -> String {
        let kept = text.lines().filter(|it| !it.starts_with("voters"));
        format!("{}\n{lines}", Vec::from_iter(kept).join("\n"))
    }

    #[test]
    fn the_layout_of_the_file_does_not_matter() {
        let witness = format!("node witness key=\"{WITNESS_KEY}\" {{ link \"192.0.2.3\"; }}");
        let kept = format!("{}// the old one\n{witness}", edited());
        let comment = format!("{}\n// the end", edited());
        for file in [kept, comment, with_voters(&edited(), "")] {
            let [_, _, done] = stages(BEFORE, &file);
            assert_eq!(parse(&done).voters, ["alpha", "beta", "cloud"]);
        }
    }

    #[test]
    fn an_override_that_has_ended_does_not_suspend_the_change() {
        let forced = "forced count=1 reason=fire { lost beta; back beta; votes beta; }";
        for text in stages(&format!("{BEFORE}{forced}"), &edited()) {
            let config = parse(&text);
            assert!(config.voter_change.is_some() && config.era() == 1);
        }
    }

    #[test]
    fn a_disk_joins_a_pair_or_replaces_the_third_voter() {
        for before in [
            include_str!("../../../kdl-examples/manual-pair.kdl"),
            include_str!("../../../kdl-examples/two-nodes.kdl"),
            include_str!("../../../kdl-examples/quorum-disk.kdl"),
            BEFORE,
        ] {
            let lines = "quorum-disk new device=\"/dev/sdx\"\nvoters alpha beta new\n";
            let [prepared, joint, done] =
                stages(before, &with_voters(before, lines)).map(|it| parse(&it));
            let before = parse(before);
            assert_eq!(prepared.voters, before.voters);
            assert_eq!(prepared.is_manual_pair(), before.is_manual_pair());
            assert_eq!(prepared.is_pair(), before.is_pair());
            assert!(!joint.is_pair() && !done.manual_failover);
            assert_eq!(done.voters, ["alpha", "beta", "new"]);
            assert_eq!(done.possible_voters().count(), 3);
        }
    }

    #[test]
    fn stages_that_a_user_has_written_stay_in_the_file() {
        let text = include_str!("../../../kdl-examples/voter-change.kdl");
        assert_eq!(without_records(text, &parse(text)), text);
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
