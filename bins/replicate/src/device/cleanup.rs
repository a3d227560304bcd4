//! `hotspare-replicate cleanup`: prepares a standby for its next takeover, and keeps it ineligible until that is done.

use super::{kernel, lock_server, teardown};
use hotspare_config::Volume;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::journal;
use hotspare_ipc::{Client, ControlRequest};
use hotspare_os::prelude::*;
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Tears down the stacks on the devices of earlier lease terms, and describes the topmost thing that remains. The caller
/// holds the server lock and has disconnected the devices.
pub fn remove_leftovers(volume: &Volume) -> Option<String> {
    let leftovers: Vec<String> = kernel::retired(&volume.name, volume.id)
        .iter()
        .flat_map(teardown::tear_down)
        .collect();
    leftovers.first().map(|leftover| {
        format!(
            "volume {} is still in use from an earlier lease term: {leftover}",
            volume.name
        )
    })
}

/// Retries until nothing stands in the way of a takeover.
///
/// Fails if the volume is being served.
pub fn run(volume: &Volume, group: &str) -> Result<Exit> {
    journal::init();
    let mut client = None;
    let mut logged = String::new();
    loop {
        let lock = lock_server(&volume.name)?;
        // Removing a mapping waits for its I/O, so the device below must fail it. The device may be busy until then.
        kernel::find_stale(&volume.name, volume.id)
            .iter()
            .for_each(|name| drop(kernel::remove(name)));
        let problem = remove_leftovers(volume).or_else(|| {
            let key = volume.stack.key_file.as_ref().filter(|key| !key.exists())?;
            Some(format!(
                "the key file {} of volume {} is missing",
                key.display(),
                volume.name
            ))
        });
        drop(lock);

        let Some(problem) = problem else {
            return Ok(Exit::Done);
        };
        if problem != logged {
            tracing::warn!("this node is not eligible: {problem}");
            logged.clone_from(&problem);
        }

        // The reason applies for as long as the connection is open.
        let request = ControlRequest::Reasons {
            group: group.to_owned(),
            reasons: vec![Reason::new(Cause::Leftovers, problem)],
        };
        client = client.or_else(|| Client::leased().ok());
        client.take_if(|client| client.call(&request).is_err());
        std::thread::sleep(RETRY_DELAY);
    }
}
