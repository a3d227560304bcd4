//! Renders the units of a group. docs/internals/design.md explains the less obvious directives.
//!
//! The gate and `vip-claim` start while clients wait. Setting up a mount namespace takes longer than either program
//! needs, so they are confined by capabilities instead.

use crate::builder::{BINDIR, Files, UnitFile, drop_in, header, new_unit};
use crate::membership::{MemberKind, Members};
use crate::names::UnitNames;
use crate::text::{value, word};
use crate::unit_files::{UnitFiles, UnitName};
use crate::{addresses, cleanup, hostname, mounts, probes, replica, roles, storage, timers};
use hotspare_config::Group;
use hotspare_os::paths::ORDERS;
use std::path::Path;

/// Renders all units and drop-ins of `group`, which comes from the file `origin`.
pub fn render_group(group: &Group, members: &Members, origin: &Path) -> Files {
    let group = &UnitNames(group);
    let mut files = Files::new();
    let addresses = addresses::render(group, members, &mut files);
    let services = [group.units.clone(), addresses].concat();
    let start_order = start_order(group, &services);
    files.extend(roles::render(group, &start_order));
    files.insert(group.up(), up(group, start_order, members));
    files.insert(group.seal(), seal(group));
    files.insert(group.reset(), reset(group));
    files.insert(group.slice(), slice(group));

    let data_units = group.data_units();
    for (n, unit) in group.units.iter().enumerate() {
        // `After=` does not reach across a unit that is inactive, so each one must name the storage itself.
        let earlier = [&data_units, &group.units[n.saturating_sub(1)..n]].concat();
        files.insert(
            drop_in_path(unit),
            member_drop_in(group, unit, MemberKind::Essential, &earlier),
        );
    }
    for (unit, kind) in members {
        files.insert(
            drop_in_path(unit),
            member_drop_in(group, unit, *kind, &data_units),
        );
    }
    for unit in &group.standby_units {
        files.insert(drop_in_path(unit), standby_drop_in(group, &services));
    }

    storage::render(group, &mut files);
    probes::render(group, &services, &mut files);
    files.extend(timers::render(group, members));
    files.extend(crate::synced_files::render(group, members));
    files.extend(replica::render(group));
    files.insert(
        format!("hotspare-leased.service.d/50-{group}.conf"),
        lease_client_drop_in(group),
    );

    let variable = services_variable(group, &files);
    files.insert(group.gate(), gate(group).set("Environment", &variable));
    files.insert(group.prove(), prove(group).set("Environment", variable));

    // Drop-ins get no SourcePath=, because their units come from elsewhere.
    let source = format!("[Unit]\nSourcePath={}\n", value(&origin.to_string_lossy()));
    for (_, file) in files.iter_mut().filter(|(name, _)| !name.contains('/')) {
        file.0 = file.replacen("[Unit]\n", &source, 1);
    }
    files
}

/// Returns the path of the drop-in that ties `unit` to a role.
#[must_use]
pub fn drop_in_path(unit: &str) -> String {
    format!("{unit}.d/50-hotspare.conf")
}

/// The lease client pulls these units in, so nothing else has to be enabled. `Upholds=` retries a path unit that fails
/// because root has run out of inotify instances (128 by default).
fn lease_client_drop_in(group: &UnitNames) -> UnitFile {
    drop_in("The units that the lease client needs for this group")
        .set("Upholds", group.path("take"))
        .and(group.path("yield"))
        .and_all((0..group.uplinks.len()).map(|n| group.uplink_unit(n)))
        .and_all((0..group.checks.len()).map(|n| group.check_unit(n)))
        .wants(group.enter())
        .and_all((0..group.shared.len()).map(|n| group.disk_free_unit(n)))
        .and_all(
            group
                .volumes
                .iter()
                .map(|volume| format!("hotspare-replicate@{}.service", volume.name)),
        )
}

/// Renders drop-ins that keep the services of `group` stopped on a machine that matches no configured node.
pub fn render_blocked(group: &Group, members: &Members) -> Files {
    let text =
        drop_in("This machine matches no node in the configuration, so this unit must not start")
            .skip_unless_open(&UnitNames(group));
    let units = group
        .units
        .iter()
        .chain(members.keys())
        .chain(group.replica.iter().map(|replica| &replica.unit));
    units
        .map(|unit| (drop_in_path(unit), text.clone()))
        .collect()
}

/// Lists the storage units, services, addresses and probes in start order.
fn start_order(group: &Group, services: &[String]) -> String {
    let probes = (0..group.probes.len()).map(|n| group.probe_unit(n));
    [group.data_units(), services.to_vec(), probes.collect()]
        .concat()
        .join(" ")
}

