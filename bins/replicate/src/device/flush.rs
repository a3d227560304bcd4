//! Writes the cached data of everything on a volume's device to the replicas, so that a planned stop loses nothing.
//!
//! A switchover flushes twice: while the services still run, when it can be aborted, and again before the device is
//! removed. The second flush is part of every planned stop. It does not rely on the unmount, which writes nothing if a
//! process, a bind mount or another mount namespace keeps the file system alive.
//!
//! The work runs in a helper process. It can block uninterruptibly, and must not keep the server's descriptors open.

use super::topology::{self, BlockDevice};
use super::{ioctl, teardown};
use hotspare_daemon::say_error;
use hotspare_daemon::{block, notify};
use hotspare_os::cmd;
use hotspare_os::{child, files};
use nix::libc::{EBUSY, O_EXCL, O_NOCTTY, O_NONBLOCK};
use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};

/// The internal flag that runs the helper.
pub const FLAG: &str = "--flush";

/// Whether a flush happens while the services run or after they have stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The services are still running.
    Online,
    /// The services have stopped. Also shuts down the file systems and removes stacked devices.
    Final,
}

impl Stage {
    fn argument(self) -> &'static str {
        if self == Stage::Final {
            "final"
        } else {
            "online"
        }
    }

    /// Returns how long the flush may go without progress. Both limits outlast the recovery from a hung engine, disk or
    /// peer. The final one is longer, because giving up then loses data.
    fn stall_timeout(self) -> Duration {
        Duration::from_secs(if self == Stage::Final { 90 } else { 25 })
    }
}

/// Flushes the device `name`, for as long as it makes progress.
pub fn flush(volume: &str, name: &str, stage: Stage) -> io::Result<()> {
    let device = BlockDevice::new(name);
    // Field 7 of the I/O statistics counts the sectors of completed writes.
    let sectors = || {
        device
            .attribute("stat")
            .and_then(|stat| stat.split_whitespace().nth(6)?.parse::<u64>().ok())
            .unwrap_or(0)
    };
    let start = sectors();
    let mut written = 0;
    let mut zeroed = None;
    let mut last_progress = Instant::now();

    let mut helper = cmd!("/proc/self/exe", FLAG, stage.argument(), name)
        .stdin(Stdio::null())
        .spawn()?;
    while last_progress.elapsed() < stage.stall_timeout() {
        if stage == Stage::Final {
            notify::extend_timeout(Duration::from_secs(30));
        }
        if let Some(status) = child::wait_timeout(&mut helper, Duration::from_secs(1))? {
            return if status.success() {
                Ok(())
            } else {
                Err(io::Error::other(format!("helper failed ({status})")))
            };
        }

        // The kernel counts a long zeroing request only when all of it has completed.
        if let Ok(status) = hotspare_ipc::status::volume::query(volume, Duration::from_secs(1))
            && status.zeroed != zeroed
        {
            (zeroed, last_progress) = (status.zeroed, Instant::now());
        }
        let total = sectors().saturating_sub(start);
        if total > written {
            if written == 0 {
                tracing::info!("{volume}: flushing cached writes to the replicas");
            }
            (written, last_progress) = (total, Instant::now());
            notify::status(&format!("flushing: {} MiB written", written >> 11));
        }
    }

    let _ = helper.kill();
    let _ = std::thread::Builder::new().spawn(move || helper.wait());
    Err(io::Error::new(
        io::ErrorKind::TimedOut,
        format!("no progress for {} s", stage.stall_timeout().as_secs()),
    ))
}

/// The helper's entry point. Its arguments are the stage and the kernel name of the device.
pub fn run_helper(arguments: &[PathBuf]) -> ExitCode {
    let [stage, name] = arguments else {
        return ExitCode::FAILURE;
    };
    let stage = if stage == Path::new(Stage::Final.argument()) {
        Stage::Final
    } else {
        Stage::Online
    };
    let root = BlockDevice::new(&name.to_string_lossy());
    for device in topology::top_down(&root) {
        // A file system that reports errors has already dropped the data, and leaving this node is the way to recover.
        if let Err(error) = flush_device(&device, stage) {
            say_error!("cannot flush {}: {error}", device.node().display());
        }
    }
    if stage == Stage::Final {
        teardown::tear_down(&root)
            .iter()
            .for_each(|leftover| say_error!("{leftover}"));
    }
    ExitCode::SUCCESS
}

fn open_without_blocking(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(O_NONBLOCK | O_NOCTTY)
        .open(path)
}

fn flush_device(device: &BlockDevice, stage: Stage) -> io::Result<()> {
    let synced = ioctl::sync_holder(&File::open(device.node())?);
    let has_holders = files::names(device.sysfs().join("holders"))
        .next()
        .is_some();
    // The test claims an idle device for a moment, which could disturb a running service.
    let claim = || {
        File::options()
            .read(true)
            .custom_flags(O_EXCL)
            .open(device.node())
    };
    let busy = stage == Stage::Final
        && !has_holders
        && claim().is_err_and(|error| error.raw_os_error() == Some(EBUSY));

    if !["ext4", "xfs"]
        .iter()
        .any(|kind| Path::new("/sys/fs").join(kind).join(&device.name).exists())
    {
        // Other file systems, such as Btrfs, need a path. Syncing everything is the last resort, because it also waits
        // for unrelated network file systems.
        let mut mounts = topology::mounts("self")
            .into_iter()
            .filter(|mount| device.backs(mount));
        if busy {
            nix::unistd::sync();
        } else if let Some(directory) =
            mounts.find_map(|mount| open_without_blocking(&mount.target).ok())
        {
            nix::unistd::syncfs(&directory)?;
        }
    }

    if busy {
        shut_down(device);
    }
    File::open(device.node())?.sync_all()?;
    Ok(synced?)
}

/// Stops processes outside the group from writing to a file system, so that no write succeeds after the last flush.
fn shut_down(device: &BlockDevice) {
    let (mut users, paths): (Vec<String>, Vec<Option<PathBuf>>) = block::used_by(&device.node())
        .into_iter()
        .map(|user| (user.description, user.path))
        .unzip();
    let namespace = teardown::other_namespace(device);
    users.extend(namespace.iter().map(|(user, _)| user.clone()));
    if !users.is_empty() {
        say_error!(
            "the file system on {} is still in use: {}. Further access will fail.",
            device.name,
            users.join(", ")
        );
    }

    let paths = paths
        .into_iter()
        .flatten()
        .chain(namespace.map(|(_, path)| path));
    // A path under /proc can change its target at any time, so check the opened file.
    let is_on_device = |file: &File| {
        file.metadata().is_ok_and(|found| {
            Some(found.dev()) == device.number && (found.is_dir() || found.is_file())
        })
    };
    let file = paths
        .filter(|path| path.is_dir() || path.is_file())
        .filter_map(|path| open_without_blocking(&path).ok())
        .find(is_on_device);
    if let Some(Err(error)) = file.as_ref().map(ioctl::shut_down) {
        say_error!(
            "cannot shut down the file system on {}: {error}",
            device.name
        );
    }
}
