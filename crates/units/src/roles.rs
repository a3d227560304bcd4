//! The targets of a group's two roles, and the units that start them.

use crate::builder::{Files, UnitFile, new_unit};
use crate::names::UnitNames;
use hotspare_os::paths::ORDERS;

/// Renders these units. The primary role wants those in `start_order`.
pub fn render(group: &UnitNames, start_order: &str) -> Files {
    Files::from([
        (group.primary(), primary(group, start_order)),
        (group.standby(), standby(group)),
        (group.role(), role(group)),
        (group.yield_target(), yield_target(group)),
        (
            group.path("take"),
            path(group, "take", "PathExists", &group.primary()),
        ),
        (
            group.path("yield"),
            path(group, "yield", "PathChanged", &group.yield_target()),
        ),
        (group.enter(), enter(group)),
        (
            format!("multi-user.target.wants/{}", group.enter()),
            UnitFile(format!("link:../{}", group.enter())),
        ),
    ])
}

/// Only the default group supports `systemctl isolate`, which needs `Requires=multi-user.target`. Other groups avoid that
/// dependency, because it makes systemd examine every unit of the machine on each role change.
pub fn allows_isolate(group: &UnitNames) -> bool {
    group.name == "default"
}

/// Neither isolation nor a NixOS activation may change the role.
const ON_REQUEST: &[&str] = &["IgnoreOnIsolate=yes", "X-OnlyManualStart=yes"];

fn role_dependencies(group: &UnitNames) -> UnitFile {
    UnitFile::default()
        .set("Requires", group.role())
        .each("AllowIsolate", allows_isolate(group).then_some("yes"))
        .with(ON_REQUEST)
}

fn primary(group: &UnitNames, start_order: &str) -> UnitFile {
    let all = format!("{start_order} {}", group.up());
    new_unit(
        "Starting this target requests the primary role",
        format!("Primary role of group {group}"),
    )
    .manual("hotspare(7)")
    .set("BindsTo", group.gate())
    .wants(&all)
    .after(group.gate())
    .and(all)
    .set("Conflicts", group.standby())
    .and("rescue.target emergency.target")
    .set("OnFailure", group.standby())
    .append(&role_dependencies(group))
}

fn standby(group: &UnitNames) -> UnitFile {
    let mut wanted = group.standby_units.clone();
    wanted.extend((0..group.shared.len()).map(|n| group.disk_free_unit(n)));
    wanted.extend(
        group
            .volumes
            .iter()
            .filter_map(|volume| volume.cleanup_unit()),
    );

    new_unit(
        "Starting this target releases the primary role",
        format!("Standby role of group {group}"),
    )
    .manual("hotspare(7)")
    .set("Conflicts", group.primary())
    .and(group.gate())
    .each("Wants", (!wanted.is_empty()).then(|| wanted.join(" ")))
    .append(&role_dependencies(group))
}

/// Renders the target through which both roles depend on multi-user.target. A direct dependency would order them after
/// every job of the boot.
fn role(group: &UnitNames) -> UnitFile {
    let dependency = if allows_isolate(group) {
        "Requires"
    } else {
        "PartOf"
    };
    new_unit(
        "The roles stop with multi-user.target, but do not wait for it",
        format!("Either role of group {group}"),
    )
    .manual("hotspare(7)")
    .no_defaults()
    .set(dependency, "multi-user.target")
    .set("StopWhenUnneeded", "yes")
    .with(ON_REQUEST)
}

/// Renders a target that stops the gate, enters standby and becomes inactive again, so that it can be triggered repeatedly.
/// Starting a group's unit during a stop makes systemd drop the gate's stop job. Starting cluster-standby.target would not
/// queue it again, because that target is already active by then.
fn yield_target(group: &UnitNames) -> UnitFile {
    new_unit(
        "Stops the primary role, even if the standby target is already active",
        format!("Release the primary role of group {group}"),
    )
    .manual("hotspare(7)")
    .set("Conflicts", group.primary())
    .and(group.gate())
    .wants(group.standby())
    .set("StopWhenUnneeded", "yes")
    .with(ON_REQUEST)
}

pub fn path(group: &UnitNames, order: &str, condition: &str, target: &str) -> UnitFile {
    new_unit(
        "Lets the unprivileged lease client request a role change by writing a file",
        format!("Watch for requests to start {target}"),
    )
    .manual("hotspare-leased(8)")
    .no_start_limit()
    .ignore_isolate()
    .section("Path")
    .set(condition, format!("{ORDERS}/{group}.{order}/given"))
    .set("Unit", target)
    .set("TriggerLimitIntervalSec", 0)
}

fn enter(group: &UnitNames) -> UnitFile {
    new_unit(
        "Enters standby at boot, unless the primary role is active or starting",
        format!("Enter the standby role of group {group}"),
    )
    .after("hotspare-leased.service")
    .skip_if_open(group)
    .ignore_isolate()
    .service("notify")
    .with(&["RemainAfterExit=yes", "Restart=on-failure", "RestartSec=3"])
    .in_own_slice()
    .run_gate(group, "enter")
}
