//! Units for service probes and uplink checks.

use crate::builder::{Files, UnitFile, new_unit};
use crate::names::UnitNames;
use crate::text::{value, word};
use hotspare_config::Probe;

/// Adds the group's probes, which start after its `services`, and its checks to `files`.
pub fn render(group: &UnitNames, services: &[String], files: &mut Files) {
    for (n, probe) in group.probes.iter().enumerate() {
        files.insert(group.probe_unit(n), probe_unit(group, probe, services));
    }
    for (n, uplink) in group.uplinks.iter().enumerate() {
        files.insert(group.uplink_unit(n), uplink_unit(group, uplink));
    }
    for (n, check) in group.checks.iter().enumerate() {
        files.insert(group.check_unit(n), check_unit(group, n + 1, check));
    }
}

/// Renders a service probe. It runs as a dynamic user unless one is configured. It is active while it passes, and
/// otherwise keeps trying. The lease client decides what follows.
fn probe_unit(group: &UnitNames, probe: &Probe, services: &[String]) -> UnitFile {
    let (target, arguments) = probe_arguments(group, probe);
    new_unit(
        "Checks that the service responds",
        format!("Probe {target} of group {group}"),
    )
    .manual("hotspare-probe(8)")
    .skip_in_maintenance(group)
    .assert_open(group)
    .behind_gate(group, &[services.join(" ")])
    .no_start_limit()
    .ignore_isolate()
    .service("notify")
    .in_slice(group)
    .run("hotspare-probe")
    .and(arguments)
    .each("User", probe.user.as_deref().map(value))
    .each("DynamicUser", probe.user.is_none().then_some("yes"))
    .timeouts("infinity", 5)
    .restart("always", "100ms")
    .back_off(1)
    .set("WatchdogSec", group.watchdog().as_secs())
    .no_core()
}

/// Returns the target of a probe and its arguments for `hotspare-probe`.
fn probe_arguments(group: &UnitNames, probe: &Probe) -> (String, String) {
    let (kind, target) = probe.kind.words();
    let mut arguments = format!(
        "--group {group} --interval {}ms --timeout {}ms --rise {} --fall {} {kind}",
        probe.interval.as_millis(),
        probe.timeout.as_millis(),
        probe.rise,
        probe.fall
    );
    arguments.extend(target.iter().map(|text| format!(" {}", word(text))));
    (value(&target[0]), arguments)
}

/// Renders an uplink check, which runs on every candidate in both roles. It needs root to report to the lease client.
fn uplink_unit(group: &UnitNames, uplink: &Probe) -> UnitFile {
    let (target, arguments) = probe_arguments(group, uplink);
    new_unit(
        "Checks this node's uplink and reports to the lease client",
        format!("Uplink check {target} of group {group}"),
    )
    .manual("hotspare-probe(8)")
    .after("hotspare-leased.service network.target")
    .no_start_limit()
    .ignore_isolate()
    .service("notify")
    .with(&["NotifyAccess=main", "Restart=always", "RestartSec=1"])
    .in_own_slice()
    .run("hotspare-probe --uplink")
    .and(arguments)
    .stop_timeout(5)
    .no_core()
    .with(&[
        "NoNewPrivileges=yes",
        "CapabilityBoundingSet=CAP_NET_RAW",
        "ProtectSystem=strict",
        "ProtectHome=yes",
        "PrivateTmp=yes",
    ])
    .sandbox()
}

/// Renders a `check`, which runs on every candidate in both roles. It is not sandboxed, because typical commands
/// inspect the processes and sockets of other users.
fn check_unit(group: &UnitNames, number: usize, check: &Probe) -> UnitFile {
    let (target, arguments) = probe_arguments(group, check);
    new_unit(
        "Checks whether this node is eligible and reports to the lease client",
        format!("Eligibility check {target} of group {group}"),
    )
    .manual("hotspare-probe(8)")
    .after("hotspare-leased.service network.target")
    .no_start_limit()
    .ignore_isolate()
    .service("notify")
    .with(&["Restart=always", "RestartSec=100ms"])
    .stop_timeout(5)
    .no_core()
    .run(format!("hotspare-probe --check {number} {arguments}"))
}
