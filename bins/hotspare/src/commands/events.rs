//! `hotspare events`: run journalctl with a filter for hotspare's own records.

use crate::local::journal::{matches, units};
use hotspare_daemon::{Exit, Failure};
use nix::unistd::User;
use std::os::unix::process::CommandExt;
use std::process::Command;

pub fn show(follow: bool, group: Option<&str>, json: bool, explain: bool) -> Result<Exit, Failure> {
    let mut command = Command::new("journalctl");
    // Without --all, a long field is null in JSON; for people it would let escape sequences through.
    command.args(if json { &["--output=json", "--all"][..] } else { &["--output=short-precise"] });
    if follow {
        command.arg("--follow");
    }
    if explain {
        command.arg("--catalog");
    }
    let user = User::from_name("hotspare").ok().flatten().map(|user| user.uid.as_raw());
    command.args(matches(user, &units(), group));
    Err(Failure::new(Exit::Unavailable, format!("cannot run journalctl: {}", command.exec())))
}
