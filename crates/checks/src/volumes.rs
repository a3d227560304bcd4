//! Checks shared disks, the local replicas, their connections, and kernel support for volume devices.

use super::Report;
use hotspare_config::{Config, Frontend, Group, Node, Volume};
use hotspare_daemon::block;
use hotspare_ipc::status::volume::VolumeStatus;
use hotspare_os::cmd;
use hotspare_os::process::{self};
use hotspare_os::{paths, prelude::*};
use nix::sys::statfs::{FsType, statfs};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

const ZFS: FsType = FsType(0x2fc1_2fc1);

pub fn check_group(config: &Config, me: &Node, group: &Group, report: &mut Report) {
    for (n, disk) in group.shared.iter().enumerate() {
        let device = disk.device.display();
        // This directory exists while the primary has the disk reserved.
        let claimed = Path::new(paths::DISKS)
            .join(format!("{}-{}", group.name, n + 1))
            .exists();
        // Only mounts matter, not processes that have the device open (multipathd). An exclusive open would be a more direct
        // test, but could disturb a takeover.
        let users: Vec<String> = block::used_by(&disk.device)
            .into_iter()
            .filter_map(|user| user.path.map(|_| user.description))
            .collect();

        match std::fs::metadata(&disk.device) {
            Ok(_) if !claimed && !users.is_empty() => {
                report.bad(
                    "disk",
                    format!(
                        "{device} is still in use on this standby: {}; stop these processes \
                         and unmount it before this node can become primary",
                        users.join(", ")
                    ),
                );
            }
            Ok(found) if found.file_type().is_block_device() => {
                report.passed("disk", format!("{device} is present"))
            }
            Ok(_) => report.bad("disk", format!("{device} is not a block device")),
            Err(error) => report.bad(
                "disk",
                format!("{device}: {error}; the group cannot start on this node"),
            ),
        }
    }

    for volume in &group.volumes {
        check_volume(config, me, volume, report);
    }
    if !group.volumes.is_empty() {
        super::mtu::check_paths(config, me, group, report);
    }
}

fn check_volume(config: &Config, me: &Node, volume: &Volume, report: &mut Report) {
    let name = &volume.name;
    if let Some(place) = volume.backings.get(&me.name)
        && let Some(missing) = [Some(&place.path), place.metadata.as_ref()]
            .into_iter()
            .flatten()
            .find(|path| !path.exists())
    {
        let missing = missing.display();
        report.bad(
            "volume",
            format!("{name}: the backing storage {missing} does not exist"),
        );
    }
    let backing = volume.backings.get(&me.name);
    let space = backing.and_then(|place| unreserved_space(&place.path));
    for warning in space.into_iter().chain(wrong_scheduler(name)) {
        report.warn("volume", format!("{name}: {warning}"));
    }
    if let Some(cause) = missing_driver(volume) {
        report.bad(
            "volume",
            format!("{name}: {cause}; install it or use frontend \"socket\""),
        );
    }

    match hotspare_local_node::control::volume_status(name) {
        Err(failure) if failure.exit == Exit::NoPerm => {
            report.warn(
                "volume",
                format!("{name}: checking replicas requires root: sudo hotspare doctor"),
            );
        }
        Err(_) => report.bad(
            "volume",
            format!(
                "{name}: the replication daemon is not responding: systemctl status \
                 hotspare-replicate@{name}"
            ),
        ),
        Ok(mut status) => {
            // Without a primary, the replicas do not compare themselves.
            if hotspare_local_node::control::group_status(&status.group)
                .is_some_and(|it| it.is_stopped)
            {
                status.copies.retain(|it| !it.connected);
            }
            check_replicas(config, volume, &status, report)
        }
    }
}

/// Warns if a backing file at `path` is or would be on ZFS, where `fallocate` only sets the length.
pub fn unreserved_space(path: &Path) -> Option<String> {
    let found = path.ancestors().find_map(|it| statfs(it).ok())?;
    (found.filesystem_type() == ZFS).then(|| {
        format!(
            "ZFS does not reserve the space of {}, so a full pool fails its writes; use a zvol (zfs create -V)",
            path.display()
        )
    })
}

/// Warns if the NBD device of volume `name` has an I/O scheduler.
fn wrong_scheduler(name: &str) -> Option<String> {
    let device = std::fs::canonicalize(format!("/dev/hotspare/{name}")).ok()?;
    let number = device.to_str()?.strip_prefix("/dev/nbd")?;
    let setting = format!("/sys/block/nbd{number}/queue/scheduler");
    let choices = std::fs::read_to_string(&setting).ok()?;
    (choices.contains('[') && !choices.contains("[none]")).then(|| {
        format!(
            "an I/O scheduler slows NBD, and can mismatch its requests before Linux 6.14; remove the udev rule that \
             sets it, and run: echo none > {setting}"
        )
    })
}

