//! Honours the records of gated units that release 0.4.0 kept, until `hotspare reconcile` has converted them.

use crate::builder::{Files, UnitFile};
use hotspare_config::{Config, Group};
use hotspare_os::{paths, unit_block};
use std::collections::BTreeSet;
use std::path::Path;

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
    hotspare_os::files::names(directory).collect()
}

/// Renders the drop-in of each restricted unit.
pub fn render(config: &Config, me: &str) -> Files {
    let file = |unit: String| {
        let text = UnitFile(unit_block::text(&unit));
        (format!("{unit}.d/{}", unit_block::NAME), text)
    };
    let units = restricted(Path::new(paths::GATED_UNITS), config, me);
    units.into_iter().map(file).collect()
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
