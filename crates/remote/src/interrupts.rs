//! Defers Ctrl-C and the loss of the terminal. Threads and programs that start meanwhile never receive them.

use nix::sys::signal::{SigSet, SigmaskHow, Signal, raise};

pub fn defer() {
    let _ = (Signal::SIGINT | Signal::SIGHUP).thread_block();
}

/// Ends the process if it was interrupted since [`defer`].
pub fn deliver() {
    let _ = (Signal::SIGINT | Signal::SIGHUP).thread_unblock();
}

/// Prints `text` if Ctrl-C ends the process. No other thread may be running yet.
pub fn explain(text: &'static str) {
    let signals = SigSet::from(Signal::SIGINT);
    let _ = signals.thread_block();
    std::thread::spawn(move || {
        let _ = signals.wait();
        hotspare_daemon::say_error!("{text}");
        let _ = signals.thread_unblock();
        let _ = raise(Signal::SIGINT);
    });
}

/// Starts a thread or program that must last as long as this process.
pub(crate) fn shield<T>(start: impl FnOnce() -> T) -> T {
    let before = (Signal::SIGINT | Signal::SIGHUP).thread_swap_mask(SigmaskHow::SIG_BLOCK);
    let started = start();
    let _ = before.and_then(|mask| mask.thread_set_mask());
    started
}
