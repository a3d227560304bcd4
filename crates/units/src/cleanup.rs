//! Delays the stop commands of a service until the stop proof, which would kill them, is complete.
//!
//! Killing does not undo a service such as nfs-server, which has no process and relies on `ExecStop=`. Each such
//! service pulls in a unit that stops before it and does the waiting.

use crate::fragments::{BINDIR, Files, header, skip_unless_gate_open};
use crate::membership::{Members, UnitGraph};
use crate::names::UnitNames;
use crate::text::word;
use crate::unit_files::{UnitFiles, boolean};
use hotspare_config::Group;

/// Renders the waiting units of `group`.
pub fn render(group: &Group, members: &Members, unit_files: &UnitFiles) -> Files {
    let has_cleanup = |unit: &&String| {
        let has_commands = ["ExecStop", "ExecStopPost"]
            .iter()
            .any(|key| !unit_files.values(unit, key).is_empty());
        has_commands && boolean(&unit_files.values(unit, "RemainAfterExit")) == Some(true)
    };
    let names = UnitNames(group);
    let header = header("Lets stop commands finish after a lost lease");
    let wait = format!(
        "ExecStop=-{BINDIR}/hotspare-gate {} --act await-proof\nTimeoutStopSec=30\n",
        group.name
    );
    let mut files = Files::new();
    for unit in group.units.iter().chain(members.keys()).filter(has_cleanup) {
        let waiter = names.cleanup(unit);
        let text = format!(
            "{header}[Unit]\nDescription=Prepare the stop of {unit}\nDocumentation=man:hotspare-gate(8)\n{}\
             After={unit}\nPartOf={unit}\nStopPropagatedFrom={}\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
             [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice=hotspare.slice\nEnvironment={}\n{wait}",
            skip_unless_gate_open(&names),
            names.gate(),
            word(&format!("HOTSPARE_SERVICES={unit}")),
        );
        files.insert(
            format!("{unit}.d/50-hotspare-cleanup.conf"),
            format!("{header}[Unit]\nWants={waiter}\n"),
        );
        files.insert(waiter, text);
        // A service that was started under an earlier release has not pulled in its waiting unit.
        files.insert(
            format!("{}.d/50-cleanup.conf", names.up()),
            format!("{header}[Service]\n{wait}"),
        );
    }
    files
}
