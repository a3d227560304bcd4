//! Finds units that a group starts but that are not its members, and so keep running after a failover.

use super::Report;
use super::properties::LoadedUnits;
use hotspare_config::Group;
use hotspare_units::membership::{Members, UnitGraph, is_system_target};

const STARTS: [&str; 5] = ["Requires", "Wants", "BindsTo", "Upholds", "Triggers"];
const STARTED_BY: [&str; 5] = [
    "RequiredBy",
    "WantedBy",
    "BoundBy",
    "UpheldBy",
    "TriggeredBy",
];

/// Reports each unit that only the group starts and that is not among its implicit `members`.
pub fn check_group(loaded: &LoadedUnits, group: &Group, members: &Members, report: &mut Report) {
    let mut own: Vec<String> = group
        .units
        .iter()
        .map(|unit| loaded.id(unit))
        .chain(members.keys().cloned())
        .collect();

    let mut next = 0;
    while let Some(unit) = own.get(next).cloned() {
        next += 1;
        for other in loaded.related(&unit, &STARTS) {
            if own.contains(&other)
                || group.standby_units.contains(&other)
                || is_system_target(loaded, &other)
                || !loaded.get(&other).is_loaded()
            {
                continue;
            }

            let mut users = loaded.get(&other).list(&STARTED_BY);
            users.retain(|user| !own.contains(user) && !user.starts_with("cluster-"));
            let fix = format!("add unit {other:?} before it");
            if users.is_empty() {
                if !other.ends_with(".target") {
                    report.bad(
                        "unit",
                        format!(
                            "{other} is started by {unit} but does not stop with the group: {fix}"
                        ),
                    );
                }
                own.push(other);
            } else if users == ["multi-user.target"] && other.ends_with(".service") {
                // Packages enable their services on every node.
                let text = format!("{unit} depends on {other}, which is enabled on every node");
                report.warn("unit", format!("{text}: if only the group needs it, {fix}"));
            }
        }
    }
}
