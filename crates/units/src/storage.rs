//! Units for volumes, shared disks and their file systems.

use crate::builder::{Files, UnitFile, new_unit};
use crate::mounts::{self, MountSource};
use crate::names::UnitNames;
use crate::text::{value, word};
use hotspare_config::{Frontend, Mount, Volume};
use hotspare_os::paths::{DISKS, REPLICAS_DIR};

/// Adds the units of all of the group's storage to `files`.
pub fn render(group: &UnitNames, files: &mut Files) {
    for volume in &group.volumes {
        files.insert(volume.unit(), volume_unit(group, volume));
        files.extend(crate::stack::render(group, volume));
    }

    for (n, disk) in group.shared.iter().enumerate() {
        let device = &disk.device.to_string_lossy();
        files.insert(group.disk_unit(n), disk_unit(group, n, device));
        files.insert(group.disk_free_unit(n), disk_free_unit(group, device));
        if let Some(mount) = &disk.mount {
            let source = MountSource {
                path: device,
                unit: &group.disk_unit(n),
                ready: &UnitFile::default().assert_reserved(group, n),
                replicated: false,
                must_exist: false,
                is_encrypted: device.starts_with("/dev/mapper/"),
            };
            files.extend(mounts::render(group, &source, mount));
        }
    }

    files.extend(mounts::render_after_mounts(group));
}

/// Assertions about storage.
impl UnitFile {
    pub fn assert_volume_open(self, volume: &Volume) -> Self {
        self.set(
            "AssertPathExists",
            format!("{REPLICAS_DIR}/{}.open", volume.name),
        )
    }

    fn assert_reserved(self, group: &UnitNames, disk: usize) -> Self {
        self.set("AssertPathExists", format!("{DISKS}/{group}-{}", disk + 1))
    }

    pub fn assert_mounted<'a>(self, mounts: impl IntoIterator<Item = &'a Mount>) -> Self {
        self.each(
            "AssertPathIsMountPoint",
            mounts.into_iter().map(|mount| value(&mount.mount_point)),
        )
    }

    /// Asserts that all of the group's storage is available and mounted.
    pub fn assert_storage_ready(mut self, group: &UnitNames) -> Self {
        for volume in &group.volumes {
            self = self
                .assert_volume_open(volume)
                .assert_mounted(volume.mounts());
        }
        for (n, disk) in group.shared.iter().enumerate() {
            self = self.assert_reserved(group, n).assert_mounted(&disk.mount);
        }
        self
    }
}

/// Renders the service that exposes a volume on the primary. It fails if the replication daemon dies, so that the group
/// fails over to a healthy replica. If it is killed, its `OnFailure=` handler removes the leftover device.
fn volume_unit(group: &UnitNames, volume: &Volume) -> UnitFile {
    let name = &volume.name;
    let end = format!("hotspare-volume-end@{name}.service");
    // The drivers may be modules. modprobe@.service tolerates one that is built in or missing.
    let modules = match volume.frontend {
        Frontend::Device => " modprobe@ublk_drv.service modprobe@nbd.service",
        Frontend::Ublk => " modprobe@ublk_drv.service",
        Frontend::Nbd => " modprobe@nbd.service",
        Frontend::Socket => "",
    };

    new_unit(
        "The volume starts first and stops last",
        format!("Volume {name} of group {group}"),
    )
    .manual("hotspare-replicate(8)")
    .assert_open(group)
    .wants(format!("hotspare-verify@{name}.timer{modules}"))
    .behind_gate(
        group,
        &[format!("hotspare-replicate@{name}.service{modules} {end}")],
    )
    .set("OnFailure", end)
    .and(group.give_up(&volume.unit()))
    .ignore_isolate()
    .service("notify")
    .in_slice(group)
    .run("hotspare-replicate serve")
    .and(name)
    .timeouts(90, 10)
    .no_core()
    .set("LimitMEMLOCK", "infinity")
    .no_oom_kill()
    // It needs no network. A mount namespace could keep the file system on its own device mounted.
    .set("NoNewPrivileges", "yes")
    .harden()
    .with(&[
        "SystemCallFilter=@system-service umount2",
        "IPAddressDeny=any",
        "RestrictAddressFamilies=AF_UNIX AF_NETLINK",
    ])
    .set(
        "CapabilityBoundingSet",
        "CAP_DAC_OVERRIDE CAP_SYS_ADMIN CAP_SYS_RESOURCE CAP_IPC_LOCK CAP_SYS_PTRACE",
    )
}

/// Renders the service that reserves a shared disk before anything reads from it. Dependent units check for its runtime
/// directory, which exists while the service is active.
fn disk_unit(group: &UnitNames, n: usize, device: &str) -> UnitFile {
    new_unit(
        "Reserves the disk, so that no other node can write to it",
        format!("Disk {} of group {group}", value(device)),
    )
    .manual("hotspare-fence(8)")
    .assert_open(group)
    .behind_gate(group, &[])
    .essential(group, &group.disk_unit(n))
    .ignore_isolate()
    .lasting_oneshot()
    .in_slice(group)
    .run("hotspare-fence claim --group")
    .and(group)
    .and(word(device))
    .set(
        "RuntimeDirectory",
        format!("hotspare-disk/{group}-{}", n + 1),
    )
    .timeouts(30, 5)
    .no_core()
    .confine("CAP_SYS_ADMIN CAP_DAC_OVERRIDE")
    .sandbox()
}

/// Renders the service that becomes active on a standby once the disk is present and unused.
///
/// The check opens the disk exclusively, so it is ordered against the gate and never runs at the same time. It is ordered
/// after the standby target, which would otherwise wait for it.
fn disk_free_unit(group: &UnitNames, device: &str) -> UnitFile {
    new_unit(
        "This node is not eligible while the disk is missing or in use",
        format!(
            "Check that disk {} is available to group {group}",
            value(device)
        ),
    )
    .manual("hotspare-fence(8)")
    .skip_if_open(group)
    .after(group.gate())
    .and(group.standby())
    .and_all(group.storage_units())
    .set("PartOf", group.standby())
    .no_start_limit()
    .ignore_isolate()
    .lasting_oneshot()
    .in_own_slice()
    .run("hotspare-fence free")
    .and(word(device))
    .restart("on-failure", "1")
    .back_off(20)
    .timeouts(30, 5)
    .no_core()
    .confine("CAP_SYS_ADMIN CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH CAP_SYS_PTRACE")
    .sandbox()
}
