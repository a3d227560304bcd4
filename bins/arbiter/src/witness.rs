//! The standalone witness: the arbiter as one static program, for a machine without systemd.
//!
//! It is installed under the name `hotspare`, because the cluster's commands run `hotspare node` over SSH. The voter is
//! the same as everywhere else.
//!
//! The main loop, in `supervisor`, polls the configuration and the child process that runs the arbiter. It restarts the
//! child when the configuration has changed or the child has exited.

pub mod node;
mod supervisor;

use clap::Parser;
use hotspare_config::PATH;
use hotspare_daemon::{Exit, Failure, clusters, run, say};
use hotspare_local::status::voter::{self, ClusterStatus};
use nix::sys::statfs::{FsType, TMPFS_MAGIC, statfs};
use std::fs::{File, TryLockError};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Holds everything that must survive a reboot. A witness whose disk is not mounted thus has no key, and cannot vote.
const DIRECTORY: &str = "/etc/hotspare";
const STATE: &str = "/etc/hotspare/registers";
/// During a key rotation, the key that is not active.
const SPARE_KEY: &str = "/etc/hotspare/node.key.spare";
const RUNTIME: &str = "/run/hotspare-arbiter";
const RAMFS_MAGIC: FsType = FsType(0x8584_58f6);

/// Run a hotspare witness on a machine without systemd
///
/// This program only votes. Run all other hotspare commands on a candidate.
#[derive(Debug, Parser)]
#[command(name = "hotspare", version)]
enum Command {
    /// Wait for a configuration and vote, in the foreground
    Witness,
    /// Print the state of this voter as JSON
    Status,
    /// Handle one request from another node
    #[command(hide = true)]
    Node,
}

/// Runs the standalone witness.
#[must_use]
pub fn main() -> ExitCode {
    run(|command: Command| match command {
        Command::Witness => supervisor::supervise(),
        Command::Node => node::serve(),
        Command::Status => {
            let mut files: Vec<PathBuf> = clusters::files().filter(|file| file.exists()).collect();
            if files.is_empty() {
                files.push(PATH.into());
            }
            let all: Result<Vec<_>, _> = files.iter().map(|file| status(file)).collect();
            say!("{:#}", serde_json::json!(all?));
            Ok(Exit::Done)
        }
    })
}

fn status(file: &Path) -> Result<ClusterStatus, Failure> {
    let cluster = hotspare_config::load(file)?.cluster;
    let status = voter::query(&cluster, Duration::from_secs(2)).map_err(|error| error.to_string());
    let status =
        status.and_then(|status| status.ok_or_else(|| format!("it does not vote in {cluster}")));
    status.map_err(|why| {
        let help = "Check that `hotspare witness` runs, and read its output.";
        Failure::new(
            Exit::Unavailable,
            format!("cannot query the voter: {why}\n{help}"),
        )
    })
}

/// The locks that the processes of a witness share.
#[derive(Clone, Copy, Debug)]
enum Lock {
    /// Held by `hotspare witness`.
    Supervisor,
    /// Held by the process that uses the registers.
    Registers,
    /// Held for the command that is changing the configuration.
    Change,
}

impl Lock {
    /// Returns `None` if another process still holds the lock after `timeout`.
    fn acquire(self, timeout: Duration) -> Result<Option<File>, Failure> {
        poll(timeout, || self.try_acquire())
    }

    /// Returns `None` if another process holds the lock.
    fn try_acquire(self) -> Result<Option<File>, Failure> {
        let path = Path::new(RUNTIME).join(format!("{self:?}.lock").to_lowercase());
        let failed = || Exit::CantCreate.context(format!("cannot lock {}", path.display()));
        hotspare_host::atomic_file::create_directory(Path::new(RUNTIME)).map_err(failed())?;
        let file = File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)
            .map_err(failed())?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(failed()(error)),
        }
    }
}

/// Repeats `attempt` until it returns a value or `timeout` has passed.
fn poll<T>(
    timeout: Duration,
    attempt: impl Fn() -> Result<Option<T>, Failure>,
) -> Result<Option<T>, Failure> {
    let deadline = Instant::now() + timeout;
    loop {
        match attempt()? {
            None if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(100)),
            result => return Ok(result),
        }
    }
}

/// Refuses a directory whose writes a reboot would undo.
fn ensure_durable(directory: &Path) -> Result<(), Failure> {
    let shown = directory.display();
    let is_in_memory = |path: &Path| {
        statfs(path).map(|it| [TMPFS_MAGIC, RAMFS_MAGIC].contains(&it.filesystem_type()))
    };
    let is_volatile = || -> std::io::Result<bool> {
        let mounts = std::fs::read("/proc/self/mounts")?;
        let upper = upper_layer(
            &String::from_utf8_lossy(&mounts),
            &directory.canonicalize()?,
        );
        // In a container, the upper layer is not visible.
        Ok(is_in_memory(directory)? || upper.is_some_and(|upper| is_in_memory(&upper) == Ok(true)))
    };
    if is_volatile()
        .map_err(Exit::IoErr.context(format!("cannot find the file system of {shown}")))?
    {
        let help = format!("Make {DIRECTORY} a symbolic link to a directory on a disk.");
        return Err(Failure::new(
            Exit::Config,
            format!("cannot store votes in {shown}: it is in memory\n{help}"),
        ));
    }
    Ok(())
}

/// Returns the directory that receives the writes to `path`, if that is on an overlay file system.
fn upper_layer(mounts: &str, path: &Path) -> Option<PathBuf> {
    let lines = mounts
        .lines()
        .map(|line| line.split(' ').collect::<Vec<_>>());
    let mount = lines
        .filter(|it| it.len() > 3 && path.starts_with(it[1]))
        .max_by_key(|it| it[1].len())?;
    mount[3]
        .split(',')
        .find_map(|option| option.strip_prefix("upperdir="))
        .map(PathBuf::from)
}
