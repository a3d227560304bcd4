//! hotspare-gate: stops a group's services before its lease expires.
//!
//! The gate must work when everything else has failed. Once ready it needs no network, D-Bus, heap or other process;
//! `hotspare-leased` only advances the deadline on the shared lease page. `guard` enforces the deadline, and `prove`
//! verifies afterwards that the group has stopped.

mod addresses;
mod args;
mod backstop;
mod cleanup;
mod enter;
mod guard;
mod lease_client;
mod leave;
mod premount;
mod prove;
mod remnants;
mod replica;
mod reset;
mod restart;
mod retry;
mod seal;
mod slice;
mod storage;
mod strays;
mod survey;
mod suspension;
mod systemd;
mod thread;
mod timers;
mod warmup;
mod writeback;

use addresses::Addresses;
use args::{Action, Args};
use guard::{GateFile, Guard, StopReason, WakeSources};
use hotspare_core::Timetable;
use hotspare_core::lease::LeaseTerm;
use hotspare_daemon::alarm::Timer;
use hotspare_daemon::{Priority, clock, message_id, notify, run};
use hotspare_daemon::{say, say_error};
use hotspare_ipc::page::PageReader;
use hotspare_ipc::{
    Client, ControlReply, ControlRequest, GateExit, StopProof, gate_files, mount_point,
};
use hotspare_os::invocation::LastInvocation;
use hotspare_os::prelude::*;
use hotspare_os::systemctl::value;
use hotspare_os::{files, paths, wait};
use lease_client::LeaseClient;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use slice::Slice;
use std::fs;
use std::process::ExitCode;
use std::time::Duration;

/// How long the gate waits for the lease client to start.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the gate.
pub fn main() -> ExitCode {
    run(|args: Args| match args.act {
        Action::Guard => guard(&args),
        Action::Backstop => backstop::run(),
        Action::Prove => prove::after_exit(&args),
        Action::Seal => seal::create_sealed(&args.slice()),
        Action::Premount => premount::run(&args),
        Action::Mounts => premount::finish(&args.group, &args.mount),
        Action::Writeback => {
            let root = args.watch.context(Exit::Usage, "--watch is missing")?;
            writeback::run(&args.group, &root, args.encrypted)
        }
        Action::Unprotect => mount_point::suspend(),
        Action::Protect => Ok(mount_point::resume()),
        Action::Timers => timers::advance_stamps(&args.timer),
        Action::AwaitProof => cleanup::await_proof(&args),
        Action::Demote => replica::stop(&args),
        Action::Enter => enter::run(&args.group),
        Action::Leave => leave::run(&args.group),
        Action::Refresh => prove::refresh(),
        Action::Reset => reset::run(&args.group),
        Action::Strays => strays::handle_reported(),
        Action::Up => report_up(&args.group),
        Action::GiveUp => give_up(&args.group),
    })
}

fn report_up(group: &str) -> Result<Exit> {
    let _ = fs::remove_file(gate_files::file(group, "starting"));
    let reported = call_lease_client(&ControlRequest::Up {
        group: group.into(),
    });
    restart::forget_starts(group)?;
    reported
}

/// Reports a failed unit, given as GROUP:UNIT. systemd passes the cause in `MONITOR_SERVICE_RESULT` (systemd.exec(5)).
fn give_up(failed: &str) -> Result<Exit> {
    let (group, unit) = failed.split_once(':').unwrap_or((failed, ""));
    if let Some(why) = manual_action(unit) {
        say!("{group}: {unit} {why}, which does not count as a failure");
        return Ok(Exit::Done);
    }

    let how = std::env::var("MONITOR_SERVICE_RESULT")
        .map_or_default(|how| format!(" ({})", how.replace("success", "a dependency failed")));
    let request = ControlRequest::GiveUp {
        group: group.into(),
        what: if unit.is_empty() {
            String::new()
        } else {
            format!("{unit}{how}")
        },
    };
    // A change of the configuration both starts units and reloads the lease client.
    let ask = || call_lease_client(&request);
    wait::poll(Duration::from_secs(3), 100, ask, Result::is_ok)
}

