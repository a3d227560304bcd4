//! Refuses the changes of the voters after which an old and a new majority might not overlap, or none would exist.

use super::{Change, Origin};
use crate::identity::voter_list;
use hotspare_config::Config;
use hotspare_core::NodeId;
use hotspare_core::membership::Phase;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use hotspare_ipc::NodeStatus;
use hotspare_ipc::status::voter::{ClusterStatus, VotingState};

/// Returns the fix for a configuration whose voters cannot be applied.
fn help(change: &Change) -> &'static str {
    match change.facts.is_generated {
        _ if progress(change.before).1 == ChangeStage::Joint => {
            "Wait until the current change of the voters has ended."
        }
        true => {
            "One edit can replace a voter, add two, remove two or add one to a pair. See \"Change the voters\" in nixos.md."
        }
        false => {
            "Run `hotspare voters` with the new list, or see \"Change the voters\" in nodes.md."
        }
    }
}

pub(super) fn withdrawn_override(change: &Change) -> Vec<String> {
    let Change { before, after, .. } = *change;
    let mut lines = Vec::new();
    if after.era() < before.era() {
        lines.push(format!(
            "cannot lower the `count` of `forced` below {}: the voters would ignore the next \
             `hotspare force`\nKeep the nodes that the `forced` block of the active configuration names, or copy that block.",
            before.era()
        ));
    }

    // A register accepts a shorter voter list only from a new override (V5).
    let forced = after
        .forced
        .as_ref()
        .filter(|_| after.era() == before.era());
    if let Some(name) = before
        .voters
        .iter()
        .find(|name| forced.is_some_and(|it| it.is_excluded(name, &it.votes)))
    {
        lines.push(format!(
            "cannot withdraw the vote of {name} without a new override: the voters would \
             stop voting\nKeep the `forced` block of the active configuration. \
             If {name} is lost, see `hotspare force --help`."
        ));
    }

    lines
}

/// Refuses a voter list that is not the next stage of a change.
#[must_use]
pub fn unsafe_list(change: &Change) -> Option<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let in_use = facts
        .lease
        .as_ref()
        .and_then(|status| status.groups.first());
    let mut old: Vec<&str> = match in_use.filter(|group| !group.voters.is_empty()) {
        Some(group) => group.voters.iter().map(|it| it.name.as_str()).collect(),
        None => before.voters.iter().map(String::as_str).collect(),
    };
    let mut new: Vec<&str> = after.voters.iter().map(String::as_str).collect();
    old.sort_unstable();
    new.sort_unstable();

    let is_safe = is_safe_voter_change(&old, &new, after) || ends_joint_stage(before, after);
    (!is_safe && !is_rejoining(change)).then(|| {
        format!(
            "cannot change the voters from {} to {}: the old and new majorities might not overlap\n{}",
            old.join(", "),
            new.join(", "),
            help(change)
        )
    })
}

pub(super) fn other_generation(change: &Change) -> Option<String> {
    let Change { before, after, .. } = *change;
    // A pair is its own joint list.
    let (generation, stage) = progress(before);
    let becomes_joint =
        stage == ChangeStage::Prepare && progress(after) == (generation, ChangeStage::Joint);
    let differs =
        before.voters == after.voters && voter_list(before).digest() != voter_list(after).digest();

    (differs && !becomes_joint && !change.is_override() && !is_rejoining(change)).then(|| {
        format!(
            "it changes the `generation` of the voters, which would cost quorum\n{}",
            help(change)
        )
    })
}

/// Returns whether the node has no quorum to lose, and takes a list that the voters validate by themselves.
fn is_rejoining(change: &Change) -> bool {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let mut groups = facts.voter.iter().flat_map(|it| &it.groups);
    let abstains = facts.voter.is_some() && groups.all(|it| it.record().is_none());
    let is_back = after.forced.iter().any(|it| it.back.contains(&facts.me));
    // A new override makes a node that it lists discard its registers.
    let has_no_vote = change.is_override() && (abstains || is_back);
    if has_no_vote || (abstains && progress(after) > progress(before)) {
        return true;
    }
    if let Some(status) = &facts.lease {
        return has_voter_mismatch(status);
    }

    let restored = |config: &Config| config.forced.as_ref().map_or(0, |it| it.votes.len());
    let catches_up = change.is_override()
        || restored(after) > restored(before)
        || (after.voter_change.is_some() && progress(after) > progress(before));
    let digest = Some(voter_list(after).digest());
    let is_recorded = before.runs_voter(&facts.me)
        && before.groups.iter().all(|group| {
            facts
                .registers
                .get(&group.name)
                .is_some_and(|it| it.voters == digest)
        });
    // A node that does not vote always lacks registers, so it needs an operator's command.
    let starts_anew =
        facts.lacks_registers && (before.runs_voter(&facts.me) || facts.origin == Origin::Apply);
    catches_up || is_recorded || starts_anew
}

/// Checks whether a voter rejects this node's voter list. Changing the list is then allowed, because the voters
/// validate the new one themselves.
pub fn has_voter_mismatch(status: &NodeStatus) -> bool {
    status
        .groups
        .iter()
        .flat_map(|group| &group.voters)
        .any(|voter| voter.refuses)
}

