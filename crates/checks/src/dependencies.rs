//! Finds units that a group starts but that are not its members, and so keep running after a failover.

use super::Report;
use super::properties::LoadedUnits;
use hotspare_config::Group;
use hotspare_os::known_services::dummy_unit;
use hotspare_units::membership::{Members, UnitGraph, is_system_target};

const STARTS: [&str; 5] = ["Requires", "Wants", "BindsTo", "Upholds", "Triggers"];
const STARTED_BY: [&str; 5] = [
    "RequiredBy",
    "WantedBy",
    "BoundBy",
    "UpheldBy",
    "TriggeredBy",
];

/// A unit that one of a group's units starts.
pub struct Dependency {
    pub unit: String,
    pub user: String,
    /// Otherwise it is enabled, and nothing else starts it.
    pub is_private: bool,
}

/// Lists the units that only `own` or a boot starts, apart from the `excluded` ones.
pub fn outside(loaded: &LoadedUnits, mut own: Vec<String>, excluded: &[String]) -> Vec<Dependency> {
    let mut found = Vec::new();
    let mut next = 0;
    while let Some(user) = own.get(next).cloned() {
        next += 1;
        for unit in loaded.related(&user, &STARTS) {
            if own.contains(&unit)
                || excluded.contains(&unit)
                || is_system_target(loaded, &unit)
                || !loaded.get(&unit).is_loaded()
            {
                continue;
            }

            let mut users = loaded.get(&unit).list(&STARTED_BY);
            users.retain(|user| !own.contains(user) && !user.starts_with("cluster-"));
            let is_private = users.is_empty();
            let is_enabled = users == ["multi-user.target"] && unit.ends_with(".service");
            own.extend(is_private.then(|| unit.clone()));
            if (is_private || is_enabled)
                && !unit.ends_with(".target")
                && dummy_unit(&unit).is_none()
            {
                let user = user.clone();
                found.push(Dependency {
                    unit,
                    user,
                    is_private,
                });
            }
        }
    }
    found
}

/// Reports each unit that only the group starts and that is not among its implicit `members`.
pub fn check_group(loaded: &LoadedUnits, group: &Group, members: &Members, report: &mut Report) {
    let listed = group.units.iter().map(|unit| loaded.id(unit));
    let own = listed.chain(members.keys().cloned()).collect();
    for Dependency {
        unit,
        user,
        is_private,
    } in outside(loaded, own, &group.standby_units)
    {
        let fix = format!("add unit {unit:?} before it");
        if is_private {
            let text = format!("{unit} is started by {user} but does not stop with the group");
            report.bad_about("unit", &unit, format!("{text}: {fix}"));
        } else {
            // Packages enable their services on every node.
            let text = format!("{user} depends on {unit}, which is enabled on every node");
            report.warn("unit", format!("{text}: if only the group needs it, {fix}"));
        }
    }
}