/// Returns why `unit` has not really failed. systemd reports any non-zero exit as a failure, even during a manual restart.
fn manual_action(unit: &str) -> Option<&'static str> {
    if unit.is_empty() {
        return None;
    }
    parse_manual_action(&systemd::show(LastInvocation::PROPERTIES, &[unit]).ok()?)
}

/// Recognises a manual stop or restart in the `systemctl show` output of a unit that has just exited.
fn parse_manual_action(properties: &str) -> Option<&'static str> {
    match (value(properties, "ActiveState"), value(properties, "Job")) {
        ("failed", "" | "0") => LastInvocation::read(properties)
            .was_stopped()
            .then_some("was stopped"),
        ("inactive", "" | "0") => None,
        // The unit has been started again. If that fails too, it is reported again.
        ("failed" | "activating" | "active" | "reloading" | "deactivating" | "inactive", _) => {
            Some("is restarting")
        }
        _ => None,
    }
}

fn call_lease_client(ask: &ControlRequest) -> Result<Exit> {
    match Client::leased().and_then(|mut client| client.call(ask)) {
        Ok(ControlReply::Done { .. }) => Ok(Exit::Done),
        Ok(ControlReply::Error { reason, .. } | ControlReply::Refused { reason, .. }) => {
            Err(Failure::new(Exit::No, reason))
        }
        Ok(other) => fail!(Protocol, "unexpected reply from hotspare-leased: {other:?}"),
        Err(error) => Err(Failure::new(Exit::Unavailable, error)),
    }
}

fn guard(args: &Args) -> Result<Exit> {
    let group = &args.group;
    let _ = fs::create_dir_all(paths::GATES);
    let _ = fs::remove_file(gate_files::open_file(group));
    let last_proof = files::read_json::<StopProof>(gate_files::file(group, "proof"));
    let _ = fs::remove_file(gate_files::file(group, "proof"));
    let _ = fs::remove_dir(gate_files::suspendable_marker(group));
    let _ = fs::remove_file(gate_files::file(group, "addresses"));

    let signals = signals()?;
    let timer = Timer::new().context(Exit::OsErr, "cannot create a CLOCK_BOOTTIME timer")?;
    let mut slice = Slice::new(&args.slice());
    let mut addresses = Addresses::new(&args.address)?;

    seal::seal(&args.slice());
    // Remove anything that is left from the previous lease term.
    if slice.populated() {
        slice.kill();
    }
    slice.freezer.thaw();
    if last_proof.is_ok_and(|proof| proof.how != GateExit::Stopped) {
        // systemd refuses to start a unit that was killed during a suspension while `systemctl thaw` waited for it.
        let _ = systemd::run("thaw", &[args.slice()]);
    }
    let left = addresses.sweep()?;
    ensure!(
        left.is_empty(),
        OsErr,
        "cannot remove leftover addresses: {}",
        left.join(", ")
    );

    std::sync::LazyLock::force(&survey::ENABLED_MOUNTS);
    lock_memory();
    prove::announce_claim(group)?;
    let Some((term, client)) = acquire_lease(group, &signals)? else {
        return Ok(Exit::Done);
    };
    let lease_client = client
        .socket()
        .try_clone()
        .and_then(|lease_client| lease_client.set_nonblocking(true).map(|()| lease_client))
        .ok();
    let reattach = ControlRequest::Reattach {
        group: args.group.clone(),
        incarnation: prove::incarnation_of(&term),
    };
    let lease_client = LeaseClient::new(lease_client, &reattach);
    let page = open_page(group)?;
    let slice = replica::cover(
        slice.with_external_cgroups(gate_files::external_cgroups(group)),
        args,
    );

    files::write_json(
        gate_files::file(group, "claim"),
        &prove::incarnation_of(&term),
        0o644,
    )?;
    if let Err(error) = prove::save_config(args) {
        say_error!("cannot keep a copy of the configuration: {error}, proceeding");
    }
    if clock::now().any_past(term.sent.plus(Timetable::new(term.lease).begin_stop())) {
        fail!(Unavailable, "the lease expired before the gate was ready");
    }

    if let Err(error) = hotspare_address::nonlocal_bind::allow_bind(&args.address) {
        say_error!(
            "cannot let services bind to the group's addresses in advance: {error}, proceeding"
        );
    }
    replica::register(args)?;
    seal::unseal(&args.slice())?;

    let epoch = term.value.epoch;
    guard::log(
        group,
        &term,
        message_id::GATE_OPEN,
        Priority::Info,
        &format!("open, epoch {epoch}"),
    );
    // A lease client that restarts before the group is up learns that from this file.
    let _ = fs::write(gate_files::file(group, "starting"), "");
    let gate_file = GateFile::open(&gate_files::open_file(group), &args.address)
        .context(Exit::CantCreate, "cannot open the gate")?;
    if std::env::var_os("HOTSPARE_CLAIM").is_some() {
        addresses.claim(&term);
    }
    notify::ready(&format!("guarding epoch {epoch}"));
    // Convergence changes the addresses in this copy.
    let _ = fs::copy(
        gate_files::open_file(group),
        gate_files::file(group, "addresses"),
    );

    let wake = WakeSources {
        signals,
        timer,
        lease_client,
    };
    match Guard::new(page, slice, addresses, term, wake, gate_file).watch(group) {
        StopReason::Stopped => {
            notify::stopping("stopping");
            prove::during_stop(args);
            Ok(Exit::Done)
        }
        // Exit with an error, so that OnFailure= returns the node to standby.
        StopReason::Signalled { pid } => fail!(
            No,
            "terminated by a signal from PID {pid}; leaving the primary role"
        ),
        StopReason::Expired => fail!(
            Unavailable,
            "the lease expired; all processes of the group were killed"
        ),
    }
}

