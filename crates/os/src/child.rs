//! Waiting for child processes with a timeout.

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, pidfd_open};
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The checks that [`wait_or_abandon`] has killed, with their programs, until their processes have exited.
static ABANDONED: Mutex<Vec<(PathBuf, Child)>> = Mutex::new(Vec::new());

/// The programs whose start [`spawn_within`] has given up on, with the threads that wait for it.
static LOADING: Mutex<Vec<(PathBuf, JoinHandle<()>)>> = Mutex::new(Vec::new());

/// Starts a check that leads its own process group. `Command::spawn` alone blocks while the program's disk hangs.
///
/// Fails if the program has not started within `limit`, and from then on until that attempt has ended.
pub fn spawn_within(mut command: Command, limit: Duration) -> io::Result<Child> {
    let program = PathBuf::from(command.get_program());
    let timed_out = || io::Error::new(io::ErrorKind::TimedOut, "its file system does not respond");
    let loading = || LOADING.lock().unwrap_or_else(PoisonError::into_inner);
    loading().retain(|(_, thread)| !thread.is_finished());
    if loading().iter().any(|(path, _)| *path == program) {
        return Err(timed_out());
    }

    let (sender, started) = mpsc::sync_channel(0);
    let thread = std::thread::Builder::new().spawn(move || {
        if let Err(mpsc::SendError(Ok(mut late))) = sender.send(command.spawn()) {
            let _ = wait_or_kill(&mut late, Duration::ZERO);
        }
    })?;
    started.recv_timeout(limit).unwrap_or_else(|_| {
        loading().push((program, thread));
        Err(timed_out())
    })
}

/// Waits for a child that leads its own process group (`process_group(0)`). After `limit`, kills the group and returns
/// `None` once the child has exited, however long that takes, so that an action such as fencing cannot happen later.
pub fn wait_or_kill(child: &mut Child, limit: Duration) -> io::Result<Option<ExitStatus>> {
    let ended = wait_timeout(child, limit)?;
    if ended.is_none() {
        let _ = killpg(process_group(child), Signal::SIGKILL);
        child.wait()?;
    }
    Ok(ended)
}

/// Like [`wait_or_kill`], but returns right after the kill, so that a check that is blocked on a hung disk fails in time.
/// Call [`is_still_blocked`] before running `program` again.
pub fn wait_or_abandon(
    program: &Path,
    mut child: Child,
    limit: Duration,
) -> io::Result<Option<ExitStatus>> {
    let ended = wait_timeout(&mut child, limit);
    if !matches!(ended, Ok(Some(_))) {
        let _ = killpg(process_group(&child), Signal::SIGKILL);
        ABANDONED
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push((program.to_owned(), child));
    }
    ended
}

/// Returns whether a killed run of `program` still has a process after `limit`. Another run would only add one more.
#[must_use]
pub fn is_still_blocked(program: &Path, limit: Duration) -> bool {
    let began = Instant::now();
    loop {
        let mut abandoned = ABANDONED.lock().unwrap_or_else(PoisonError::into_inner);
        abandoned.retain_mut(|(_, child)| {
            matches!(child.try_wait(), Ok(None)) || has_members(process_group(child))
        });
        let is_blocked = abandoned.iter().any(|(path, _)| path.as_path() == program);
        drop(abandoned);
        if !is_blocked || began.elapsed() >= limit {
            return is_blocked;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn process_group(child: &Child) -> Pid {
    Pid::from_raw(i32::try_from(child.id()).expect("a pid"))
}

/// Returns whether the process group has a member other than a zombie, such as the blocked command of a killed script.
fn has_members(group: Pid) -> bool {
    let group = group.to_string();
    let is_member = |stat: String| {
        // The state, the parent and the process group follow the name.
        let mut fields = stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_whitespace();
        fields.next() != Some("Z") && fields.nth(1) == Some(group.as_str())
    };
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| std::fs::read_to_string(entry.path().join("stat")).ok())
        .any(is_member)
}

/// Waits for a child, or returns `None` after `limit` and leaves it running. A process blocked on a hung disk cannot be
/// killed.
pub fn wait_timeout(child: &mut Child, limit: Duration) -> io::Result<Option<ExitStatus>> {
    let began = Instant::now();
    let end = pidfd_open(rustix::process::Pid::from_child(child), PidfdFlags::empty())?;
    loop {
        let left = limit.saturating_sub(began.elapsed());
        // Round up to avoid spinning during the last millisecond.
        let most = PollTimeout::try_from(left.as_millis() + u128::from(!left.is_zero()))
            .unwrap_or(PollTimeout::MAX);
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
    use std::process::Stdio;

    fn shell(script: &str) -> Child {
        Command::new("/bin/sh")
            .args(["-c", script])
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap()
    }

    #[test]
    fn the_status_is_returned_and_a_timeout_kills_the_process_group() {
        let long = Duration::from_secs(60);
        assert_eq!(
            wait_or_kill(&mut shell("exit 3"), long)
                .unwrap()
                .unwrap()
                .code(),
            Some(3)
        );
        let mut hangs = shell("tail -f /dev/null & tail -f /dev/null");
        assert_eq!(
            wait_or_kill(&mut hangs, Duration::from_millis(50)).unwrap(),
            None
        );
        // All processes inherited the pipe, so end-of-file proves that all have exited.
        hangs.stdout.unwrap().read_to_end(&mut Vec::new()).unwrap();
    }

    #[test]
    fn a_check_that_survives_the_kill_times_out_and_blocks_its_next_run() {
        let program = Path::new("/bin/cat");
        // It leads no process group, so the signal has no effect, as in uninterruptible sleep.
        let mut child = Command::new("/bin/sh")
            .args(["-c", "read line"])
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let input = child.stdin.take();
        assert_eq!(
            wait_or_abandon(program, child, Duration::from_millis(50)).unwrap(),
            None
        );
        assert!(is_still_blocked(program, Duration::from_millis(50)));
        assert!(!is_still_blocked(Path::new("/bin/true"), Duration::ZERO));
        drop(input);
        assert!(!is_still_blocked(program, Duration::from_secs(60)));
    }

    #[test]
    fn a_process_group_outlasts_its_leader() {
        let mut script = shell("tail -f /dev/null &");
        script.wait().unwrap();
        let is_found = has_members(process_group(&script));
        killpg(process_group(&script), Signal::SIGKILL).unwrap();
        assert!(is_found);
    }
}
