//! Verifies and records that a group has stopped on this node.
//!
//! This runs in the gate when it is stopped, in its `ExecStopPost=`, and again through `OnFailure=`. It removes the gate
//! file and waits until systemd has processed earlier events. No unit of the group can start after that.

use crate::addresses::Addresses;
use crate::args::Args;
use crate::remnants::Remnants;
use crate::slice::Slice;
use crate::{replica, seal};
use hotspare_core::Timetable;
use hotspare_core::lease::LeaseTerm;
use hotspare_daemon::reset::reboot;
use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, active_config, clock, message_id, notify};
use hotspare_ipc::deployment::Deployed;
use hotspare_ipc::gate_files::{self, file, open_file};
use hotspare_ipc::page::PageReader;
use hotspare_ipc::{Client, ControlReply, ControlRequest, GateExit, IncarnationJson, StopProof};
use hotspare_os::paths::{GATES, STALE};
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, systemctl};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub fn incarnation_of(term: &LeaseTerm) -> IncarnationJson {
    let incarnation_id = term.value.incarnation;
    IncarnationJson {
        boot: incarnation_id.boot.to_string(),
        nonce: incarnation_id.nonce.to_string(),
    }
}

/// Records that a gate is about to guard a lease term that it does not know yet. From now on, a restarted lease client
/// waits for proof that the group has stopped.
///
/// The lease client also learns the resources of the loaded units, which can differ from those in its configuration.
pub fn announce_claim(group: &str) -> Result {
    files::write(
        file(group, "resources"),
        std::env::var("HOTSPARE_RESOURCES").unwrap_or_default(),
        0o644,
    )?;
    files::write(file(group, "claim"), "null", 0o644)
}

/// Reads one of the variables in which systemd passes the gate's result to `ExecStopPost=` or to an `OnFailure=` unit.
fn result_variable(name: &str) -> String {
    let own = std::env::var(name).ok();
    own.or_else(|| std::env::var(format!("MONITOR_{name}")).ok())
        .unwrap_or_default()
}

fn exit_reason() -> GateExit {
    match (
        result_variable("SERVICE_RESULT").as_str(),
        result_variable("EXIT_CODE").as_str(),
        result_variable("EXIT_STATUS").as_str(),
    ) {
        ("success", ..) => GateExit::Stopped,
        (_, "exited", "69" | "UNAVAILABLE") => GateExit::Expired,
        _ => GateExit::Died,
    }
}

/// Runs the proof after the gate has exited.
pub fn after_exit(args: &Args) -> Result<Exit> {
    let refused = matches!(result_variable("EXIT_STATUS").as_str(), "75" | "TEMPFAIL");
    prove(args, exit_reason(), refused)
}

/// Runs the proof inside the gate during a regular stop, which saves one process start per switchover. The gate is already
/// closed. If anything fails, [`after_exit`] tries again.
pub fn during_stop(args: &Args) {
    if !notify::barrier(1000) {
        return;
    }
    if let Err(failure) = prove(args, GateExit::Stopped, false) {
        say_error!("{failure}; ExecStopPost tries again");
    }
}

fn active_text() -> std::io::Result<Vec<u8>> {
    active_config::text(hotspare_config::PATH.as_ref(), None)
}

/// Saves the configuration of the loaded units, so that the generator keeps them while the group is primary here. If
/// a daemon-reload has just removed the generator's copy, the active configuration is assumed.
pub fn save_config(args: &Args) -> std::io::Result<()> {
    let source = gate_files::unit_source(Path::new(gate_files::GENERATED), &args.group);
    let text = hotspare_config::read(&source).or_else(|_| active_text())?;
    match Deployed::generated(&args.group) {
        Some(deployed) => fs::write(
            file(&args.group, "parts"),
            serde_json::json!(deployed).to_string(),
        )?,
        None => files::remove(file(&args.group, "parts"))?,
    }
    let config = Path::new(hotspare_config::PATH);
    let mut sources = active_config::copies(config).chain([config.into()]);
    let closed = sources
        .any(|source| fs::metadata(source).is_ok_and(|metadata| metadata.mode() & 0o004 == 0));
    atomic_file::write(
        &file(&args.group, "kdl"),
        &text,
        if closed { 0o600 } else { 0o644 },
    )
}

