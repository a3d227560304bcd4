//! hotspare-gate: stops a group's services before its lease expires.
//!
//! The gate must work when everything else has failed. Once ready it needs no network, D-Bus, heap or other process;
//! `hotspare-leased` only advances the deadline on the shared lease page. `guard` enforces the deadline, and `prove`
//! verifies afterwards that the group has stopped.
//!
//! The main loop reads the lease page and sleeps until the next deadline or poll. If the lease is about to expire, it
//! removes the addresses, and a renewal can still cancel the stop. At the kill deadline it kills the group, and it
//! reboots the node if that takes too long.

#[macro_use]
extern crate hotspare_daemon;

mod addresses;
mod args;
mod cleanup;
mod enter;
mod guard;
mod premount;
mod prove;
mod replica;
mod restart;
mod seal;
mod slice;
mod strays;
mod timers;
mod warmup;

use addresses::Addresses;
use args::{Action, Args};
use guard::{GateFile, Guard, GuardObserver, StopReason, WakeSources};
use hotspare_core::Timetable;
use hotspare_core::lease::LeaseTerm;
use hotspare_daemon::alarm::Timer;
use hotspare_host::invocation::{LastInvocation, value};
use hotspare_daemon::{Exit, Failure, Priority, clock, message_id, notify, record, run, say};
use hotspare_local::page::PageReader;
use hotspare_local::{Client, ControlReply, ControlRequest};
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use slice::Slice;
use std::process::ExitCode;
use std::time::Duration;

/// How long the gate waits for the lease client to start.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the gate.
#[must_use]
pub fn main() -> ExitCode {
    run(|args: Args| match args.act {
        Action::Guard => guard(&args),
        Action::Prove => prove::after_exit(&args),
        Action::Seal => seal::create_sealed(&args.slice()),
        Action::Premount => premount::run(&args),
        Action::Mounts => hotspare_daemon::foreign_mounts::verify(&args.group, &args.mount),
        Action::Unprotect => hotspare_local::mount_point::suspend(),
        Action::Protect => Ok(hotspare_local::mount_point::resume()),
        Action::Timers => timers::advance_stamps(&args.timer),
        Action::AwaitProof => cleanup::await_proof(&args),
        Action::Demote => replica::stop(&args),
        Action::Enter => enter::run(&args.group),
        Action::Refresh => prove::refresh(),
        Action::Strays => strays::handle_reported(),
        Action::Up => call_lease_client(&ControlRequest::Up { group: args.group }),
        Action::GiveUp => give_up(&args.group),
    })
}

/// Reports a failed unit, given as GROUP:UNIT. systemd passes the cause in `MONITOR_SERVICE_RESULT` (systemd.exec(5)).
fn give_up(failed: &str) -> Result<Exit, Failure> {
    let (group, unit) = failed.split_once(':').unwrap_or((failed, ""));
    if unit.starts_with("cluster-probe") && strays::is_stopped(group) {
        // The probe is ordered after the services, so its start waits for them.
        say!(
            "{group}: {unit} failed while a service was manually stopped or restarting; retrying without a failover"
        );
        return strays::start(unit).map(|()| Exit::Done);
    }
    if let Some(why) = manual_action(unit) {
        say!("{group}: {unit} {why}; no failover is needed");
        return Ok(Exit::Done);
    }
    let how = std::env::var("MONITOR_SERVICE_RESULT")
        .map(|how| format!(" ({how})"))
        .unwrap_or_default();
    call_lease_client(&ControlRequest::GiveUp {
        group: group.into(),
        what: if unit.is_empty() {
            String::new()
        } else {
            format!("{unit}{how}")
        },
    })
}

/// Returns why `unit` has not really failed. systemd reports any non-zero exit as a failure, even during a manual restart.
fn manual_action(unit: &str) -> Option<&'static str> {
    let show = ["show", "-p", LastInvocation::PROPERTIES, "--", unit];
    let properties = std::process::Command::new("systemctl")
        .args(show)
        .output()
        .ok()
        .filter(|properties| properties.status.success())?;
    parse_manual_action(&String::from_utf8_lossy(&properties.stdout)).filter(|_| !unit.is_empty())
}

/// Recognises a manual stop or restart in the `systemctl show` output of a unit that has just exited.
fn parse_manual_action(properties: &str) -> Option<&'static str> {
    match (value(properties, "ActiveState"), value(properties, "Job")) {
        ("failed", "" | "0") => LastInvocation::read(properties)
            .was_stopped()
            .then_some("was stopped"),
        ("deactivating" | "inactive", "" | "0") => None,
        // "deactivating" or "inactive" with a job means that the next restart has already begun.
        ("failed" | "activating" | "active" | "reloading" | "deactivating" | "inactive", _) => {
            Some("is restarting")
        }
        _ => None,
    }
}

