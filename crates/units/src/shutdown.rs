//! Keeps the shutdown free of ordering cycles, which systemd breaks by dropping an arbitrary stop job.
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
        .flat_map(|unit| unit_files.related(unit, &["Before"]))
        .filter(|target| ["sockets.target", "paths.target"].contains(&target.as_str()))
        .map(|target| (format!("{target}.d/50-hotspare-order.conf"), file.clone()))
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
    }
}
