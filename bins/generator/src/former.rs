//! Blocks the units that this node used to gate and that now run only on other nodes.
//!
//! `hotspare reconcile` keeps a file for each gated unit. That of an implicit member names the listed units that include it.
//! A unit that was never gated here is an unrelated service with the same name, and is left alone.

use crate::fragments::{Files, header};
use crate::membership::{self, Members, UnitGraph};
use hotspare_config::{Config, Group};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub const DIRECTORY: &str = "/var/lib/hotspare-gate/gated";

/// Returns the contents of the file for each listed unit and each of the `members` of `group`.
pub fn records(graph: &impl UnitGraph, group: &Group, members: &Members) -> BTreeMap<String, String> {
    let alone = |unit: &String| membership::resolve(graph, &[&Group { units: vec![unit.clone()], ..group.clone() }]);
    let roots: Vec<_> = group.units.iter().map(|unit| (unit, alone(unit))).collect();
    let record = |member: &String| {
        let causes = roots.iter().filter(|(_, found)| found[&group.name].contains_key(member));
        let causes: Vec<String> = causes.map(|(root, _)| (*root).clone()).collect();
        // A shared dependency is private only to several listed units together.
        (member.clone(), if causes.is_empty() { &group.units } else { &causes }.join("\n"))
    };
    members.keys().map(record).chain(group.units.iter().map(|unit| (unit.clone(), String::new()))).collect()
}

/// Returns the units that have a file in `directory`.
#[must_use]
pub fn recorded(directory: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

/// Returns the units of the groups of other nodes, with the implicit members that the local unit files show.
fn foreign_units(config: &Config, me: &str) -> BTreeSet<String> {
    let groups: Vec<_> = config.groups.iter().filter(|group| !group.candidates.iter().any(|name| name == me)).collect();
    if groups.is_empty() {
        return BTreeSet::new();
    }
    let members = membership::gated(&groups).into_values().flat_map(|members| members.into_keys());
    groups.iter().flat_map(|group| group.units.clone()).chain(members).collect()
}

/// Returns the recorded units that have gone to a group of which `me` is not a candidate.
#[must_use]
pub fn moved_away(directory: &Path, config: &Config, me: &str) -> BTreeSet<String> {
    let mut units = recorded(directory);
    let foreign = if units.is_empty() { BTreeSet::new() } else { foreign_units(config, me) };
    units.retain(|unit| {
        let listed = std::fs::read_to_string(directory.join(unit)).unwrap_or_default();
        foreign.contains(unit) || listed.lines().any(|listed| foreign.contains(listed))
    });
    units
}

/// Renders the drop-ins, except for the units that `generated` gates.
pub(crate) fn render(config: &Config, me: &str, generated: &Files) -> Files {
    // A separate /var is mounted after the generators have run, but before systemd tests the condition.
    let is_mounted = Path::new("/var/lib/systemd").exists() || !Path::new("/run/systemd/system").exists();
    let mut units = if is_mounted { moved_away(Path::new(DIRECTORY), config, me) } else { foreign_units(config, me) };
    units.retain(|unit| !generated.contains_key(&format!("{unit}.d/50-hotspare.conf")));
    let header = header("This unit may be running on another node. Delete the file below to let it start here");
    let drop_in = |unit| {
        (
            format!("{unit}.d/50-hotspare-former.conf"),
            format!("{header}[Unit]\nConditionPathExists=!{DIRECTORY}/{unit}\n"),
        )
    };
    units.into_iter().map(drop_in).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pairs of a unit and one that it requires.
    struct Requirements(&'static [(&'static str, &'static str)]);

    impl UnitGraph for Requirements {
        fn values(&self, unit: &str, property: &str) -> Vec<String> {
            let pairs = self.0.iter().filter(|(user, _)| *user == unit && property == "Requires");
            pairs.map(|(_, required)| (*required).to_owned()).collect()
        }

        fn id(&self, unit: &str) -> String {
            unit.into()
        }

        fn is_private(&self, unit: &str, members: &[String]) -> bool {
            self.0.iter().all(|(user, required)| *required != unit || members.iter().any(|member| member == user))
        }
    }

    #[test]
    fn a_member_moves_with_the_units_that_include_it() {
        let graph =
            Requirements(&[("a.service", "own.service"), ("a.service", "db.service"), ("b.service", "db.service")]);
        let config = Config::parse("cluster.kdl", include_str!("../../../kdl-examples/three-node.kdl")).unwrap();
        let group = Group { units: vec!["a.service".into(), "b.service".into()], ..config.groups[0].clone() };
        let found = records(&graph, &group, &membership::resolve(&graph, &[&group])[&group.name]);
        assert_eq!(found["a.service"], "");
        assert_eq!(found["own.service"], "a.service");
        assert_eq!(found["db.service"], "a.service\nb.service");
    }

    #[test]
    fn only_units_that_were_gated_here_and_run_elsewhere_are_blocked() {
        let base = include_str!("../../../kdl-examples/three-node.kdl");
        let text =
            format!("{base}group \"far\" {{ candidates \"beta\"; unit \"a.target\"; unit \"never.service\"; }}\n");
        let config = Config::parse("cluster.kdl", &text).unwrap();
        let directory = tempfile::tempdir().unwrap();
        for (unit, listed) in [("a.target", ""), ("member.service", "left.service\na.target"), ("left.service", "")] {
            std::fs::write(directory.path().join(unit), listed).unwrap();
        }
        assert_eq!(Vec::from_iter(moved_away(directory.path(), &config, "alpha")), ["a.target", "member.service"]);
        assert!(moved_away(directory.path(), &config, "beta").is_empty());
    }
}
