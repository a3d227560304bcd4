//! Refuses the changes after which a group could run on outdated data, or without its data.

use super::leases::stop_first;
use super::{Change, Origin, local_data, needs_command};
use crate::{identity, registers};
use hotspare_config::{Config, Frontend, Group, Volume};
use hotspare_core::joining::JoinStage;
use hotspare_core::membership::Membership;
use hotspare_core::voter_change::ChangeStage;
use hotspare_core::{NodeId, Timestamp};
use hotspare_ipc::GroupStatus;

/// Returns whether `after` removes the volume `name` in a way that its group can follow while it runs. Nothing tells
/// which service needs a file system, so a unit must leave with it, and no other may take its place.
#[must_use]
pub fn can_leave(before: &Config, after: &Config, name: &str) -> bool {
    let Some((old, volume)) = before.volume(name) else {
        return false;
    };
    let Some(new) = after.group(&old.name) else {
        return false;
    };
    // The primary can tell whether a device is open, but not who connects to a socket.
    let is_plain_device = volume.mounts().next().is_none() && volume.frontend != Frontend::Socket;
    let loses_unit = old.units.iter().any(|it| !new.units.contains(it));
    let moves = before.moved_resources(after);
    let adds_unit = new.units.iter().any(|it| !old.units.contains(it));
    let adds_volume = after
        .volumes()
        .any(|(_, it)| before.volume(&it.name).is_none());
    after.volume(name).is_none()
        && (is_plain_device || loses_unit && !adds_unit)
        && !adds_volume
        && moves.iter().all(|it| it.from != old.name)
        && old.candidates == new.candidates
}

/// Refuses the removal of a volume that is in use, unless its services leave with it and all its replicas are in sync.
#[must_use]
pub fn volume_in_use(change: &Change) -> Option<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let refusal = |name: &String| {
        let (group, volume) = before.volume(name)?;
        if !can_leave(before, after, name) {
            return Some(needed_volume(group, name, facts.is_generated));
        }
        // Without the volume, nothing could bring that node back into the in-sync set, or mark its replica as outdated.
        let in_sync = &facts.group(&group.name)?.copies;
        let mut nodes = group.candidates.iter();
        let behind =
            nodes.find(|it| !in_sync.contains(it) && !volume.asynchronous.nodes.contains(it))?;
        (facts.origin != Origin::Load).then(|| {
            format!(
                "cannot remove volume \"{name}\" while {behind} is not in sync\nWait until `hotspare status` shows it \
                 in sync, or remove it from the candidates first."
            )
        })
    };
    let open = facts.open_volumes.iter();
    open.filter(|name| after.volume(name).is_none())
        .find_map(refusal)
}

fn needed_volume(group: &Group, name: &str, is_generated: bool) -> String {
    let way = if is_generated {
        "follow \"Move state to other storage\" in nixos-services.md".into()
    } else {
        format!("run: hotspare volume remove {name}")
    };
    let advice = format!(
        "Remove that service in the same edit, and add or move nothing in it. If no service uses the volume, remove \
         only its mounts first.\nTo keep the service and its data, undo the edit and {way}"
    );
    format!(
        "cannot remove volume \"{name}\" while its group runs: a service may still need it\n{advice}\nTo rename it or \
         continue without it, stop the group first. {}",
        stop_first(group)
    )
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
