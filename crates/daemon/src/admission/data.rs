//! Refuses the changes after which a group could run on outdated data, or without its data.

use super::leases::stop_first;
use super::{Change, Origin, local_data, needs_command};
use crate::{identity, registers};
use hotspare_config::{Group, Volume};
use hotspare_core::joining::JoinStage;
use hotspare_core::membership::Membership;
use hotspare_core::voter_change::ChangeStage;
use hotspare_core::{NodeId, Timestamp};
use hotspare_ipc::GroupStatus;

/// Refuses the removal of a volume that is in use. The state of its other replicas could no longer be recorded.
#[must_use]
pub fn volume_in_use(change: &Change) -> Option<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let served = facts
        .open_volumes
        .iter()
        .find(|name| after.volume(name).is_none())?;
    let keep = if facts.is_generated {
        "restore its options, and follow \"Move state to other storage\" in nixos-services.md"
            .into()
    } else {
        format!("undo the edit and run: hotspare volume remove {served}")
    };
    let stop = before.volume(served).map(|(group, _)| stop_first(group));
    Some(format!(
        "cannot remove volume \"{served}\" while its group runs\nTo keep its data, {keep}\nTo rename it or continue \
         without it, stop the group first. {}",
        stop.unwrap_or_default()
    ))
}

pub(super) fn left_behind(change: &Change) -> Vec<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let refusal = |group| match facts.origin {
        Origin::Load => local_data::check(before, group, after).or_else(|| reversed(change, group)),
        Origin::Apply => local_data::check(before, group, after),
        Origin::Rollout => None,
    };
    before.groups.iter().filter_map(refusal).collect()
}

/// Defers a change that may undo a volume command. Only the revisions tell, and the daemons cannot read them.
fn reversed(change: &Change, old: &Group) -> Option<String> {
    let new = change
        .after
        .groups_of(&change.facts.me)
        .find(|it| it.name == old.name)?;
    let returns = old.removed_data.is_some() && new.has_data();
    let drops = new.removed_data.is_none() && old.volumes.iter().any(|it| !has_volume(new, it));
    let revives = new.has_data() && old.abandoned().is_some() && new.abandoned().is_none();

    (returns || drops || revives)
        .then(|| needs_command(&format!("changing the storage of group {}", old.name)))
}

/// Checks whether two volumes share a replica. A renamed volume does.
pub fn shares_backing(one: &Volume, other: &Volume) -> bool {
    one.backings.iter().any(|(node, backing)| {
        other
            .backings
            .get(node)
            .is_some_and(|it| it.path == backing.path)
    })
}

pub fn has_volume(group: &Group, volume: &Volume) -> bool {
    group
        .volumes
        .iter()
        .any(|it| it.name == volume.name || shares_backing(it, volume))
}

/// Refuses to move replicated data to another group, because the in-sync set belongs to the group's name.
pub(super) fn moved(change: &Change) -> Vec<String> {
    let moved = change.before.moved_resources(change.after);
    let refusal = |group: &Group| {
        let name = &group.name;
        let data = group
            .replicated_resource_names()
            .find_map(|data| moved.iter().find(|it| it.name == data))?;
        // A node that has missed the removal of the data may catch up.
        let new = change.after.group(name);
        new.is_none_or(|it| it.removed_data.is_none()).then(|| {
            format!(
                "{data}, which does not know which replicas are in sync\nKeep it in group {name}, or remove it there \
                 first and add it to the other group afterwards."
            )
        })
    };
    change.before.groups.iter().filter_map(refusal).collect()
}

/// Refuses to remove the last candidate that is in sync.
pub(super) fn stranded(change: &Change) -> Vec<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let refusal = |old: &Group| {
        let name = &old.name;
        let new = after
            .group(name)
            .filter(|it| it.has_data() && !change.is_override())?;
        if let Some(seen) = facts.group(name) {
            return strands_data(seen, &new.candidates)
                .filter(|_| strands_data(seen, &old.candidates).is_none());
        }

        let in_sync = facts.recorded(name)?.copies.insync;
        let has_replica = |group: &Group| {
            group
                .candidates
                .iter()
                .any(|it| in_sync.contains(NodeId::from_name(it)))
        };
        (facts.is_stored_only() && has_replica(old) && !has_replica(new))
            .then(|| needs_command(&format!("removing the in-sync replicas of {name}")))
    };
    before.groups.iter().filter_map(refusal).collect()
}

/// Returns a refusal if none of the nodes in `remaining` has an in-sync replica of the group.
pub fn strands_data(seen: &GroupStatus, remaining: &[String]) -> Option<String> {
    (!seen.copies.is_empty() && !seen.copies.iter().any(|name| remaining.contains(name))).then(|| {
        format!(
            "cannot remove {}: no other node has the latest writes of {}\nWait until `hotspare status` shows another \
             replica in sync. If the data is permanently lost, see `hotspare force --help` first.",
            seen.copies.join(", "),
            seen.name
        )
    })
}

/// Lists the groups that `after` could start with an in-sync set from an earlier voter list (V10). The voters that
/// remain of that list need not be a majority of it.
pub(super) fn outdated_registers(change: &Change) -> Vec<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    if !after.runs_voter(&facts.me) {
        return Vec::new();
    }
    let me = NodeId::from_name(&facts.me);
    // A quorum override has accepted the loss, but only for the groups that were configured.
    let last_change = before
        .voter_change
        .as_ref()
        .filter(|_| before.era() == after.era());

    let mut lines = Vec::new();
    for group in &after.groups {
        let name = &group.name;
        let Some(stored) = facts.registers.get(name) else {
            continue;
        };
        let generation = facts.recorded(name).map_or(0, |it| it.copies.generation);
        if generation == 0 || group.removed_data == Some(generation) {
            continue;
        }

        let list = identity::voter_list(after);
        let mut membership = Membership::new(me, list, group.timetable, Timestamp::default(), 0);
        let stage = membership.restore(stored.stage, stored.voters);
        if before.group(name).is_none() && stage != Some(JoinStage::Joined) {
            lines.push(format!(
                "cannot add group {name} again: the voters have changed since it was removed, \
                 so the in-sync set in {} may be outdated\nFollow \"A group cannot be added \
                 again\" in troubleshooting.md.",
                registers::path(&facts.register_directory, name).display()
            ));
            continue;
        }

        let is_behind = last_change
            .is_some_and(|change| stored.voters != Some(change.digest_at(ChangeStage::Done)));
        if is_behind && stage.is_none() {
            lines.push(format!(
                "cannot change the voter list: this voter has not copied the in-sync set of \
                 {name} from the previous voters\nTry again in a minute. If this persists, run \
                 `hotspare doctor` on the voters."
            ));
        }
    }
    lines
}
