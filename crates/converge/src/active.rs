//! The active configuration, and whether the node could still return to the previous one.

use crate::volumes;
use hotspare_config::parts::Parts;
use hotspare_config::{Config, Group, PATH, Volume, decode, derived_lines};
use hotspare_daemon::{active_config, renumbering};
use hotspare_ipc::deployment::{self, Deployed};
use hotspare_ipc::gate_files::open_file;
use hotspare_local_node::generations::{Generation, last_activation};
use hotspare_local_node::units::is_running;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

pub struct Active {
    pub config: Config,
    pub text: String,
    pub me: String,
    pub previous: Option<Generation>,
    pub activation: Option<SystemTime>,
}

impl Active {
    pub fn load(me: &str) -> Option<Active> {
        let activation = last_activation();
        let found = active_config::find(PATH.as_ref(), active_config::parse).ok()?;
        let generation = Generation::read(&found.file).ok()?;
        Some(Active {
            config: generation.config,
            text: decode(&generation.text),
            me: me.into(),
            previous: Generation::previous(),
            activation,
        })
    }

    /// Returns false if the last change is known to have left the group alone.
    pub fn changes(&self, group: &str) -> bool {
        let previous = self.previous.as_ref();
        previous.is_none_or(|it| it.config.group(group) != self.config.group(group))
    }

    /// Returns whether the last change has added `group`, unless that is a lock.
    pub fn adds(&self, group: &str) -> bool {
        let previous = self.previous.as_ref();
        previous.is_some_and(|it| it.config.group(group).is_none())
            && self.config.group(group).is_some_and(|it| !it.is_lock())
    }

    /// Returns the parts that `group` had before the last change.
    pub fn previous_parts(&self, group: &str) -> Option<Parts> {
        Some(self.previous.as_ref()?.config.group(group)?.parts())
    }

    /// Returns whether the last change has added a unit to a group that existed.
    pub fn adds_units(&self) -> bool {
        self.config.groups.iter().any(|group| {
            let known = self.previous_parts(&group.name);
            known.is_some_and(|known| group.units.iter().any(|it| !known.contains(it)))
        })
    }

    /// Returns what the last change has added to `group`, and no primary is known to have proven.
    pub fn untried(&self, group: &Group) -> Parts {
        let previous = self.previous.as_ref();
        previous.map_or_else(Parts::new, |it| deployment::untried(group, &it.config))
    }

    /// Returns those of the `additions` to `group` that the last change has taken from another group.
    pub fn arrivals(&self, group: &str, additions: &Parts) -> Parts {
        let previous = self.previous.as_ref();
        previous.map_or_else(Parts::new, |it| it.config.owned_elsewhere(group, additions))
    }

    /// Returns the volumes that the last change has removed from `group`.
    pub fn former_volumes<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = &'a Volume> {
        let previous = self.previous.iter();
        let old = previous.filter_map(|it| it.config.group(&group.name));
        old.flat_map(|it| it.volumes_missing_in(group))
    }

    /// Returns whether the lease client still uses links of the previous configuration.
    pub fn has_former_links(&self) -> bool {
        let previous = self.previous.as_ref();
        previous.is_some_and(|it| renumbering::drops_links(&it.config, &self.config))
    }

    /// Returns the time since the activation.
    pub fn age(&self) -> Duration {
        let age = self.activation.and_then(|it| it.elapsed().ok());
        age.unwrap_or_default()
    }

    /// Returns whether the change concerns only groups, and has put no data in another place on this node.
    pub fn can_undo(&self) -> bool {
        self.is_reversible(|group| {
            Deployed::generated(&group.name).map(|it| group.without(&it.held_back))
        })
    }

    /// Like [`Active::can_undo`], but also rules out that another primary has begun to use new storage.
    pub fn can_undo_alone(&self) -> bool {
        let elsewhere = |group: &Group| !open_file(&group.name).exists();
        let as_here =
            |group: &Group| Deployed::generated(&group.name).map(|it| group.without(&it.held_back));
        self.is_reversible(|group| {
            if elsewhere(group) {
                Some(group.clone())
            } else {
                as_here(group)
            }
        })
    }

    fn is_reversible(&self, in_effect: impl Fn(&Group) -> Option<Group>) -> bool {
        let Some(previous) = &self.previous else {
            return false;
        };
        let groups = self.config.groups.iter().map(|group| {
            let mut now = in_effect(group).unwrap_or(group.clone());
            // A removed volume is up to date for as long as its engine runs.
            let former = self.former_volumes(group);
            let replicated = former.filter(|it| is_running(&volumes::engine(it)));
            now.volumes.extend(replicated.cloned());
            now
        });
        let now = Config {
            groups: groups.collect(),
            ..self.config.clone()
        };
        // NixOS has replaced the services themselves, which an older text would not describe.
        derived_lines(&decode(&previous.text)).eq(derived_lines(&self.text))
            && has_same_data_and_nodes(&previous.config, &now)
    }
}

fn has_same_data_and_nodes(one: &Config, other: &Config) -> bool {
    let data = |config: &Config| {
        let groups = config
            .groups
            .iter()
            .filter(|it| it.has_data() || it.has_removed_data || !it.shared.is_empty());
        BTreeSet::from_iter(groups.map(|group| {
            let volumes = group
                .volumes
                .iter()
                .map(|it| (&it.name, (&it.backings, it.size)));
            let mounts = group.volumes.iter().flat_map(|volume| {
                let places = volume.mounts();
                places.map(|it| (&volume.name, &it.mount_point))
            });
            let binds = group.binds().map(|it| (&it.source, &it.mount.mount_point));
            let places = mounts.chain(binds);
            let decisions = (
                &group.candidates,
                group.abandoned(),
                group.removed_data,
                &group.replica,
                &group.shared,
            );
            format!(
                "{:?}",
                (
                    &group.name,
                    BTreeMap::from_iter(volumes),
                    BTreeSet::from_iter(places),
                    decisions
                )
            )
        }))
    };
    one.without_groups() == other.without_groups() && data(one) == data(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_moves_no_data_and_no_vote_can_be_undone() {
        let head = include_str!("../../../kdl-examples/three-node.kdl");
        let before = format!(
            r#"{head}
            group g {{ candidates alpha beta; unit a.service
                volume v {{ backing "/dev/v"; mount "/srv/v" type=ext4; bind "/srv/v/a" "/var/lib/a"; }}
            }}"#
        );
        for (from, to, expected) in [
            ("a.service", "b.service", true),
            ("a.service", "a.service; hostname shop", true),
            ("type=ext4", "type=ext4 options=noatime", true),
            ("/srv/v/a", "/srv/v/b", false),
            ("/var/lib/a", "/var/lib/b", false),
            ("/dev/v", "/dev/w", false),
            ("alpha beta;", "alpha;", false),
            (r#"node "beta""#, r#"node "beta" room=9"#, false),
        ] {
            let [old, new] = [before.clone(), before.replace(from, to)]
                .map(|it| Config::parse("", &it).unwrap());
            assert_ne!(old, new, "{to}");
            assert_eq!(has_same_data_and_nodes(&old, &new), expected, "{to}");
        }
    }
}
