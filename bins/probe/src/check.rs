//! A `check` that every candidate must pass, reported to the lease client.

use crate::args::Args;
use crate::describe;
use hotspare_core::probe::ProbeCounter;
use hotspare_daemon::notify;
use hotspare_ipc::{Client, ControlReply, ControlRequest, wait_readable};
use hotspare_os::prelude::*;
use hotspare_prober::check::ask;
use std::time::{Duration, Instant};

const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// Runs the check until the lease client starts a new instance. systemd then starts it with the current configuration.
pub fn watch(args: &Args, number: usize) -> Result<Exit> {
    // The first verdict needs one success or `fall` failures. `rise` applies to recovery.
    let mut tally = ProbeCounter::new(args.rise, args.fall);
    for _ in 0..args.rise {
        tally.note(true);
    }
    notify::ready("checking");
    let mut client = connect();
    let mut reported = false;

    loop {
        notify::ping_watchdog();
        let began = Instant::now();
        let result = ask(&args.kind, args.timeout);
        if tally.note(result.is_ok()).is_some() || !reported && result.is_ok() {
            let failure = result
                .err()
                .map(|error| format!("check {} failed: {error}", describe(&args.kind)));
            notify::status(failure.as_deref().unwrap_or("passing"));
            match client.call(&ControlRequest::Check {
                group: args.group.clone(),
                number,
                failure,
            }) {
                Ok(ControlReply::Done { .. }) => reported = true,
                Ok(ControlReply::Error { reason, .. }) => {
                    std::thread::sleep(args.interval);
                    fail!(Unavailable, "cannot report the check: {reason}");
                }
                _ => return Ok(Exit::Done),
            }
        }

        // The lease client sends nothing unsolicited, so a readable socket is closed.
        if wait_readable(
            client.socket(),
            Some(args.interval.saturating_sub(began.elapsed())),
            || {},
        ) {
            return Ok(Exit::Done);
        }
    }
}

/// Waits for the lease client. It closes connections that send no first request, so this makes one.
fn connect() -> Client {
    loop {
        if let Ok(mut client) = Client::leased()
            && matches!(
                client.call(&ControlRequest::Status),
                Ok(ControlReply::Status(_))
            )
        {
            return client;
        }
        notify::ping_watchdog();
        std::thread::sleep(RECONNECT_INTERVAL);
    }
}
