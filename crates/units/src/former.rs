//! Blocks the units that this node used to gate and that may now run on other nodes.
//!
//! `hotspare reconcile` keeps an empty file for each unit that has been gated here. A node cannot know the implicit
//! members of a group of other nodes, so such a group may have any of them.

use crate::builder::{Files, drop_in};
use crate::membership;
use crate::unit_files::UnitFiles;
use hotspare_config::{Config, Group};
use std::collections::BTreeSet;
use std::path::Path;

pub use hotspare_host::paths::GATED_UNITS as DIRECTORY;

/// Returns the groups, other than locks, of which `me` is not a candidate.
#[must_use]
pub fn foreign_groups<'a>(config: &'a Config, me: &str) -> Vec<&'a Group> {
    config
        .groups
        .iter()
        .filter(|group| !group.is_lock() && !group.candidates.iter().any(|name| name == me))
        .collect()
}

/// Returns the units in `directory` that must not run here without a gate.
#[must_use]
pub fn restricted(directory: &Path, config: &Config, me: &str) -> BTreeSet<String> {
    if foreign_groups(config, me).is_empty() {
        return BTreeSet::new();
    }
    hotspare_host::files::names(directory).collect()
}

/// Renders the drop-ins, except for the units that `generated` gates.
pub fn render(config: &Config, me: &str, generated: &Files, unit_files: &UnitFiles) -> Files {
    let mut units = restricted(Path::new(DIRECTORY), config, me);
    let groups = foreign_groups(config, me);
    // A separate /var is mounted after the generators have run, but before systemd tests the condition.
    if !groups.is_empty()
        && Path::new("/run/systemd/system").exists()
        && !Path::new("/var/lib/systemd").exists()
    {
        units.extend(groups.iter().flat_map(|group| group.units.clone()));
        units.extend(
            membership::gated(&groups)
                .into_values()
                .flat_map(|members| members.into_keys()),
        );
    }

    let gated: Vec<&str> = generated
        .keys()
        .filter_map(|file| file.strip_suffix(".d/50-hotspare.conf"))
        .collect();
    units.retain(|unit| {
        gated
            .iter()
            .all(|gated| unit_files.resolve_alias(gated) != unit_files.resolve_alias(unit))
    });

    let summary =
        "This unit may be running on another node. Delete the file below to let it start here";
    let text = |unit| drop_in(summary).skip_if_exists(format!("{DIRECTORY}/{unit}"));
    units
        .iter()
        .map(|unit| (format!("{unit}.d/50-hotspare-former.conf"), text(unit)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_unit_is_restricted_while_other_nodes_have_a_service_group() {
        let base = include_str!("../../../kdl-examples/three-node.kdl");
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("member.service"), "").unwrap();
        let units = |line: &str, me| {
            let text = format!("{base}group \"far\" {{ candidates \"beta\"; {line} }}\n");
            Vec::from_iter(restricted(
                directory.path(),
                &Config::parse("cluster.kdl", &text).unwrap(),
                me,
            ))
        };
        assert_eq!(
            units("unit \"unknown.target\";", "alpha"),
            ["member.service"]
        );
        assert!(units("unit \"unknown.target\";", "beta").is_empty());
        assert!(units("", "alpha").is_empty(), "a lock has no units");
    }
}
