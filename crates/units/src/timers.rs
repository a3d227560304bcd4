//! Keeps a `Persistent=` timer from repeating its last run after a failover.

use crate::fragments::{BINDIR, Files, header, skip_unless_gate_open};
use crate::membership::Members;
use crate::names::UnitNames;
use crate::text::word;

/// Renders the service that updates the timers' stamps, and drop-ins that start it first. It has no default
/// dependencies, because an enabled timer pulls it in during early boot.
pub fn render(names: &UnitNames, members: &Members) -> Files {
    let timers: Vec<&String> = names
        .0
        .units
        .iter()
        .chain(members.keys())
        .filter(|unit| unit.ends_with(".timer"))
        .collect();
    if timers.is_empty() {
        return Files::new();
    }
    let (group, header) = (
        names.name(),
        header("Tells systemd when the group's timers last ran on another node"),
    );
    let service = format!("hotspare-timers@{group}.service");
    let drop_in = format!("{header}[Unit]\nWants={service}\nAfter={service}\n");
    let arguments: String = timers
        .iter()
        .map(|timer| format!(" --timer {}", word(timer)))
        .collect();
    let text = format!(
        "{header}[Unit]\nDescription=Update the timer stamps of group {group}\nDocumentation=man:hotspare-gate(8)\n{}\
         DefaultDependencies=no\nAfter={}\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nSlice=hotspare.slice\nExecStart={BINDIR}/hotspare-gate {group} --act timers{arguments}\nTimeoutStartSec=10\n",
        skip_unless_gate_open(names),
        names.gate(),
    );
    timers
        .iter()
        .map(|timer| (format!("{timer}.d/51-hotspare-stamp.conf"), drop_in.clone()))
        .chain([(service, text)])
        .collect()
}
