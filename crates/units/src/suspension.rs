//! Prepares a group's units for `on-quorum-loss "suspend"`, if they can be frozen.

use crate::addresses::CLAIMERS_MAX;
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

/// Renders the drop-ins of a group, whose settings may allow a suspension. A gate cannot be restarted, so that of a group
/// that converges is prepared in any case.
pub fn render(group: &Group, is_allowed: bool, members: &Members, unit_files: &UnitFiles) -> Files {
    let suspends =
        is_allowed && obstacle(unit_files, group.units.iter().chain(members.keys())).is_none();
    if !suspends && !group.converges {
        return Files::new();
    }

    let group = &UnitNames(group);
    let path = |unit: String| format!("{unit}.d/50-suspend.conf");
    let watchdog = header("The watchdog outlasts a suspension")
        .section("Service")
        .set("WatchdogSec", group.watchdog(true).as_secs());
    // This unit starts last and stops first, whereas the gate would see a shutdown only after the frozen services.
    let marker = header("The group may be suspended while this directory exists")
        .section("Service")
        .set(
            "RuntimeDirectory",
            format!("hotspare-gate/{group}.suspendable"),
        );
    let lock = header("A bind mount keeps systemd from thawing the suspended group")
        .section("Service")
        .set("CapabilityBoundingSet", "CAP_SYS_ADMIN")
        .set("SystemCallFilter", "mount umount2");

    (0..group.addresses.len().min(CLAIMERS_MAX))
        .map(|n| group.address(n))
        .chain((0..group.probes.len()).map(|n| group.probe_unit(n)))
        .chain([group.gate()])
        .map(|unit| (path(unit), watchdog.clone()))
        .chain(suspends.then(|| (path(group.up()), marker)))
        .chain([(format!("{}.d/50-freezer.conf", group.gate()), lock)])
        .collect()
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