/// Describes why the kernel cannot provide the device of `volume`.
pub fn missing_driver(volume: &Volume) -> Option<String> {
    let modules: &[&str] = match volume.frontend {
        Frontend::Device => &["ublk_drv", "nbd"],
        Frontend::Ublk => &["ublk_drv"],
        Frontend::Nbd => &["nbd"],
        Frontend::Socket => &[],
    };
    (!modules.is_empty() && !modules.iter().any(|module| has_module(module)))
        .then(|| format!("the kernel has no {} module", modules.join(" or ")))
}

/// Returns whether a kernel module is built in, loaded or installed.
fn has_module(module: &str) -> bool {
    Path::new("/sys/module").join(module).exists()
        || process::find_tool("modinfo").is_some_and(|tool| cmd!(tool, module).run().is_ok())
}

fn check_replicas(config: &Config, volume: &Volume, status: &VolumeStatus, report: &mut Report) {
    let Volume { name, port, .. } = volume;
    if !status.whole && status.generation == "0" {
        let help = format!(
            "stop hotspare-replicate@{name} on the node that should provide it \
             and run `hotspare volume create {name} --first --again` there"
        );
        report.warn(
            "volume",
            format!(
                "{name}: the local replica is empty and has never been synced. If no \
                 replica has data, {help}"
            ),
        );
    } else if status.restored {
        report.bad(
            "volume",
            format!(
                "{name}: the local replica was rolled back and cannot become primary \
                 until it resyncs. If no replica is up to date, see `hotspare volume \
                 status {name}`"
            ),
        );
    } else if !status.whole {
        report.warn(
            "volume",
            format!(
                "{name}: the local replica is inconsistent and cannot become primary \
                 until the resync completes"
            ),
        );
    }

    for copy in status
        .copies
        .iter()
        .filter(|copy| !config.is_lost(&copy.node))
    {
        let node = &copy.node;
        if !copy.connected {
            let help = format!(
                "check that the node is up, that its replica is running, and that no \
                 firewall drops TCP {port}"
            );
            report.bad(
                "volume",
                format!("{name}: the replica on {node} is disconnected; {help}"),
            );
        } else if !copy.joined && copy.resync.is_none() {
            report.warn("volume", format!("{name}: this replica and that on {node} differ; on the primary, run `hotspare volume status {name}`"));
        } else if !copy.joined {
            report.warn(
                "volume",
                format!(
                    "{name}: the replica on {node} is resyncing ({} bytes remaining)",
                    copy.differs
                ),
            );
        } else {
            report.passed(
                "volume",
                format!("{name}: the replica on {node} is up to date"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Grade;
    use hotspare_ipc::status::volume::ReplicaStatus;

    #[test]
    fn reports_replica_problems() {
        let config = Config::parse(
            "volume.kdl",
            include_str!("../../../kdl-examples/volume.kdl"),
        )
        .unwrap();
        let volume = config.volume("data").unwrap().1;
        let check = |connected: bool, joined: bool, whole: bool| {
            let copy = ReplicaStatus {
                node: "beta".into(),
                connected,
                joined,
                differs: 4096,
                resync: (!whole).then_some(hotspare_ipc::status::volume::ResyncProgress {
                    bytes_left: 4096,
                    bytes_per_second: 1,
                    seconds_left: None,
                }),
                ..ReplicaStatus::default()
            };
            let mut report = Report::default();
            check_replicas(
                &config,
                volume,
                &VolumeStatus {
                    whole,
                    copies: vec![copy],
                    ..VolumeStatus::default()
                },
                &mut report,
            );
            report
                .0
                .into_iter()
                .map(|finding| (finding.grade, finding.text))
                .collect::<Vec<_>>()
        };
        let away = check(false, false, true);
        assert!(
            away[0].0 == Grade::Bad && away[0].1.contains("TCP 7403"),
            "{away:?}"
        );
        let behind = check(true, false, false);
        assert!(
            behind[0].0 == Grade::Warn && behind[0].1.contains("inconsistent"),
            "{behind:?}"
        );
        assert!(
            behind[1].0 == Grade::Warn && behind[1].1.contains("4096 bytes"),
            "{behind:?}"
        );
        assert!(!check(true, false, true)[0].1.contains("resyncing"));
        assert_eq!(check(true, true, true)[0].0, Grade::Good);
    }
}
