//! Blocks the units that this node used to gate and that now run only on other nodes.
//!
//! `hotspare reconcile` keeps a file for each gated unit. That of an implicit member names the listed units that include it.
//! A unit that was never gated here is an unrelated service with the same name, and is left alone.

use crate::fragments::{Files, header};
use hotspare_config::Config;
use std::collections::BTreeSet;
use std::path::Path;

pub const DIRECTORY: &str = "/var/lib/hotspare-gate/gated";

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
    let members = crate::membership::gated(&groups).into_values().flat_map(|members| members.into_keys());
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