/// Requests a daemon-reload (through hotspare-refresh.path) if a new configuration was applied while the group was primary
/// here, or if the next term must start without what is on trial. The lease client takes no role until the reload is done.
fn request_reload_if_stale(args: &Args) {
    let held = file(&args.group, "kdl");
    let was = hotspare_config::read(&held).ok();
    let has_trial = Deployed::saved(&args.group).is_some_and(|it| !it.on_trial.is_empty());
    let _ = fs::remove_file(held);
    let _ = fs::remove_file(file(&args.group, "parts"));
    if was.is_some_and(|was| has_trial || active_text().is_ok_and(|active| active != was))
        && let Err(error) = fs::create_dir_all(STALE)
            .and_then(|()| fs::write(Path::new(STALE).join(&args.group), ""))
    {
        say_error!("cannot request a reload of the units: {error}\nRun: systemctl daemon-reload");
    }
}

/// Regenerates the units from the active configuration (hotspare-refresh.service). A request that arrives in the meantime
/// triggers another run.
pub fn refresh() -> Result<Exit> {
    hotspare_ipc::strays::refresh_request().clear();
    let files = fs::read_dir(STALE).cannot(Exit::OsErr, "read", STALE)?;
    let stale: Vec<PathBuf> = files.filter_map(|entry| Some(entry.ok()?.path())).collect();
    let done = systemctl::command("daemon-reload", &[""; 0]).status();

    // Clear the requests even on failure: running with outdated units is better than not running.
    let removed: std::io::Result<()> = stale.iter().try_for_each(fs::remove_file);
    let done = done.context(Exit::OsErr, "cannot run systemctl")?;
    removed.cannot(Exit::OsErr, "write to", STALE)?;
    ensure!(
        done.success(),
        OsErr,
        "systemctl daemon-reload failed ({done}); the previous units remain loaded"
    );
    Ok(Exit::Done)
}

fn prove(args: &Args, how: GateExit, refused: bool) -> Result<Exit> {
    prove_stopped(args, how, refused).inspect(|_| replica::restart(args))
}

fn prove_stopped(args: &Args, how: GateExit, refused: bool) -> Result<Exit> {
    let group = args.group.as_str();
    let slice = &args.slice();

    let claim = fs::read(file(group, "claim")).ok();
    if how != GateExit::Stopped {
        seal::reserve_service_cgroups(slice);
    }
    seal::seal(slice);

    let mut slice = replica::cover(
        Slice::new(slice).with_external_cgroups(gate_files::external_cgroups(group)),
        args,
    );
    let listed = crate::addresses::read_list(group).map(|(_, listed)| listed);
    let mut addresses = Addresses::new(listed.as_ref().unwrap_or(&args.address))?;
    let page = PageReader::open(&hotspare_ipc::page::path(group))
        .ok()
        .and_then(|page| page.read());
    let killed = force_stop(group, &mut slice, &mut addresses, page)?;
    let _ = fs::remove_file(gate_files::external_cgroups(group));
    let _ = fs::remove_file(file(group, "addresses"));
    request_reload_if_stale(args);

    // Without a claim, either an earlier run completed the proof or no gate ever started. A lease that the page shows as
    // held then belongs to the next gate and must not be released.
    let Some(claim) = claim else {
        return Ok(Exit::Done);
    };

    // If the claim has no incarnation, the gate may have died just after the grant, so take it from the page. A gate that
    // was refused, or stopped before the reply, guarded nothing.
    let unanswered = refused || how == GateExit::Stopped;
    let on_page = page
        .filter(|term| !unanswered || !term.held)
        .map(|term| incarnation_of(&term));
    let Some(incarnation_id) = serde_json::from_slice::<IncarnationJson>(&claim)
        .ok()
        .or(on_page)
    else {
        return unclaim(group);
    };

    let known = files::read_json::<StopProof>(file(group, "proof")).ok();
    if let Some(proof) = known.filter(|proof| proof.incarnation_id == incarnation_id) {
        send_proof(group, proof); // an earlier run already wrote it
        return unclaim(group);
    }

    let proof = StopProof {
        incarnation_id,
        how,
    };
    // If /run is full, fail without notifying the lease client. This node could not open a gate, so it must stay
    // ineligible instead of acquiring leases that it cannot use.
    files::write_json(file(group, "proof"), &proof, 0o644)?;

    let suffix = if killed {
        "; remaining processes were killed"
    } else {
        ""
    };
    let message = format!(
        "{group}: verified that the group has stopped and its addresses are removed{suffix}"
    );
    let reason = match how {
        GateExit::Stopped => "stopped",
        GateExit::Died => "died",
        GateExit::Expired => "expired",
    };
    let fields = [("GROUP", group.to_owned()), ("REASON", reason.to_owned())];
    send_proof(group, proof);
    hotspare_daemon::journal::record_now(message_id::GATE_PROOF, Priority::Info, message, &fields);
    unclaim(group)
}

