//! Keeps a `Persistent=` timer from repeating its last run after a failover.

use crate::builder::{Files, drop_in, new_unit};
use crate::membership::Members;
use crate::names::UnitNames;

/// Renders the service that updates the timers' stamps, and drop-ins that start it first. It has no default
/// dependencies, because an enabled timer pulls it in during early boot.
pub fn render(group: &UnitNames, members: &Members) -> Files {
    let timers: Vec<&String> = group
        .units
        .iter()
        .chain(members.keys())
        .filter(|unit| unit.ends_with(".timer"))
        .collect();
    if timers.is_empty() {
        return Files::new();
    }

    let summary = "Tells systemd when the group's timers last ran on another node";
    let service = format!("hotspare-timers@{group}.service");
    let drop_in = drop_in(summary).wants(&service).after(&service);
    let text = new_unit(summary, format!("Update the timer stamps of group {group}"))
        .manual("hotspare-gate(8)")
        .skip_unless_open(group)
        .no_defaults()
        .after(group.gate())
        .no_start_limit()
        .ignore_isolate()
        .service("oneshot")
        .in_own_slice()
        .run_gate(group, "timers")
        .option("--timer", &timers)
        .set("TimeoutStartSec", 10);

    timers
        .iter()
        .map(|timer| (format!("{timer}.d/51-hotspare-stamp.conf"), drop_in.clone()))
        .chain([(service, text)])
        .collect()
}
