//! Calls to systemd that survive its re-execution.
//!
//! The next deployment may begin while a change is being applied. It re-executes systemd, which closes its
//! connections, and a step that failed for that reason would leave the group half changed.

use hotspare_os::{Result, systemctl, wait};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// systemd creates this socket anew whenever it is executed.
const SOCKET: &str = "/run/systemd/private";
const RE_EXECUTION_TIMEOUT: Duration = Duration::from_secs(30);

pub fn run(verb: &str, unit: &str) -> Result {
    run_all(verb, &[unit])
}

pub fn run_all(verb: &str, units: &[impl AsRef<str>]) -> Result {
    repeat_if_replaced(SOCKET.as_ref(), || systemctl::run_all(verb, units))
}

pub fn run_if_present(verb: &str, units: &[&str]) -> Result {
    repeat_if_replaced(SOCKET.as_ref(), || systemctl::run_if_present(verb, units))
}

pub fn daemon_reload() -> Result {
    repeat_if_replaced(SOCKET.as_ref(), systemctl::daemon_reload)
}

/// Repeats a failed `call` if another process has begun to listen on `socket` since the call was made.
fn repeat_if_replaced(socket: &Path, mut call: impl FnMut() -> Result) -> Result {
    let identity = || {
        let file = socket.metadata().ok()?;
        Some((file.ino(), file.ctime(), file.ctime_nsec()))
    };
    let is_listening = || UnixStream::connect(socket).is_ok();
    loop {
        let before = identity();
        let result = call();
        if result.is_ok()
            || !wait::until(RE_EXECUTION_TIMEOUT, 50, is_listening)
            || identity() == before
        {
            return result;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_os::prelude::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn only_a_call_that_a_re_execution_has_interrupted_is_repeated() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("private");
        let mut old = Some(UnixListener::bind(&socket).unwrap());
        let mut new = None;
        let mut calls = 0;

        let result = repeat_if_replaced(&socket, || {
            calls += 1;
            ensure!(old.take().is_some(), No, "the job failed");
            let socket = socket.clone();
            new = Some(std::thread::spawn(move || {
                std::thread::sleep(Duration::from_millis(100));
                std::fs::remove_file(&socket).unwrap();
                UnixListener::bind(&socket).unwrap()
            }));
            fail!(No, "connection reset")
        });
        assert_eq!(result.unwrap_err().message, "the job failed");
        assert_eq!(calls, 2);
    }
}
