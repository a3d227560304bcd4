//! `hotspare explain timing`: show the deadlines that follow from the outage budget.

use hotspare_config::Config;
use hotspare_core::timetable::RHO_PERCENT;
use hotspare_daemon::watchdog::{self, Watchdog};
use hotspare_ui::format::ms;
use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

/// Describes the deadlines of every group.
#[must_use]
pub fn explain(config: &Config) -> String {
    let mut text = String::new();
    for group in &config.groups {
        let table = group.timetable;
        let budget = ms(group.outage_budget);
        let times = serde_json::json!({
            "name": group.name,
            "outage_budget_ms": group.outage_budget.as_millis(),
            "lease_ms": table.lease.as_millis(),
            "address_removal_ms": table.begin_stop().as_millis(),
            "kill_ms": table.kill().as_millis(),
            "reboot_ms": table.self_fence().as_millis(),
        });
        hotspare_ui::outcome::push("groups", times);
        let _ = writeln!(
            text,
            "{}: outage budget {budget}, so the lease is {}",
            group.name,
            ms(table.lease)
        );

        let mut line = |at: Duration, what: &str| {
            let _ = writeln!(text, "  {:>9}  {what}", ms(at));
        };
        line(
            Duration::ZERO,
            "a renewal is sent to all voters over all links",
        );
        line(
            table.attempt(0).expect("the first"),
            "the next renewal, at the latest; if no majority replies:",
        );
        for n in 1..=3 {
            line(table.attempt(n).expect("on the grid"), "retry");
        }
        line(
            table.begin_stop(),
            "the addresses are removed; a late renewal still restores them without a restart",
        );
        line(table.kill(), "all processes of the group are killed");
        line(
            table.self_fence(),
            "if any process remains, the node reboots",
        );
        line(
            table.holder_validity(),
            &format!("the group has stopped, even if clock rates differ by {RHO_PERCENT} %"),
        );
        line(
            table.lease,
            "the voters may grant the lease to another node",
        );

        let rest = [
            (
                table.lease - table.period(),
                "minimum time from a power cut to the next lease grant",
            ),
            (
                table.lease,
                "maximum time; starting units and addresses takes additional time",
            ),
            (table.quarantine(), "quarantine of a voter after a reboot"),
            (
                table.address_lifetime(),
                "lifetime of an address that is not renewed",
            ),
            (
                group.boot_grace,
                "at cold start, time that other candidates wait for the preferred one",
            ),
            (
                group.hold_down,
                "backoff of a node after it was asked to hand over",
            ),
        ];
        for (span, what) in rest {
            line(span, what);
        }
        text.push('\n');
    }

    text += &backstops(config, &Watchdog::all(Path::new(watchdog::SYSFS_DIRECTORY)));
    let beat = config.heartbeat;
    let _ = writeln!(
        text,
        "heartbeat (informational, never causes a failover): every {}",
        ms(beat.interval)
    );
    let _ = writeln!(
        text,
        "  {:>9}  until a link is late\n  {:>9}  until a link is dead",
        ms(beat.late),
        ms(beat.dead)
    );
    let _ = writeln!(
        text,
        "  {:>9}  grace period for a peer that has not been seen yet",
        ms(beat.boot_grace)
    );
    text
}

/// Describes the layers that take over when a component that enforces the deadlines fails.
fn backstops(config: &Config, watchdogs: &[Watchdog]) -> String {
    let gates = config.groups.iter().map(hotspare_config::Group::watchdog);
    let gate = gates.max().unwrap_or_default().as_secs();
    let daemon = hotspare_config::DAEMON_WATCHDOG.as_secs();
    let mut text = String::from("if a component that enforces these deadlines fails\n");
    let _ = writeln!(
        text,
        "       {daemon} s  hotspare-leased hangs: systemd restarts it, and the gate enforces the deadlines meanwhile"
    );
    let _ = writeln!(
        text,
        "     at once  the gate is killed: its ExecStopPost= and cluster-prove.service kill the group and verify the stop"
    );
    let _ = writeln!(
        text,
        "{gate:>8} s  the gate hangs: systemd kills it, or hotspare-backstop.service does before the lease expires"
    );

    let (armed, words) = watchdog::summary(watchdogs);
    let _ = writeln!(
        text,
        "    {}  systemd or the kernel hangs: {words}",
        if armed { "hardware" } else { "   never" }
    );
    let timeout = watchdogs
        .iter()
        .find(|dog| dog.armed)
        .map(|dog| dog.timeout);
    let late = |group: &&hotspare_config::Group| {
        timeout.is_some_and(|timeout| timeout > group.timetable.holder_validity())
    };
    for group in config.groups.iter().filter(late) {
        let _ = writeln!(
            text,
            "              this is longer than the stop deadline of {} ({}): it recovers a hung node, but failover does not rely on it",
            group.name,
            ms(group.timetable.holder_validity())
        );
    }
    text.push('\n');
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn lists_the_deadlines_of_the_default_budget() {
        let text = include_str!("../../../../kdl-examples/vip-only.kdl");
        let config = hotspare_config::Config::parse("vip-only.kdl", text).unwrap();
        let output = super::explain(&config);
        for line in [
            "default: outage budget 2000 ms, so the lease is 1454 ms",
            "    242 ms  the next renewal",
            "    999 ms  all processes of the group are killed",
        ] {
            assert!(output.contains(line), "{line:?} is missing in\n{output}");
        }
    }

    #[test]
    fn reports_a_watchdog_that_is_slower_than_the_stop_deadline() {
        let text = include_str!("../../../../kdl-examples/vip-only.kdl");
        let config = hotspare_config::Config::parse("vip-only.kdl", text).unwrap();
        let dog = |armed, seconds| super::Watchdog {
            name: "watchdog0".into(),
            identity: "iTCO_wdt".into(),
            armed,
            timeout: std::time::Duration::from_secs(seconds),
        };
        let output = super::backstops(&config, &[dog(true, 10)]);
        assert!(
            output.contains("watchdog0 (iTCO_wdt) is armed: 10 s")
                && output.contains("longer than the stop deadline of default (1315 ms)"),
            "{output}"
        );
        assert!(!super::backstops(&config, &[dog(true, 1)]).contains("longer than"));
        assert!(super::backstops(&config, &[dog(false, 10)]).contains("is not armed"));
        let unit = include_str!("../../../../units/system/hotspare-leased.service");
        assert!(unit.contains(&format!(
            "WatchdogSec={}\n",
            hotspare_config::DAEMON_WATCHDOG.as_secs()
        )));
        assert!(super::backstops(&config, &[]).contains("no hardware watchdog"));
    }
}
