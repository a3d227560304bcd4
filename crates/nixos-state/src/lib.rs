//! The state directories of a NixOS generation's services.
//!
//! The NixOS module writes a specification for each group ([`Spec`]) and one for the whole node, and its units and
//! pre-switch checks run `hotspare state ACTION SPEC`:
//!
//! | Action | Purpose |
//! |---|---|
//! | `check SPEC ACTION` | Refuses a switch that would hide data or give it another owner |
//! | `admit` | Runs the same check at boot, or after a switch that has skipped it |
//! | `start` | Checks and records the layout and the [`Manifest`] before a service starts |
//! | `check-locations` | Refuses a switch that would start a service without the data that it has on a volume |
//! | `verify-locations SPEC GROUP` | Does the same for one group, before it starts |
//! | `record-locations` | Records which volume stores each directory |
#![forbid(unsafe_code)]

mod accounts;
mod check;
mod host;
mod import;
mod layout;
mod links;
mod locations;
mod manifest;
mod spec;
#[cfg(test)]
mod tests;
mod tree;
mod version;

pub use import::{Import, discard_imports, has_data};
pub use manifest::Manifest;
pub use spec::Spec;

use host::LocalHost;
use hotspare_daemon::exit::yes_or_no;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use locations::Plan;
use std::path::Path;

/// The reasons to refuse an action. All of them are reported, so that one edit can resolve them.
type Refusals = Vec<Failure>;

/// Runs `hotspare state`.
pub fn run(arguments: &[String]) -> Result<Exit> {
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let [action, file, rest @ ..] = &arguments[..] else {
        fail!(Usage, "expected an action and a specification");
    };
    let file = Path::new(file);
    let host = &LocalHost::read()?;
    let refusals = match (*action, rest) {
        ("check", [switch]) => check::before_switch(&Spec::read(file)?, host, switch)?,
        ("admit", []) => check::admit(&Spec::read(file)?, host)?,
        ("start", []) => manifest::before_start(&Spec::read(file)?, host)?,
        ("check-locations", []) => locations::check(&Plan::read(file)?, host)?,
        ("verify-locations", [group]) => locations::verify(&Plan::read(file)?, host, group)?,
        ("record-locations", []) => {
            locations::record(&Plan::read(file)?, host).map(|()| Vec::new())?
        }
        _ => fail!(Usage, "invalid action: {}", arguments.join(" ")),
    };
    for refusal in &refusals {
        say_error!("hotspare: {refusal}");
    }
    Ok(yes_or_no(refusals.is_empty()))
}

/// Deletes the records which say that the data of `directories` is on a volume.
pub fn forget_locations(directories: &[String]) -> Result {
    locations::forget(&LocalHost::read()?, directories)
}
