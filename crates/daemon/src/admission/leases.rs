//! Refuses the changes that would void a lease or a pin, or stop a group on its primary.

use super::{Change, needs_command};
use hotspare_config::{Config, Group};
use hotspare_ipc::GroupStatus;
use hotspare_ipc::status::voter::ClusterStatus;
use std::collections::BTreeSet;

pub(super) fn disrupted_primaries(change: &Change) -> Vec<String> {
    let groups = change.before.groups.iter();
    groups
        .filter_map(|group| disruption(change, group, change.facts.affected_primary(group)?))
        .collect()
}

fn disruption(change: &Change, group: &Group, primary: &str) -> Option<String> {
    let Change { before, after, .. } = *change;
    let name = &group.name;
    let refuse = |verb: &str| {
        let help = stop_first(group);
        Some(format!(
            "cannot {verb} group {name} while it runs on {primary}\n{help}"
        ))
    };
    let key = |config: &Config| config.node(primary).map(|it| it.key);

    match after.group(name) {
        _ if after.is_lost(primary) => None,
        None if group.is_lock() => Some(format!(
            "cannot remove the lock {name} while this node holds it\nEnd its job first."
        )),
        None if before
            .moved_resources(after)
            .iter()
            .any(|it| it.from == *name) =>
        {
            refuse("rename")
        }
        None => None,
        Some(new) if new.is_lock() && !group.is_lock() => {
            refuse("remove the last unit or address of")
        }
        Some(new) if new.candidates.iter().all(|it| it != primary) => Some(format!(
            "{primary} is primary for {name} but would not be a candidate of {name}\nRun this first: hotspare switchover {name}"
        )),
        Some(_) if before.cluster != after.cluster => refuse("rename the cluster of"),
        Some(_) if before.port != after.port => refuse("change the cluster port of"),
        Some(_) => (key(before) != key(after)).then(|| holder_is_replaced(primary, name)),
    }
}

/// Explains how to make a change that needs `group` stopped.
pub(super) fn stop_first(group: &Group) -> String {
    format!(
        "To stop the group, run `hotspare pause && systemctl start {}` on its primary. Then repeat the change on every \
         node, and run `hotspare resume`.",
        group.unit_name("cluster-standby", "target")
    )
}

pub(super) fn renamed_cluster(change: &Change) -> Option<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let voter = facts.voter.as_ref();
    let has_data = |config: &Config| config.groups.iter().any(Group::has_data);
    let text = "cannot rename a cluster with replicated data: the in-sync sets belong to its \
         name\nKeep the name, or remove the volumes and replicas first.";
    if has_data(before) && has_data(after) {
        return Some(text.to_owned());
    }
    if facts.is_stored_only() {
        return Some(needs_command("renaming the cluster"));
    }

    // A rename that has bypassed this check can be undone.
    let has_new_name =
        |disk: &str| voter.is_some_and(|voter| disk_records(voter, disk, &after.cluster));
    let mut kept = before
        .quorum_disks
        .iter()
        .map(|disk| &disk.name)
        .filter(|name| after.runs_voter(name));
    if let Some(disk) = kept.find(|name| !has_new_name(name)) {
        return Some(format!(
            "cannot rename the cluster: the quorum disk {disk} records its name, so no group \
             could start\nReplace it with a witness first (see nodes.md), or \
             dissolve the cluster and set it up again."
        ));
    }

    // The renamed cluster starts with empty registers once all voters have it, so each must be free of grants.
    voter?.groups.iter().find_map(|group| {
        Some(format!(
            "cannot rename the cluster while {} holds the lease of {}: two nodes could be \
             active\nRun `hotspare pause`, stop all groups and locks, repeat the change, and \
             run `hotspare resume`.",
            facts.holder(&group.name)?,
            group.name
        ))
    })
}

/// Returns whether the voter of `disk` refuses it because its header names `cluster`.
fn disk_records(voter: &ClusterStatus, disk: &str, cluster: &str) -> bool {
    voter
        .quorum_disk(disk)
        .is_some_and(|it| it.recorded_cluster.as_deref() == Some(cluster))
}

