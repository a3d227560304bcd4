//! Tests whether a database's file systems complete writes.
//!
//! A server on a frozen file system or a stalled disk still accepts logins and answers from its cache.

use crate::process::Owner;
use hotspare_os::prelude::*;
use nix::libc::{EIO, EROFS};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

const FILE: &str = "hotspare.probe";

/// The write runs in a thread, because nothing can interrupt it.
#[derive(Default)]
pub struct DiskProbe {
    pending: Option<Receiver<Result>>,
}

impl DiskProbe {
    /// Waits for a test write in each directory. A write that has timed out before is awaited again.
    pub fn check(&mut self, directories: Vec<PathBuf>, timeout: Duration) -> Result {
        let names = directories
            .iter()
            .map(|path| path.display().to_string())
            .collect::<Vec<_>>()
            .join(" or ");
        let pending = self.pending.take().unwrap_or_else(|| {
            let (sender, receiver) = channel();
            std::thread::spawn(move || {
                sender.send(directories.iter().try_for_each(|path| write_in(path)))
            });
            receiver
        });

        match pending.recv_timeout(timeout) {
            Ok(result) => result,
            Err(RecvTimeoutError::Disconnected) => Err(failure!(No, "cannot test {names}")),
            Err(RecvTimeoutError::Timeout) => {
                self.pending = Some(pending);
                Err(failure!(
                    No,
                    "writes to {names} do not complete (check the disk, and whether it is frozen)"
                ))
            }
        }
    }
}

/// Fails only for a broken file system. A missing directory and a full disk have checks of their own.
fn write_in(directory: &Path) -> Result {
    let path = directory.join(FILE);
    let Ok(owner) = Owner::of_parent(&path) else {
        return Ok(());
    };
    owner.access(&path, |path| {
        let written = std::fs::File::create(path)
            .and_then(|mut file| file.write_all(b"\n").and(file.sync_data()));
        let _ = std::fs::remove_file(path);
        written.or_else(|error| match error.raw_os_error() {
            Some(EIO | EROFS) => Err(error),
            _ => Ok(()),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_write_is_reported_until_it_completes() {
        let directory = std::env::temp_dir().join(format!("hotspare-probe-{}", std::process::id()));
        std::fs::create_dir(&directory).unwrap();
        let mut probe = DiskProbe::default();
        let mut check =
            |millis| probe.check(vec![directory.clone()], Duration::from_millis(millis));
        // Opening a pipe blocks until it has a reader.
        nix::unistd::mkfifo(&directory.join(FILE), nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert!(
            check(20)
                .unwrap_err()
                .to_string()
                .contains("do not complete")
        );
        assert!(check(20).is_err());
        assert_eq!(
            std::fs::read(directory.join(FILE)).unwrap(),
            b"\n",
            "only one write was started"
        );
        assert!(check(60_000).is_ok() && check(60_000).is_ok());
        std::fs::remove_dir(&directory).expect("the probe leaves no file");
    }
}
