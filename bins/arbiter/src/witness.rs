//! The standalone witness: the arbiter as one static program, for a machine without systemd.
//!
//! It is installed under the name `hotspare`, because the cluster's commands run `hotspare node` over SSH. The voter is
//! the same as everywhere else.
//!
//! Everything that must survive a reboot is in /etc/hotspare. A witness whose disk is not mounted thus has no key, and
//! cannot vote.
//!
//! The main loop, in `supervisor`, polls the configuration and the child process that runs the arbiter. It restarts the
//! child when the configuration has changed or the child has exited.

mod admitted;
mod node;
mod supervisor;

use clap::Parser;
use hotspare_config::PATH;
use hotspare_daemon::{active_config, clusters, run, say};
use hotspare_ipc::status::voter::{self, ClusterStatus};
use hotspare_os::paths::{ARBITER_RUNTIME, CONFIG_DIR, SPARE_KEY, WITNESS_STATE};
use hotspare_os::prelude::*;
use hotspare_os::{mounts, wait};
use nix::sys::statfs::{FsType, TMPFS_MAGIC, statfs};
use std::fs::{File, TryLockError};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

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
pub fn main() -> ExitCode {
    run(|command: Command| match command {
        Command::Witness => supervisor::supervise(),
        Command::Node => node::serve(),
        Command::Status => {
            let mut files: Vec<PathBuf> = clusters::files().filter(|file| file.exists()).collect();
            if files.is_empty() {
                files.push(PATH.into());
            }
            for refusal in files
                .iter()
                .filter(|file| file.exists())
                .filter_map(|file| active_config::load_admitted(file).err())
            {
                hotspare_daemon::say_error!("hotspare: warning: {refusal}");
            }
            let all: Result<Vec<_>, _> = files.iter().map(|file| status(file)).collect();
            say!("{:#}", serde_json::json!(all?));
            Ok(Exit::Done)
        }
    })
}

fn status(file: &Path) -> Result<ClusterStatus> {
    let cluster = active_config::find(file, active_config::parse)?
        .config
        .cluster;
    let status = voter::query(&cluster, Duration::from_secs(2)).map_err(|error| error.to_string());
    status
        .and_then(|status| status.ok_or_else(|| format!("it does not vote in {cluster}")))
        .context(Exit::Unavailable, "cannot query the voter")
        .help("Check that `hotspare witness` runs, and read its output.")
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
    /// Returns `None` if another process holds the lock.
    fn try_acquire(self) -> Result<Option<File>> {
        let path = Path::new(ARBITER_RUNTIME).join(format!("{self:?}.lock").to_lowercase());
        let failed = || Exit::CantCreate.context(format!("cannot lock {}", path.display()));
        hotspare_os::atomic_file::create_directory(Path::new(ARBITER_RUNTIME)).map_err(failed())?;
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
fn poll<T>(timeout: Duration, attempt: impl Fn() -> Result<Option<T>>) -> Result<Option<T>> {
    wait::poll(timeout, 100, attempt, |result| !matches!(result, Ok(None)))
}

/// Refuses a directory whose writes a reboot would undo.
fn ensure_durable(directory: &Path) -> Result {
    let shown = directory.display();
    let is_in_memory = |path: &Path| {
        statfs(path).map(|it| [TMPFS_MAGIC, RAMFS_MAGIC].contains(&it.filesystem_type()))
    };
    let is_volatile = || -> std::io::Result<bool> {
        let real = directory.canonicalize()?;
        let parents = mounts::read()?
            .into_iter()
            .filter(|mount| real.starts_with(&mount.target));
        let upper = parents
            .max_by_key(|mount| mount.target.as_os_str().len())
            .and_then(|mount| mount.upper);
        // In a container, the upper layer is not visible.
        Ok(is_in_memory(directory)? || upper.is_some_and(|upper| is_in_memory(&upper) == Ok(true)))
    };

    if is_volatile().context(
        Exit::IoErr,
        format!("cannot find the file system of {shown}"),
    )? {
        fail!(
            Config,
            "cannot store votes in {shown}: it is in memory",
            help = "Make {CONFIG_DIR} a symbolic link to a directory on a disk."
        );
    }
    Ok(())
}