pub(super) fn endangered_holders(change: &Change) -> Vec<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let has_new_key = |name: &str| {
        let nodes = before.node(name).zip(after.node(name));
        nodes.is_some_and(|(old, new)| old.key != new.key)
    };

    let refusal = |group: &Group| {
        let name = &group.name;
        let is_recorded = facts.is_stored_only() && !change.is_override();
        let holder = if is_recorded {
            before.node_name(facts.recorded(name)?.holder)
        } else {
            facts.holder(name)?
        };

        // Voters let a holder bid again at once, so a new machine would not wait for the lease of its predecessor. A
        // lock may be held throughout a key rotation, which keeps the machine.
        if has_new_key(holder) && !group.is_lock() {
            return Some(if is_recorded {
                needs_command(&format!(
                    "changing the key of {holder}, the last primary of {name},"
                ))
            } else {
                holder_is_replaced(holder, name)
            });
        }

        (before.fence_votes() && after.group(name).is_none() && holder != facts.me).then(|| {
            format!(
                "cannot remove group {name} while {holder} may hold its lease: it would fence this node\nRun \
                 `hotspare pause`, stop the group, and apply the change again."
            )
        })
    };
    before.groups.iter().filter_map(refusal).collect()
}

/// Explains why the key of `holder` cannot change.
#[must_use]
pub fn holder_is_replaced(holder: &str, group: &str) -> String {
    format!(
        "cannot change the key of {holder} while it holds the lease of {group}: two \
         machines could be active\nSwitch the group over first, or power off the old \
         machine and wait until its lease has expired."
    )
}

pub(super) fn voided_pins(change: &Change) -> Vec<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let refusal = |Group { name, .. }: &Group| {
        // A promise outlasts the lease client.
        let cause = match (facts.group(name), facts.promises.get(name)) {
            (Some(status), _) => format!("it is pinned to {}", status.pin.as_ref()?.node.as_ref()?),
            (None, Some(Ok(true))) => "it is pinned".to_owned(),
            (None, Some(Err(error))) => {
                format!("it may be pinned (cannot read {name}.pin: {error})")
            }
            (None, _) => return None,
        };
        voids_promises(before, after, name).then(|| {
            format!(
                "cannot change the candidates, voters or resources of {name} while {cause}: two nodes could be \
                 active\nRun `hotspare resume`, and wait until `hotspare status` shows no pin."
            )
        })
    };
    before.groups.iter().filter_map(refusal).collect()
}

/// Returns whether `after` lets a node acquire the group, or one of its resources, without a promise to a pinned primary.
fn voids_promises(before: &Config, after: &Config, group: &str) -> bool {
    let candidates = |config: &Config| {
        let names = config
            .group(group)
            .into_iter()
            .flat_map(|group| &group.candidates);
        names
            .map(|name| (name.clone(), config.node(name).map(|node| node.key)))
            .collect::<BTreeSet<_>>()
    };
    before.era() == after.era()
        && (candidates(before) != candidates(after)
            || before.voters != after.voters
            || before.unfinished_voter_change() != after.unfinished_voter_change()
            || before
                .moved_resources(after)
                .iter()
                .any(|moved| moved.from == group || moved.to == group))
}

/// Guards the change of a pair with replicated data between manual failover and fencing. Until both nodes have it, one
/// can drop the other's replica alone (P1), and the other can take over by fencing it (F3).
pub(super) fn pair_mode(change: &Change) -> Option<String> {
    let Change {
        before,
        after,
        facts,
    } = *change;
    let changes_mode = before.is_pair()
        && after.is_pair()
        && before.is_manual_pair() != after.is_manual_pair()
        && after.groups.iter().any(Group::has_data);
    let is_ready = |group: &GroupStatus| group.paused && group.voters.iter().all(|it| it.answering);

    (changes_mode && !facts.lease.as_ref().is_some_and(|it| it.groups.iter().all(is_ready))).then(|| {
        "cannot change between manual failover and fencing: a node could fence a primary that has kept running \
         alone, and lose its writes\nConnect both nodes, run `hotspare pause`, and apply the change. Run `hotspare \
         resume` when both have it."
            .into()
    })
}
