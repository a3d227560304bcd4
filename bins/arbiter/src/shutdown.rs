//! Delays the shutdown of this machine while a primary needs its vote (hotspare-quorum-warning.service).

use hotspare_ipc::status::voter;
use hotspare_os::prelude::*;
use hotspare_os::{systemctl, wait};
use std::time::Duration;

/// systemd's default limit for the stop of a service. A primary that needs longer is pinned.
const TIMEOUT: Duration = Duration::from_secs(90);
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Tells the running arbiter about the shutdown, and waits until every primary has dismissed it.
pub fn await_dismissal() -> Result<Exit> {
    if !systemctl::is_shutting_down()? {
        return Ok(Exit::Done);
    }
    systemctl::run("kill --signal=USR1", "hotspare-arbiter.service")?;

    for () in wait::attempts(TIMEOUT, 50) {
        let clusters =
            voter::query_all(QUERY_TIMEOUT).context(Exit::Unavailable, "cannot query the voter")?;
        if clusters
            .iter()
            .all(|cluster| cluster.needed_by == Some(Vec::new()))
        {
            break;
        }
    }
    Ok(Exit::Done)
}
