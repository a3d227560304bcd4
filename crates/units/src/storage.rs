//! Units for volumes, shared disks and their file systems.

use crate::fragments::{BINDIR, SANDBOX, assert_gate_open, header};
use crate::names::UnitNames;
use crate::text::{value, word};
use hotspare_config::{Frontend, Group, Mount, SharedDisk, Volume};

/// Sandboxing for the process that serves a volume's device. It needs no network. It must not have a mount namespace,
/// which could keep the file system on its own device mounted.
const VOLUME_SANDBOX: &str = "NoNewPrivileges=yes\nLockPersonality=yes\nMemoryDenyWriteExecute=yes\nRestrictNamespaces=yes\n\
                               RestrictSUIDSGID=yes\nRestrictRealtime=yes\nSystemCallArchitectures=native\n\
                               SystemCallFilter=@system-service umount2\nIPAddressDeny=any\nRestrictAddressFamilies=AF_UNIX AF_NETLINK\n\
                               CapabilityBoundingSet=CAP_DAC_OVERRIDE CAP_SYS_ADMIN CAP_SYS_RESOURCE CAP_IPC_LOCK CAP_SYS_PTRACE\n";

/// Renders the service that exposes a volume on the primary. It fails if the replication daemon dies, so that the group
/// fails over to a healthy replica. If it is killed, its `OnFailure=` handler removes the leftover device.
pub fn volume_unit(names: &UnitNames, volume: &Volume) -> String {
    let (gate, replica) = (
        names.gate(),
        format!("hotspare-replicate@{}.service", volume.name),
    );
    // The drivers may be modules. modprobe@.service tolerates one that is built in or missing.
    let module = match volume.frontend {
        Frontend::Device => " modprobe@ublk_drv.service modprobe@nbd.service",
        Frontend::Ublk => " modprobe@ublk_drv.service",
        Frontend::Nbd => " modprobe@nbd.service",
        Frontend::Socket => "",
    };
    let wants = format!("Wants=hotspare-verify@{}.timer{module}\n", volume.name);
    let (unit, volume) = (volume.unit(), &volume.name);
    let end = format!("hotspare-volume-end@{volume}.service");
    format!(
        "{}[Unit]\nDescription=Volume {volume} of group {}\nDocumentation=man:hotspare-replicate(8)\n{assert}{wants}After={gate} {replica}{module} {end}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nOnFailure={end} {}\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=notify\nSlice={}\nExecStart={BINDIR}/hotspare-replicate serve {volume}\nTimeoutStartSec=90\nTimeoutStopSec=10\n\
         LimitCORE=0\nLimitMEMLOCK=infinity\nOOMScoreAdjust=-1000\n{VOLUME_SANDBOX}",
        header("The volume starts first and stops last"),
        names.name(),
        names.primary(),
        names.give_up(&unit),
        names.slice(),
        assert = assert_gate_open(names),
    )
}

pub fn assert_volume_open(volume: &Volume) -> String {
    format!(
        "AssertPathExists=/run/hotspare-replicate/{}.open\n",
        volume.name
    )
}

pub fn assert_disk_reserved(group: &Group, n: usize) -> String {
    format!(
        "AssertPathExists=/run/hotspare-disk/{}-{}\n",
        group.name,
        n + 1
    )
}

/// Renders assertions that all of the group's storage is available and mounted.
pub fn assert_storage_ready(group: &Group) -> String {
    let mounted = |mount: &Mount| format!("AssertPathIsMountPoint={}\n", value(&mount.mount_point));
    let volumes = group.volumes.iter();
    let volumes = volumes.map(|volume| {
        assert_volume_open(volume) + &volume.mounts().map(mounted).collect::<String>()
    });
    let disks = group.shared.iter().enumerate();
    let disks = disks.map(|(n, disk)| {
        assert_disk_reserved(group, n) + &disk.mount.as_ref().map(mounted).unwrap_or_default()
    });
    volumes.chain(disks).collect()
}

/// Renders the service that reserves a shared disk before anything reads from it. Dependent units check for its runtime
/// directory, which exists while the service is active.
pub fn disk_unit(names: &UnitNames, n: usize, disk: &SharedDisk) -> String {
    let (gate, group) = (names.gate(), names.name());
    let device = disk.device.to_string_lossy();
    format!(
        "{}[Unit]\nDescription=Disk {shown} of group {group}\nDocumentation=man:hotspare-fence(8)\n{assert}After={gate}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nOnFailure={}\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice={}\nExecStart={BINDIR}/hotspare-fence claim --group {group} {}\n\
         RuntimeDirectory=hotspare-disk/{group}-{}\nTimeoutStartSec=30\nTimeoutStopSec=5\nLimitCORE=0\n\
         CapabilityBoundingSet=CAP_SYS_ADMIN CAP_DAC_OVERRIDE\nNoNewPrivileges=yes\n{SANDBOX}",
        header("Reserves the disk, so that no other node can write to it"),
        names.primary(),
        names.give_up(&names.0.disk_unit(n)),
        names.slice(),
        word(&device),
        n + 1,
        shown = value(&device),
        assert = assert_gate_open(names),
    )
}

/// Renders the service that becomes active on a standby once the disk is present and unused.
///
/// The check opens the disk exclusively, so it is ordered against the gate and never runs at the same time. It is ordered
/// after the standby target, which would otherwise wait for it.
pub fn disk_free_unit(names: &UnitNames, disk: &SharedDisk) -> String {
    let device = disk.device.to_string_lossy();
    let storage = names.0.storage_units().join(" ");
    format!(
        "{}[Unit]\nDescription=Check that disk {shown} is available to group {group}\nDocumentation=man:hotspare-fence(8)\n\
         ConditionPathExists=!/run/hotspare-gate/{group}.open\nAfter={} {standby} {storage}\nPartOf={standby}\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice=hotspare.slice\nExecStart={BINDIR}/hotspare-fence free {}\n\
         Restart=on-failure\nRestartMode=direct\nRestartSec=1\nRestartSteps=6\nRestartMaxDelaySec=20\nTimeoutStartSec=30\nTimeoutStopSec=5\nLimitCORE=0\n\
         CapabilityBoundingSet=CAP_SYS_ADMIN CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH CAP_SYS_PTRACE\nNoNewPrivileges=yes\n{SANDBOX}",
        header("This node is not eligible while the disk is missing or in use"),
        names.gate(),
        word(&device),
        standby = names.standby(),
        group = names.name(),
        shown = value(&device),
    )
}