impl UnitFile {
    /// Continues a command line of the gate with what it must stop besides the slice.
    fn guarded_resources(self, group: &Group) -> Self {
        self.option(
            "--address",
            group.addresses.iter().map(addresses::with_interface),
        )
        .option(
            "--replica",
            group.replica.iter().map(|replica| &replica.unit),
        )
    }
}

fn gate(group: &UnitNames) -> UnitFile {
    let program = format!("{BINDIR}/hotspare-gate {group}");

    new_unit(
        "Enforces the lease: the primary role cannot start without the gate and stops with it",
        format!("Lease gate of group {group}"),
    )
    .manual("hotspare-gate(8)")
    .after("hotspare-leased.service")
    .and(group.slice())
    .and(group.prove())
    .wants(group.slice())
    .set("PartOf", group.primary())
    .set("OnFailure", group.prove())
    .and(group.standby())
    .and(group.reset())
    .set("RefuseManualStop", "yes")
    .no_start_limit()
    .ignore_isolate()
    .section("Service")
    .with(&[
        "X-RestartIfChanged=false",
        "X-StopIfChanged=false",
        "Type=notify",
        "NotifyAccess=exec",
        "Restart=no",
    ])
    .in_own_slice()
    .set("ExecStart", &program)
    .guarded_resources(group)
    .set("ExecStopPost", program)
    .guarded_resources(group)
    .and("--act prove")
    .timeouts(180, 30)
    .set("WatchdogSec", group.watchdog().as_secs())
    .with(&[
        "WatchdogSignal=SIGTERM",
        "TimeoutAbortSec=1",
        "KillSignal=SIGINT",
        "LimitCORE=0",
        "LimitMEMLOCK=infinity",
    ])
    .no_oom_kill()
    .shared_runtime("hotspare-gate")
    .with(&["RuntimeDirectoryMode=0755", "UMask=0022"])
    .confine(
        "CAP_NET_ADMIN CAP_SYS_BOOT CAP_KILL CAP_IPC_LOCK CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH \
         CAP_SYS_PTRACE",
    )
    // It lists the open files of halted processes, but has no reason to trace them.
    .set("SystemCallFilter", "~@debug @module @mount @raw-io @swap")
    .sandbox()
    // A bind mount keeps systemd from thawing a suspended group. The gate cannot be restarted when a running group
    // becomes suspendable, so it always has these rights.
    .set("CapabilityBoundingSet", "CAP_SYS_ADMIN")
    .set("SystemCallFilter", "mount umount2")
}

/// Repeats the gate's `ExecStopPost=` from a separate cgroup. After a `cgroup.kill` (`systemctl kill -s KILL`), some
/// kernels also kill the next process that systemd starts in that cgroup.
fn prove(group: &UnitNames) -> UnitFile {
    new_unit(
        "Kills the group's remaining processes and records that it has stopped",
        format!("Verify that group {group} has stopped"),
    )
    .manual("hotspare-gate(8)")
    .no_start_limit()
    .ignore_isolate()
    .service("oneshot")
    .set("NotifyAccess", "main")
    .restart("on-failure", "20ms")
    .back_off(2)
    .in_own_slice()
    .run("hotspare-gate")
    .and(group)
    .guarded_resources(group)
    .and("--act prove")
    .no_oom_kill()
    .shared_runtime("hotspare-gate")
    .set("RuntimeDirectoryMode", "0755")
}

fn reset(group: &UnitNames) -> UnitFile {
    new_unit(
        "A lost or refused lease is no failure of this node's units",
        format!("Reset the stopped units of group {group}"),
    )
    .manual("hotspare-gate(8)")
    .after(group.prove())
    .no_start_limit()
    .ignore_isolate()
    .service("exec")
    .in_own_slice()
    .run_gate(group, "reset")
}

/// Renders the service that reports the group as up. It also pulls in the enabled dependents, without waiting for them.
fn up(group: &UnitNames, start_order: String, members: &Members) -> UnitFile {
    let dependents = members
        .keys()
        .filter(|unit| members[*unit] == MemberKind::EnabledDependent);
    new_unit(
        "Notifies the lease client once all units and addresses are up",
        format!("Report that group {group} is up"),
    )
    .assert_open(group)
    .each("Wants", dependents)
    .behind_gate(group, &[start_order])
    .ignore_isolate()
    .lasting_oneshot()
    .in_own_slice()
    .set(
        "ExecStart",
        format!("-{BINDIR}/hotspare-gate {group} --act up"),
    )
}