fn call_lease_client(ask: &ControlRequest) -> Result<Exit, Failure> {
    match Client::leased().and_then(|mut client| client.call(ask)) {
        Ok(ControlReply::Done { .. }) => Ok(Exit::Done),
        Ok(ControlReply::Error { reason, .. } | ControlReply::Refused { reason, .. }) => {
            Err(Failure::new(Exit::No, reason))
        }
        Ok(other) => Err(Failure::new(
            Exit::Protocol,
            format!("unexpected reply from hotspare-leased: {other:?}"),
        )),
        Err(error) => Err(Failure::new(Exit::Unavailable, error)),
    }
}

fn guard(args: &Args) -> Result<Exit, Failure> {
    let _ = std::fs::create_dir_all(hotspare_local::GATES);
    let _ = std::fs::remove_file(hotspare_local::gate_files::open_file(&args.group));
    let _ = std::fs::remove_file(hotspare_local::gate_files::file(&args.group, "proof"));
    let signals = signals()?;
    let timer =
        Timer::new().map_err(Exit::OsErr.context("cannot create a CLOCK_BOOTTIME timer"))?;
    let mut slice = Slice::new(&args.slice());
    let mut addresses = Addresses::new(&args.address)
        .map_err(Exit::OsErr.context("cannot open a netlink socket"))?;
    seal::seal(&args.slice());
    // Remove anything that is left from the previous lease term.
    if slice.populated() {
        slice.kill();
    }
    let left = addresses
        .sweep()
        .map_err(Exit::OsErr.context("cannot list the group's addresses"))?;
    if !left.is_empty() {
        return Err(Failure::new(
            Exit::OsErr,
            format!("cannot remove leftover addresses: {}", left.join(", ")),
        ));
    }
    prove::announce_claim(&args.group)?;
    let Some((term, client)) = acquire_lease(&args.group, &signals)? else {
        return Ok(Exit::Done);
    };
    let lease_client = client
        .socket()
        .try_clone()
        .and_then(|lease_client| lease_client.set_nonblocking(true).map(|()| lease_client))
        .ok();
    let page = PageReader::open(&hotspare_local::page::path(&args.group))
        .map_err(|error| Failure::new(Exit::OsErr, error))?;
    let slice = replica::cover(
        slice.with_external_cgroups(hotspare_local::gate_files::external_cgroups(&args.group)),
        args,
    );
    let incarnation_id = term.value.incarnation;
    let incarnation_id = hotspare_local::IncarnationJson {
        boot: incarnation_id.boot.to_string(),
        nonce: incarnation_id.nonce.to_string(),
    };
    prove::write(
        &hotspare_local::gate_files::file(&args.group, "claim"),
        &incarnation_id,
    )?;
    if let Err(error) = prove::save_config(args) {
        eprintln!(
            "cannot keep a copy of {}: {error}, proceeding",
            args.config.display()
        );
    }
    if clock::now().any_past(term.sent.plus(Timetable::new(term.lease).begin_stop())) {
        return Err(Failure::new(
            Exit::Unavailable,
            "the lease expired before the gate was ready",
        ));
    }
    if let Err(error) = mlockall(MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE) {
        eprintln!("cannot lock memory: {error}, proceeding");
    }
    if let Err(error) = hotspare_address::nonlocal_bind::allow_bind(&args.address) {
        eprintln!(
            "cannot let services bind to the group's addresses in advance: {error}, proceeding"
        );
    }
    replica::register(args)?;
    seal::unseal(&args.slice())?;
    let mut observer = JournalObserver {
        group: args.group.clone(),
    };
    let epoch = term.value.epoch;
    observer.record(
        message_id::GATE_OPEN,
        Priority::Info,
        &format!("open, epoch {epoch}"),
        &term,
    );
    let gate_file = GateFile::open(&hotspare_local::gate_files::open_file(&args.group))
        .map_err(Exit::CantCreate.context("cannot open the gate"))?;
    notify::ready(&format!("guarding epoch {epoch}"));
    match Guard::new(
        page,
        slice,
        addresses,
        term,
        WakeSources {
            signals,
            timer,
            lease_client,
        },
        gate_file,
    )
    .watch(&mut observer)
    {
        StopReason::Stopped => {
            notify::stopping("stopping");
            prove::during_stop(args);
            Ok(Exit::Done)
        }
        // Exit with an error, so that OnFailure= returns the node to standby.
        StopReason::Signalled { pid } => Err(Failure::new(
            Exit::No,
            format!("terminated by a signal from PID {pid}; leaving the primary role"),
        )),
        StopReason::Expired => Err(Failure::new(
            Exit::Unavailable,
            "the lease expired; all processes of the group were killed",
        )),
    }
}

