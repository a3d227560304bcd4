//! Units for service probes and uplink checks.

use crate::fragments::{BINDIR, SANDBOX, assert_gate_open, header, skip_in_maintenance};
use crate::names::UnitNames;
use crate::text::{value, word};
use hotspare_config::{Probe, ProbeKind};

/// Renders a service probe. It runs as a dynamic user unless one is configured. Its failure is a failure of the group.
pub fn probe_unit(names: &UnitNames, unit: &str, probe: &Probe, addresses: &[String]) -> String {
    let (gate, group) = (names.gate(), names.0);
    let after: Vec<&str> = group
        .units
        .iter()
        .chain(addresses)
        .map(String::as_str)
        .collect();
    let (what, command) = probe_arguments(probe);
    let user = probe
        .user
        .as_ref()
        .map_or("DynamicUser=yes".to_owned(), |user| {
            format!("User={}", value(user))
        });
    format!(
        "{}[Unit]\nDescription=Probe {} of group {}\nDocumentation=man:hotspare-probe(8)\n{assert}After={gate} {}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nOnFailure={}\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=notify\nSlice={}\n\
         ExecStart={BINDIR}/hotspare-probe --group {} --interval {}ms --timeout {}ms --rise {} --fall {} {}\n\
         {user}\nTimeoutStartSec=90\nTimeoutStopSec=5\nRestart=on-success\nLimitCORE=0\n",
        header("Checks that the service responds"),
        value(&what),
        names.name(),
        after.join(" "),
        names.primary(),
        names.give_up(unit),
        names.slice(),
        names.name(),
        probe.interval.as_millis(),
        probe.timeout.as_millis(),
        probe.rise,
        probe.fall,
        command,
        assert = skip_in_maintenance(names) + &assert_gate_open(names),
    )
}

/// Returns the target of a probe and its arguments for `hotspare-probe`.
fn probe_arguments(probe: &Probe) -> (String, String) {
    let (how, what) = match &probe.kind {
        ProbeKind::Ping(address) => ("ping", vec![address.to_string()]),
        ProbeKind::Http(url) => ("http", vec![url.clone()]),
        ProbeKind::Tcp(address) => ("tcp", vec![address.to_string()]),
        ProbeKind::Exec(words) => ("exec", words.clone()),
    };
    let command: Vec<String> = [how]
        .into_iter()
        .chain(what.iter().map(String::as_str))
        .map(word)
        .collect();
    (what[0].clone(), command.join(" "))
}

/// Renders an uplink check, which runs on every candidate in both roles. It needs root to report to the lease client.
pub fn uplink_unit(names: &UnitNames, uplink: &Probe) -> String {
    let (what, command) = probe_arguments(uplink);
    format!(
        "{}[Unit]\nDescription=Uplink check {} of group {}\nDocumentation=man:hotspare-probe(8)\n\
         After=hotspare-leased.service network.target\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=notify\nNotifyAccess=main\nRestart=always\nRestartSec=1\nSlice=hotspare.slice\n\
         ExecStart={BINDIR}/hotspare-probe --uplink --group {} --interval {}ms --timeout {}ms --rise {} --fall {} {}\n\
         TimeoutStopSec=5\nLimitCORE=0\nNoNewPrivileges=yes\nCapabilityBoundingSet=CAP_NET_RAW\n\
         ProtectSystem=strict\nProtectHome=yes\nPrivateTmp=yes\n{SANDBOX}",
        header("Checks this node's uplink and reports to the lease client"),
        value(&what),
        names.name(),
        names.name(),
        uplink.interval.as_millis(),
        uplink.timeout.as_millis(),
        uplink.rise,
        uplink.fall,
        command,
    )
}

/// Renders a `check`, which runs on every candidate in both roles. It is not sandboxed, because typical commands
/// inspect the processes and sockets of other users.
pub fn check_unit(names: &UnitNames, number: usize, check: &Probe) -> String {
    let (target, command) = probe_arguments(check);
    format!(
        "{}[Unit]\nDescription=Eligibility check {} of group {group}\nDocumentation=man:hotspare-probe(8)\n\
         After=hotspare-leased.service network.target\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=notify\nRestart=always\nRestartSec=100ms\nTimeoutStopSec=5\nLimitCORE=0\n\
         ExecStart={BINDIR}/hotspare-probe --check {number} --group {group} \
         --interval {}ms --timeout {}ms --rise {} --fall {} {command}\n",
        header("Checks whether this node is eligible and reports to the lease client"),
        value(&target),
        check.interval.as_millis(),
        check.timeout.as_millis(),
        check.rise,
        check.fall,
        group = names.name(),
    )
}
