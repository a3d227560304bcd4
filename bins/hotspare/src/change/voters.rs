//! The configurations that lead from one voter list to the next, and the conditions for applying them.
//!
//! The voters enforce safety by themselves (C2 to C6). The conditions here only keep a change from costing quorum.

use super::edit::{parse, set_string};
use hotspare_config::{Config, PATH, quoted};
use hotspare_core::NodeId;
use hotspare_core::membership::Phase;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use hotspare_daemon::{Exit, Failure};
use hotspare_local::status::voter::{ClusterStatus, VotingState};
use kdl::{KdlDocument, KdlNode};

/// The fix for a configuration whose voters cannot be applied.
pub const HELP: &str = "Run `hotspare voters` with the new list, or see \"Change the voters\" in operations.md.";

/// Orders the configurations of a cluster by how far they have come in changing the voters.
pub fn progress(config: &Config) -> (u32, ChangeStage) {
    let of_change = |change: &VoterChange| (change.generation(), change.stage);
    config.voter_change.as_ref().map_or((config.voters_generation, ChangeStage::Done), of_change)
}

/// Returns the names of `ids` in the order of the configuration.
pub fn names(config: &Config, ids: &[NodeId]) -> Vec<String> {
    config.nodes.iter().filter(|node| ids.contains(&node.id)).map(|node| node.name.clone()).collect()
}

/// Checks whether `config` is the stage that follows the use of the voters `before`.
pub fn follows(before: &[&str], config: &Config) -> bool {
    let Some(change) = &config.voter_change else { return false };
    let earlier = ChangeStage::ALL.into_iter().find(|stage| stage.next() == Some(change.stage));
    earlier.map(|stage| change.voters_at(stage)).is_some_and(|voters| {
        voters.len() == before.len() && before.iter().all(|name| voters.contains(&NodeId::from_name(name)))
    })
}

/// Returns why a new voter with the arbiter status `status` is not ready for the stage after `stage`.
pub fn obstacle(stage: ChangeStage, status: Option<&ClusterStatus>) -> Option<String> {
    let Some(status) = status else { return Some("hotspare-arbiter is not running".into()) };
    status.groups.iter().find_map(|group| {
        let name = &group.name;
        if let VotingState::Refused { refused } = &group.state {
            return Some(refused.clone());
        }
        match (group.record().map(|record| record.voter_change), stage) {
            (None, _) => Some("it is joining, which takes 66 s and needs a majority of the other voters".into()),
            (_, ChangeStage::Prepare) | (Some(Some(Phase::New)), _) => None,
            (Some(Some(Phase::Sealed)), _) => Some(format!(
                "it is copying the state of {name} from a majority of the previous voters; if {name} has no primary \
                 and this persists, start or lock it once"
            )),
            _ => Some("it waits until no candidate has used the previous voters for one lease".into()),
        }
    })
}

/// Returns the next list on the way from `current` to `target`. Unreachable voters leave first.
pub fn next_list(current: &[String], target: &[String], unreachable: &[String]) -> Vec<String> {
    let added: Vec<&String> = target.iter().filter(|name| !current.contains(name)).collect();
    let mut removed: Vec<&String> = current.iter().filter(|name| !target.contains(name)).collect();
    removed.sort_by_key(|name| !unreachable.contains(name));
    let two_are_down = current.len() > 3 && removed.get(1).is_some_and(|name| unreachable.contains(name));
    let (add, remove) = match (added.len(), removed.len()) {
        _ if current.len() < 3 => (3 - current.len(), 0),
        (_, 0) => (2, 0),
        (0, _) => (0, 2),
        _ if two_are_down => (0, 2),
        _ => (1, 1),
    };
    removed.truncate(remove);
    current.iter().filter(|name| !removed.contains(name)).chain(added.into_iter().take(add)).cloned().collect()
}

pub fn document(text: &str) -> Result<KdlDocument, Failure> {
    KdlDocument::parse_v2(text).map_err(Exit::Config.context(format!("cannot edit {PATH}")))
}

/// Replaces the line that starts with `keyword` and keeps its comments, or adds it below the nodes and voters.
fn set_line(document: &mut KdlDocument, keyword: &str, names: &[String], property: &str) {
    let names: Vec<String> = names.iter().map(|name| quoted(name)).collect();
    let line = format!("{keyword} {}{property}\n", names.join(" "));
    let fresh = KdlDocument::parse_v2(&line).expect("the line is valid KDL").nodes()[0].clone();
    if let Some(existing) = document.get_mut(keyword) {
        *existing.entries_mut() = fresh.entries().to_vec();
        return;
    }
    let above = document.nodes().iter().rposition(|node| matches!(node.name().value(), "node" | "voters"));
    document.nodes_mut().insert(above.map_or(0, |at| at + 1), fresh);
}

fn set_voters(document: &mut KdlDocument, names: &[String], generation: u32) {
    let property = if generation == 0 { String::new() } else { format!(" generation={generation}") };
    set_line(document, "voters", names, &property);
}

/// Removes the nodes that are in `from` but not in `to`, unless they are candidates.
fn remove_witnesses(document: &mut KdlDocument, config: &Config, from: &[NodeId], to: &[NodeId]) {
    let leaves = |name: &str| {
        let id = NodeId::from_name(name);
        from.contains(&id) && !to.contains(&id) && config.groups_of(name).next().is_none()
    };
    let is_leaving = |node: &KdlNode| node.get(0).and_then(|name| name.as_string()).is_some_and(leaves);
    document.nodes_mut().retain(|node| node.name().value() != "node" || !is_leaving(node));
}

