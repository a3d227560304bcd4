//! Keeps a group from starting in the middle of a change of its `sync-path` files.

use crate::builder::{Files, drop_in, new_unit};
use crate::membership::Members;
use crate::names::UnitNames;
use hotspare_os::paths::FOOTPRINT_STATE;

/// Renders the service that undoes an unfinished change. No change begins on a standby once the gate is open.
pub fn render(group: &UnitNames, members: &Members) -> Files {
    if group.sync_paths.is_empty() {
        return Files::new();
    }
    let summary = "Undoes a change of the copied files that is unfinished or still on trial";
    let service = format!("hotspare-files@{group}.service");
    let services = group
        .units
        .iter()
        .chain(members.keys())
        .filter(|it| it.ends_with(".service") && !it.contains("@."));
    let text = new_unit(summary, format!("Settle the copied files of group {group}"))
        .manual("hotspare-footprint(8)")
        .set(
            "ConditionPathExists",
            format!("{FOOTPRINT_STATE}/{group}.change"),
        )
        .no_defaults()
        .after("local-fs.target")
        .and(group.gate())
        .each("Before", services)
        .no_start_limit()
        .ignore_isolate()
        .service("oneshot")
        .in_own_slice()
        .run(format!("hotspare-footprint --install {group}"))
        .set("TimeoutStartSec", 30);
    let wants = drop_in(summary).wants(&service);
    Files::from([
        (format!("{}.d/50-files.conf", group.primary()), wants),
        (service, text),
    ])
}
