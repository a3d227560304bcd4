//! hotspare-probe: periodic health checks. The rise and fall logic is in `hotspare_core::probe`.
//!
//! The main loop runs one check per interval. It notifies systemd when the check first counts as healthy, and exits
//! with an error after the configured number of consecutive failures.
//! The lease client reads the last result from the unit's `StatusErrno=`.

mod args;
mod check;
mod uplink;

use args::Args;
use hotspare_core::probe::{ProbeCounter, ProbeVerdict};
use hotspare_daemon::{Priority, journal, message_id, notify, record, run};
use hotspare_os::prelude::*;
use hotspare_prober::check::{CheckError, Kind, ask};
use nix::errno::Errno;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The first check interval, so that a failover does not wait for a full one. It grows while the check fails.
const STARTUP_INTERVAL: Duration = Duration::from_millis(100);
/// How late a round may be. systemd then kills this process, so that its last result does not count any longer.
const WATCHDOG_MARGIN: Duration = Duration::from_secs(10);

/// Runs `hotspare-probe`.
pub fn main() -> ExitCode {
    run(|args: Args| {
        if let Kind::Http { url } = &args.kind
            && !url.starts_with("http://")
            && !url.starts_with("https://")
        {
            fail!(Usage, "{url} is not an http:// or https:// URL");
        }
        if args.once {
            return match ask(&args.kind, args.timeout) {
                Ok(()) => Ok(Exit::Done),
                Err(why) => Err(Failure::new(Exit::No, why.to_string())),
            };
        }

        journal::init();
        // A round can wait for an earlier run, for the start of the program and for its result.
        notify::arm_watchdog(args.interval + args.timeout * 3 + WATCHDOG_MARGIN);
        if let Some(number) = args.check {
            return check::watch(&args, number);
        }
        if args.uplink {
            uplink::watch(&args)
        } else {
            watch(&args)
        }
    })
}

fn watch(args: &Args) -> Result<Exit> {
    let mut tally = ProbeCounter::new(args.rise, args.fall);
    let mut up = false;
    let mut reported = None;
    let started = Instant::now();
    let Args { group, fall, .. } = args;
    let probe = describe(&args.kind);

    loop {
        notify::ping_watchdog();
        let began = Instant::now();
        let result = ask(&args.kind, args.timeout);
        let verdict = tally.note(result.is_ok());
        if let (Err(why), true) = (&result, up) {
            let bad = tally.bad_in_a_row();
            tracing::warn!("{group}: {probe} failed ({bad} of {fall} in a row): {why}");
        }
        let status = match &result {
            Ok(()) => (0, "healthy".into()),
            Err(why) => (
                classify(args, why, began.elapsed()) as i32,
                format!("{probe}: {why}"),
            ),
        };
        if reported.as_ref() != Some(&status) {
            notify::result(status.0, &status.1);
            reported = Some(status);
        }

        match verdict {
            Some(ProbeVerdict::Up) => {
                up = true;
                notify::ready("healthy");
            }
            Some(ProbeVerdict::Down) => {
                let why = result.err().map_or_default(|it| it.to_string());
                let message = format!("{group}: {probe} failed {fall} times in a row: {why}");
                let fields = [("GROUP", group.clone()), ("PROBE", probe)];
                record(
                    message_id::PROBE_FAILED,
                    Priority::Error,
                    message.clone(),
                    &fields,
                );
                return Err(Failure::new(Exit::No, message));
            }
            None => {}
        }

        let pause = if up {
            args.interval
        } else {
            args.interval
                .min(STARTUP_INTERVAL.max(started.elapsed() / 20))
        };
        std::thread::sleep(pause.saturating_sub(began.elapsed()));
    }
}

/// Tells a late answer from a wrong one and from none at all.
fn classify(args: &Args, why: &CheckError, took: Duration) -> Errno {
    if took >= args.timeout * 9 / 10 {
        Errno::ETIMEDOUT
    } else if matches!(why, CheckError::WrongAnswer(_)) {
        Errno::EPROTO
    } else {
        Errno::ECONNREFUSED
    }
}

/// Describes the check for log messages.
fn describe(kind: &Kind) -> String {
    match kind {
        Kind::Ping { address } => format!("ping {address}"),
        Kind::Http { url } => format!("http {url}"),
        Kind::Tcp { address } => format!("tcp {address}"),
        // Other programs' arguments may be secret.
        Kind::Exec { program, arguments } if program.ends_with("systemctl") => {
            format!("exec systemctl {}", arguments.join(" "))
        }
        Kind::Exec { program, .. } => format!("exec {}", program.display()),
    }
}
