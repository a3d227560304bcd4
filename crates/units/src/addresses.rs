//! Units for a group's addresses, with their routes and attach programs.

use crate::builder::{Files, UnitFile, drop_in, header, new_unit};
use crate::membership::Members;
use crate::names::UnitNames;
use crate::text::word;
use crate::unit_files::UnitFiles;
use hotspare_config::{Address, Route};
use hotspare_os::paths::SERVED;

/// The maximum number of `vip-claim` processes per group. Each adds about 10 ms to a failover.
pub const CLAIMERS_MAX: usize = 8;

/// Adds these units to `files`, and returns their names in start order.
pub fn render(group: &UnitNames, members: &Members, files: &mut Files) -> Vec<String> {
    if group.addresses.is_empty() {
        files.extend(attach_units(
            group,
            &[group.data_units(), group.units.clone()].concat(),
        ));
        return group.attachments().map(|(unit, ..)| unit).collect();
    }

    let mut units = vec![group.served()];
    files.insert(group.served(), served(group));
    for n in 0..group.addresses.len() {
        let file = if n < CLAIMERS_MAX {
            units.push(group.address(n));
            address_unit(group, n)
        } else {
            UnitFile(format!("link:{}", group.address(n % CLAIMERS_MAX)))
        };
        files.insert(group.address(n), file);
    }

    if group.addresses_first {
        for unit in group.units.iter().chain(members.keys()) {
            files.insert(
                format!("{unit}.d/50-hotspare-addresses.conf"),
                drop_in("The service addresses exist before this unit starts")
                    .after(units.join(" ")),
            );
        }
    }

    files.extend(attach_units(group, &units));
    units.extend(group.attachments().map(|(unit, ..)| unit));
    units
}

/// Lets the gate add the addresses as it opens, unless anything must precede them or their units are customised.
pub fn early_claim(group: &UnitNames, unit_files: &UnitFiles) -> Option<(String, UnitFile)> {
    let mut units = (0..group.addresses.len())
        .map(|n| group.address(n))
        .chain([group.served()]);
    let is_plain = group.units.is_empty()
        && group.standby_units.is_empty()
        && group.data_units().is_empty()
        && (1..=CLAIMERS_MAX).contains(&group.addresses.len())
        && group.addresses.iter().all(|it| it.routes.is_empty())
        && !unit_files.overrides("cluster-address")
        && !unit_files.overrides("cluster-served")
        && units.all(|unit| unit_files.references_to(&unit).is_empty());

    let file = header("The gate adds the addresses, so that clients do not wait for vip-claim")
        .section("Service")
        .set("Environment", "HOTSPARE_CLAIM=1")
        .set("CapabilityBoundingSet", "CAP_NET_RAW");
    is_plain.then(|| (format!("{}.d/50-claim.conf", group.gate()), file))
}

/// Formats an address as ADDRESS/PREFIX@INTERFACE.
pub fn with_interface(address: &Address) -> String {
    format!("{}@{}", address.net, address.interface)
}

/// Renders a socket whose file signals that the services are up. systemd creates it without spawning a process, which saves 25 ms.
fn served(group: &UnitNames) -> UnitFile {
    let mut earlier = group.data_units();
    if !group.addresses_first {
        earlier.extend_from_slice(&group.units);
    }

    new_unit(
        "The socket file signals vip-claim to add the addresses; it accepts no connections",
        format!("Readiness marker of group {group}"),
    )
    .manual("vip-claim(8)")
    .skip_in_maintenance(group)
    .assert_open(group)
    .behind_gate(group, &[earlier.join(" ")])
    .ignore_isolate()
    .no_defaults()
    .stop_before("shutdown.target")
    .section("Socket")
    .set("ListenStream", format!("{SERVED}/{group}"))
    .with(&["Accept=yes", "SocketMode=0000", "RemoveOnStop=yes"])
}

