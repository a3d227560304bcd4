//! Maintenance of a machine: its roles move first, and it leads nothing until somebody brings it back, also after a reboot.

use crate::change::switchover::switchover;
use crate::local::control::{call, done};
use hotspare_daemon::{Exit, Failure, whole};
use hotspare_local::{ControlReply, ControlRequest, OUT_FILE};
use std::io::ErrorKind;
use std::path::Path;

/// # Errors
/// If a role can't move: then all is as it was.
pub fn out() -> Result<Exit, Failure> {
    let ControlReply::Status(status) = call(&ControlRequest::Status)? else {
        return Err(Failure::new(Exit::Protocol, "unexpected answer"));
    };
    // The lease client finds it at its next start.
    let failed = || format!("cannot write {OUT_FILE}");
    whole::write(Path::new(OUT_FILE), b"", 0o644).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => Failure::new(Exit::NoPerm, "only root may do this"),
        _ => Exit::CantCreate.why(failed())(error),
    })?;
    let noted = call(&ControlRequest::Out { on: true }).and_then(done);
    let led = status.groups.iter().filter(|group| matches!(group.role.as_str(), "primary" | "starting"));
    let moved =
        noted.and_then(|_| led.map(|group| switchover(group.name.clone(), None)).collect::<Result<Vec<_>, _>>());
    if let Err(failure) = moved {
        back()?;
        return Err(Failure::new(failure.exit, format!("{} is not out: {}", status.node, failure.message)));
    }
    say!("{} is out: it votes, and leads nothing until `hotspare back`", status.node);
    Ok(Exit::Done)
}

/// # Errors
/// If the lease client can't be told.
pub fn back() -> Result<Exit, Failure> {
    match std::fs::remove_file(OUT_FILE) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return Err(Failure::new(Exit::NoPerm, "only root may do this"));
        }
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(Exit::CantCreate.why(format!("cannot remove {OUT_FILE}"))(error));
        }
        _ => {}
    }
    say!("{}", done(call(&ControlRequest::Out { on: false })?)?);
    Ok(Exit::Done)
}
