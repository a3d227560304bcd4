//! Brings a node that has booted into the standby role (hotspare-enter.service).

use crate::systemd::{self, query_units, unit_name};
use hotspare_daemon::notify;
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use std::time::Duration;

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// Returns once a role is active, and queues the standby role whenever neither has a job. The boot waits only for the
/// first attempt, because a standby unit may itself wait for the boot.
pub fn run(group: &str) -> Result<Exit> {
    let targets =
        ["cluster-standby", "cluster-primary"].map(|stem| unit_name(group, stem, "target"));
    // This mode cannot cancel a primary role that is requested at the same moment. It also fails if the boot has queued
    // the start of a member, so later attempts replace such jobs.
    let mut mode = "fail";
    let mut pause = POLL_INTERVAL_MIN;
    loop {
        // systemd runs no job while a request is pending, so many groups that polled at once would never get a role.
        let turn = crate::seal::lock("hotspare.slice");
        let roles = query_units(&targets)?;
        if roles.iter().any(|role| role.active) {
            notify::ready("the node has a role");
            return Ok(Exit::Done);
        }

        if !roles.iter().any(|role| role.queued) {
            if let Err(failure) = systemd::run(
                &format!("start --no-block --job-mode={mode}"),
                &targets[..1],
            ) {
                say!("{group}: retrying after {failure}");
            }
            mode = "replace";
        }

        drop(turn);
        notify::ready("waiting for a role");
        std::thread::sleep(pause);
        pause = POLL_INTERVAL_MAX.min(pause * 2);
    }
}
