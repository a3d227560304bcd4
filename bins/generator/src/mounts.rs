//! Units for a group's file systems: the check before each mount, the mount, and tmpfiles.d afterwards.

use crate::fragments::{BINDIR, Files, header, skip_in_maintenance, skip_unless_gate_open};
use crate::names::UnitNames;
use crate::text::{value, word};
use hotspare_config::{Group, Mount};
use std::path::Path;

/// Prefixed to a device path, this hides the device from systemd, while mount(8) resolves it to the plain path.
///
/// For a `What=` below /dev, systemd waits for the device before it evaluates the unit's conditions. On a standby, any
/// unit with `RequiresMountsFor=` would then stall the boot or a package upgrade for 90 s.
const INDIRECT_ROOT: &str = "/proc/self/root";

/// What a file system is mounted from.
pub(crate) struct MountSource<'a> {
    /// A block device, or the directory of a bind mount.
    pub path: &'a str,
    /// The unit that provides it.
    pub unit: &'a str,
    /// Assertions that it is available.
    pub ready: &'a str,
    /// It is on a replicated volume rather than a shared disk.
    pub replicated: bool,
}

/// Returns all mounts of a group.
pub fn all(group: &Group) -> impl Iterator<Item = &Mount> {
    group.mounts()
}

/// Returns the mounts whose mount point is on the local disk, and not on another of the group's file systems.
pub fn outer(group: &Group) -> impl Iterator<Item = &Mount> {
    all(group).filter(|mount| {
        !all(group).any(|other| {
            other.mount_point != mount.mount_point && Path::new(&mount.mount_point).starts_with(&other.mount_point)
        })
    })
}

/// Renders a mount unit and the service that prepares it. Neither is part of boot, so they have no default dependencies.
pub(crate) fn render(names: &UnitNames, source: &MountSource, mount: &Mount) -> Files {
    let (gate, unit, place) = (names.gate(), mount.unit(), value(&mount.mount_point));
    let premount = names.premount(mount);
    let common = format!(
        "Documentation=man:hotspare-gate(8)\n{}{}{}DefaultDependencies=no\nConflicts=umount.target\nBefore=umount.target\n\
         After={gate} {}\nStopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\n",
        skip_unless_gate_open(names),
        skip_in_maintenance(names),
        source.ready,
        source.unit,
        names.primary(),
    );
    let (mut arguments, mut what) = (String::new(), value(source.path));
    if outer(names.0).any(|outer| outer.mount_point == mount.mount_point) {
        arguments += &format!(" --protect {}", word(&mount.mount_point));
    }
    if source.path.starts_with("/dev/") {
        arguments += &format!(" --device {} --fs-type {}", word(source.path), word(&mount.kind));
        what.insert_str(0, INDIRECT_ROOT);
    }
    let service = format!(
        "{}[Unit]\nDescription=File system check for {place}\n{common}ConditionPathIsMountPoint=!{place}\nStopPropagatedFrom={unit}\nStartLimitIntervalSec=0\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice={}\nExecStart={BINDIR}/hotspare-gate {} --act premount{arguments}\nTimeoutStopSec=10\n",
        header("Write-protects the mount point and runs fsck"),
        names.slice(),
        names.name(),
    );
    let options = mount.options.as_ref().map(|options| format!("Options={}\n", value(options))).unwrap_or_default();
    // A busy mount must not block a switchover. The volume service flushes it and then rejects further writes.
    let lazy = if source.replicated { "LazyUnmount=yes\n" } else { "" };
    let text = format!(
        "{}[Unit]\nDescription=File system on {}\n{common}Requires={premount}\nAfter={premount}\nWants={}\nOnFailure={}\n\n\
         [Mount]\nWhat={what}\nWhere={place}\nType={}\n{options}{lazy}TimeoutSec=60\n",
        header("Mounted on the primary before the services start"),
        value(source.path),
        names.tmpfiles(),
        names.give_up(&unit),
        value(&mount.kind),
    );
    Files::from([(unit, text), (premount, service), (names.tmpfiles(), tmpfiles_unit(names))])
}

fn units(group: &Group) -> String {
    all(group).map(Mount::unit).collect::<Vec<_>>().join(" ")
}

/// Renders the directives that start a member after tmpfiles.d, and stop it when one of the mounts disappears.
pub(crate) fn member_dependencies(names: &UnitNames) -> String {
    match units(names.0) {
        units if units.is_empty() => String::new(),
        units => format!("After={}\nStopPropagatedFrom={units}\n", names.tmpfiles()),
    }
}

/// Renders the service that applies tmpfiles.d to the mounted file systems, which were absent when it ran at boot.
fn tmpfiles_unit(names: &UnitNames) -> String {
    let (gate, mounts) = (names.gate(), units(names.0));
    let mounted: String =
        all(names.0).map(|mount| format!("ConditionPathIsMountPoint={}\n", value(&mount.mount_point))).collect();
    let prefixes: String = all(names.0).map(|mount| format!(" --prefix {}", word(&mount.mount_point))).collect();
    format!(
        "{}[Unit]\nDescription=Create the files and directories of group {}\nDocumentation=man:tmpfiles.d(5)\n{}{mounted}\
         DefaultDependencies=no\nAfter={gate} {mounts}\nStopPropagatedFrom={gate} {mounts}\nPartOf={}\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice={}\nExecStart=-systemd-tmpfiles --create{prefixes}\n",
        header("Applies tmpfiles.d to the group's file systems"),
        names.name(),
        skip_unless_gate_open(names),
        names.primary(),
        names.slice(),
    )
}
