//! The state of systemd units on this host.

use hotspare_bus::{Unit, unit};

/// Returns a string property, which is empty if it cannot be read.
pub fn property(unit: &str, name: &str) -> String {
    Unit::read(unit).unwrap_or_default().value(name)
}

/// A unit whose state is unknown counts as running.
pub fn is_running(unit: &str) -> bool {
    !Unit::read(unit).is_ok_and(|unit| unit.is_stopped())
}

/// Also counts a unit whose start is queued behind others, which would begin as soon as those are stopped.
pub fn needs_stop(unit: &str) -> bool {
    !Unit::read(unit).is_ok_and(|unit| unit.is_stopped() && !unit.has_job())
}

/// Lists the services that run, are enabled or have an active trigger.
pub fn loaded_services() -> Option<Vec<String>> {
    let services = unit::list("*.service").ok()?.into_iter();
    let loaded = services.filter(|unit| unit.load_state == "loaded");
    Some(loaded.map(|unit| unit.name).collect())
}

/// Counts the automatic restarts of `units` since they were started.
pub fn restarts(units: &[String]) -> u64 {
    let units = Unit::read_all(units).unwrap_or_default();
    units
        .iter()
        .map(|unit| u64::from(unit.value::<u32>("NRestarts")))
        .sum()
}

/// Lists the running units that must stop for `units` to stay stopped: those themselves, the sockets and timers that
/// trigger them, the services that they activate, and the units that systemd stops with them.
pub fn running_with_dependents(units: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for unit in units {
        let mut activated = Vec::new();
        if unit.ends_with(".socket") || unit.ends_with(".path") {
            activated = Unit::read(unit).unwrap_or_default().list(&["Triggers"]);
        }
        // The service comes first, so that a stop in reverse order cannot activate it again.
        for name in activated.into_iter().chain([unit.clone()]) {
            if !all.contains(&name) {
                all.push(name);
            }
        }
    }

    let mut next = 0;
    while let Some(unit) = all.get(next) {
        let related = Unit::read(unit).unwrap_or_default().list(&[
            "ConsistsOf",
            "RequiredBy",
            "BoundBy",
            "TriggeredBy",
        ]);
        // A role is not a dependent, and must not be stopped or started this way.
        for unit in related.iter().filter(|unit| !unit.starts_with("cluster-")) {
            if !all.iter().any(|known| known == unit) && needs_stop(unit) {
                all.push(unit.into());
            }
        }
        next += 1;
    }
    all.retain(|unit| needs_stop(unit));
    all
}