/// Turns the document of `config` into the first stage of a change to `voters`.
pub fn begin(mut document: KdlDocument, config: &Config, voters: &[String]) -> String {
    set_voters(&mut document, voters, config.voters_generation + 1);
    set_line(&mut document, "previous-voters", &config.voters, " stage=\"prepare\"");
    // All voters that an override declared lost vote again, and its lists would suspend the change.
    document.get_mut("forced").into_iter().for_each(KdlNode::clear_children);
    document.to_string()
}

/// Returns the next stage of the unfinished change in `text`.
pub fn advance(text: &str) -> Option<String> {
    let (config, mut document) = (parse(text).ok()?, document(text).ok()?);
    let change = config.voter_change.as_ref()?;
    let stage = change.stage.next()?;
    set_string(document.get_mut("previous-voters")?.entry_mut("stage")?, stage.as_str());
    if stage == ChangeStage::Done {
        remove_witnesses(&mut document, &config, change.old_voters(), change.new_voters());
    }
    Some(document.to_string())
}

/// Withdraws a change that is still in its first stage.
pub fn cancel(mut document: KdlDocument, config: &Config, change: &VoterChange) -> String {
    set_voters(&mut document, &config.voters, config.voters_generation);
    document.nodes_mut().retain(|node| node.name().value() != "previous-voters");
    remove_witnesses(&mut document, config, change.new_voters(), change.old_voters());
    document.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::joining::JoinStage;
    use hotspare_daemon::identity::voter_list;
    use hotspare_local::status::voter::{VoterGroup, VoterRecord};

    const PREPARE: &str = include_str!("../../../../kdl-examples/voter-change.kdl");

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn each_stage_follows_only_the_one_before() {
        let texts: Vec<String> = std::iter::successors(Some(PREPARE.to_owned()), |text| advance(text)).collect();
        let configs: Vec<Config> = texts.iter().map(|text| parse(text).unwrap()).collect();
        assert_eq!(configs.len(), 3);
        for (i, before) in configs.iter().enumerate() {
            let voters: Vec<&str> = before.voters.iter().map(String::as_str).collect();
            for (j, after) in configs.iter().enumerate() {
                assert_eq!((follows(&voters, after), progress(before) < progress(after)), (j == i + 1, i < j));
            }
        }
        assert!(configs[1].node("witness").is_some() && configs[2].node("witness").is_none());
    }

    #[test]
    fn beginning_and_cancelling_keep_the_list_in_use() {
        let prepared = parse(PREPARE).unwrap();
        let text = cancel(document(PREPARE).unwrap(), &prepared, prepared.voter_change.as_ref().unwrap());
        let cancelled = parse(&text).unwrap();
        assert_eq!((cancelled.node("cloud"), &cancelled.voter_change), (None, &None));
        assert_eq!(voter_list(&cancelled).digest(), voter_list(&prepared).digest());

        let plain = PREPARE.replace(" generation=1", "").replace("previous-voters", "// previous-voters")
            + "forced count=1 reason=\"fire\" { lost \"beta\"; back \"beta\"; votes \"beta\"; }\n";
        let before = parse(&plain).unwrap();
        let after = parse(&begin(document(&plain).unwrap(), &before, &words("alpha beta witness"))).unwrap();
        assert_eq!((progress(&after), after.era()), ((1, ChangeStage::Prepare), 1));
        assert_eq!(voter_list(&after).digest(), voter_list(&before).digest());
    }

    #[test]
    fn a_larger_change_takes_several_steps() {
        let next = |current, target, down| next_list(&words(current), &words(target), &words(down)).join(" ");
        assert_eq!(next("a b w", "a b x y z", ""), "a b x");
        assert_eq!(next("a b", "a x y", ""), "a b x");
        assert_eq!(next("a", "a b w", ""), "a b w");
        assert_eq!(next("a b x", "a b x y z", ""), "a b x y z");
        assert_eq!(next("a b x y z", "a b z", ""), "a b z");
        assert_eq!(next("a b w", "a x y", "w"), "a b x");
        assert_eq!(next("a b c v w", "a b c x y", "v w"), "a b c");
    }

    #[test]
    fn every_group_must_be_ready() {
        let voting = |phase| VotingState::Voting(VoterRecord { voter_change: Some(phase), ..VoterRecord::default() });
        let group =
            |state| VoterGroup { name: "a".into(), state, reports: vec![], served_ms: None, reachability: None };
        let ready = |second| {
            let status =
                ClusterStatus { groups: vec![group(voting(Phase::New)), group(second)], ..ClusterStatus::default() };
            [ChangeStage::Prepare, ChangeStage::Joint].map(|stage| obstacle(stage, Some(&status)).is_none())
        };
        assert_eq!(ready(VotingState::Joining { joining: JoinStage::Fresh, waits_for: vec![] }), [false, false]);
        assert_eq!(ready(VotingState::Refused { refused: "other voters".into() }), [false, false]);
        assert_eq!(ready(voting(Phase::Old)), [true, false]);
        assert_eq!(ready(voting(Phase::Sealed)), [true, false]);
        assert_eq!(ready(voting(Phase::New)), [true, true]);
        assert!(obstacle(ChangeStage::Prepare, None).is_some());
    }
}
