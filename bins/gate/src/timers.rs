//! Advances the stamp files of `Persistent=` timers to their last run on any node, before the timers start.
//!
//! systemd would otherwise catch up on a run that the previous primary has already done.

use hotspare_ipc::timers::{modified, peer_stamp, set_modified, systemd_stamp};
use hotspare_os::prelude::*;
use std::time::SystemTime;

pub fn advance_stamps(timers: &[String]) -> Result<Exit> {
    for timer in timers {
        let stamp = systemd_stamp(timer);
        if let Some(last_run) =
            modified(&peer_stamp(timer)).filter(|time| Some(*time) > modified(&stamp))
        {
            // systemd ignores a stamp that is in the future.
            set_modified(&stamp, last_run.min(SystemTime::now())).cannot(
                Exit::CantCreate,
                "update",
                &stamp,
            )?;
        }
    }
    Ok(Exit::Done)
}
