//! Units for a group's file systems: the check before each mount, the mount, its verification and tmpfiles.d.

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
            other.mount_point != mount.mount_point
                && Path::new(&mount.mount_point).starts_with(&other.mount_point)
        })
    })
}

/// Returns each mount of a group with the block device that it must show. That of a bind mount holds its source.
pub fn with_devices(group: &Group) -> Vec<(&Mount, String)> {
    let mut found: Vec<(&Mount, String)> = Vec::new();
    for volume in &group.volumes {
        found.extend(
            volume
                .mount
                .iter()
                .map(|mount| (mount, volume.content_device())),
        );
        found.extend(
            volume
                .stack
                .logical_volumes
                .iter()
                .map(|logical| (&logical.mount, logical.device.clone())),
        );
        for bind in &volume.stack.binds {
            let logical = volume
                .stack
                .logical_volumes
                .iter()
                .find(|logical| logical.mount == bind.parent);
            found.push((
                &bind.mount,
                logical.map_or_else(|| volume.content_device(), |it| it.device.clone()),
            ));
        }
    }
    for disk in &group.shared {
        found.extend(
            disk.mount
                .iter()
                .map(|mount| (mount, disk.device.to_string_lossy().into_owned())),
        );
    }
    found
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
        arguments += &format!(
            " --device {} --fs-type {}",
            word(source.path),
            word(&mount.kind)
        );
        what.insert_str(0, INDIRECT_ROOT);
    }
    let service = format!(
        "{}[Unit]\nDescription=File system check for {place}\n{common}ConditionPathIsMountPoint=!{place}\nStopPropagatedFrom={unit}\nStartLimitIntervalSec=0\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice={}\nExecStart={BINDIR}/hotspare-gate {} --act premount{arguments}\nTimeoutStopSec=10\n",
        header("Write-protects the mount point and runs fsck"),
        names.slice(),
        names.name(),
    );
    let options = mount
        .options
        .as_ref()
        .map(|options| format!("Options={}\n", value(options)))
        .unwrap_or_default();
    // A busy mount must not block a switchover. The volume service flushes it and then rejects further writes.
    let lazy = if source.replicated {
        "LazyUnmount=yes\n"
    } else {
        ""
    };
    let text = format!(
        "{}[Unit]\nDescription=File system on {}\n{common}Requires={premount}\nAfter={premount}\nWants={}\nOnFailure={}\n\n\
         [Mount]\nWhat={what}\nWhere={place}\nType={}\n{options}{lazy}TimeoutSec=60\n",
        header("Mounted on the primary before the services start"),
        value(source.path),
        names.tmpfiles(),
        names.give_up(&unit),
        value(&mount.kind),
    );
    Files::from([(unit, text), (premount, service)])
}

/// Renders the services that run between the mounts and the members, if the group has mounts.
pub(crate) fn render_after_mounts(names: &UnitNames) -> Files {
    if all(names.0).next().is_none() {
        return Files::new();
    }
    Files::from([
        (names.mount_check(), check_unit(names)),
        (names.tmpfiles(), tmpfiles_unit(names)),
    ])
}

fn units(group: &Group) -> String {
    all(group).map(Mount::unit).collect::<Vec<_>>().join(" ")
}

/// Renders the directives that start a member after tmpfiles.d and only on the right file systems, and stop it when one
/// of the mounts disappears.
pub(crate) fn member_dependencies(names: &UnitNames) -> String {
    let check = names.mount_check();
    match units(names.0) {
        units if units.is_empty() => String::new(),
        units => format!(
            "Requires={check}\nAfter={check} {}\nStopPropagatedFrom={units}\n",
            names.tmpfiles()
        ),
    }
}

/// Renders the service that fails if a mount point shows another file system. It does not stay active, so it runs
/// whenever a member starts. On a standby it is skipped, which satisfies `Requires=`.
fn check_unit(names: &UnitNames) -> String {
    let mut arguments = String::new();
    for (mount, device) in with_devices(names.0) {
        arguments += &format!(
            " --mount {}",
            word(&format!("{}={device}", mount.mount_point))
        );
    }
    format!(
        "{}[Unit]\nDescription=Verify the mounts of group {name}\nDocumentation=man:hotspare-gate(8)\n{}{}\
         DefaultDependencies=no\nAfter={} {}\nPartOf={}\nOnFailure={}\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nSlice=hotspare.slice\nExecStart={BINDIR}/hotspare-gate {name} --act mounts{arguments}\nTimeoutStartSec=90\n",
        header("systemd takes any file system on a mount point for the group's own"),
        skip_unless_gate_open(names),
        skip_in_maintenance(names),
        names.gate(),
        units(names.0),
        names.primary(),
        names.give_up(&names.mount_check()),
        name = names.name(),
    )
}

/// Renders the service that applies tmpfiles.d to the mounted file systems, which were absent when it ran at boot.
fn tmpfiles_unit(names: &UnitNames) -> String {
    let (gate, mounts) = (names.gate(), units(names.0));
    let mounted: String = all(names.0)
        .map(|mount| format!("ConditionPathIsMountPoint={}\n", value(&mount.mount_point)))
        .collect();
    let prefixes: String = all(names.0)
        .map(|mount| format!(" --prefix {}", word(&mount.mount_point)))
        .collect();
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

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::Config;

    #[test]
    fn a_bind_mount_must_show_the_device_of_its_source() {
        let devices = |layers: &str| {
            let text = include_str!("../../../tests/golden/08-two-volumes/cluster.kdl")
                .replace(r#"mount "/srv/shop/log" type="ext4";"#, layers);
            let config = Config::parse("cluster.kdl", &text).unwrap();
            let found = with_devices(&config.groups[0]);
            found
                .iter()
                .map(|(mount, device)| format!("{}={device}", mount.mount_point))
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(
            devices(
                r#"luks key-file="/etc/log.key"; mount "/srv/a" type="ext4"; bind "/srv/a/www" "/srv/www";"#
            ),
            "/srv/shop=/dev/hotspare/data /srv/a=/dev/mapper/hotspare_log /srv/www=/dev/mapper/hotspare_log"
        );
        let lvm = r#"lvm "vg" { mount "/srv/a" type="ext4" lv="a"; mount "/srv/b" type="ext4" lv="b"; };"#;
        assert_eq!(
            devices(&format!(r#"{lvm} bind "/srv/b/www" "/srv/www";"#)),
            "/srv/shop=/dev/hotspare/data /srv/a=/dev/vg/a /srv/b=/dev/vg/b /srv/www=/dev/vg/b"
        );
    }
}
