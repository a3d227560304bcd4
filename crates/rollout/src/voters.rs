//! Chooses the next list of the voters, on the way to another one or after an override.

use crate::lines::Line;
use hotspare_config::{Config, FenceKind, QuorumOverride};
use hotspare_core::voter_change::ChangeStage;
use hotspare_daemon::admission::voters::roster;
use hotspare_daemon::voter_records::set_voters;
use kdl::{KdlDocument, KdlNode};

/// Returns the next list on the way from `current` to `target`. Unreachable voters leave first.
pub fn next_list(current: &[String], target: &[String], unreachable: &[String]) -> Vec<String> {
    let added: Vec<&String> = target
        .iter()
        .filter(|name| !current.contains(name))
        .collect();
    let mut removed: Vec<&String> = current
        .iter()
        .filter(|name| !target.contains(name))
        .collect();
    removed.sort_by_key(|name| !unreachable.contains(name));
    let two_are_down = current.len() > 3
        && removed
            .get(1)
            .is_some_and(|name| unreachable.contains(name));
    let (add, remove) = match (added.len(), removed.len()) {
        _ if current.len() < 3 => (3 - current.len(), 0),
        (_, 0) => (2, 0),
        (0, _) => (0, 2),
        _ if two_are_down => (0, 2),
        _ => (1, 1),
    };
    removed.truncate(remove);
    current
        .iter()
        .filter(|name| !removed.contains(name))
        .chain(added.into_iter().take(add))
        .cloned()
        .collect()
}

fn declares_voter(line: &KdlNode) -> bool {
    matches!(line.name().value(), "node" | "quorum-disk")
}

fn arguments(node: &KdlNode) -> impl Iterator<Item = &str> {
    node.entries()
        .iter()
        .filter(|entry| entry.name().is_none())
        .filter_map(|entry| entry.value().as_string())
}

