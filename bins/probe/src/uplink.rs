//! The uplink check, which runs on every candidate and reports its result to the lease client.

use crate::args::Args;
use crate::describe;
use hotspare_core::probe::{ProbeCounter, ProbeVerdict};
use hotspare_daemon::notify;
use hotspare_ipc::{Client, ControlError, ControlRequest};
use hotspare_os::prelude::*;
use hotspare_prober::check::ask;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

/// Timeout for a reply from the lease client.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

pub fn watch(args: &Args) -> Result<Exit> {
    let mut tally = ProbeCounter::new(args.rise, args.fall);
    // Start as healthy, so that restarting the check does not make the node ineligible.
    for _ in 0..args.rise {
        tally.note(true);
    }
    let mut good = true;
    let mut client = None;
    notify::ready("checking");

    loop {
        notify::ping_watchdog();
        let began = Instant::now();
        let result = ask(&args.kind, args.timeout);
        if let Some(verdict) = tally.note(result.is_ok()) {
            good = verdict == ProbeVerdict::Up;
            client = None; // Withdraw the previous report.
        }

        let status = match (&result, good) {
            (Ok(()), true) => "healthy".to_owned(),
            (Ok(()), false) => "recovering".to_owned(),
            (Err(why), _) => format!("{} consecutive failures: {why}", tally.bad_in_a_row()),
        };
        notify::status(&status);

        if client.as_ref().is_none_or(is_closed) {
            client = report(&args.group, good)
                .inspect_err(|error| {
                    tracing::warn!(
                        "{}: cannot report {} to hotspare-leased: {error}",
                        args.group,
                        describe(&args.kind)
                    );
                })
                .ok();
        }
        std::thread::sleep(args.interval.saturating_sub(began.elapsed()));
    }
}

/// Reports the result. The report is valid while the returned connection stays open.
fn report(group: &str, good: bool) -> Result<Client, ControlError> {
    let mut client = Client::leased()?;
    client.set_timeout(Some(REPLY_TIMEOUT))?;
    client.call(&ControlRequest::Uplink {
        group: group.into(),
        good,
    })?;
    client.socket().set_nonblocking(true)?;
    Ok(client)
}

/// Returns whether the lease client closed the connection. It sends nothing further, so readable means closed.
fn is_closed(client: &Client) -> bool {
    let mut byte = [0];
    !matches!(std::io::Read::read(&mut client.socket(), &mut byte), Err(error) if error.kind() == ErrorKind::WouldBlock)
}
