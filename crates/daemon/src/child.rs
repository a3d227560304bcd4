//! Waiting for child processes with a timeout.

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, pidfd_open};
use std::io;
use std::os::fd::AsFd;
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

/// Waits for a child that leads its own process group (`process_group(0)`). After `limit`, kills the group and returns
/// `None`.
///
/// # Errors
/// Fails if waiting fails.
pub fn wait_or_kill(child: &mut Child, limit: Duration) -> io::Result<Option<ExitStatus>> {
    let ended = wait_timeout(child, limit)?;
    if ended.is_none() {
        let _ = killpg(Pid::from_raw(i32::try_from(child.id()).expect("a pid")), Signal::SIGKILL);
        child.wait()?;
    }
    Ok(ended)
}

/// Waits for a child, or returns `None` after `limit` and leaves it running. A process blocked on a hung disk cannot be
/// killed.
///
/// # Errors
/// Fails if waiting fails.
pub fn wait_timeout(child: &mut Child, limit: Duration) -> io::Result<Option<ExitStatus>> {
    let began = Instant::now();
    let end = pidfd_open(rustix::process::Pid::from_child(child), PidfdFlags::empty())?;
    loop {
        let left = limit.saturating_sub(began.elapsed());
        // Round up to avoid spinning during the last millisecond.
        let most = PollTimeout::try_from(left.as_millis() + u128::from(!left.is_zero())).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(end.as_fd(), PollFlags::POLLIN)], most) {
            Ok(0) if began.elapsed() >= limit => return Ok(None),
            Ok(0) | Err(Errno::EINTR) => {}
            Ok(_) => return child.wait().map(Some),
            Err(error) => return Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::os::unix::process::CommandExt;
    use std::process::{Command, Stdio};

    fn shell(script: &str) -> Child {
        Command::new("/bin/sh").args(["-c", script]).process_group(0).stdout(Stdio::piped()).spawn().unwrap()
    }

    #[test]
    fn the_status_is_returned_and_a_timeout_kills_the_process_group() {
        let long = Duration::from_secs(60);
        assert_eq!(wait_or_kill(&mut shell("exit 3"), long).unwrap().unwrap().code(), Some(3));
        let mut hangs = shell("tail -f /dev/null & tail -f /dev/null");
        assert_eq!(wait_or_kill(&mut hangs, Duration::from_millis(50)).unwrap(), None);
        // All processes inherited the pipe, so end-of-file proves that all have exited.
        hangs.stdout.unwrap().read_to_end(&mut Vec::new()).unwrap();
    }
}
