//! Keeps the boot and the shutdown free of ordering cycles, which systemd breaks by dropping an arbitrary job.
//!
//! Some packages order their socket before sockets.target explicitly, and a drop-in cannot undo that. The socket follows
//! the gate, which follows that target. Only units with a job form a cycle, so the target is left active instead.

use crate::builder::{Files, drop_in};
use crate::membership::UnitGraph;
use crate::unit_files::UnitFiles;

/// Renders a drop-in for each early target that one of the `gated` units precedes.
pub fn render<'a>(gated: impl Iterator<Item = &'a String>, unit_files: &UnitFiles) -> Files {
    let file = drop_in("Stopping this target would form an ordering cycle with a gated unit")
        .no_defaults()
        .ignore_isolate();
    gated
        .flat_map(|unit| early_targets(unit, unit_files))
        .map(|target| (format!("{target}.d/50-hotspare-order.conf"), file.clone()))
        .collect()
}

/// Moves the units that precede an early target to the front, because every ordinary service follows that target.
pub fn put_early_units_first(units: &mut [String], unit_files: &UnitFiles) {
    units.sort_by_cached_key(|unit| early_targets(unit, unit_files).is_empty());
}

fn early_targets(unit: &str, unit_files: &UnitFiles) -> Vec<String> {
    let later = unit_files.related(unit, &["Before"]).into_iter();
    later
        .filter(|target| ["sockets.target", "paths.target"].contains(&target.as_str()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_gated_unit_with_an_explicit_order_changes_its_target() {
        let directory = tempfile::tempdir().unwrap();
        for (unit, before) in [
            ("early@.socket", "shutdown.target sockets.target"),
            ("early.path", "paths.target"),
            ("plain.socket", "web.service"),
        ] {
            let text = format!("[Unit]\nBefore={before}\n");
            std::fs::write(directory.path().join(unit), text).unwrap();
        }
        let unit_files = UnitFiles::new(&[directory.path().into()]);
        let files =
            |unit: &str| Vec::from_iter(render([unit.into()].iter(), &unit_files).into_keys());

        assert_eq!(
            files("early@a.socket"),
            ["sockets.target.d/50-hotspare-order.conf"]
        );
        assert_eq!(
            files("early.path"),
            ["paths.target.d/50-hotspare-order.conf"]
        );
        assert!(files("plain.socket").is_empty());

        let mut units = ["web.service", "plain.socket", "early@a.socket"].map(String::from);
        put_early_units_first(&mut units, &unit_files);
        assert_eq!(units, ["early@a.socket", "web.service", "plain.socket"]);
    }
}
