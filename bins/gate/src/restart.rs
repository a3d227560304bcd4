//! Restarts the failed services of a primary that has no successor, and keeps start limits from blocking a group.

use crate::systemd::{self, target_dependencies, unit_name};
use hotspare_daemon::clock;
use hotspare_daemon::say;
use hotspare_ipc::gate_files::open_file;
use hotspare_os::invocation::LastInvocation;
use hotspare_os::prelude::*;
use hotspare_os::systemctl::{split_list, value};
use nix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// Restarts the member `failed` of a running group, unless it has been started or stopped since `failed_at`.
pub fn revive(group: &str, failed: &str, failed_at: u64) -> Result {
    let is_probe = |unit: &str| unit.starts_with("cluster-probe-");
    let is_service = |unit: &str| !unit.ends_with(".mount") && !hotspare_config::is_own_unit(unit);
    let failure = monotonic_time(failed_at)?;
    let mut members = target_dependencies(group, "Wants,ConsistsOf")?;
    let shown = systemd::show(&format!("Id,{}", LastInvocation::PROPERTIES), &[failed])?;
    let is_member = members.iter().any(|unit| unit == value(&shown, "Id"));
    if !is_member || !open_file(group).exists() || !needs_restart(&shown, failure) {
        return Ok(());
    }

    say!("{group}: restarting {failed}");
    let up = unit_name(group, "cluster-up", "service");
    let is_other =
        |unit: &String| unit != failed && (is_service(unit) || is_probe(unit) || *unit == up);
    // This lifts the start limit, also of the members that it needs or that have failed as a consequence.
    members.retain(|unit| unit == failed || is_other(unit));
    systemd::run("reset-failed", &members)?;

    let mut wanted = target_dependencies(group, "Wants")?;
    wanted.retain(is_other);
    // The mode protects the stop jobs of a switchover that has begun meanwhile.
    systemd::run("restart --no-block --job-mode=fail", &[failed])?;
    systemd::run("start --no-block --job-mode=fail", &wanted)
}

/// Clears the start counters of a group that has just come up, so that a change of role never counts towards a
/// member's or standby unit's `StartLimitBurst=`. The limit still applies to the crashes within a lease term.
pub fn forget_starts(group: &str) -> Result {
    let mut members = target_dependencies(group, "Wants,ConsistsOf")?;
    let standby = systemd::show("Wants", &[unit_name(group, "cluster-standby", "target")])?;
    members.extend(split_list(value(&standby, "Wants")));
    let shown = systemd::show("Id,LoadState,ActiveState,SubState", &members)?;
    systemd::run("reset-failed", &healthy_units(&shown))
}

/// Lists the units for which `reset-failed` erases no failure.
fn healthy_units(shown: &str) -> Vec<&str> {
    let is_healthy = |unit: &&str| {
        value(unit, "LoadState") == "loaded"
            && !matches!(value(unit, "ActiveState"), "failed" | "deactivating")
            && !value(unit, "SubState").contains("auto-restart")
    };
    let units = shown.split("\n\n").filter(is_healthy);
    units.map(|unit| value(unit, "Id")).collect()
}

/// Converts a time on the boot clock to the clock of systemd's timestamps.
fn monotonic_time(boot: u64) -> Result<Duration> {
    let now =
        clock_gettime(ClockId::CLOCK_MONOTONIC).context(Exit::OsErr, "cannot read the clock")?;
    Ok(Duration::from(now)
        .saturating_sub(Duration::from_nanos(clock::now().boot.saturating_sub(boot))))
}

/// Returns false if an operator or systemd has started or stopped the unit since its `failure`.
fn needs_restart(shown: &str, failure: Duration) -> bool {
    let last = LastInvocation::read(shown);
    matches!(value(shown, "Job"), "" | "0")
        && Duration::from_micros(last.began.max(last.entered).max(last.left)) <= failure
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_or_crashing_member_keeps_its_start_counter() {
        let shown = [
            ("up", "active", "running"),
            ("slow", "activating", "start"),
            ("job", "inactive", "dead"),
            ("broken", "failed", "failed"),
            ("crashing", "activating", "auto-restart"),
        ]
        .map(|(id, state, detail)| {
            format!("Id={id}\nLoadState=loaded\nActiveState={state}\nSubState={detail}\n")
        });
        assert_eq!(healthy_units(&shown.join("\n")), ["up", "slow", "job"]);
    }

    #[test]
    fn a_unit_is_left_alone_once_it_has_been_started_or_stopped() {
        for (state, event, at, expected) in [
            ("active", "ActiveEnter", 4, true),
            ("activating", "ActiveExit", 4, true),
            ("failed", "InactiveExit", 6, false),
            ("activating", "InactiveExit", 6, false),
            ("inactive", "ActiveExit", 6, false),
        ] {
            let shown = format!("ActiveState={state}\n{event}TimestampMonotonic={at}\n");
            assert_eq!(
                needs_restart(&shown, Duration::from_micros(5)),
                expected,
                "{shown}"
            );
        }
    }
}
