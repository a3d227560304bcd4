//! Renders the units of a group. docs/internals/design.md explains the less obvious directives.
//!
//! The gate and `vip-claim` start while clients wait. Setting up a mount namespace takes longer than either program
//! needs, so they are confined by capabilities instead.

use crate::fragments::{
    BINDIR, Files, SANDBOX, assert_gate_open, header, skip_in_maintenance, skip_unless_gate_open,
};
use crate::membership::{MemberKind, Members};
use crate::mounts::{self, MountSource};
use crate::names::UnitNames;
use crate::probes::{check_unit, probe_unit, uplink_unit};
use crate::storage::{
    assert_disk_reserved, assert_storage_ready, disk_free_unit, disk_unit, volume_unit,
};
use crate::text::{value, word};
use hotspare_config::Group;
use std::path::Path;

/// The maximum number of `vip-claim` processes per group. Each adds about 10 ms to a failover.
const ADDRESS_UNITS_MAX: usize = 8;

/// The configuration file from which a group's units are generated.
#[derive(Clone, Copy)]
pub struct ConfigSource<'a> {
    pub file: &'a Path,
    /// The file is the last valid configuration, standing in for an invalid one.
    pub fallback: bool,
}

/// Renders all units and drop-ins of `group`.
pub fn render_group(group: &Group, members: &Members, origin: ConfigSource) -> Files {
    let (names, mut files) = (UnitNames(group), Files::new());
    let mut addresses: Vec<String> = (0..group.addresses.len().min(ADDRESS_UNITS_MAX))
        .map(|n| names.address(n))
        .collect();
    if !addresses.is_empty() {
        addresses.insert(0, names.served());
        files.insert(names.served(), served(&names));
    }
    files.extend(addresses_first_drop_ins(group, members, &addresses));
    files.extend(crate::routing::attach_units(&names, &addresses));
    addresses.extend(group.attachments().map(|(unit, ..)| unit));
    files.insert(names.primary(), primary(&names, &addresses));
    files.insert(names.standby(), standby(&names));
    files.insert(names.role(), role(&names));
    files.insert(names.up(), up(&names, &addresses, members));
    files.insert(names.seal(), seal(&names));
    files.insert(names.slice(), slice(&names));
    files.insert(names.enter(), enter(&names));
    files.insert(names.yield_target(), yield_target(&names));
    for (what, condition, target) in [
        ("take", "PathExists", names.primary()),
        ("yield", "PathChanged", names.yield_target()),
    ] {
        files.insert(names.path(what), path(&names, what, condition, &target));
    }
    let storage = group.data_units();
    for (n, unit) in group.units.iter().enumerate() {
        let before = n
            .checked_sub(1)
            .map_or(storage.as_slice(), |n| &group.units[n..=n]);
        files.insert(
            format!("{unit}.d/50-hotspare.conf"),
            member_drop_in(&names, unit, before),
        );
    }
    for (unit, kind) in members {
        let text = match kind {
            MemberKind::Essential => member_drop_in(&names, unit, &storage),
            MemberKind::Auxiliary | MemberKind::EnabledDependent => {
                implicit_member_drop_in(&names, unit)
            }
        };
        files.insert(format!("{unit}.d/50-hotspare.conf"), text);
    }
    for volume in &group.volumes {
        files.insert(volume.unit(), volume_unit(&names, volume));
        files.extend(crate::stack::render(&names, volume));
    }
    for (n, disk) in group.shared.iter().enumerate() {
        files.insert(group.disk_unit(n), disk_unit(&names, n, disk));
        files.insert(group.disk_free_unit(n), disk_free_unit(&names, disk));
        if let Some(mount) = &disk.mount {
            let device = disk.device.to_string_lossy();
            let (unit, ready) = (&group.disk_unit(n), &assert_disk_reserved(group, n));
            files.extend(mounts::render(
                &names,
                &MountSource {
                    path: &device,
                    unit,
                    ready,
                    replicated: false,
                },
                mount,
            ));
        }
    }
    files.extend(mounts::render_after_mounts(&names));
    for unit in &group.standby_units {
        files.insert(
            format!("{unit}.d/50-hotspare.conf"),
            standby_drop_in(&names, &addresses),
        );
    }
    for n in 0..group.addresses.len() {
        let claimer = n % ADDRESS_UNITS_MAX;
        let text = if n == claimer {
            address_unit(&names, n)
        } else {
            format!("link:{}", names.address(claimer))
        };
        files.insert(names.address(n), text);
    }
    for (n, probe) in group.probes.iter().enumerate() {
        files.insert(
            group.probe_unit(n),
            probe_unit(&names, &group.probe_unit(n), probe, &addresses),
        );
    }
    for (n, uplink) in group.uplinks.iter().enumerate() {
        files.insert(group.uplink_unit(n), uplink_unit(&names, uplink));
    }
    for (n, check) in group.checks.iter().enumerate() {
        files.insert(group.check_unit(n), check_unit(&names, n + 1, check));
    }
    files.extend(crate::timers::render(&names, members));
    files.extend(crate::replica::render(&names));
    let services = services_variable(&names, &files);
    files.insert(names.gate(), gate(&names, origin) + &services);
    files.insert(names.prove(), prove(&names) + &services);
    // The lease client pulls these in, so nothing else has to be enabled. Upholds= retries a path unit that fails
    // because root has run out of inotify instances (128 by default).
    let uplinks = (0..group.uplinks.len()).map(|n| group.uplink_unit(n));
    let checks = (0..group.checks.len()).map(|n| group.check_unit(n));
    let paths = [names.path("take"), names.path("yield")]
        .into_iter()
        .chain(uplinks)
        .chain(checks)
        .collect::<Vec<_>>()
        .join(" ");
    let header = header("The units that the lease client needs for this group");
    let free: String = (0..group.shared.len())
        .map(|n| format!(" {}", group.disk_free_unit(n)))
        .collect();
    let replicas: String = group
        .volumes
        .iter()
        .map(|volume| format!(" hotspare-replicate@{}.service", volume.name))
        .collect();
    files.insert(
        format!("hotspare-leased.service.d/50-{}.conf", group.name),
        format!(
            "{header}[Unit]\nUpholds={paths}\nWants={}{free}{replicas}\n",
            names.enter()
        ),
    );
    files.insert(
        format!("multi-user.target.wants/{}", names.enter()),
        format!("link:../{}", names.enter()),
    );
    // Drop-ins get no SourcePath=, because their units come from elsewhere.
    let source = format!(
        "[Unit]\nSourcePath={}\n",
        value(&origin.file.to_string_lossy())
    );
    for (_, text) in files.iter_mut().filter(|(name, _)| !name.contains('/')) {
        *text = text.replacen("[Unit]\n", &source, 1);
    }
    files
}

