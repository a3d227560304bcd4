//! The uplink check, which runs on every candidate and reports its result to the lease client.

use crate::args::Args;
use crate::{ask, name};
use hotspare_core::probe::{Tally, Verdict};
use hotspare_daemon::{Exit, Failure, notify};
use hotspare_local::{Client, ControlError, ControlRequest};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

/// Timeout for a reply from the lease client.
const PATIENCE: Duration = Duration::from_secs(2);

pub fn watch(args: &Args) -> Result<Exit, Failure> {
    let mut tally = Tally::new(args.rise, args.fall);
    // Start as healthy, so that restarting the check does not make the node ineligible.
    for _ in 0..args.rise {
        tally.note(true);
    }
    let (mut good, mut client) = (true, None);
    notify::ready("checking");
    loop {
        let began = Instant::now();
        let answer = ask(&args.kind, args.timeout);
        if let Some(verdict) = tally.note(answer.is_ok()) {
            good = verdict == Verdict::Up;
            client = None; // Withdraw the previous report.
        }
        let said = match (&answer, good) {
            (Ok(()), true) => "healthy".to_owned(),
            (Ok(()), false) => "recovering".to_owned(),
            (Err(why), _) => format!("{} consecutive failures: {why}", tally.bad_in_a_row()),
        };
        notify::status(&said);
        if client.as_ref().is_none_or(hung_up) {
            client = match tell(&args.group, good) {
                Ok(client) => Some(client),
                Err(error) => {
                    tracing::warn!("{}: cannot report {} to hotspare-leased: {error}", args.group, name(&args.kind));
                    None
                }
            };
        }
        std::thread::sleep(args.interval.saturating_sub(began.elapsed()));
    }
}

/// Reports the result. The report is valid while the returned connection stays open.
fn tell(group: &str, good: bool) -> Result<Client, ControlError> {
    let mut client = Client::leased()?;
    client.patience(Some(PATIENCE))?;
    client.call(&ControlRequest::Uplink { group: group.into(), good })?;
    client.socket().set_nonblocking(true)?;
    Ok(client)
}

/// Returns whether the lease client closed the connection. It sends nothing further, so readable means closed.
fn hung_up(client: &Client) -> bool {
    let mut byte = [0];
    !matches!(std::io::Read::read(&mut client.socket(), &mut byte), Err(error) if error.kind() == ErrorKind::WouldBlock)
}