/// Closes the gate and waits until no process or address remains. Reboots if one of them can still act when the lease
/// on the `page` ends. Returns whether it had to kill processes.
fn force_stop(
    group: &str,
    slice: &mut Slice,
    addresses: &mut Addresses,
    page: Option<LeaseTerm>,
) -> Result<bool> {
    let table = page.map(|term| Timetable::new(term.lease));
    let deadline = page
        .zip(table)
        .map(|(term, table)| term.sent.plus(table.holder_validity()));
    // A kill takes milliseconds, so it is always tried before a reboot, even after the deadline.
    let kill_deadline = clock::now().plus(table.map_or(Duration::from_secs(1), Timetable::step));
    let after_freeze =
        page.and_then(|term| crate::guard::deadline_after_freeze(&term, clock::now()));

    let mut killed = false;
    let mut remnants = Remnants::new(clock::now());
    close(group);
    loop {
        let mut is_halted = true;
        if slice.populated() {
            killed = true;
            is_halted = slice.kill();
        }
        let left = addresses.sweep()?;
        if !slice.populated() && left.is_empty() {
            break;
        }

        let now = clock::now();
        let kill_deadline = match after_freeze {
            Some(extended) if left.is_empty() => extended,
            _ => kill_deadline,
        };
        let is_due =
            now.any_past(kill_deadline) && deadline.is_none_or(|deadline| now.any_past(deadline));
        if is_due && (!is_halted || !left.is_empty() || remnants.need_reset(group, slice, now)) {
            let message = format!(
                "{group}: the lease expired and the group cannot be stopped; rebooting now"
            );
            // Do not wait for the journal, which may be blocked on the same disk.
            hotspare_daemon::record(
                message_id::GATE_SELF_FENCE,
                Priority::Emergency,
                message,
                &[("GROUP", group.into())],
            );
            reboot();
        }
        remnants.pause(slice);
    }
    slice.freezer.thaw();
    Ok(killed)
}

/// Removes the claim. This must follow the proof, because the lease client takes a missing claim to mean that nothing runs.
fn unclaim(group: &str) -> Result<Exit> {
    let _ = fs::remove_file(file(group, "claim"));
    let _ = fs::remove_file(file(group, "resources"));
    Ok(Exit::Done)
}

/// Closes the gate; systemd starts no unit of the group after this returns. If the gate closed itself, systemd has since
/// processed its exit, which also acts as a barrier.
fn close(group: &str) {
    if fs::remove_file(open_file(group)).is_ok() && !notify::barrier(1000) {
        say_error!("systemd did not respond within one second, proceeding");
    }
}

/// Sends the proof to the lease client. This only saves time; the file is authoritative.
fn send_proof(group: &str, proof: StopProof) {
    let reply = Client::leased().and_then(|mut client| {
        client.set_timeout(Some(Duration::from_millis(300)))?;
        client.call(&ControlRequest::Emptied {
            group: group.into(),
            proof,
        })
    });
    match reply {
        Ok(ControlReply::Done { .. }) => {}
        Ok(other) => say_error!("hotspare-leased rejected the stop confirmation: {other:?}"),
        Err(error) => {
            say_error!(
                "cannot notify hotspare-leased: {error}; it will read the stop confirmation from {GATES}"
            )
        }
    }
}