/// Renders drop-ins that keep the services of `group` stopped on a machine that matches no configured node.
pub fn render_blocked(group: &Group, members: &Members) -> Files {
    let header =
        header("This machine matches no node in the configuration, so this unit must not start");
    let text = format!(
        "{header}[Unit]\n{}",
        skip_unless_gate_open(&UnitNames(group))
    );
    let units = group
        .units
        .iter()
        .chain(members.keys())
        .chain(group.replica.iter().map(|replica| &replica.unit));
    units
        .map(|unit| (format!("{unit}.d/50-hotspare.conf"), text.clone()))
        .collect()
}

/// Lists the storage units, services, addresses and probes in start order.
fn start_order(group: &Group, addresses: &[String]) -> String {
    let probes = (0..group.probes.len()).map(|n| group.probe_unit(n));
    let units = group.units.iter().chain(addresses).cloned();
    group
        .data_units()
        .into_iter()
        .chain(units)
        .chain(probes)
        .collect::<Vec<_>>()
        .join(" ")
}

fn primary(names: &UnitNames, addresses: &[String]) -> String {
    let gate = names.gate();
    let all = [start_order(names.0, addresses), names.up()].join(" ");
    format!(
        "{}[Unit]\nDescription=Primary role of group {}\nDocumentation=man:hotspare(7)\n\
         BindsTo={gate}\nWants={all}\nAfter={gate} {all}\n\
         Conflicts={} rescue.target emergency.target\nOnFailure={}\n{}IgnoreOnIsolate=yes\nX-OnlyManualStart=yes\n",
        header("Starting this target requests the primary role"),
        names.name(),
        names.standby(),
        names.standby(),
        role_dependencies(names),
    )
}

/// Only the default group supports `systemctl isolate`, which needs `Requires=multi-user.target`. Other groups avoid that
/// dependency, because it makes systemd examine every unit of the machine on each role change.
fn allows_isolate(names: &UnitNames) -> bool {
    names.name() == "default"
}

