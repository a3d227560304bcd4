//! Decides whether an override is needed, and whether it would help.

use hotspare_config::{Config, Group};
use hotspare_core::eligibility::{Cause, Reason, describe};
use hotspare_core::joining::JoinStage;
use hotspare_core::majority;
use hotspare_ipc::status::voter::VotingState;
use hotspare_ipc::{GroupStatus, VoterSummary};
use hotspare_os::prelude::*;
use hotspare_rollout::observation::Observation;

/// Refuses to declare `names` lost if one of them is reachable, if there is quorum, or if there would still be none.
pub fn check_lost(config: &Config, me: &str, names: &[String], seen: &Observation) -> Result {
    if config.runs_voter(me) && seen.voter.is_none() {
        fail!(
            Unavailable,
            "cannot check this node's own vote: hotspare-arbiter does not answer",
            help = "Run: systemctl restart \
                    hotspare-arbiter"
        );
    }

    let reported = seen
        .reports()
        .filter(|(_, it)| it.node != me && it.voters.len() >= majority(config.voters.len()));
    let own = seen
        .groups()
        .iter()
        .filter(|group| group.quorum && !runs_alone(config, group))
        .map(|group| group.name.as_str());
    // While the voters of replicated data wait for a node (V12), the other groups can have quorum without it.
    let is_stuck = names
        .iter()
        .any(|name| awaited_voters(seen).any(|awaited| awaited.contains(name)));
    if let Some(group) = own
        .chain(reported.map(|(group, _)| group))
        .next()
        .filter(|_| !is_stuck)
    {
        fail!(No, "group {group} has quorum; there is nothing to force");
    }

    let is_running = |name: &&String| {
        let mut voters = seen.groups().iter().flat_map(|group| &group.voters);
        let mut grants = seen
            .voter
            .iter()
            .flat_map(|status| &status.groups)
            .filter_map(|group| group.record());
        seen.hears(name)
            || voters.any(|voter| voter.name == **name && is_reachable(voter))
            || grants.any(|record| record.holder.as_ref() == Some(*name))
            || seen
                .reports()
                .any(|(_, report)| report.node != me && report.voters.contains(*name))
    };
    if let Some(name) = names.iter().find(is_running) {
        fail!(
            No,
            "{name} is reachable and cannot be declared lost",
            help = "Power it off permanently first. If it has been reinstalled, stop \
                    hotspare's daemons there instead."
        );
    }

    seen.groups()
        .iter()
        .try_for_each(|group| check_survivors(me, names, group, seen))?;
    let left: Vec<&String> = config
        .voters
        .iter()
        .filter(|voter| !names.contains(voter))
        .collect();
    let absent = left
        .iter()
        .find(|voter| voter.as_str() != me && !is_running(voter) && !is_merging(seen, voter));
    // Of one or two voters, every majority includes all.
    let absent = absent.filter(|_| majority(left.len()) < left.len());
    if let Some((voter, group)) = absent.zip(config.groups.iter().find(|group| group.has_data())) {
        fail!(
            No,
            "cannot continue without {voter}: it is unreachable, and may be the only remaining voter that knows which \
             replicas of {} are in sync",
            group.name,
            help = "Bring it back, or declare it lost too (--lost {voter})."
        );
    }

    check_records(config, me, names, seen)?;
    check_paused(config, names, seen)
}

/// Returns whether a manual or pinned primary lacks a majority, which it would need after a restart (P1).
fn runs_alone(config: &Config, group: &GroupStatus) -> bool {
    let answering = group.voters.iter().filter(|it| it.answering).count();
    let is_pinned = group.pin.as_ref().is_some_and(|pin| pin.effective);
    (config.is_manual_pair() || is_pinned) && answering < majority(group.voters.len())
}

/// Returns the groups that keep more than one replica without the nodes in `names`.
pub fn groups_with_choice<'a>(config: &'a Config, names: &[String]) -> Vec<&'a Group> {
    let remaining = |group: &Group| {
        group
            .candidates
            .iter()
            .filter(|node| !names.contains(node))
            .count()
    };
    config
        .groups
        .iter()
        .filter(|group| group.has_data() && remaining(group) > 1)
        .collect()
}

/// Refuses unless the operator will choose among the remaining replicas. The lost voters may have been the only ones to
/// record that one of them is outdated, and its promotion would overwrite the others.
fn check_paused(config: &Config, names: &[String], seen: &Observation) -> Result {
    for group in groups_with_choice(config, names) {
        let own = seen
            .groups()
            .iter()
            .filter(|it| it.name == group.name)
            .map(|it| it.paused);
        let reported = seen
            .reports()
            .filter(|(name, _)| *name == group.name)
            .map(|(_, report)| report.paused);
        let paused: Vec<bool> = own.chain(reported).collect();
        if paused.is_empty() || paused.contains(&false) {
            fail!(
                No,
                "cannot declare {} lost: several replicas of {} remain, and the remaining voters may not know which \
                 are outdated",
                names.join(", "),
                group.name,
                help = "Run `hotspare pause` on a candidate of that group and repeat this \
                        command. You then choose the replica to start from."
            );
        }
    }
    Ok(())
}

/// A voter that rejects this node's voter list is reachable: it may already use the reduced list.
fn is_reachable(voter: &VoterSummary) -> bool {
    voter.answering || voter.refuses
}

