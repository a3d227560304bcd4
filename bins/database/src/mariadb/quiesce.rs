//! Makes a primary safe for SIGTERM.
//!
//! One session waits for the standby on behalf of a whole group commit. A shutdown ends the sessions one by one, and if it
//! reaches that session first, the others report success. No commit may therefore be in progress when the signal arrives.

use super::instance::Instance;
use crate::cluster;
use crate::unit::Unit;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::sync::mpsc::channel;
use std::time::Duration;

/// How long the commits in progress may take. A switchover allows 10 seconds for the whole stop.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Disconnects the clients, and waits for their commits unless the server writes without a standby.
///
/// Unlike the default, a soft kill does not end the wait for the standby. It also ends the adapter's session, which could
/// change the settings, and the statements that would block `read_only`. Setting that variable waits for the commits in
/// progress and refuses later ones. A lock would not do, because the shutdown releases it. The replicas stay connected.
const END_COMMITS: &str = include_str!("quiesce.sql");

/// Ends the commits in progress, or else kills the server. Clients of a killed server get no acknowledgement.
pub fn quiesce(group: &str, unit: &str) -> Result {
    // systemd omits the variable if the server has already exited.
    let server = std::env::var("MAINPID")
        .ok()
        .and_then(|pid| pid.parse::<i32>().ok())
        .filter(|pid| *pid > 1);
    let Some(server) = server.filter(|_| cluster::may_be_writable(group)) else {
        return Ok(());
    };

    let (sender, outcome) = channel();
    let name = unit.to_owned();
    // Any step can hang on a stalled disk.
    std::thread::spawn(move || sender.send(end_commits(&name)).is_ok());
    let overdue = |_| {
        Err(failure!(
            No,
            "its commits did not complete within {} s",
            TIMEOUT.as_secs()
        ))
    };
    let Err(failure) = outcome.recv_timeout(TIMEOUT).unwrap_or_else(overdue) else {
        return Ok(());
    };

    match kill(Pid::from_raw(server), Signal::SIGKILL) {
        Err(Errno::ESRCH) => return Ok(()),
        killed => killed.context(Exit::OsErr, format!("cannot kill {unit}"))?,
    }
    say_error!(
        "killed {unit}, because a clean stop could acknowledge commits that the standby lacks: {failure}"
    );
    Ok(())
}

fn end_commits(unit: &str) -> Result {
    Instance::locate(unit)?
        .connect()?
        .query(END_COMMITS)
        .map(drop)
}

/// Fails unless [`quiesce`] will run before the next SIGTERM, which a promotion requires. systemd skips `ExecStop=` for
/// a unit that is still starting. A stop that begins after this check ends the caller's session.
pub fn ensure_stop_is_covered(unit: &Unit) -> Result {
    match unit.state()?.as_str() {
        state @ ("activating" | "deactivating") => {
            Err(failure!(No, "cannot promote {unit} while it is {state}"))
        }
        _ => Ok(()),
    }
}