fn role_dependencies(names: &UnitNames) -> String {
    format!(
        "Requires={}\n{}",
        names.role(),
        if allows_isolate(names) {
            "AllowIsolate=yes\n"
        } else {
            ""
        }
    )
}

/// Renders the target through which both roles depend on multi-user.target. A direct dependency would order them after
/// every job of the boot.
fn role(names: &UnitNames) -> String {
    format!(
        "{}[Unit]\nDescription=Either role of group {}\nDocumentation=man:hotspare(7)\nDefaultDependencies=no\n\
         {}=multi-user.target\nStopWhenUnneeded=yes\nIgnoreOnIsolate=yes\nX-OnlyManualStart=yes\n",
        header("The roles stop with multi-user.target, but do not wait for it"),
        names.name(),
        if allows_isolate(names) {
            "Requires"
        } else {
            "PartOf"
        },
    )
}

fn standby(names: &UnitNames) -> String {
    let free = (0..names.0.shared.len()).map(|n| names.0.disk_free_unit(n));
    let free = free.chain(
        names
            .0
            .volumes
            .iter()
            .filter_map(|volume| volume.cleanup_unit()),
    );
    let wants = match names
        .0
        .standby_units
        .iter()
        .cloned()
        .chain(free)
        .collect::<Vec<_>>()
        .join(" ")
    {
        units if units.is_empty() => String::new(),
        units => format!("Wants={units}\n"),
    };
    format!(
        "{}[Unit]\nDescription=Standby role of group {}\nDocumentation=man:hotspare(7)\n\
         Conflicts={} {}\n{wants}{}IgnoreOnIsolate=yes\nX-OnlyManualStart=yes\n",
        header("Starting this target releases the primary role"),
        names.name(),
        names.primary(),
        names.gate(),
        role_dependencies(names),
    )
}

fn address_arguments(group: &Group) -> String {
    group
        .addresses
        .iter()
        .map(|a| format!(" --address {}", word(&format!("{}@{}", a.net, a.interface))))
        .collect()
}

fn gate(names: &UnitNames, origin: ConfigSource) -> String {
    let addresses = address_arguments(names.0) + &crate::replica::gate_argument(names.0);
    let program = format!("{BINDIR}/hotspare-gate {}", names.name());
    // The gate saves a copy of the configuration that its units were generated from.
    let fallback = if origin.fallback {
        format!(" --config {}", word(&origin.file.to_string_lossy()))
    } else {
        String::new()
    };
    format!(
        "{}[Unit]\nDescription=Lease gate of group {}\nDocumentation=man:hotspare-gate(8)\n\
         After=hotspare-leased.service {slice} {prove}\nWants={slice}\nPartOf={}\nOnFailure={prove} {}\n\
         RefuseManualStop=yes\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\
         \n\
         [Service]\nX-RestartIfChanged=false\nX-StopIfChanged=false\nType=notify\nNotifyAccess=exec\nRestart=no\nSlice=hotspare.slice\n\
         ExecStart={program}{fallback}{addresses}\nExecStopPost={program}{addresses} --act prove\n\
         TimeoutStartSec=180\nTimeoutStopSec=30\nWatchdogSec={watchdog}\nWatchdogSignal=SIGTERM\nTimeoutAbortSec=1\nKillSignal=SIGINT\nLimitCORE=0\n\
         LimitMEMLOCK=infinity\nOOMScoreAdjust=-1000\nRuntimeDirectory=hotspare-gate\nRuntimeDirectoryPreserve=yes\n\
         RuntimeDirectoryMode=0755\nUMask=0022\nCapabilityBoundingSet=CAP_NET_ADMIN CAP_SYS_BOOT CAP_KILL CAP_IPC_LOCK CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH\n\
         NoNewPrivileges=yes\n{SANDBOX}",
        header(
            "Enforces the lease: the primary role cannot start without the gate and stops with it"
        ),
        names.name(),
        names.primary(),
        names.standby(),
        slice = names.slice(),
        prove = names.prove(),
        watchdog = hotspare_config::GATE_WATCHDOG.as_secs(),
    )
}

