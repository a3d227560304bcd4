//! Prepares a mount by protecting the mount point and checking the file system, and verifies it afterwards.

mod state_directory;
mod tmpfiles;

use crate::args::Args;
use hotspare_daemon::foreign_mounts::MountTable;
use hotspare_daemon::say_error;
use hotspare_daemon::shell_quote;
use hotspare_ipc::mount_point;
use hotspare_os::prelude::*;
use hotspare_os::wait;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

/// How long udev may take to create the device's link. This is systemd's default device timeout.
const DEVICE_TIMEOUT: Duration = Duration::from_secs(90);
/// The bit of fsck(8)'s exit status that means "errors left uncorrected".
const UNCORRECTED: i32 = 4;

pub fn run(args: &Args) -> Result<Exit> {
    if let Some(source) = &args.source {
        state_directory::prepare(source, args.protect.as_deref())?;
    }
    if let Some(path) = &args.protect {
        mount_point::protect(path);
    }
    if let (Some(device), Some(kind)) = (&args.device, &args.fs_type) {
        ensure!(
            wait::until(DEVICE_TIMEOUT, 5, || device.exists()),
            Unavailable,
            "timed out waiting for {}",
            device.display()
        );
        check(&args.group, device, kind)?;
    }
    Ok(Exit::Done)
}

/// Follows systemd-fsck: safe repairs are automatic, and only uncorrected errors or a crash prevent the mount.
fn check(group: &str, device: &Path, kind: &str) -> Result {
    let program = if kind == "auto" {
        "fsck".to_owned()
    } else {
        format!("fsck.{kind}")
    };
    let name = shell_quote(device.display());
    match cmd!(&program, "-a", device).status() {
        Ok(status) if status.code().is_some_and(|code| code & UNCORRECTED == 0) => Ok(()),
        Ok(status) => fail!(
            No,
            "cannot mount {name}: the file system needs manual repair ({program}: {status})",
            help = "Run these commands one at a time:\n  hotspare volume repair \
                    {group}\n  {program} {name}\n  hotspare volume repair --done {group}"
        ),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            say_error!("{program} is not installed; mounting {name} without a check");
            Ok(())
        }
        Err(error) => fail!(OsErr, "cannot run {program}: {error}"),
    }
}

/// Runs between the mounts and the units that use them.
pub fn finish(group: &str, mounts: &[String]) -> Result<Exit> {
    let mount_points = verify(group, mounts)?;
    tmpfiles::update_condition(group, &mount_points).map(|()| Exit::Done)
}

/// Fails if one of `mounts`, each given as DIR=DEVICE, shows another file system. The units of the group assert
/// themselves that something is mounted. Returns the mount points.
fn verify<'a>(group: &str, mounts: &'a [String]) -> Result<Vec<&'a str>> {
    let table = MountTable::read()?;
    let mut mount_points = Vec::new();
    for mount in mounts {
        let Some((mount_point, device)) = mount.split_once('=') else {
            fail!(Usage, "invalid mount \"{mount}\": expected DIR=DEVICE");
        };
        if let Some(cause) = table.find_foreign(mount_point, device) {
            fail!(
                No,
                "cannot start group {group} on {mount_point}: {cause}",
                help = "Unmount the other file system, and remove the fstab entry or unit \
                        that mounts it."
            );
        }
        mount_points.push(mount_point);
    }
    Ok(mount_points)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_a_real_foreign_mount() {
        let exit = |mount: &str| {
            verify("shop", &[mount.to_owned()]).map_or_else(|failure| failure.exit, |_| Exit::Done)
        };
        assert_eq!(exit("/proc=/dev/hotspare/data"), Exit::No);
        assert_eq!(exit("/nowhere=/dev/hotspare/data"), Exit::Done);
        assert_eq!(exit("/proc"), Exit::Usage);
    }
}
