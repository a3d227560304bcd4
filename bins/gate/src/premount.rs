//! Prepares a mount: protects the mount point, waits for the device, and checks the file system.

use crate::args::Args;
use hotspare_daemon::{Exit, Failure, clock, shell_quote};
use hotspare_local::mount_point;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// How long udev may take to create the device's link. This is systemd's default device timeout.
const DEVICE_TIMEOUT: Duration = Duration::from_secs(90);
/// The bit of fsck(8)'s exit status that means "errors left uncorrected".
const UNCORRECTED: i32 = 4;

pub fn run(args: &Args) -> Result<Exit, Failure> {
    if let Some(path) = &args.protect {
        mount_point::protect(path);
    }
    if let (Some(device), Some(kind)) = (&args.device, &args.fs_type) {
        wait_for(device)?;
        check(&args.group, device, kind)?;
    }
    Ok(Exit::Done)
}

fn wait_for(device: &Path) -> Result<(), Failure> {
    let deadline = clock::now().plus(DEVICE_TIMEOUT);
    while !device.exists() {
        if clock::now().any_past(deadline) {
            return Err(Failure::new(
                Exit::Unavailable,
                format!("timed out waiting for {}", device.display()),
            ));
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

/// Follows systemd-fsck: safe repairs are automatic, and only uncorrected errors or a crash prevent the mount.
fn check(group: &str, device: &Path, kind: &str) -> Result<(), Failure> {
    let program = if kind == "auto" {
        "fsck".to_owned()
    } else {
        format!("fsck.{kind}")
    };
    let name = shell_quote(device.display());
    match Command::new(&program).arg("-a").arg(device).status() {
        Ok(status) if status.code().is_some_and(|code| code & UNCORRECTED == 0) => Ok(()),
        Ok(status) => Err(Failure::new(
            Exit::No,
            format!(
                "cannot mount {name}: the file system needs manual repair ({program}: {status})\n\
                 Run these commands one at a time:\n  hotspare volume repair {group}\n  {program} {name}\n  \
                 hotspare volume repair --done {group}"
            ),
        )),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            eprintln!("{program} is not installed; mounting {name} without a check");
            Ok(())
        }
        Err(error) => Err(Exit::OsErr.context(format!("cannot run {program}"))(error)),
    }
}
