//! Controls systemd through `systemctl`, which waits for jobs and needs no bus. Outside the gate and the failover
//! path, jobs go through `hotspare_bus::jobs`.
//!
//! A `verb` may include options, separated by spaces: `"start --no-block"`.

use crate::process::{self, text};
use crate::{Result, Run};
use std::process::Command;

const PROGRAM: &str = "systemctl";

/// Prepares a call, for callers that need a timeout or the exit status.
pub fn command(verb: &str, units: &[impl AsRef<str>]) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(verb.split(' '));
    if !units.is_empty() {
        command.arg("--").args(units.iter().map(AsRef::as_ref));
    }
    // systemctl would report its own exit status on the calling service's socket.
    command.env_remove("NOTIFY_SOCKET");
    command
}

fn call(mut command: Command) -> Result<String> {
    let output = command.capture()?;
    let errors = text(&output.stderr);
    if !output.status.success() {
        let words: Vec<_> = command
            .get_args()
            .map(|word| word.to_string_lossy())
            .collect();
        fail!(No, "{PROGRAM} {}: {}", words.join(" "), errors.trim());
    }
    Ok(text(&output.stdout))
}

/// Returns the output of `verb`. Does nothing without units, because many verbs would then apply to all of them.
pub fn read(verb: &str, units: &[impl AsRef<str>]) -> Result<String> {
    if units.is_empty() {
        return Ok(String::new());
    }
    call(command(verb, units))
}

/// Applies `verb` to one unit or pattern.
pub fn run(verb: &str, unit: &str) -> Result {
    run_all(verb, &[unit])
}

/// Applies `verb` to the units, if there are any.
pub fn run_all(verb: &str, units: &[impl AsRef<str>]) -> Result {
    read(verb, units).map(drop)
}

pub fn is_shutting_down() -> Result<bool> {
    Ok(command("is-system-running", &[""; 0]).capture()?.stdout == b"stopping\n")
}

pub fn is_enabled(unit: &str) -> bool {
    run("is-enabled", unit).is_ok()
}

/// Returns the major version of the installed systemd.
pub fn version() -> Option<u32> {
    process::output(PROGRAM, &["--version"])?
        .split_whitespace()
        .nth(1)?
        .parse()
        .ok()
}

/// Returns comma-separated `properties` as text, with an empty line between units. This is for the gate; other
/// programs read typed values with `hotspare_bus::Unit`.
pub fn show(properties: &str, units: &[impl AsRef<str>]) -> Result<String> {
    read(&format!("show -p {properties}"), units)
}

/// Returns the value of `key` in the output of `systemctl show`.
#[must_use]
pub fn value<'a>(shown: &'a str, key: &str) -> &'a str {
    shown
        .lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
        .unwrap_or_default()
}

/// Splits a list in which systemd has quoted the items with special characters.
pub fn split_list(list: &str) -> impl Iterator<Item = String> {
    let mut rest = list.chars();
    std::iter::from_fn(move || {
        let first = rest.find(|next| !next.is_whitespace())?;
        if first != '"' {
            return Some(
                std::iter::once(first)
                    .chain(rest.by_ref().take_while(|next| !next.is_whitespace()))
                    .collect(),
            );
        }
        let mut item = String::new();
        while let Some(next) = rest.next().filter(|next| *next != '"') {
            item.extend(if next == '\\' {
                rest.next()
            } else {
                Some(next)
            });
        }
        Some(item)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_names_are_never_options() {
        let command = command("stop --no-block", &["-.mount", "a b"]);
        assert!(
            command
                .get_args()
                .eq(["stop", "--no-block", "--", "-.mount", "a b"])
        );
        assert_eq!(run_all("no-such-verb", &[""; 0]), Ok(()));
    }

    #[test]
    fn splits_quoted_lists() {
        let shown = "WantsMore=x\nWants=a.socket \"b@c\\\\x2dd.service\"\n";
        assert!(split_list(value(shown, "Wants")).eq(["a.socket", r"b@c\x2dd.service"]));
    }
}
