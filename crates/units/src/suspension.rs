//! Prepares a group's units for `on-quorum-loss "suspend"`, if they can be frozen.

use crate::builder::{Files, header};
use crate::cleanup::has_cleanup;
use crate::membership::{Members, UnitGraph};
use crate::names::UnitNames;
use crate::unit_files::UnitFiles;
use hotspare_config::Group;

/// Returns why one of `units` must be killed instead of frozen.
pub fn obstacle<'a>(
    unit_files: &UnitFiles,
    units: impl IntoIterator<Item = &'a String>,
) -> Option<String> {
    units.into_iter().find_map(|unit| {
        let watchdog = unit_files.values(unit, "WatchdogSec").pop();
        let why = if unit.ends_with("mount") || has_cleanup(unit_files, unit) {
            "stays in effect until it is stopped"
        } else if watchdog.is_some_and(|it| !["0", "0s", "infinity"].contains(&it.as_str())) {
            "has WatchdogSec=, so systemd would kill it"
        } else {
            return None;
        };
        Some(format!("{unit} {why}"))
    })
}

/// Renders the drop-in that allows a suspension, unless one of the group's units rules it out.
pub fn render(group: &Group, members: &Members, unit_files: &UnitFiles) -> Files {
    if obstacle(unit_files, group.units.iter().chain(members.keys())).is_some() {
        return Files::new();
    }

    let group = &UnitNames(group);
    // This unit starts last and stops first, whereas the gate would see a shutdown only after the frozen services.
    let marker = header("The group may be suspended while this directory exists")
        .section("Service")
        .set(
            "RuntimeDirectory",
            format!("hotspare-gate/{group}.suspendable"),
        );
    Files::from_iter([(format!("{}.d/50-suspend.conf", group.up()), marker)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_that_a_freeze_would_not_halt_or_not_preserve_are_obstacles() {
        for (unit, text, expected) in [
            ("a.service", "ExecStop=/bin/stop", false),
            ("a.service", "RemainAfterExit=yes", false),
            ("a.service", "RemainAfterExit=yes\nExecStop=/bin/stop", true),
            ("a.service", "WatchdogSec=30", true),
            ("a.service", "WatchdogSec=30\nWatchdogSec=0", false),
            ("srv.mount", "", true),
        ] {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join(unit), text).unwrap();
            let files = UnitFiles::new(&[directory.path().into()]);
            assert_eq!(
                obstacle(&files, &[unit.into()]).is_some(),
                expected,
                "{text}"
            );
        }
    }
}