fn lock_memory() {
    if let Err(error) = mlockall(MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE) {
        say_error!("cannot lock memory: {error}, proceeding");
    }
}

fn signals() -> Result<SignalFd> {
    hotspare_os::process::receive_signals(Signal::SIGTERM | Signal::SIGINT | guard::RELOAD)
}

/// Attaches to the lease client, which first acquires the lease if an operator started the gate. Returns `None` if
/// systemd stops the gate before the reply arrives.
fn acquire_lease(group: &str, signals: &SignalFd) -> Result<Option<(LeaseTerm, Client)>> {
    let gone = |error| Failure::new(Exit::TempFail, error);
    let mut client =
        wait::poll(CONNECT_TIMEOUT, 50, Client::leased, Result::is_ok).map_err(gone)?;
    let ask = ControlRequest::Attach {
        group: group.into(),
        ask: true,
        wait: false,
    };

    client.send(&ask).map_err(gone)?;

    match warmup::wait(client.socket(), signals) {
        None => {}
        Some(StopReason::Signalled { pid }) => {
            fail!(
                TempFail,
                "terminated by a signal from PID {pid} while waiting for the lease"
            );
        }
        Some(_) => return Ok(None),
    }

    match client.receive().map_err(gone)? {
        ControlReply::Held { .. } => {
            let term = open_page(group)?.read().filter(|term| term.held).context(
                Exit::TempFail,
                "the lease was lost before the gate could open",
            )?;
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
        other => fail!(Protocol, "unexpected reply from hotspare-leased: {other:?}"),
    }
}

fn open_page(group: &str) -> Result<PageReader> {
    PageReader::open(&hotspare_ipc::page::path(group))
        .map_err(|error| Failure::new(Exit::OsErr, error))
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
        }
        assert_eq!(parse_manual_action("ActiveState=inactive\nJob=\n"), None);
        assert_eq!(
            parse_manual_action("ActiveState=deactivating\nJob=\n"),
            Some("is restarting")
        );
    }
}