/// Checks whether a running cluster may change its voters from `before` to `after`. This is safe only for the next stage
/// of a planned change, or if an operator has declared voters lost or restores the vote of one of them
/// (docs/internals/protocol.md). After any other change, an old and a new majority might not overlap.
pub(super) fn is_safe_voter_change(before: &[&str], after: &[&str], config: &Config) -> bool {
    let is_restored = |voter: &str| {
        config
            .forced
            .as_ref()
            .is_some_and(|forced| forced.votes.iter().any(|name| name == voter))
    };
    let added: Vec<&&str> = after
        .iter()
        .filter(|voter| !before.contains(voter))
        .collect();
    let mut removed = before.iter().filter(|voter| !after.contains(voter));
    follows(before, config)
        || (removed.all(|voter| config.is_lost(voter))
            && added.len() <= 1
            && added.iter().all(|voter| is_restored(voter)))
}

/// Refuses the last stage of a change of the voters while this voter would not answer the new list.
pub(super) fn premature_stage(change: &Change) -> Option<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let voter = facts.voter.as_ref()?;
    let me = &voter.node;
    let (generation, stage) = progress(before);
    let finishes =
        stage == ChangeStage::Joint && progress(after) == (generation, ChangeStage::Done);
    // A quorum override also ends the joint stage, but without the transfer, for which too few voters remain.
    let needs_transfer = finishes && before.era() == after.era() && after.runs_voter(me);
    let why = obstacle(stage, Some(voter)).filter(|_| needs_transfer)?;
    Some(format!(
        "{me} is not ready for the new voters: {why}\nWait until `hotspare voters` succeeds on all nodes."
    ))
}

/// Orders the configurations of a cluster by how far they have come in changing the voters.
pub fn progress(config: &Config) -> (u32, ChangeStage) {
    let of_change = |change: &VoterChange| (change.generation(), change.stage);
    config
        .voter_change
        .as_ref()
        .map_or((config.voters_generation, ChangeStage::Done), of_change)
}

/// Checks whether `config` is the stage that follows the use of the voters `before`.
pub fn follows(before: &[&str], config: &Config) -> bool {
    let Some(change) = &config.voter_change else {
        return false;
    };
    let earlier = ChangeStage::ALL
        .into_iter()
        .find(|stage| stage.next() == Some(change.stage));
    earlier
        .map(|stage| change.voters_at(stage))
        .is_some_and(|voters| {
            voters.len() == before.len()
                && before
                    .iter()
                    .all(|name| voters.contains(&NodeId::from_name(name)))
        })
}

/// Returns why a new voter with the arbiter status `status` is not ready for the stage after `stage`.
pub fn obstacle(stage: ChangeStage, status: Option<&ClusterStatus>) -> Option<String> {
    let Some(status) = status else {
        return Some("hotspare-arbiter is not running".into());
    };
    status.groups.iter().find_map(|group| {
        let name = &group.name;
        if let VotingState::Refused { refused } = &group.state {
            return Some(refused.clone());
        }
        match (group.record().map(|record| record.voter_change), stage) {
            (None, _) => Some(format!(
                "it is joining {name}, which takes 66 s and needs a majority of the other voters; if this persists, \
                 run `hotspare doctor` on them"
            )),
            (_, ChangeStage::Prepare) | (Some(Some(Phase::New)), _) => None,
            (Some(Some(Phase::Sealed)), _) => Some(format!(
                "it is copying the state of {name} from a majority of the previous voters; if {name} has no primary \
                 and this persists, start or lock it once"
            )),
            _ => Some("it waits until no candidate has used the previous voters \
                       for one lease".into()),
        }
    })
}

/// Like [`obstacle`] for the stage of `config`, but includes the node's voter of a quorum disk in the new list.
///
/// The joint stage cannot be cancelled, so it does not wait for a disk that has failed. The next change can replace it.
pub fn node_obstacle(config: &Config, status: Option<&ClusterStatus>) -> Option<String> {
    let lines = &config.voter_lines;
    obstacle(lines.stage, status).or_else(|| {
        let status = status?;
        let mut disks = config.quorum_disks_of(&status.node);
        let name = &disks.find(|it| lines.voters.contains(&it.name))?.name;
        let why = match status.quorum_disk_problem(name) {
            Some(_) if lines.stage == ChangeStage::Joint => None,
            problem => problem.or_else(|| obstacle(lines.stage, status.quorum_disk(name))),
        };
        Some(format!("{name}: {}", why?))
    })
}

/// Checks whether `after` has an override that ends the joint stage of `before`, as [`end_joint_stage`] writes it.
pub fn ends_joint_stage(before: &Config, after: &Config) -> bool {
    let old = roster(before);
    let new = roster(after);
    after.era() > before.era()
        && after.voter_change.is_none()
        && old.len().is_multiple_of(2)
        && old.len() == new.len() + 1
        && after.voters.iter().all(|name| before.voters.contains(name))
}

/// Returns the list in use, including the voters that are lost.
pub fn roster(config: &Config) -> Vec<String> {
    let is_listed = |name: &String| {
        config.voters.contains(name) || config.forced.iter().any(|it| it.lost.contains(name))
    };
    config
        .possible_voters()
        .filter(|name| is_listed(name))
        .cloned()
        .collect()
}
