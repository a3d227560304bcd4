//! Delays the stop commands of a service until the stop proof, which would kill them, is complete.
//!
//! Killing does not undo a service such as nfs-server, which has no process and relies on `ExecStop=`. Each such
//! service pulls in a unit that stops before it and does the waiting.

use crate::builder::{BINDIR, Files, UnitFile, drop_in, header, new_unit};
use crate::membership::{Members, UnitGraph};
use crate::names::UnitNames;
use crate::text::word;
use crate::unit_files::{UnitFiles, boolean};

/// Returns whether `unit` can have effects that only its stop commands undo.
pub fn has_cleanup(unit_files: &UnitFiles, unit: &str) -> bool {
    let has_commands = ["ExecStop", "ExecStopPost"]
        .iter()
        .any(|key| !unit_files.values(unit, key).is_empty());
    has_commands && boolean(&unit_files.values(unit, "RemainAfterExit")) == Some(true)
}

/// Renders the waiting units of `group`.
pub fn render(group: &UnitNames, members: &Members, unit_files: &UnitFiles) -> Files {
    let summary = "Lets stop commands finish after a lost lease";
    let wait = UnitFile::default()
        .set(
            "ExecStop",
            format!("-{BINDIR}/hotspare-gate {group} --act await-proof"),
        )
        .stop_timeout(30);

    let mut files = Files::new();
    for unit in group
        .units
        .iter()
        .chain(members.keys())
        .filter(|unit| has_cleanup(unit_files, unit))
    {
        let waiter = group.cleanup(unit);
        let text = new_unit(summary, format!("Prepare the stop of {unit}"))
            .manual("hotspare-gate(8)")
            .skip_unless_open(group)
            .after(unit)
            .set("PartOf", unit)
            .set("StopPropagatedFrom", group.gate())
            .no_start_limit()
            .ignore_isolate()
            .lasting_oneshot()
            .in_own_slice()
            .set("Environment", word(&format!("HOTSPARE_SERVICES={unit}")))
            .append(&wait);

        files.insert(
            format!("{unit}.d/50-hotspare-cleanup.conf"),
            drop_in(summary).wants(&waiter),
        );
        files.insert(waiter, text);
        // A service that was already running has not pulled in its waiting unit. The gate also looks for this file.
        files.insert(
            format!("{}.d/50-cleanup.conf", group.up()),
            header(summary).section("Service").append(&wait),
        );
    }
    files
}