/// Repeats the gate's `ExecStopPost=` from a separate cgroup. After a `cgroup.kill` (`systemctl kill -s KILL`), some
/// kernels also kill the next process that systemd starts in that cgroup.
fn prove(names: &UnitNames) -> String {
    let addresses = address_arguments(names.0) + &crate::replica::gate_argument(names.0);
    format!(
        "{}[Unit]\nDescription=Verify that group {} has stopped\nDocumentation=man:hotspare-gate(8)\n\
         StartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n[Service]\nType=oneshot\nNotifyAccess=main\nRestart=on-failure\nRestartMode=direct\nRestartSec=20ms\n\
         RestartSteps=6\nRestartMaxDelaySec=2\nSlice=hotspare.slice\nExecStart={BINDIR}/hotspare-gate {}{addresses} --act prove\nOOMScoreAdjust=-1000\n\
         RuntimeDirectory=hotspare-gate\nRuntimeDirectoryPreserve=yes\nRuntimeDirectoryMode=0755\n",
        header("Kills the group's remaining processes and records that it has stopped"),
        names.name(),
        names.name(),
    )
}

/// Renders the service that reports the group as up. It also pulls in the enabled dependents, without waiting for them.
fn up(names: &UnitNames, addresses: &[String], members: &Members) -> String {
    let dependents = members
        .iter()
        .filter(|(_, kind)| **kind == MemberKind::EnabledDependent);
    let wants: String = dependents
        .map(|(unit, _)| format!("Wants={unit}\n"))
        .collect();
    let gate = names.gate();
    format!(
        "{}[Unit]\nDescription=Report that group {} is up\n{assert}{wants}After={gate} {}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\n\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
         Slice=hotspare.slice\nExecStart=-{BINDIR}/hotspare-gate {} --act up\n",
        header("Notifies the lease client once all units and addresses are up"),
        names.name(),
        start_order(names.0, addresses),
        names.primary(),
        names.name(),
        assert = assert_gate_open(names),
    )
}

/// Renders the drop-in with which the gate names the resources of these units to the lease client. `group` must not
/// have a node's interface overrides applied.
pub fn render_resources(group: &Group) -> (String, String) {
    let ids: Vec<String> = group
        .resources()
        .iter()
        .map(|resource| format!("{:x}", resource.0))
        .collect();
    let header =
        header("The addresses, units and disks that the lease must cover before the gate opens");
    let text = format!(
        "{header}[Service]\nEnvironment=HOTSPARE_RESOURCES={}\n",
        ids.join(",")
    );
    (
        format!("{}.d/50-resources.conf", UnitNames(group).gate()),
        text,
    )
}

fn slice(names: &UnitNames) -> String {
    format!(
        "{}[Unit]\nDescription=Services of group {}\nDocumentation=man:hotspare(7)\nWants={seal}\nAfter={seal}\nStopWhenUnneeded=yes\n",
        header("Every process in this slice is killed when the lease expires"),
        names.name(),
        seal = names.seal(),
    )
}

/// Renders the service that seals the slice when something other than the gate starts it, such as Docker at boot.
/// A takeover skips it to save time; the gate then seals the slice itself until it has the lease.
fn seal(names: &UnitNames) -> String {
    format!(
        "{}[Unit]\nDescription=Keep the slice of group {name} empty\nDocumentation=man:hotspare-gate(8)\nDefaultDependencies=no\n\
         ConditionPathExists=!/run/hotspare-gate/{name}.open\nConditionPathExists=!/run/hotspare/orders/{name}.take/given\n\
         StartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nSlice=hotspare.slice\nExecStart={BINDIR}/hotspare-gate {name} --act seal\n",
        header("While the gate is closed, no container or scope can start in the group's slice"),
        name = names.name(),
    )
}

/// Tells the gate which of `files` are services in the slice, so that they can still run `ExecStop=` once it is sealed.
fn services_variable(names: &UnitNames, files: &Files) -> String {
    let in_slice = format!("\nSlice={}\n", names.slice());
    let files = files.iter().filter(|(_, text)| text.contains(&in_slice));
    let services: Vec<&str> = files
        .map(|(file, _)| {
            file.split_once(".d/")
                .map_or(file.as_str(), |(unit, _)| unit)
        })
        .collect();
    format!(
        "Environment={}\n",
        word(&format!("HOTSPARE_SERVICES={}", services.join(" ")))
    )
}

/// Renders a target that stops the gate, enters standby and becomes inactive again, so that it can be triggered repeatedly.
/// Starting a group's unit during a stop makes systemd drop the gate's stop job. Starting cluster-standby.target would not
/// queue it again, because that target is already active by then.
fn yield_target(names: &UnitNames) -> String {
    format!(
        "{}[Unit]\nDescription=Release the primary role of group {}\nDocumentation=man:hotspare(7)\n\
         Conflicts={} {}\nWants={}\nStopWhenUnneeded=yes\nIgnoreOnIsolate=yes\nX-OnlyManualStart=yes\n",
        header("Stops the primary role, even if the standby target is already active"),
        names.name(),
        names.primary(),
        names.gate(),
        names.standby(),
    )
}