/// Ends a change that the override `forced` or an earlier one has interrupted at the stage `joint`, and returns the
/// voters that replace it. Once the registers record an overridden list, the change could never continue.
///
/// The joint list has an even size, so one voter is left out. If that one is lost, the survivors are unaffected.
/// Otherwise the lists differ by one member, and their majorities overlap.
pub fn end_joint_stage(
    document: &mut KdlDocument,
    config: &Config,
    forced: &mut QuorumOverride,
) -> Option<Vec<String>> {
    let previous = document.get("previous-voters")?;
    let is_joint = previous.property("stage") == Some(ChangeStage::Joint.as_str());
    if !is_joint || (config.voter_change.is_some() && forced.lost.is_empty()) {
        return None;
    }

    let old: Vec<&str> = arguments(previous).collect();
    let new: Vec<&str> = arguments(document.get("voters")?).collect();
    let lines = document
        .nodes()
        .iter()
        .filter(|node| node.is("group"))
        .flat_map(KdlNode::iter_children);
    let candidates: Vec<&str> = lines
        .filter(|line| line.is("candidates"))
        .flat_map(arguments)
        .collect();

    let mut voters = roster(config);
    let can_be_fenced = |name: &String| {
        config
            .node(name)
            .is_some_and(|node| node.fences.iter().any(|it| it.kind != FenceKind::Pill))
    };
    let is_pair = old.len() == 2 && (config.manual_failover || voters.iter().all(can_be_fenced));
    let rank = |name: &&String| {
        let is_in = |list: &[&str]| list.contains(&name.as_str());
        (
            !forced.lost.contains(name),
            is_in(&candidates),
            is_in(&old) && is_in(&new),
            is_in(&new),
        )
    };
    if let Some(left_out) = voters.iter().min_by_key(rank).filter(|_| !is_pair).cloned() {
        if forced.lost.contains(&left_out) && !candidates.contains(&left_out.as_str()) {
            let is_its_line =
                |node: &KdlNode| declares_voter(node) && arguments(node).eq([left_out.as_str()]);
            document.nodes_mut().retain(|node| !is_its_line(node));
        }
        for list in [&mut voters, &mut forced.lost, &mut forced.back] {
            list.retain(|name| *name != left_out);
        }
    }

    set_voters(
        document,
        &voters,
        config.voters_generation,
        config.failover().filter(|_| is_pair),
    );
    document
        .nodes_mut()
        .retain(|node| !node.is("previous-voters"));
    Some(voters)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lines::parse_document as document;
    use hotspare_config::quoted;
    use hotspare_core::joining::JoinStage;
    use hotspare_core::membership::Phase;
    use hotspare_daemon::admission::voters::{
        ends_joint_stage, follows, node_obstacle, obstacle, progress,
    };
    use hotspare_daemon::voter_records::{record_of, with_record};
    use hotspare_ipc::status::voter::{ClusterStatus, VoterGroup, VoterRecord, VotingState};
    use hotspare_local_node::edit::parse;

    const PREPARE: &str = include_str!("../../../kdl-examples/voter-change.kdl");

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn advance(text: &str) -> Option<String> {
        let mut record = record_of(&parse(text).unwrap());
        record.lines.stage = record.lines.stage.next()?;
        with_record(text, &record)
    }

    #[test]
    fn each_stage_follows_only_the_one_before() {
        let texts: Vec<String> =
            std::iter::successors(Some(PREPARE.to_owned()), |text| advance(text)).collect();
        let configs: Vec<Config> = texts.iter().map(|text| parse(text).unwrap()).collect();
        assert_eq!(configs.len(), 3);
        for (i, before) in configs.iter().enumerate() {
            let voters: Vec<&str> = before.voters.iter().map(String::as_str).collect();
            for (j, after) in configs.iter().enumerate() {
                assert_eq!(
                    (follows(&voters, after), progress(before) < progress(after)),
                    (j == i + 1, i < j)
                );
            }
        }
        assert!(configs[1].node("witness").is_some() && configs[2].node("witness").is_none());
    }

    /// Applies the next override to `text`, and returns the result with the lost nodes.
    fn overridden(text: &str, lost: &str) -> (Config, String) {
        let before = parse(text).unwrap();
        let mut document = document(text).unwrap();
        let mut forced = QuorumOverride::next(before.forced.as_ref(), &words(lost), "fire");
        assert!(end_joint_stage(&mut document, &before, &mut forced).is_some());
        document
            .nodes_mut()
            .retain(|node| node.name().value() != "forced");
        let names: Vec<String> = forced.lost.iter().map(|name| quoted(name)).collect();
        let list = if names.is_empty() {
            String::new()
        } else {
            format!("{{ lost {}; }}", names.join(" "))
        };
        let after = parse(&format!(
            "{document}forced count={} reason=\"fire\" {list}\n",
            forced.count
        ))
        .unwrap();
        assert!(before.voters.len() == 2 || ends_joint_stage(&before, &after));
        assert_eq!((&after.voter_change, after.voters_generation), (&None, 1));
        (after, forced.lost.join(" "))
    }

    #[test]
    fn an_override_ends_the_joint_stage_and_keeps_the_survivors() {
        let joint = advance(PREPARE).unwrap();
        for (named, survivors, lost, gone) in [
            ("beta witness", "alpha cloud", "beta", "witness"),
            ("beta cloud", "alpha witness", "beta", "cloud"),
            ("cloud witness", "alpha beta", "cloud", "witness"),
            ("witness", "alpha beta cloud", "", "witness"),
        ] {
            let (after, still_lost) = overridden(&joint, named);
            assert_eq!(
                (&after.voters, still_lost.as_str(), after.node(gone)),
                (&words(survivors), lost, None)
            );
        }
        let restored =
            "forced count=1 reason=\"fire\" { lost \"beta\"; back \"beta\"; votes \"beta\"; }\n";
        assert_eq!(
            overridden(&format!("{joint}{restored}"), "").0.voters,
            words("alpha beta cloud")
        );

        let witness = PREPARE
            .lines()
            .find(|line| line.starts_with("node \"witness\""))
            .unwrap();
        let pair = format!(
            "{}{witness}\nvoters \"alpha\" \"beta\" \"witness\" generation=1\nprevious-voters \"alpha\" \"beta\" stage=\"joint\"\n",
            include_str!("../../../kdl-examples/two-nodes.kdl")
        );
        assert_eq!(overridden(&pair, "beta").1, "beta");
    }

    #[test]
    fn other_stages_and_changes_with_quorum_continue() {
        let joint = advance(PREPARE).unwrap();
        for (text, lost) in [(PREPARE, "beta witness"), (joint.as_str(), "")] {
            let mut forced = QuorumOverride::next(None, &words(lost), "fire");
            assert_eq!(
                end_joint_stage(
                    &mut document(text).unwrap(),
                    &parse(text).unwrap(),
                    &mut forced
                ),
                None
            );
        }
    }

    #[test]
    fn an_override_returns_a_manual_pair_to_its_mode() {
        let pair = include_str!("../../../kdl-examples/manual-pair.kdl");
        let mut lines = PREPARE.lines();
        let witness = lines.find(|it| it.starts_with("node \"witness\"")).unwrap();
        let text = format!("{pair}{witness}\n");
        let mut record = record_of(&parse(&text).unwrap());
        record.lines = hotspare_config::VoterLines {
            generation: 1,
            voters: words("alpha beta witness"),
            previous: words("alpha beta"),
            stage: ChangeStage::Joint,
        };
        let joint = with_record(&text, &record).unwrap();
        assert!(overridden(&joint, "beta").0.manual_failover);
    }

    #[test]
    fn only_the_first_stage_waits_for_a_disk_that_has_failed() {
        let waits = |stage: &str| {
            let text = format!(
                "{}quorum-disk new device=\"/dev/sdx\"\nvoters alpha beta new generation=1\n\
                 previous-voters alpha beta disk-3f9a1c2e stage={stage}\n",
                include_str!("../../../kdl-examples/quorum-disk.kdl")
            );
            let status = ClusterStatus {
                node: "alpha".into(),
                ..ClusterStatus::default()
            };
            node_obstacle(&parse(&text).unwrap(), Some(&status)).is_some()
        };
        assert!(waits("prepare") && !waits("joint"));
    }

    #[test]
    fn a_larger_change_takes_several_steps() {
        let next = |current, target, down| {
            next_list(&words(current), &words(target), &words(down)).join(" ")
        };
        assert_eq!(next("a b w", "a b x y z", ""), "a b x");
        assert_eq!(next("a b", "a x y", ""), "a b x");
        assert_eq!(next("a", "a b w", ""), "a b w");
        assert_eq!(next("a b", "b a", ""), "a b");
        assert_eq!(next("a b x", "a b x y z", ""), "a b x y z");
        assert_eq!(next("a b x y z", "a b z", ""), "a b z");
        assert_eq!(next("a b w", "a x y", "w"), "a b x");
        assert_eq!(next("a b c v w", "a b c x y", "v w"), "a b c");
    }

    #[test]
    fn every_group_must_be_ready() {
        let voting = |phase| {
            VotingState::Voting(VoterRecord {
                voter_change: Some(phase),
                ..VoterRecord::default()
            })
        };
        let group = |state| VoterGroup {
            name: "a".into(),
            state,
            reports: vec![],
            served_ms: None,
            reachability: None,
        };
        let ready = |second| {
            let status = ClusterStatus {
                groups: vec![group(voting(Phase::New)), group(second)],
                ..ClusterStatus::default()
            };
            [ChangeStage::Prepare, ChangeStage::Joint]
                .map(|stage| obstacle(stage, Some(&status)).is_none())
        };
        assert_eq!(
            ready(VotingState::Joining {
                joining: JoinStage::Fresh,
                waits_for: vec![]
            }),
            [false, false]
        );
        assert_eq!(
            ready(VotingState::Refused {
                refused: "other voters".into()
            }),
            [false, false]
        );
        assert_eq!(ready(voting(Phase::Old)), [true, false]);
        assert_eq!(ready(voting(Phase::Sealed)), [true, false]);
        assert_eq!(ready(voting(Phase::New)), [true, true]);
        assert!(obstacle(ChangeStage::Prepare, None).is_some());
    }
}
