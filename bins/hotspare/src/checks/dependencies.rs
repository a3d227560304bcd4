//! What a role's unit starts besides itself, and would run on when the role has gone.

use super::properties::LoadedUnits;
use super::{Report, containers};
use hotspare_config::Group;

/// What a unit brings along, and who else does.
const BRINGS: [&str; 5] = ["Requires", "Wants", "BindsTo", "Upholds", "Triggers"];
const BROUGHT_BY: [&str; 5] = ["RequiredBy", "WantedBy", "BoundBy", "UpheldBy", "TriggeredBy"];

/// A unit that only the role's own units bring along belongs to the role; one that others need as well is the machine's.
pub fn check_group(shown: &LoadedUnits, group: &Group, report: &mut Report) {
    let held = hotspare_generator::along::brought(group);
    held.iter().for_each(|unit| containers::check_unit(unit, &shown.of(unit), group, report));
    let mut own = group.units.clone();
    let mut next = 0;
    while let Some(unit) = own.get(next).cloned() {
        next += 1;
        for other in shown.of(&unit).words(&BRINGS) {
            let kind = other.rsplit_once('.').map_or("", |(_, kind)| kind);
            let fits = ["service", "socket", "timer", "path", "target"].contains(&kind);
            if !fits || own.contains(&other) || group.standby_units.contains(&other) {
                continue;
            }
            // network-online.target and its like are the machine's, also where nothing else wants them.
            if shown.of(&other).get("Documentation").contains("systemd.special") {
                continue;
            }
            let ours = |by: &String| own.contains(by) || by.starts_with("cluster-");
            let by = shown.of(&other).words(&BROUGHT_BY);
            if !by.iter().all(ours) {
                // Packages enable what they install: on every node, whether the role is there or not.
                let at_boot = |by: &String| ours(by) || by == "multi-user.target";
                if by.iter().all(at_boot)
                    && kind == "service"
                    && !shown.of(&other).get("FragmentPath").contains("/systemd-")
                {
                    report.warn(
                        "unit",
                        format!("{unit} starts {other}, which runs on every node from the boot on: if only the role needs it, add unit \"{other}\" before it"),
                    );
                }
                continue;
            }
            if kind != "target" && !held.contains(&other) {
                report.bad(
                    "unit",
                    format!("{other} is started with {unit}, and runs on when the role has gone: add unit \"{other}\" before it"),
                );
            }
            own.push(other);
        }
    }
}