fn path(names: &UnitNames, what: &str, condition: &str, target: &str) -> String {
    format!(
        "{}[Unit]\nDescription=Watch for requests to start {target}\nDocumentation=man:hotspare-leased(8)\n\
         StartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n[Path]\n{condition}=/run/hotspare/orders/{}.{what}/given\nUnit={target}\nTriggerLimitIntervalSec=0\n",
        header("Lets the unprivileged lease client request a role change by writing a file"),
        names.name()
    )
}

/// Renders the service that enters standby at boot.
fn enter(names: &UnitNames) -> String {
    format!(
        "{}[Unit]\nDescription=Enter the standby role of group {name}\nAfter=hotspare-leased.service\n\
         ConditionPathExists=!/run/hotspare-gate/{name}.open\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=notify\nRemainAfterExit=yes\nRestart=on-failure\nRestartSec=3\nSlice=hotspare.slice\n\
         ExecStart={BINDIR}/hotspare-gate {name} --act enter\n",
        header("Enters standby at boot, unless the primary role is active or starting"),
        name = names.name(),
    )
}

fn storage_dependencies(names: &UnitNames) -> String {
    [
        skip_in_maintenance(names),
        assert_storage_ready(names.0),
        mounts::member_dependencies(names),
    ]
    .concat()
}

/// Renders the drop-in for a listed unit, which runs only while the gate is open.
///
/// The primary target only *wants* the unit, because with `Requires=` restarting it would restart the whole group.
/// `OnFailure=` reports failures. A manual stop causes no failover; `PropagatesStopTo=` would also act on every crash.
fn member_drop_in(names: &UnitNames, unit: &str, after: &[String]) -> String {
    let gate = names.gate();
    // With `Requires=`, an enabled unit would fail at every boot of a standby instead of being skipped.
    let needs = storage_dependencies(names);
    let after: String = after.iter().map(|unit| format!(" {unit}")).collect();
    let mut text = format!(
        "{}[Unit]\n{assert}{needs}After={gate}{after}\nStopPropagatedFrom={gate}\nPartOf={}\nOnFailure={}\nIgnoreOnIsolate=yes\n",
        header("This unit runs only on the primary"),
        names.primary(),
        names.give_up(unit),
        assert = skip_unless_gate_open(names),
    );
    if unit.ends_with(".service") {
        // With RestartMode=direct, OnFailure= is not triggered as long as Restart= recovers the service.
        text.push_str(&format!(
            "\n[Service]\nSlice={}\nRestartMode=direct\n",
            names.slice()
        ));
    }
    text + late_trigger(unit)
}

/// Renders the drop-in for an implicit member. Its failure is left to the unit that pulled it in.
fn implicit_member_drop_in(names: &UnitNames, unit: &str) -> String {
    let gate = names.gate();
    let storage: String = names
        .0
        .data_units()
        .iter()
        .map(|unit| format!(" {unit}"))
        .collect();
    let mut text = format!(
        "{}[Unit]\n{}{}After={gate}{storage}\nStopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\n",
        header("This unit is tied to a unit of the group, so it runs only on the primary"),
        skip_unless_gate_open(names),
        storage_dependencies(names),
        names.primary(),
    );
    if unit.ends_with(".service") {
        text.push_str(&format!("\n[Service]\nSlice={}\n", names.slice()));
    } else if unit.ends_with(".target") {
        // By default a target is ordered after the units in its PartOf=, which would form a cycle here.
        text.push_str(&format!("Before={}\n", names.primary()));
    }
    text + late_trigger(unit)
}

/// Takes a socket or path unit out of early boot. By default it precedes basic.target, which the gate follows, and
/// systemd would break that cycle at shutdown by dropping an arbitrary stop job.
fn late_trigger(unit: &str) -> &'static str {
    match unit.ends_with(".socket") || unit.ends_with(".path") {
        true => {
            "DefaultDependencies=no\nAfter=sysinit.target\nConflicts=shutdown.target\nBefore=shutdown.target\n"
        }
        false => "",
    }
}

