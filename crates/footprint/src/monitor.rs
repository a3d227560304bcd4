//! Starts `hotspare-footprint`, and asks it for a new round.

use super::UNIT;
use hotspare_os::failure;
use hotspare_os::{prelude::*, wait};
use std::io;
use std::path::Path;
use std::time::Duration;

/// While this file exists in the state directory, somebody waits for a new round.
pub const REQUEST: &str = "request";
/// How long a requested round may take. It is shorter than the timeout of a remote request.
pub(super) const ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// Makes the monitor start a round now, and waits until it has saved the result.
pub(super) fn request_round(directory: &Path, timeout: Duration) -> io::Result<()> {
    let request = directory.join(REQUEST);
    std::fs::write(&request, "").writing(&request)?;
    for () in wait::attempts(timeout, 100) {
        if !request.try_exists()? {
            return Ok(());
        }
    }
    Err(failure!(
        IoErr,
        "{UNIT} does not answer",
        help = "See: journalctl -u {UNIT}"
    )
    .into())
}

/// Replaces this process with the monitor.
pub fn run(every: Duration) -> Result<Exit> {
    Err(hotspare_checks::components::exec_monitor(
        "hotspare-footprint",
        every,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requested_round_must_be_confirmed() {
        let directory = tempfile::tempdir().unwrap();
        let request = directory.path().join(REQUEST);
        let error = request_round(directory.path(), Duration::ZERO).unwrap_err();
        assert!(error.to_string().contains("does not answer"));
        std::fs::remove_file(&request).unwrap();
        std::thread::scope(|threads| {
            let waiter = threads.spawn(|| request_round(directory.path(), ROUND_TIMEOUT));
            while !waiter.is_finished() {
                let _ = std::fs::remove_file(&request);
                std::thread::sleep(Duration::from_millis(10));
            }
            waiter.join().unwrap().unwrap();
        });
    }
}
