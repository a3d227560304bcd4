//! Decides which additions to a group must not start yet, because the storage that came with them is not ready.

use crate::builder::{Files, drop_in};
use crate::membership::{Members, UnitGraph};
use hotspare_config::parts::{Parts, can_wait};
use hotspare_config::{BindMount, Group, Volume};
use hotspare_os::unit_block;
use std::path::Path;

const DROP_IN: &str = "50-hotspare-waiting.conf";

/// Returns whether the generated units hold `unit` back.
#[must_use]
pub fn is_waiting(unit: &str) -> bool {
    let gate = unit_block::gate(unit);
    Path::new(&gate).with_file_name(DROP_IN).exists()
}

/// Returns whether the nodes create the directories of `volume` themselves. A command does that for any other.
#[must_use]
pub fn is_managed(group: &Group, volume: &Volume) -> bool {
    let has_modules = || {
        group
            .units
            .iter()
            .any(|it| it.starts_with("nixos-modules-"))
    };
    volume.is_declared || has_modules()
}

/// Returns what a node holds back when it starts `group`. Without new storage, that is nothing.
#[must_use]
pub fn at_start(group: &Group, members: &Members, established: &Parts) -> Parts {
    let mut storage = Parts::new();
    for volume in &group.volumes {
        if volume.is_declared {
            storage.insert(volume.part());
        }
        if is_managed(group, volume) || established.contains(&volume.part()) {
            storage.extend(volume.stack.binds.iter().map(BindMount::part));
        }
    }
    let mut held_back = &storage - established;
    if !held_back.is_empty() {
        let others = &group.parts() - &group.storage_parts();
        held_back.extend(&others - established);
        held_back.extend(new_members(members, established));
    }
    held_back
}

/// Returns the members that a primary holds back while it runs `running` instead of `wanted`. Unit files bring them
/// into the group at once.
#[must_use]
pub fn while_running(
    graph: &impl UnitGraph,
    [running, wanted]: [&Group; 2],
    members: &Members,
    established: &Parts,
) -> Parts {
    let mut held_back = Parts::new();
    if !wanted.storage_parts().is_subset(&running.storage_parts()) {
        held_back.extend(new_members(members, established));
    }

    // systemd would try to move a directory that is still mounted.
    for old in running.binds() {
        let mut binds = wanted.binds();
        if binds.any(|new| new.part() == old.part() && new.mount != old.mount) {
            let units = running.units.iter().chain(members.keys());
            let users = units.filter(|unit| has_state_in(graph, unit, &old.mount.mount_point));
            held_back.extend(users.cloned());
        }
    }
    held_back
}

fn new_members(members: &Members, established: &Parts) -> impl Iterator<Item = String> {
    let is_new = |unit: &&String| can_wait(unit) && !established.contains(*unit);
    members.keys().filter(is_new).cloned()
}

/// Returns whether the `StateDirectory=` of `unit` overlaps `place`.
pub fn has_state_in(graph: &impl UnitGraph, unit: &str, place: &str) -> bool {
    let place = Path::new(place);
    let overlaps = |value: &String| {
        let name = value.split(':').next().unwrap_or_default();
        ["/var/lib", "/var/lib/private"].iter().any(|parent| {
            let directory = Path::new(parent).join(name);
            directory.starts_with(place) || place.starts_with(&directory)
        })
    };
    graph.values(unit, "StateDirectory").iter().any(overlaps)
}

/// Renders the drop-ins that skip the start of what `running` holds back. Units that already run are left alone.
#[must_use]
pub fn render(running: &Group, wanted: &Group) -> Files {
    let units = hotspare_config::parts::units(&running.held_back);
    let in_effect = running.storage_parts();
    let volumes = wanted.volumes.iter();
    let engines = volumes
        .filter(|volume| !in_effect.contains(&volume.part()))
        .map(|volume| format!("hotspare-replicate@{}.service", volume.name));

    let block = |unit: String| {
        let text = drop_in("This unit waits until `hotspare status` shows no pending change")
            .set("ConditionPathExists", unit_block::gate(&unit));
        (format!("{unit}.d/{DROP_IN}"), text)
    };
    units.cloned().chain(engines).map(block).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::MemberKind;
    use hotspare_config::Config;

    const VOLUME: &str = "volume v { backing \"/v.img\"; create; mount \"/srv/v\" type=ext4;";
    const BIND: &str = "bind \"/srv/v/b\" \"/var/lib/b\"";

    fn group(lines: &str) -> Group {
        let head = include_str!("../../../kdl-examples/three-node.kdl");
        let text = format!("{head}\ngroup g {{ candidates alpha beta; unit a.service; {lines} }}");
        Config::parse("", &text).unwrap().groups.pop().unwrap()
    }

    #[test]
    fn only_new_storage_holds_additions_back_at_a_start() {
        let members = Members::from([("helper.service".into(), MemberKind::Auxiliary)]);
        let held_back = |lines: &str, established: &Group| {
            Vec::from_iter(at_start(&group(lines), &members, &established.parts()))
        };
        let (plain, with_volume) = (group(""), group(&format!("{VOLUME} }}")));
        let with_bind = format!("unit b.service; {VOLUME} {BIND} }}");

        assert_eq!(held_back("unit b.service", &plain), [""; 0]);
        assert_eq!(held_back(&with_bind, &group(&with_bind)), [""; 0]);
        assert_eq!(
            held_back(&with_bind, &with_volume),
            ["b.service", "bind /var/lib/b", "helper.service"]
        );
        assert_eq!(
            held_back(&with_bind, &plain),
            ["b.service", "bind /var/lib/b", "helper.service", "volume v"]
        );

        let private = with_bind.replace("/var/lib/b", "/var/lib/private/b");
        assert_eq!(held_back(&private, &group(&with_bind)), [""; 0]);
    }
}
