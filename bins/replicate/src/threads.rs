//! Threads, locks and stop signals.

use hotspare_os::prelude::*;
use nix::sys::signal::{SigSet, Signal};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};

pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> std::io::Result<JoinHandle<()>> {
    Builder::new().name(name.into()).spawn(work)
}

/// Starts a thread that the program cannot do without.
pub fn start(name: &str, work: impl FnOnce() + Send + 'static) -> Result {
    spawn(name, work)
        .map(drop)
        .context(Exit::OsErr, "cannot start threads")
}

/// Locks a mutex, even if a thread has panicked while holding it.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Blocks the stop signals in this thread and in those that it starts later, so that one of them can wait for the set.
pub fn block_stop_signals() -> Result<SigSet> {
    let set = Signal::SIGTERM | Signal::SIGINT;
    set.thread_block()
        .context(Exit::OsErr, "cannot handle signals")?;
    Ok(set)
}
