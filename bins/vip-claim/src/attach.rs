//! Runs the program that makes the network deliver an address to this node.
//!
//! The program is repeated for as long as the lease is held. A request of the previous primary can reach the provider
//! after ours, and no fencing can prevent that.

use crate::args::Args;
use crate::permit::Permit;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::say_error;
use hotspare_daemon::{clock, identity, notify};
use hotspare_ipc::{Client, ControlRequest};
use hotspare_os::child::wait_or_kill;
use hotspare_os::prelude::*;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The pause after a failure doubles within this range, because providers limit the number of calls.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(10);
/// Shorter failures are only logged.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// After this long, an address that has never been attached here counts as missing, so that another node can try. Some
/// providers need 90 seconds to move one.
const ESCALATE_AFTER: Duration = Duration::from_secs(120);
/// Until [`ESCALATE_AFTER`], a request of the previous primary may still take effect, so the program runs this often.
const EARLY_INTERVAL: Duration = Duration::from_secs(5);
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Consecutive failures of the program.
struct FailureStreak {
    since: Instant,
    cause: String,
    pause: Duration,
    /// The report to the lease client is valid while this connection is open.
    connection: Option<Client>,
}

/// Runs the program until this process is stopped. The first success signals readiness.
pub fn keep_attached(args: &Args) -> Result<Exit> {
    let mut permit = Permit::new(args.group.as_deref())?;
    let mut command = command(args)?;
    let mut attached = false;
    let mut streak = None;
    let started = Instant::now();
    loop {
        if !permit.allows(clock::now()) {
            std::thread::sleep(LEASE_POLL_INTERVAL);
            continue;
        }

        let began = Instant::now();
        let mut pause = period(args.interval, attached, started.elapsed());
        match run(&mut command, args.timeout) {
            Ok(()) => {
                if streak.take().is_some() || !attached {
                    say_error!("{}: attached", subject(args));
                    notify::ready("attached");
                }
                attached = true;
            }
            Err(cause) => {
                let streak = streak.get_or_insert(FailureStreak {
                    since: began,
                    cause: String::new(),
                    pause: RETRY_MIN,
                    connection: None,
                });
                streak.record(args, format!("{} {cause}", args.attach[0]), attached);
                pause = streak.pause.min(RETRY_MAX.max(pause));
                streak.pause = pause * 2;
            }
        }
        std::thread::sleep(pause.saturating_sub(began.elapsed()));
    }
}

/// Returns the time between two runs, `age` after the takeover.
fn period(interval: Duration, attached: bool, age: Duration) -> Duration {
    match attached && age >= ESCALATE_AFTER {
        true => interval,
        false => interval.min(EARLY_INTERVAL),
    }
}

fn subject(args: &Args) -> String {
    args.address
        .map_or("the clients".into(), |it| it.ip().to_string())
}

fn command(args: &Args) -> Result<Command> {
    let mut command = Command::new(&args.attach[0]);
    command
        .args(&args.attach[1..])
        .stdin(Stdio::null())
        .process_group(0)
        .env_remove("NOTIFY_SOCKET");
    command.envs(
        args.address
            .map(|it| ("HOTSPARE_ADDRESS", it.ip().to_string())),
    );
    command.envs(args.interface.iter().map(|it| ("HOTSPARE_INTERFACE", it)));
    command.envs(args.group.iter().map(|group| ("HOTSPARE_GROUP", group)));
    command.env(
        "HOTSPARE_NODE",
        identity::host_name()?.split('.').next().unwrap_or_default(),
    );
    Ok(command)
}

fn run(command: &mut Command, timeout: Duration) -> Result<(), String> {
    let mut child = command
        .spawn()
        .map_err(|error| format!("cannot be run: {error}"))?;
    match wait_or_kill(&mut child, timeout) {
        Ok(Some(status)) if status.success() => Ok(()),
        Ok(Some(status)) => Err(format!("failed ({status})")),
        Ok(None) => Err(format!("timed out after {timeout:?}")),
        Err(error) => Err(format!("cannot be waited for: {error}")),
    }
}

impl FailureStreak {
    /// Logs and reports a failure. An address that has been `attached` probably still works, and another node could
    /// not move it while the provider fails, so that case never causes a failover.
    fn record(&mut self, args: &Args, cause: String, attached: bool) {
        let ip = subject(args);
        let verb = if attached { "verify" } else { "attach" };
        let text = format!("cannot {verb} {ip}: {cause}; retrying");
        if cause != self.cause {
            say_error!("{text}");
            notify::status(&text);
            self.cause = cause;
        }

        let Some(group) = args
            .group
            .clone()
            .filter(|_| self.since.elapsed() >= REPORT_AFTER)
        else {
            return;
        };
        self.send(&ControlRequest::Reasons {
            group: group.clone(),
            reasons: vec![Reason::new(Cause::Address, text)],
        });
        if !attached && self.since.elapsed() >= ESCALATE_AFTER {
            let what = vec![format!("{ip}: {}", self.cause)];
            self.send(&ControlRequest::Unclaimed {
                group,
                what,
                conflicts: Vec::new(),
            });
        }
    }

    /// Sends a report. If the lease client has restarted, the next failure reconnects.
    fn send(&mut self, request: &ControlRequest) {
        let Some(mut client) = self.connection.take().or_else(|| Client::leased().ok()) else {
            return;
        };
        if client.set_timeout(Some(REPLY_TIMEOUT)).is_ok() && client.call(request).is_ok() {
            self.connection = Some(client);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn by_default_the_program_runs_often_only_after_a_takeover() {
        let words = ["vip-claim", "--attach", "/bin/true"];
        let interval = <Args as clap::Parser>::parse_from(words).interval;
        let hour = Duration::from_secs(3600);
        let next = |age: &Duration| Some(*age + period(interval, true, *age));
        let runs = std::iter::successors(Some(Duration::ZERO), next);
        assert!(runs.take_while(|age| *age < hour).count() < 150);
        assert_eq!(period(interval, true, hour / 60), EARLY_INTERVAL);
        assert_eq!(period(interval, false, hour), EARLY_INTERVAL);
    }
}
