//! Units for everything on top of a volume's device: LUKS, LVM, mounts, and their cleanup on a standby.

use crate::builder::{Files, UnitFile, new_unit};
use crate::mounts::{self, MountSource};
use crate::names::UnitNames;
use hotspare_config::Volume;

pub(crate) fn render(group: &UnitNames, volume: &Volume) -> Files {
    let mut files = Files::new();
    files.extend(
        volume
            .stack_unit()
            .map(|unit| (unit.clone(), activation_unit(group, volume, &unit))),
    );
    files.extend(
        volume
            .cleanup_unit()
            .map(|unit| (unit, cleanup_unit(group, volume))),
    );

    let unit = &volume.stack_unit().unwrap_or_else(|| volume.unit());
    let mut ready = UnitFile::default().assert_volume_open(volume);
    if volume.stack.has_devices() {
        ready = ready.set(
            "AssertPathExists",
            format!("/run/hotspare-stack/{}", volume.name),
        );
    }

    let is_encrypted = volume.stack.key_file.is_some();
    let content = volume.content_device();
    let logical = volume
        .stack
        .logical_volumes
        .iter()
        .map(|logical| (&logical.device, &logical.mount));
    for (path, mount) in volume
        .mount
        .iter()
        .map(|mount| (&content, mount))
        .chain(logical)
    {
        files.extend(mounts::render(
            group,
            &MountSource {
                path,
                unit,
                ready: &ready,
                replicated: true,
                must_exist: false,
                is_encrypted,
            },
            mount,
        ));
    }

    for bind in &volume.stack.binds {
        let ready = &ready.clone().assert_mounted([&bind.parent]);
        let source = MountSource {
            path: &bind.source,
            unit: &bind.parent.unit(),
            ready,
            replicated: true,
            must_exist: crate::held_back::is_managed(group, volume),
            is_encrypted,
        };
        files.extend(mounts::render(group, &source, &bind.mount));
    }
    files
}

/// Renders the service that activates LUKS and LVM. It has no stop command, because the volume service flushes and
/// removes every stacked device. Its runtime directory tells the mounts that it succeeded.
fn activation_unit(group: &UnitNames, volume: &Volume, unit: &str) -> UnitFile {
    let name = &volume.name;
    new_unit(
        "Activates the devices between the volume and its file systems",
        format!("LUKS and LVM devices on volume {name}"),
    )
    .manual("hotspare-replicate(8)")
    .assert_open(group)
    .assert_volume_open(volume)
    .behind_gate(group, &[volume.unit()])
    .essential(group, unit)
    .ignore_isolate()
    .lasting_oneshot()
    .in_slice(group)
    .run("hotspare-replicate activate")
    .and(name)
    .set("RuntimeDirectory", format!("hotspare-stack/{name}"))
    .timeouts(90, 10)
    .no_core()
    .set("NoNewPrivileges", "yes")
}

/// Renders the service that removes stale mounts and mappings. The ordering keeps it from overlapping with the primary
/// role. It must share the host's mount namespace.
fn cleanup_unit(group: &UnitNames, volume: &Volume) -> UnitFile {
    let name = &volume.name;
    new_unit(
        "This node is not eligible while anything remains on an old device of the volume",
        format!("Remove stale mounts and mappings of volume {name}"),
    )
    .manual("hotspare-replicate(8)")
    .skip_if_open(group)
    .after(group.gate())
    .and(group.standby())
    .and(format!("hotspare-volume-end@{name}.service"))
    .and_all(group.storage_units())
    .set("PartOf", group.standby())
    .no_start_limit()
    .ignore_isolate()
    .section("Service")
    .in_own_slice()
    .run("hotspare-replicate cleanup")
    .and(name)
    .restart("on-failure", "1")
    .stop_timeout(5)
    .no_core()
    .with(&[
        "NoNewPrivileges=yes",
        "CapabilityBoundingSet=CAP_DAC_OVERRIDE CAP_SYS_ADMIN CAP_SYS_PTRACE",
        "RestrictAddressFamilies=AF_UNIX AF_NETLINK",
    ])
}
