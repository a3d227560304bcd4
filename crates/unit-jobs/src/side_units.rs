//! Makes the checks, uplinks and standby units follow an edit. They run outside the gate, so no step restarts them.

use hotspare_bus::jobs::Job;
use hotspare_config::Group;
use hotspare_os::{files, paths, prelude::*};
use std::collections::BTreeMap;
use std::path::Path;

/// Stops the units whose lines have changed or gone since the last run, and starts new standby units on a standby.
/// The lease client upholds the configured checks, so systemd starts those again.
pub fn follow(groups: &[&Group]) -> Result {
    let path = Path::new(paths::GATES).join("side-units");
    let mut lines = BTreeMap::new();
    for group in groups {
        for (n, uplink) in group.uplinks.iter().enumerate() {
            lines.insert(group.uplink_unit(n), format!("{uplink:?}"));
        }
        for (n, check) in group.checks.iter().enumerate() {
            lines.insert(group.check_unit(n), format!("{check:?}"));
        }
        let units = group.standby_units.iter();
        lines.extend(units.map(|unit| (unit.clone(), String::new())));
    }

    let known: BTreeMap<String, String> = files::read_json(&path).unwrap_or_else(|_| lines.clone());
    for (unit, line) in &known {
        if lines.get(unit) != Some(line) && groups.iter().all(|it| !it.units.contains(unit)) {
            Job::Stop.queue(&[unit])?;
        }
    }
    files::write_json(&path, &lines, 0o644)?;

    for group in groups {
        let new = group.standby_units.iter();
        let new = Vec::from_iter(new.filter(|it| !known.contains_key(*it)));
        let standby = group.unit_name("cluster-standby", "target");
        if !new.is_empty() && hotspare_bus::unit::is_active(&standby) {
            Job::StartIfIdle.queue(&new)?;
        }
    }
    Ok(())
}
