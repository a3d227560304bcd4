//! Reloads a daemon by re-executing it. A restart would wait for systemd, which can take longer than a lease on an
//! overloaded host.
//!
//! execve(2) resets signal handlers, but keeps the signal mask and the pending signals. The signals that carry requests
//! therefore stay blocked, and the next instance reads those that have arrived during the reload.

use crate::alarm::register_readable;
use crate::{active_config, identity, journal};
use hotspare_os::prelude::*;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use tokio::io::unix::AsyncFd;

/// Asks a daemon to reload.
pub const RELOAD: Signal = Signal::SIGHUP;
/// Tells the arbiter that its machine is shutting down.
pub const SHUTDOWN: Signal = Signal::SIGUSR1;

/// Blocks the signals that carry requests. A daemon calls this first, so that all of its threads inherit the mask.
pub fn block_requests() -> Result {
    (RELOAD | SHUTDOWN)
        .thread_block()
        .context(Exit::OsErr, "cannot block signals")
}

/// Keeps a reload signal from killing the main process of a service, even if it has nothing to reload.
pub(crate) fn shield_service() -> Result {
    if std::env::var("SYSTEMD_EXEC_PID") != Ok(std::process::id().to_string()) {
        return Ok(());
    }
    SigSet::from(RELOAD)
        .thread_block()
        .context(Exit::OsErr, "cannot block signals")
}

/// Receives one of the signals that [`block_requests`] has blocked.
pub struct Requests(AsyncFd<SignalFd>);

impl Requests {
    pub fn new(signal: Signal) -> Result<Requests> {
        let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
        SignalFd::with_flags(&SigSet::from(signal), flags)
            .map_err(std::io::Error::from)
            .and_then(register_readable)
            .map(Requests)
            .context(Exit::OsErr, "cannot handle signals")
    }

    /// Waits for the next signal. Safe to cancel.
    pub async fn next(&self) -> Result {
        let receive = |signals: &SignalFd| match signals.read_signal()? {
            Some(_) => Ok(()),
            None => Err(std::io::ErrorKind::WouldBlock.into()),
        };
        self.0
            .async_io(tokio::io::Interest::READABLE, receive)
            .await
            .context(Exit::OsErr, "cannot read a signal")
    }
}

/// Returns whether the loaded key is still that of this node in the active configuration of `file`. A changed
/// key needs a restart, because systemd loads the credential.
///
/// Fails if there is no valid configuration, or it does not name this node.
pub fn keeps_key(file: &Path, node: Option<&str>) -> Result<bool> {
    let config = active_config::load(file)?;
    Ok(identity::load_key(&config, identity::this_node(&config, node)?).is_ok())
}

/// Returns whether the command line now leads to another program than the running one.
#[must_use]
pub fn has_new_program() -> bool {
    let named = std::env::args_os().next().unwrap_or_default();
    std::fs::canonicalize(named).ok() != std::env::current_exe().ok()
}

/// Re-executes the daemon. Returns only on failure, after which systemd restarts it.
#[must_use]
pub fn reexec() -> Failure {
    journal::flush();
    // The kernel refuses new threads during execve(2). tokio then panics, which must not abort the process.
    std::panic::set_hook(Box::new(|_| {
        loop {
            std::thread::park();
        }
    }));
    let mut words = std::env::args_os();
    let program = words.next().unwrap_or_default();
    Exit::OsErr.context("cannot re-execute the daemon")(
        std::process::Command::new(program).args(words).exec(),
    )
}
