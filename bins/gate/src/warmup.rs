//! Keeps cgroup migration fast while the gate waits for its lease.
//!
//! systemd moves each new process into its cgroup. The first migration after a pause waits for an RCU grace period,
//! 14 ms on an idle machine, but migrations that follow closely do not (docs/internals/design.md).

use crate::guard::StopReason;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signalfd::SignalFd;
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::fd::AsFd;

/// The interval between migrations, well below an RCU grace period.
const INTERVAL_MS: u8 = 5;

/// Opens the `cgroup.procs` file of this process's cgroup.
fn own_procs() -> Option<File> {
    let own = fs::read_to_string("/proc/self/cgroup").ok()?;
    let path = own.lines().find_map(|line| line.strip_prefix("0::/"))?;
    OpenOptions::new()
        .write(true)
        .open(
            hotspare_daemon::cgroup::root()
                .join(path)
                .join("cgroup.procs"),
        )
        .ok()
}

/// Waits until `answer` is readable, or returns the reason if a signal arrives. Meanwhile the process repeatedly migrates
/// itself into its own cgroup, if it has one.
pub fn wait(answer: &impl AsFd, signals: &SignalFd) -> Option<StopReason> {
    // One gate is enough, and each migration blocks every fork on the machine.
    let turn = File::open(hotspare_daemon::cgroup::slice_directory("hotspare.slice"));
    let mut procs = match (own_procs(), &turn) {
        (Some(procs), Ok(turn)) if turn.try_lock().is_ok() => Some(procs),
        _ => None,
    };
    let pause = if procs.is_some() {
        PollTimeout::from(INTERVAL_MS)
    } else {
        PollTimeout::NONE
    };
    let mut ready = [answer.as_fd(), signals.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
    while poll(&mut ready, pause) == Ok(0) {
        let _ = procs.as_mut().map(|procs| procs.write_all(b"0"));
    }
    StopReason::next(signals)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::signal::{SigSet, Signal, raise};
    use nix::sys::signalfd::SfdFlags;
    use std::os::unix::net::UnixStream;

    #[test]
    fn waits_for_a_reply_or_a_signal() {
        let mut set = SigSet::empty();
        set.add(Signal::SIGTERM);
        set.thread_block().unwrap();
        let signals = SignalFd::with_flags(&set, SfdFlags::SFD_NONBLOCK).unwrap();
        let (mut client, gate) = UnixStream::pair().unwrap();
        std::thread::scope(|scope| {
            let waits = scope.spawn(|| wait(&gate, &signals));
            assert!(!waits.is_finished());
            client.write_all(b"held\n").unwrap();
            assert_eq!(waits.join().unwrap(), None);
        });
        raise(Signal::SIGTERM).unwrap();
        assert_eq!(
            wait(&gate, &signals),
            Some(StopReason::Signalled {
                pid: std::process::id()
            })
        );
    }
}
