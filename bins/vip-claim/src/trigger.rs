//! Waits for the trigger file of `--when`.

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use nix::sys::signalfd::SignalFd;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

/// Waits until `file` exists. Returns false if a signal arrives first.
pub fn wait_for_file(file: &Path, signals: &SignalFd) -> io::Result<bool> {
    if file.exists() {
        return Ok(true);
    }

    let directory = file
        .parent()
        .filter(|directory| !directory.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    std::fs::create_dir_all(directory)?;
    let watch = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK)?;
    watch.add_watch(
        directory,
        AddWatchFlags::IN_CREATE | AddWatchFlags::IN_MOVED_TO,
    )?;
    loop {
        if file.exists() {
            // Closing an inotify descriptor waits for an RCU grace period, so do it in the background if possible.
            let _ = std::thread::Builder::new().spawn(|| drop(watch));
            return Ok(true);
        }
        let mut ready =
            [signals.as_fd(), watch.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        let _ = poll(&mut ready, PollTimeout::NONE);
        if matches!(signals.read_signal(), Ok(Some(_))) {
            return Ok(false);
        }
        let _ = watch.read_events(); // The events may concern other files.
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sys::signal::{SigSet, Signal, raise};
    use nix::sys::signalfd::SfdFlags;

    #[test]
    fn waits_for_the_named_file_or_a_signal() {
        let mut set = SigSet::empty();
        set.add(Signal::SIGTERM);
        set.thread_block().unwrap();
        let signals = SignalFd::with_flags(&set, SfdFlags::SFD_NONBLOCK).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("served/web");
        std::thread::scope(|scope| {
            let waits = scope.spawn(|| wait_for_file(&file, &signals));
            while !file.parent().unwrap().exists() {
                std::thread::yield_now();
            }
            std::fs::write(file.with_file_name("other"), "").unwrap();
            assert!(!waits.is_finished());
            std::fs::write(&file, "").unwrap();
            assert!(waits.join().unwrap().unwrap());
        });
        assert!(
            wait_for_file(&file, &signals).unwrap(),
            "it is there already"
        );
        std::fs::remove_file(&file).unwrap();
        raise(Signal::SIGTERM).unwrap();
        assert!(!wait_for_file(&file, &signals).unwrap());
    }
}