/// Renders the helpers of the group's services, and the drop-in with which the gate names the resources of `covered`
/// to the lease client. It must not have a node's interface overrides applied.
pub fn render_support(
    group: &Group,
    covered: &Group,
    members: &Members,
    unit_files: &UnitFiles,
) -> Files {
    let group = &UnitNames(group);
    let mut files = cleanup::render(group, members, unit_files);
    files.extend(hostname::render(group, members, unit_files));
    files.extend(addresses::early_claim(group, unit_files));
    files.extend(crate::network::keep_on_isolate(group, unit_files));
    let gated = group.units.iter().chain(members.keys());
    files.extend(crate::shutdown::render(gated, unit_files));

    let backstop = "hotspare-backstop.service";
    files.insert(
        format!("{}.d/50-backstop.conf", group.gate()),
        drop_in("A second process enforces the deadline")
            .set("Upholds", backstop)
            .after(backstop),
    );

    let ids: Vec<String> = covered
        .resources()
        .iter()
        .map(|resource| format!("{:x}", resource.0))
        .collect();
    files.insert(
        format!("{}.d/50-resources.conf", group.gate()),
        header("The addresses, units and disks that the lease must cover before the gate opens")
            .section("Service")
            .set(
                "Environment",
                format!("HOTSPARE_RESOURCES={}", ids.join(",")),
            ),
    );
    files
}

fn slice(group: &UnitNames) -> UnitFile {
    new_unit(
        "Every process in this slice is killed when the lease expires",
        format!("Services of group {group}"),
    )
    .manual("hotspare(7)")
    .wants(group.seal())
    .after(group.seal())
    .set("StopWhenUnneeded", "yes")
}

/// Renders the service that seals the slice when something other than the gate starts it, such as Docker at boot.
/// A takeover skips it to save time; the gate then seals the slice itself until it has the lease.
fn seal(group: &UnitNames) -> UnitFile {
    new_unit(
        "While the gate is closed, no container or scope can start in the group's slice",
        format!("Keep the slice of group {group} empty"),
    )
    .manual("hotspare-gate(8)")
    .no_defaults()
    .skip_if_open(group)
    .skip_if_exists(format!("{ORDERS}/{group}.take/given"))
    .no_start_limit()
    .ignore_isolate()
    .service("oneshot")
    .in_own_slice()
    .run_gate(group, "seal")
}

/// Tells the gate which of `files` are services in the slice, so that they can still run `ExecStop=` once it is sealed.
fn services_variable(group: &UnitNames, files: &Files) -> String {
    let in_slice = format!("\nSlice={}\n", group.slice());
    let files = files.iter().filter(|(_, text)| text.contains(&in_slice));
    let services: Vec<&str> = files
        .map(|(file, _)| {
            file.split_once(".d/")
                .map_or(file.as_str(), |(unit, _)| unit)
        })
        .collect();
    word(&format!("HOTSPARE_SERVICES={}", services.join(" ")))
}

/// Renders the drop-in for a member, which runs only while the gate is open. Listed units are essential.
///
/// The primary target only *wants* the unit, because with `Requires=` restarting it would restart the whole group.
/// `OnFailure=` reports failures. A manual stop causes no failover; `PropagatesStopTo=` would also act on every crash.
fn member_drop_in(group: &UnitNames, unit: &str, kind: MemberKind, earlier: &[String]) -> UnitFile {
    let is_essential = kind == MemberKind::Essential;
    let summary = if is_essential {
        "This unit runs only on the primary"
    } else {
        "This unit is tied to a unit of the group, so it runs only on the primary"
    };

    // With `Requires=` on its storage, an enabled unit would fail at every boot of a standby instead of being skipped.
    let file = drop_in(summary)
        .skip_unless_open(group)
        .skip_in_maintenance(group)
        .assert_storage_ready(group)
        .append(&mounts::member_dependencies(group))
        .behind_gate(group, earlier)
        .each("OnFailure", is_essential.then(|| group.give_up(unit)))
        .ignore_isolate();

    match UnitName::parse(unit).kind {
        "service" => file.section("Service").in_slice(group),
        // By default a target is ordered after the units in its PartOf=, which would form a cycle here.
        "target" if !is_essential => file.set("Before", group.primary()),
        // By default these precede basic.target, which the gate follows. systemd would break that cycle at shutdown
        // by dropping an arbitrary stop job.
        "socket" | "path" => file
            .no_defaults()
            .after("sysinit.target")
            .stop_before("shutdown.target"),
        _ => file,
    }
}

fn standby_drop_in(group: &UnitNames, services: &[String]) -> UnitFile {
    drop_in("This unit runs only on a standby, after the primary role has stopped")
        .set("PartOf", group.standby())
        .after(group.gate())
        .and(group.prove())
        .and(services.join(" "))
        .ignore_isolate()
}
