//! Running external programs.

use hotspare_daemon::{Exit, Failure};
use std::process::Command;

/// Runs a program and returns its standard output if it succeeds.
pub fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let done = Command::new(program)
        .args(arguments)
        .env("LC_ALL", "C")
        .output()
        .ok()?;
    done.status
        .success()
        .then(|| String::from_utf8_lossy(&done.stdout).into_owned())
}

pub fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    let failed = |why: String| {
        Failure::new(
            Exit::Unavailable,
            format!("systemctl {}: {why}", arguments.join(" ")),
        )
    };
    let done = Command::new("systemctl")
        .args(arguments)
        .status()
        .map_err(|error| failed(error.to_string()))?;
    if done.success() {
        Ok(())
    } else {
        Err(failed(format!("{done}")))
    }
}

/// Runs a program and returns its standard output. The error includes its standard error.
pub fn run(program: &str, arguments: &[&str]) -> Result<String, Failure> {
    let result = Command::new(program).args(arguments).output();
    let result = result.map_err(Exit::Unavailable.context(format!("cannot run {program}")))?;
    if result.status.success() {
        return Ok(String::from_utf8_lossy(&result.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&result.stderr);
    Err(Failure::new(
        Exit::No,
        format!("{program} failed ({}): {}", result.status, stderr.trim()),
    ))
}