fn signals() -> Result<SignalFd, Failure> {
    let mut set = SigSet::empty();
    set.add(Signal::SIGTERM);
    set.add(Signal::SIGINT);
    let failed = "cannot handle signals";
    set.thread_block().map_err(Exit::OsErr.context(failed))?;
    SignalFd::with_flags(&set, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)
        .map_err(Exit::OsErr.context(failed))
}

/// Attaches to the lease client, which first acquires the lease if an operator started the gate. Returns `None` if
/// systemd stops the gate before the reply arrives.
fn acquire_lease(group: &str, signals: &SignalFd) -> Result<Option<(LeaseTerm, Client)>, Failure> {
    let give_up = clock::now().plus(CONNECT_TIMEOUT);
    let mut client = loop {
        match Client::leased() {
            Ok(client) => break client,
            Err(error) if clock::now().any_past(give_up) => {
                return Err(Failure::new(Exit::TempFail, error));
            }
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    };
    let ask = ControlRequest::Attach {
        group: group.into(),
        ask: true,
        wait: false,
    };
    let gone = |error| Failure::new(Exit::TempFail, error);
    client.send(&ask).map_err(gone)?;
    match warmup::wait(client.socket(), signals) {
        None => {}
        Some(StopReason::Signalled { pid }) => {
            let message =
                format!("terminated by a signal from PID {pid} while waiting for the lease");
            return Err(Failure::new(Exit::TempFail, message));
        }
        Some(_) => return Ok(None),
    }
    match client.receive().map_err(gone)? {
        ControlReply::Held { .. } => {
            let page = PageReader::open(&hotspare_local::page::path(group))
                .map_err(|error| Failure::new(Exit::OsErr, error))?;
            let term = page.read().filter(|term| term.held);
            let term = term.ok_or_else(|| {
                Failure::new(
                    Exit::TempFail,
                    "the lease was lost before the gate could open",
                )
            })?;
            Ok(Some((term, client)))
        }
        ControlReply::Refused { reason, .. } | ControlReply::Error { reason, .. } => {
            let message = format!("{group}: the primary role was refused: {reason}");
            let fields = [("GROUP", group.to_owned()), ("REASON", reason)];
            hotspare_daemon::journal::record_now(
                message_id::GATE_REFUSED,
                Priority::Warning,
                message.clone(),
                &fields,
            );
            Err(Failure::new(Exit::TempFail, message))
        }
        other => Err(Failure::new(
            Exit::Protocol,
            format!("unexpected reply from hotspare-leased: {other:?}"),
        )),
    }
}

/// Logs the gate's actions to the journal.
struct JournalObserver {
    group: String,
}

impl JournalObserver {
    fn record(&mut self, id: &str, priority: Priority, what: &str, term: &LeaseTerm) {
        let fields = [
            ("GROUP", self.group.clone()),
            ("EPOCH", term.value.epoch.to_string()),
        ];
        record(
            id,
            priority,
            format!("{}: gate: {what}", self.group),
            &fields,
        );
    }
}

impl GuardObserver for JournalObserver {
    fn begin_stop(&mut self, term: &LeaseTerm) {
        let what =
            "the lease was not renewed within two thirds of its duration; removed the addresses";
        self.record(message_id::GATE_BEGIN_STOP, Priority::Warning, what, term);
    }

    fn resumed(&mut self, term: &LeaseTerm) {
        self.record(
            message_id::GATE_RESUMED,
            Priority::Notice,
            "the lease was renewed in time; restoring the addresses",
            term,
        );
    }

    fn kill(&mut self, term: &LeaseTerm) {
        self.record(
            message_id::GATE_KILL,
            Priority::Error,
            "the lease expired; killing all processes of the group",
            term,
        );
    }

    fn self_fence(&mut self, term: &LeaseTerm) {
        self.record(
            message_id::GATE_SELF_FENCE,
            Priority::Emergency,
            "cannot stop the group before the deadline; rebooting now",
            term,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_restarts_are_not_a_failure() {
        for state in ["deactivating", "inactive"] {
            assert_eq!(
                parse_manual_action(&format!("ActiveState={state}\nJob=812\n")),
                Some("is restarting")
            );
            assert_eq!(
                parse_manual_action(&format!("ActiveState={state}\nJob=\n")),
                None,
                "no job is queued"
            );
        }
    }
}