/// Renders a `vip-claim` service. It starts in parallel with the services and becomes ready after them; `Nice=1` makes systemd
/// start those first. `Wants=` creates the marker if the unit is restarted after an upgrade from a version without one.
fn address_unit(group: &UnitNames, first: usize) -> UnitFile {
    let mut others = Vec::new();
    let mut routes = Vec::new();
    for (n, address) in group
        .addresses
        .iter()
        .enumerate()
        .skip(first)
        .step_by(CLAIMERS_MAX)
    {
        routes.extend(
            address
                .routes
                .iter()
                .map(|route| route_argument(address, route)),
        );
        if n != first {
            others.push(format!("{}={}", group.address(n), with_interface(address)));
        }
    }

    let address = &group.addresses[first];
    let place = format!("{} --interface {}", address.net, word(&address.interface));
    let more = match others.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let summary = if group.addresses_first {
        "The service address is added before the services start"
    } else {
        "The service address is added last and removed first"
    };

    new_unit(summary, format!("Address {place}{more} of group {group}"))
        .manual("vip-claim(8)")
        .skip_in_maintenance(group)
        .assert_open(group)
        .wants(group.served())
        .behind_gate(group, &[])
        .ignore_isolate()
        .no_start_limit()
        .section("Service")
        .with(&["Nice=1", "Type=notify"])
        .in_slice(group)
        .run(format!(
            "vip-claim {place} --group {group} --when {SERVED}/{group}"
        ))
        .option("--also", &others)
        .option("--route", routes)
        .set("TimeoutStartSec", "infinity")
        .restart("always", "20ms")
        .set("FileDescriptorStoreMax", others.len() + 2)
        .back_off(2)
        .set("WatchdogSec", group.watchdog().as_secs())
        .stop_timeout(5)
        .set("LimitMEMLOCK", "infinity")
        .no_oom_kill()
        .confine("CAP_NET_ADMIN CAP_NET_RAW")
        .sandbox()
}

fn route_argument(address: &Address, route: &Route) -> String {
    let mut text = format!("{}={}", with_interface(address), route.destination);
    text.extend(route.via.map(|via| format!(" via {via}")));
    text.extend(route.metric.map(|metric| format!(" metric {metric}")));
    text
}

/// Renders the services that run the attach programs once the `addresses` units have started. They are not sandboxed,
/// because providers' tools need their credentials, caches and just-in-time compilers.
fn attach_units(group: &UnitNames, addresses: &[String]) -> Files {
    let mut files = Files::new();
    for (unit, address, attach) in group.attachments() {
        let subject = address.map_or("the clients".into(), |it| {
            format!("address {}", it.net.ip())
        });
        let file = new_unit(
            "Makes the network deliver the address to this node, and keeps verifying that",
            format!("Attach {subject} of group {group}"),
        )
        .manual("vip-claim(8)")
        .skip_in_maintenance(group)
        .assert_open(group)
        .behind_gate(group, addresses)
        .ignore_isolate()
        .no_start_limit()
        .service("notify")
        .in_slice(group)
        .set("User", "root")
        .run("vip-claim")
        .and_all(address.map(|it| it.net.to_string()))
        .option("--interface", address.map(|it| &it.interface))
        .and(format!(
            "--group {group} --interval {}ms --timeout {}ms --attach",
            attach.interval.as_millis(),
            attach.timeout.as_millis()
        ))
        .and_all(attach.command.iter().map(|argument| word(argument)))
        .timeouts("infinity", 1)
        .restart("always", "1");
        files.insert(unit, file);
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::{Config, Group};

    fn claims_early(group: &Group, name: &str, text: &str) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
        early_claim(
            &UnitNames(group),
            &UnitFiles::new(&[directory.path().into()]),
        )
        .is_some()
    }

    #[test]
    fn the_gate_claims_only_addresses_that_wait_for_nothing() {
        let text = include_str!("../../../tests/golden/03-socket-and-standby/cluster.kdl");
        let mut group = Config::parse("", text).unwrap().groups.remove(0);
        group.name = "default".into();
        let standby_units = std::mem::take(&mut group.standby_units);
        assert!(!claims_early(&group, "other.service", ""));

        group.units.clear();
        let nixos = "[Unit]\n\n[Service]\nEnvironment=\"PATH=/bin\"\n";
        assert!(claims_early(
            &group,
            "cluster-address-.service.d/overrides.conf",
            nixos
        ));
        for (name, text) in [
            ("other.service", "Before=cluster-address-1.service"),
            ("other.service", "Before=cluster-served.socket"),
            ("cluster-address-1.service", ""),
            ("cluster-address-.service.d/a.conf", "After=other.service"),
            ("cluster-served.socket.d/a.conf", "After=other.service"),
        ] {
            assert!(!claims_early(&group, name, text), "{name}: {text}");
        }

        group.standby_units = standby_units;
        assert!(!claims_early(&group, "other.service", ""));
    }
}
