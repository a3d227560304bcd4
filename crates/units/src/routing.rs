//! Renders the routes and attach programs of a group's addresses.

use crate::fragments::{BINDIR, Files, assert_gate_open, header, skip_in_maintenance};
use crate::names::UnitNames;
use crate::text::word;
use hotspare_config::{Address, Route};

/// Returns the `--route` arguments of `vip-claim` for one address.
pub fn route_arguments(address: &Address) -> String {
    let argument = |route: &Route| {
        let via = route
            .via
            .map(|via| format!(" via {via}"))
            .unwrap_or_default();
        let metric = route
            .metric
            .map(|metric| format!(" metric {metric}"))
            .unwrap_or_default();
        let text = format!(
            "{}@{}={}{via}{metric}",
            address.net, address.interface, route.destination
        );
        format!(" --route {}", word(&text))
    };
    address.routes.iter().map(argument).collect()
}

/// Renders the services that run the attach programs once the `addresses` units have started. They are not sandboxed,
/// because providers' tools need their credentials, caches and just-in-time compilers.
pub fn attach_units(names: &UnitNames, addresses: &[String]) -> Files {
    let (gate, group, mut files) = (names.gate(), names.name(), Files::new());
    for (unit, address, attach) in names.0.attachments() {
        let command: Vec<String> = attach
            .command
            .iter()
            .map(|argument| word(argument))
            .collect();
        let text = format!(
            "{}[Unit]\nDescription=Attach address {} of group {group}\nDocumentation=man:vip-claim(8)\n{assert}\
             After={gate} {}\nStopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\nStartLimitIntervalSec=0\n\n\
             [Service]\nType=notify\nSlice={}\nUser=root\n\
             ExecStart={BINDIR}/vip-claim {} --interface {} --group {group} --interval {}ms --timeout {}ms --attach {}\n\
             TimeoutStartSec=infinity\nTimeoutStopSec=1\nRestart=always\nRestartMode=direct\nRestartSec=1\n",
            header("Makes the network deliver the address to this node, and keeps verifying that"),
            address.net.ip(),
            addresses.join(" "),
            names.primary(),
            names.slice(),
            address.net,
            word(&address.interface),
            attach.interval.as_millis(),
            attach.timeout.as_millis(),
            command.join(" "),
            assert = skip_in_maintenance(names) + &assert_gate_open(names),
        );
        files.insert(unit, text);
    }
    files
}
