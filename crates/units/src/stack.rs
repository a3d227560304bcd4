//! Units for everything on top of a volume's device: LUKS, LVM, mounts, and their cleanup on a standby.

use crate::fragments::{BINDIR, Files, assert_gate_open, header};
use crate::mounts::{self, MountSource};
use crate::names::UnitNames;
use crate::storage::assert_volume_open;
use crate::text::value;
use hotspare_config::Volume;

pub(crate) fn render(names: &UnitNames, volume: &Volume) -> Files {
    let mut files = Files::new();
    files.extend(
        volume
            .stack_unit()
            .map(|unit| (unit.clone(), activation_unit(names, volume, &unit))),
    );
    files.extend(
        volume
            .cleanup_unit()
            .map(|unit| (unit, cleanup_unit(names, volume))),
    );

    let (unit, mut ready) = (
        &volume.stack_unit().unwrap_or_else(|| volume.unit()),
        assert_volume_open(volume),
    );
    if volume.stack.has_devices() {
        ready += &format!("AssertPathExists=/run/hotspare-stack/{}\n", volume.name);
    }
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
            names,
            &MountSource {
                path,
                unit,
                ready: &ready,
                replicated: true,
            },
            mount,
        ));
    }
    for bind in &volume.stack.binds {
        let ready = &format!(
            "{ready}AssertPathIsMountPoint={}\n",
            value(&bind.parent.mount_point)
        );
        let source = MountSource {
            path: &bind.source,
            unit: &bind.parent.unit(),
            ready,
            replicated: true,
        };
        files.extend(mounts::render(names, &source, &bind.mount));
    }
    files
}

/// Renders the service that activates LUKS and LVM. It has no stop command, because the volume service flushes and
/// removes every stacked device. Its runtime directory tells the mounts that it succeeded.
fn activation_unit(names: &UnitNames, volume: &Volume, unit: &str) -> String {
    let (gate, name) = (names.gate(), &volume.name);
    format!(
        "{}[Unit]\nDescription=LUKS and LVM devices on volume {name}\nDocumentation=man:hotspare-replicate(8)\n{}{}\
         After={gate} {}\nStopPropagatedFrom={gate}\nPartOf={}\nOnFailure={}\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice={}\nExecStart={BINDIR}/hotspare-replicate activate {name}\n\
         RuntimeDirectory=hotspare-stack/{name}\nTimeoutStartSec=90\nTimeoutStopSec=10\nLimitCORE=0\nNoNewPrivileges=yes\n",
        header("Activates the devices between the volume and its file systems"),
        assert_gate_open(names),
        assert_volume_open(volume),
        volume.unit(),
        names.primary(),
        names.give_up(unit),
        names.slice(),
    )
}

/// Renders the service that removes stale mounts and mappings. The ordering keeps it from overlapping with the primary
/// role. It must share the host's mount namespace.
fn cleanup_unit(names: &UnitNames, volume: &Volume) -> String {
    let (standby, name) = (names.standby(), &volume.name);
    format!(
        "{}[Unit]\nDescription=Remove stale mounts and mappings of volume {name}\nDocumentation=man:hotspare-replicate(8)\n\
         ConditionPathExists=!/run/hotspare-gate/{}.open\nAfter={} {standby} hotspare-volume-end@{name}.service {}\n\
         PartOf={standby}\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nSlice=hotspare.slice\nExecStart={BINDIR}/hotspare-replicate cleanup {name}\n\
         Restart=on-failure\nRestartMode=direct\nRestartSec=1\nTimeoutStopSec=5\nLimitCORE=0\nNoNewPrivileges=yes\n\
         CapabilityBoundingSet=CAP_DAC_OVERRIDE CAP_SYS_ADMIN CAP_SYS_PTRACE\nRestrictAddressFamilies=AF_UNIX AF_NETLINK\n",
        header("This node is not eligible while anything remains on an old device of the volume"),
        names.name(),
        names.gate(),
        names.0.storage_units().join(" "),
    )
}
