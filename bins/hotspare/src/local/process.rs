//! Running external programs.

use hotspare_daemon::{Exit, Failure};
use std::process::Command;

/// Runs a program and returns its standard output if it succeeds.
pub fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let done = Command::new(program).args(arguments).env("LC_ALL", "C").output().ok()?;
    done.status.success().then(|| String::from_utf8_lossy(&done.stdout).into_owned())
}

pub fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    let failed = |why: String| Failure::new(Exit::Unavailable, format!("systemctl {}: {why}", arguments.join(" ")));
    let done = Command::new("systemctl").args(arguments).status().map_err(|error| failed(error.to_string()))?;
    if done.success() { Ok(()) } else { Err(failed(format!("{done}"))) }
}
