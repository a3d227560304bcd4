//! The files that say which parts of a group are in effect on this node.

use crate::activation::Rejection;
use crate::gate_files::{GENERATED, file};
use hotspare_config::parts::{PartKind, Parts};
use hotspare_config::{Config, Group};
use hotspare_os::{files, paths, prelude::*};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// What a group's units were generated with. Both sets include implicit members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployed {
    pub in_effect: Parts,
    pub held_back: Parts,
    /// The units and probes that have been added in this lease term, and have not worked yet.
    #[serde(default)]
    pub on_trial: Parts,
    /// The units on trial that had worked until a change restarted them. If they fail, the change is undone.
    #[serde(default)]
    pub restarted: Parts,
}

impl Deployed {
    /// Returns the lease term with these parts in effect. Its new units and probes are on trial.
    #[must_use]
    pub fn with_parts(&self, in_effect: Parts) -> Deployed {
        let mut added = &in_effect - &self.in_effect;
        added.retain(|part| PartKind::of(part) != PartKind::Resource);
        Deployed {
            on_trial: &(&added | &self.on_trial) & &in_effect,
            in_effect,
            ..self.clone()
        }
    }

    /// Returns the file in the generator's output.
    #[must_use]
    pub fn generated_path(generated: &Path, group: &str) -> PathBuf {
        generated.join(format!("hotspare-sources/{group}.parts"))
    }

    /// Returns that of the loaded units. It is missing during a daemon-reload.
    #[must_use]
    pub fn generated(group: &str) -> Option<Deployed> {
        files::read_json(Self::generated_path(Path::new(GENERATED), group)).ok()
    }

    /// Returns that of the lease term, which is saved beside the gate's copy of the configuration.
    #[must_use]
    pub fn saved(group: &str) -> Option<Deployed> {
        files::read_json(file(group, "parts")).ok()
    }
}

/// Returns a group of the gate's copy of the configuration as it runs.
#[must_use]
pub fn as_saved(group: &Group) -> Group {
    group.without(&Deployed::saved(&group.name).unwrap_or_default().held_back)
}

/// Returns the group as it runs in the current lease term, if this node is its primary.
#[must_use]
pub fn running(group: &str) -> Option<Group> {
    let config = hotspare_config::load(&file(group, "kdl")).ok()?;
    config.group(group).map(as_saved)
}

/// Returns the parts of a running group whose failure must not move it. A NixOS switch starts new members by itself.
#[must_use]
pub fn on_trial(group: &str) -> Parts {
    let generated = Deployed::generated(group).unwrap_or_default().in_effect;
    let saved = Deployed::saved(group);
    saved.map_or_else(Parts::new, |it| {
        it.with_parts(&it.in_effect | &generated).on_trial
    })
}

/// Returns a group of the active configuration without the additions that are not in effect yet, or on trial.
#[must_use]
pub fn in_effect(group: &Group) -> Group {
    let Some(running) = running(&group.name) else {
        return group.without(
            &Deployed::generated(&group.name)
                .unwrap_or_default()
                .held_back,
        );
    };
    let mut group = group.without(&(&(&group.parts() - &running.parts()) | &on_trial(&group.name)));
    // Probe units are numbered, so those after a changed one are not the configured ones yet.
    let pairs = group.probes.iter().zip(&running.probes);
    let same = pairs.take_while(|(new, old)| new == old).count();
    group.probes.truncate(same);
    // The voters must record the state of a removed volume's replicas until it is closed.
    let former = Vec::from_iter(running.volumes_missing_in(&group).cloned());
    group.volumes.extend(former);
    group
}

/// Returns the units and probes that the uncommitted change from `previous` adds, and that no primary is known to have
/// proven. A lease term starts without them, so their trial goes on wherever the group runs next.
#[must_use]
pub fn untried(group: &Group, previous: &Config) -> Parts {
    // An undo only brings back what has worked.
    if Rejection::stored().is_some_and(|it| it.settings == previous.settings) {
        return Parts::new();
    }
    &needs_trial(group, previous) - &established(&group.name)
}

/// New storage has its own rules. A unit that comes from another group has worked there.
fn needs_trial(group: &Group, previous: &Config) -> Parts {
    let has_storage = |old: &&Group| group.storage_parts().is_subset(&old.storage_parts());
    let old = previous.group(&group.name).filter(has_storage);
    let mut added = old
        .filter(|it| !it.is_lock())
        .map_or_else(Parts::new, |old| &group.parts() - &old.parts());
    let has_moved = |part: &String| previous.groups.iter().any(|it| it.units.contains(part));
    added.retain(|part| PartKind::of(part) != PartKind::Resource && !has_moved(part));
    added
}

fn established_path(group: &str) -> PathBuf {
    Path::new(paths::GATE_STATE).join(format!("{group}.established"))
}

/// Returns the parts with which this node may start the group while a change is under way.
#[must_use]
pub fn established(group: &str) -> Parts {
    files::read_json(established_path(group)).unwrap_or_default()
}

/// Stores `parts` durably.
pub fn establish(group: &str, parts: &Parts) -> Result {
    let path = established_path(group);
    let text = serde_json::json!(parts).to_string();
    hotspare_os::atomic_file::store(&path, Some(&text), 0o644).writing(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_units_and_probes_of_a_running_group_need_a_trial() {
        let config = |groups: [&str; 2]| {
            let head = include_str!("../../../kdl-examples/three-node.kdl");
            let group =
                |(name, lines)| format!("group {name} {{ candidates alpha beta; {lines} }}\n");
            let groups = ["g", "h"].into_iter().zip(groups);
            let groups = String::from_iter(groups.filter(|(_, it)| !it.is_empty()).map(group));
            Config::parse("", &format!("{head}\n{groups}")).unwrap()
        };
        let count = |before, lines: &str| {
            let after = config([&format!("unit a.service; {lines}"), "unit c.service"]);
            needs_trial(after.group("g").unwrap(), &config(before)).len()
        };
        let plain = ["unit a.service", "unit c.service"];
        let volume = r#"unit b.service; volume v { backing "/dev/v"; }"#;

        assert_eq!(count(plain, r#"unit b.service; probe tcp "[::1]:1""#), 2);
        assert_eq!(count(plain, r#"address "192.0.2.9/24" interface=e"#), 0);
        assert_eq!(count(plain, volume), 0);
        assert_eq!(count(["", "unit c.service"], ""), 0);
        let moved = ["unit a.service", "unit b.service"];
        assert_eq!(count(moved, "unit b.service"), 0);
    }
}
