//! Units for a group's file systems: the check before each mount, the mount, its verification and tmpfiles.d.

use crate::builder::{Files, UnitFile, new_unit};
use crate::names::UnitNames;
use crate::text::value;
use hotspare_config::{Group, Mount};
use hotspare_daemon::id_map::IdMap;
use hotspare_os::paths::GATES;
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
    /// It is a directory that must not be created empty if it is missing.
    pub must_exist: bool,
    pub is_encrypted: bool,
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
pub(crate) fn render(group: &UnitNames, source: &MountSource, mount: &Mount) -> Files {
    let unit = mount.unit();
    let place = value(&mount.mount_point);
    let premount = group.of_mount("fsck", mount);
    let is_outer = outer(group).any(|outer| outer.mount_point == mount.mount_point);
    let is_device = source.path.starts_with("/dev/");
    let common = UnitFile::default()
        .manual("hotspare-gate(8)")
        .skip_unless_open(group)
        .skip_in_maintenance(group)
        .append(source.ready)
        .no_defaults()
        .stop_before("umount.target")
        .behind_gate(group, &[source.unit.into()])
        .ignore_isolate();

    let service = new_unit(
        "Write-protects the mount point and runs fsck",
        format!("File system check for {place}"),
    )
    .append(&common)
    .set("ConditionPathIsMountPoint", format!("!{place}"))
    .set("StopPropagatedFrom", &unit)
    .no_start_limit()
    .lasting_oneshot()
    .in_slice(group)
    .run_gate(group, "premount")
    .option("--protect", is_outer.then_some(&mount.mount_point))
    .option("--source", source.must_exist.then_some(source.path))
    .option("--device", is_device.then_some(source.path))
    .option("--fs-type", is_device.then_some(&mount.kind))
    .stop_timeout(10);

    let writeback = is_device.then(|| group.of_mount("writeback", mount));
    let root = if is_device { INDIRECT_ROOT } else { "" };
    // XFS would refuse the volume while a backup of it is mounted.
    let ignores_uuid = (source.replicated && mount.kind == "xfs").then_some("nouuid");
    let id_map = (!is_device).then(|| IdMap::of(&group.name).at(&mount.mount_point));
    let id_map = id_map.and_then(|it| it.mount_option());
    let options = [mount.options.as_deref(), ignores_uuid, id_map.as_deref()];
    let options = Vec::from_iter(options.into_iter().flatten());
    let path = value(source.path);
    let file = new_unit(
        "Mounted on the primary before the services start",
        format!("File system on {path}"),
    )
    .append(&common)
    .set("Requires", &premount)
    .after(&premount)
    .wants(group.tmpfiles())
    .each("Upholds", &writeback)
    .essential(group, &unit)
    .section("Mount")
    .set("What", format!("{root}{path}"))
    .set("Where", place)
    .set("Type", value(&mount.kind))
    .each(
        "Options",
        (!options.is_empty()).then(|| value(&options.join(","))),
    )
    // A busy mount must not block a switchover. The volume service flushes it and then rejects further writes.
    .each("LazyUnmount", source.replicated.then_some("yes"))
    .set("TimeoutSec", 60);

    let mut files = Files::from([(unit, file), (premount, service)]);
    files.extend(writeback.map(|name| (name, writeback_unit(group, source, mount))));
    files
}

/// Renders the service that flushes closed files. It outlives the lease, but writes nothing that the kernel would not.
fn writeback_unit(group: &UnitNames, source: &MountSource, mount: &Mount) -> UnitFile {
    let place = value(&mount.mount_point);
    new_unit(
        "A file that a service has closed survives a failover",
        format!("Write-back of closed files in {place}"),
    )
    .manual("hotspare-gate(8)")
    .set("ConditionPathIsMountPoint", place)
    .no_defaults()
    .after(mount.unit())
    .set("StopPropagatedFrom", mount.unit())
    .no_start_limit()
    .ignore_isolate()
    .section("Service")
    .in_own_slice()
    .run_gate(group, "writeback")
    .option("--watch", [&mount.mount_point])
    .and_all(source.is_encrypted.then_some("--encrypted"))
    .restart("on-failure", "1")
    .stop_timeout(10)
    .no_core()
    .harden()
}

/// Renders the services that run between the mounts and the members, if the group has mounts.
pub(crate) fn render_after_mounts(group: &UnitNames) -> Files {
    if all(group).next().is_none() {
        return Files::new();
    }
    Files::from([
        (group.mount_check(), check_unit(group)),
        (group.tmpfiles(), tmpfiles_unit(group)),
    ])
}

fn units(group: &Group) -> String {
    all(group).map(Mount::unit).collect::<Vec<_>>().join(" ")
}

/// Renders the directives that start a member after tmpfiles.d and only on the right file systems, and stop it when one
/// of the mounts disappears.
pub(crate) fn member_dependencies(group: &UnitNames) -> UnitFile {
    let file = UnitFile::default();
    if all(group).next().is_none() {
        return file;
    }
    file.set("Requires", group.mount_check())
        .after(group.mount_check())
        .and(group.tmpfiles())
        .set("StopPropagatedFrom", units(group))
}

/// Renders the service that fails if a mount point shows another file system. It does not stay active, so it runs
/// whenever a member starts. On a standby it is skipped, which satisfies `Requires=`.
fn check_unit(group: &UnitNames) -> UnitFile {
    let mounts = with_devices(group)
        .into_iter()
        .map(|(mount, device)| format!("{}={device}", mount.mount_point));
    new_unit(
        "systemd takes any file system on a mount point for the group's own",
        format!("Verify the mounts of group {group}"),
    )
    .manual("hotspare-gate(8)")
    .skip_unless_open(group)
    .skip_in_maintenance(group)
    .no_defaults()
    .after(group.gate())
    .and(units(group))
    .set("PartOf", group.primary())
    .essential(group, &group.mount_check())
    .no_start_limit()
    .ignore_isolate()
    .service("oneshot")
    .in_own_slice()
    .run_gate(group, "mounts")
    .option("--mount", mounts)
    .set("TimeoutStartSec", 90)
}

/// Renders the service that applies tmpfiles.d to the mounted file systems, which were absent when it ran at boot.
fn tmpfiles_unit(group: &UnitNames) -> UnitFile {
    let earlier = format!("{} {}", group.gate(), units(group));
    let places = || all(group).map(|mount| mount.mount_point.as_str());
    new_unit(
        "Applies tmpfiles.d to the group's file systems",
        format!("Create the files and directories of group {group}"),
    )
    .manual("tmpfiles.d(5)")
    .skip_unless_open(group)
    .each("ConditionPathIsMountPoint", places().map(value))
    .skip_if_exists(format!("{GATES}/{group}.no-tmpfiles"))
    .no_defaults()
    .wants(group.mount_check())
    .after(&earlier)
    .and(group.mount_check())
    .set("StopPropagatedFrom", earlier)
    .set("PartOf", group.primary())
    .no_start_limit()
    .ignore_isolate()
    .lasting_oneshot()
    .in_slice(group)
    .set("ExecStart", "-systemd-tmpfiles --create")
    .option("--prefix", places())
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