fn standby_drop_in(names: &UnitNames, addresses: &[String]) -> String {
    let others: Vec<&str> = names
        .0
        .units
        .iter()
        .chain(addresses)
        .map(String::as_str)
        .collect();
    format!(
        "{}[Unit]\nPartOf={}\nAfter={} {} {}\nIgnoreOnIsolate=yes\n",
        header("This unit runs only on a standby, after the primary role has stopped"),
        names.standby(),
        names.gate(),
        names.prove(),
        others.join(" "),
    )
}

/// Renders a socket whose file signals that the services are up. systemd creates it without spawning a process, which saves 25 ms.
fn served(names: &UnitNames) -> String {
    let (gate, group) = (names.gate(), names.0);
    let services = group.units.iter().filter(|_| !group.addresses_first);
    let all = group
        .data_units()
        .into_iter()
        .chain(services.cloned())
        .collect::<Vec<_>>()
        .join(" ");
    format!(
        "{}[Unit]\nDescription=Readiness marker of group {name}\nDocumentation=man:vip-claim(8)\n{assert}After={gate} {all}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\nDefaultDependencies=no\nConflicts=shutdown.target\n\
         Before=shutdown.target\n\n[Socket]\nListenStream={}\nAccept=yes\nSocketMode=0000\nRemoveOnStop=yes\n",
        header("The socket file signals vip-claim to add the addresses; it accepts no connections"),
        names.primary(),
        marker_path(names),
        name = names.name(),
        assert = skip_in_maintenance(names) + &assert_gate_open(names),
    )
}

/// Orders the units after the `addresses` if the group asks for that. The marker then waits only for the storage.
fn addresses_first_drop_ins(group: &Group, members: &Members, addresses: &[String]) -> Files {
    let header = header("The service addresses exist before this unit starts");
    let text = format!("{header}[Unit]\nAfter={}\n", addresses.join(" "));
    let units = group
        .units
        .iter()
        .chain(members.keys())
        .filter(|_| group.addresses_first && !addresses.is_empty());
    units
        .map(|unit| (format!("{unit}.d/50-hotspare-addresses.conf"), text.clone()))
        .collect()
}

fn marker_path(names: &UnitNames) -> String {
    format!("/run/hotspare-served/{}", names.name())
}

/// Renders a `vip-claim` service. It starts in parallel with the services and becomes ready after them; `Nice=1` makes systemd
/// start those first. `Wants=` creates the marker if the unit is restarted after an upgrade from a version without one.
fn address_unit(names: &UnitNames, first: usize) -> String {
    let gate = names.gate();
    let mut mine = names
        .0
        .addresses
        .iter()
        .enumerate()
        .skip(first)
        .step_by(ADDRESS_UNITS_MAX);
    let routes: String = mine
        .clone()
        .map(|(_, address)| crate::routing::route_arguments(address))
        .collect();
    let place = mine
        .next()
        .map(|(_, address)| format!("{} --interface {}", address.net, word(&address.interface)));
    let place = place.expect("one for each unit");
    let others = mine.map(|(n, address)| {
        word(&format!(
            "{}={}@{}",
            names.address(n),
            address.net,
            address.interface
        ))
    });
    let others: Vec<String> = others.map(|other| format!(" --also {other}")).collect();
    let more = if others.is_empty() {
        String::new()
    } else {
        format!(" and {} more", others.len())
    };
    format!(
        "{}[Unit]\nDescription=Address {place}{more} of group {}\nDocumentation=man:vip-claim(8)\n{assert}Wants={}\nAfter={gate}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\nStartLimitIntervalSec=0\n\n\
         [Service]\nNice=1\nType=notify\nSlice={}\nExecStart={BINDIR}/vip-claim {place} --group {} --when {}{}{routes}\nTimeoutStartSec=infinity\nRestart=always\nRestartMode=direct\nRestartSec=20ms\n\
         FileDescriptorStoreMax={}\n\
         RestartSteps=6\nRestartMaxDelaySec=2\nWatchdogSec=10\nTimeoutStopSec=5\nOOMScoreAdjust=-1000\n\
         CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW\nNoNewPrivileges=yes\n{SANDBOX}",
        header(match names.0.addresses_first {
            true => "The service address is added before the services start",
            false => "The service address is added last and removed first",
        }),
        names.name(),
        names.served(),
        names.primary(),
        names.slice(),
        names.name(),
        marker_path(names),
        others.concat(),
        others.len() + 2,
        assert = skip_in_maintenance(names) + &assert_gate_open(names),
    )
}
