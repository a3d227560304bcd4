//! `hotspare out` and `hotspare back`: node maintenance mode, which persists across reboots.

use crate::change::switchover::switchover;
use crate::local::control::{call, into_result};
use hotspare_daemon::{Exit, Failure, whole};
use hotspare_local::{ControlReply, ControlRequest, OUT_FILE};
use std::io::ErrorKind;
use std::path::Path;

/// Enters maintenance mode and switches all groups away. Leaves it again if a switchover fails.
pub fn enter() -> Result<Exit, Failure> {
    let ControlReply::Status(status) = call(&ControlRequest::Status)? else {
        return Err(Failure::new(Exit::Protocol, "unexpected reply"));
    };
    // hotspare-leased reads this file at startup.
    let failed = || format!("cannot write {OUT_FILE}");
    whole::write(Path::new(OUT_FILE), b"", 0o644).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => Failure::new(Exit::NoPerm, "only root can run this command"),
        _ => Exit::CantCreate.why(failed())(error),
    })?;
    let noted = call(&ControlRequest::Out { on: true }).and_then(into_result);
    let primary_groups = status.groups.iter().filter(|group| matches!(group.role.as_str(), "primary" | "starting"));
    let moved = noted
        .and_then(|_| primary_groups.map(|group| switchover(group.name.clone(), None)).collect::<Result<Vec<_>, _>>());
    if let Err(failure) = moved {
        leave()?;
        return Err(Failure::new(
            failure.exit,
            format!("cannot put {} into maintenance: {}", status.node, failure.message),
        ));
    }
    say!("{} is in maintenance: it still votes, but cannot become primary until you run `hotspare back`", status.node);
    Ok(Exit::Done)
}

/// Leaves maintenance mode.
pub fn leave() -> Result<Exit, Failure> {
    match std::fs::remove_file(OUT_FILE) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return Err(Failure::new(Exit::NoPerm, "only root can run this command"));
        }
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(Exit::CantCreate.why(format!("cannot remove {OUT_FILE}"))(error));
        }
        _ => {}
    }
    say!("{}", into_result(call(&ControlRequest::Out { on: false })?)?);
    Ok(Exit::Done)
}