/// Returns whether voter `name` has answered the local one, which is waiting for the others after an earlier override
/// (V12). Neither answers a lease client meanwhile.
fn is_merging(seen: &Observation, name: &str) -> bool {
    awaited_voters(seen).any(|awaited| awaited.iter().all(|it| it != name))
}

/// Returns the voters that have not answered, for each group in which the local voter waits to merge its register.
fn awaited_voters(seen: &Observation) -> impl Iterator<Item = &Vec<String>> {
    seen.voter
        .iter()
        .flat_map(|status| &status.groups)
        .filter_map(|group| match &group.state {
            VotingState::Joining {
                joining: JoinStage::Returning,
                waits_for,
            } => Some(waits_for),
            _ => None,
        })
}

/// Refuses if the voters other than `names` would lack quorum. The local voter counts even while it answers no client,
/// because it waits for the lost ones.
fn check_survivors(me: &str, names: &[String], group: &GroupStatus, seen: &Observation) -> Result {
    let left = group
        .voters
        .iter()
        .filter(|voter| !names.contains(&voter.name));
    let (reachable, unreachable): (Vec<_>, Vec<_>) = left.partition(|voter| {
        voter.name == me || is_reachable(voter) || is_merging(seen, &voter.name)
    });
    if reachable.is_empty() && unreachable.is_empty() {
        fail!(
            No,
            "cannot declare {} lost: no voter would remain",
            names.join(", "),
            help = "Restore a voter, or follow \"The only voter is lost\" in \
                    troubleshooting.md."
        );
    }
    if reachable.len() >= majority(reachable.len() + unreachable.len()) {
        return Ok(());
    }

    let unreachable: Vec<&str> = unreachable
        .iter()
        .map(|voter| voter.name.as_str())
        .collect();
    let all = names.iter().map(String::as_str).chain(unreachable.clone());
    let all: Vec<String> = all.map(|name| format!("--lost {name}")).collect();
    Err(failure!(
        No,
        "without {}, only {} of {} voters would be reachable and {} would still lack quorum: {} is also \
         unreachable",
        names.join(", "),
        reachable.len(),
        reachable.len() + unreachable.len(),
        group.name,
        unreachable.join(", "),
        help = "Bring it back, or declare all lost nodes at once ({}).",
        all.join(" ")
    ))
}

/// Refuses to make this node the only voter if it has no register of a group with replicated data.
fn check_records(config: &Config, me: &str, names: &[String], seen: &Observation) -> Result {
    let is_alone = config
        .voters
        .iter()
        .all(|voter| voter == me || names.contains(voter));
    let lacks_register = |group: &&Group| {
        let state = seen
            .voter
            .as_ref()
            .and_then(|status| status.group(&group.name))
            .map(|it| &it.state);
        group.has_data()
            && matches!(
                state,
                Some(VotingState::Joining {
                    joining: JoinStage::Fresh,
                    ..
                })
            )
    };
    if is_alone && let Some(group) = config.groups.iter().find(lacks_register) {
        fail!(
            No,
            "cannot declare {} lost: this node has no record of which replicas of {} are in sync",
            names.join(", "),
            group.name,
            help = "Run this command on a voter that has kept its disk. If there is none, \
                    remove the group from the configuration first."
        );
    }
    Ok(())
}

/// Refuses to promote this node's replica `name` if `group` can recover by itself. It cannot if its in-sync replica was
/// `restored` from a backup.
pub fn check_promotion(
    me: &str,
    group: &GroupStatus,
    name: &str,
    restored: bool,
    seen: &Observation,
) -> Result {
    if let Some(holder) = &group.holder {
        fail!(
            No,
            "{holder} is primary for {} and has the current data",
            group.name
        );
    }
    ensure!(
        group.quorum,
        No,
        "{} has no quorum",
        group.name,
        help = "Declare the lost voters with --lost first (see `hotspare force --help`)."
    );
    if !restored && (group.copies.is_empty() || group.copies.iter().any(|copy| copy == me)) {
        fail!(
            No,
            "the replica of {name} on {me} is in sync, or the in-sync set is unknown; there is nothing to force"
        );
    }

    // A stopped replica unit has the cause of any other missing prerequisite, so only the unit tells them apart.
    let is_unusable = |reason: &Reason| match reason.cause {
        Cause::NotStandby => reason.details.unit.as_deref() == Some(name),
        cause => cause == Cause::Replica,
    };
    for node in group
        .candidates
        .iter()
        .filter(|node| group.copies.contains(&node.name))
    {
        let in_sync = format!("the replica of {name} on {} is in sync", node.name);
        match &node.reasons {
            _ if node.ready => fail!(No, "{in_sync} and can be promoted without force"),
            _ if node.name == me || !seen.hears(&node.name) => {}
            Some(reasons) if reasons.iter().any(is_unusable) => {}
            Some(reasons) => {
                fail!(
                    No,
                    "{in_sync}, but that node is not eligible: {}",
                    describe(reasons),
                    help = "Fix that instead, which loses nothing. To discard its data on \
                            purpose, stop its replica first."
                );
            }
            None => {
                fail!(
                    No,
                    "{in_sync}, and that node is running but does not report the replica's state",
                    help = "Start hotspare-leased there, upgrade it, or power \
                            the node off."
                );
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
