//! The state of systemd units on this host.

use super::process;

pub fn property(unit: &str, name: &str) -> String {
    process::output("systemctl", &["show", "--value", "-p", name, "--", unit])
        .unwrap_or_default()
        .trim()
        .to_owned()
}

pub fn is_running(unit: &str) -> bool {
    !matches!(
        property(unit, "ActiveState").as_str(),
        "inactive" | "failed"
    )
}

/// Lists the services that run, are enabled or have an active trigger.
pub fn loaded_services() -> Option<Vec<String>> {
    let list = process::output(
        "systemctl",
        &[
            "list-units",
            "--type=service",
            "--state=loaded",
            "--plain",
            "--legend=no",
        ],
    )?;
    Some(
        list.lines()
            .filter_map(|line| line.split_whitespace().next())
            .map(str::to_owned)
            .collect(),
    )
}

/// Counts the automatic restarts of `units` since they were started.
pub fn restarts(units: &[String]) -> u64 {
    units
        .iter()
        .filter_map(|unit| property(unit, "NRestarts").parse::<u64>().ok())
        .sum()
}

/// Lists the running units that must stop for `units` to stay stopped: those themselves, the sockets and timers that
/// trigger them, and the units that systemd stops with them.
pub fn running_with_dependents(units: &[String]) -> Vec<String> {
    let mut all = units.to_vec();
    let mut next = 0;
    while let Some(unit) = all.get(next) {
        let related = property(unit, "TriggeredBy,RequiredBy,BoundBy,ConsistsOf");
        // A role is not a dependent, and must not be stopped or started this way.
        for unit in related
            .split_whitespace()
            .filter(|unit| !unit.starts_with("cluster-"))
        {
            if !all.iter().any(|known| known == unit) && is_running(unit) {
                all.push(unit.into());
            }
        }
        next += 1;
    }
    all.retain(|unit| is_running(unit));
    all
}
