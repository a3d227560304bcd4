//! Applies configuration changes to running groups.
//!
//! The generator holds back a group's additions while they are not safe. On each candidate, `monitor` exchanges reports
//! with the others and asks `decision` what is due. The primary then advances its running group in a `step`.
//! `owner` follows the configuration as a whole, and undoes it when `agreement` says so. On every node, `records`
//! takes the stages of a change of the voters, and follows the `overrides` of an operator.

mod active;
mod agreement;
mod backups;
mod decision;
mod directories;
pub mod export;
mod gate;
mod import;
mod monitor;
mod overrides;
mod owner;
mod packages;
mod records;
mod report;
pub mod step;
#[cfg(test)]
mod tests;
mod transition;
mod trial;
mod volumes;
mod voters;

use active::Active;
use hotspare_bus::{Publisher, config1, jobs};
use hotspare_daemon::say_error;
use hotspare_local_node::{control, node};
use hotspare_os::files;
use hotspare_os::prelude::*;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// The records are compared once in this many rounds.
const SLOW_ROUNDS: u32 = 4;

/// Runs hotspare-converge.service, until the node has no configuration.
pub fn serve() -> Result<Exit> {
    hotspare_ui::detail::hide();
    let mut owner = owner::Owner::default();
    let bus = Publisher::on_thread(vec![config1::NAME.into()])
        .context(Exit::OsErr, "cannot start a thread")?;
    let mut is_exported = false;
    let mut records = records::Records::default();
    for round in (0..SLOW_ROUNDS).cycle() {
        let status = control::status(control::call);
        if round == 0 {
            records.poll(status.as_deref());
        }
        let was_exported = std::mem::replace(&mut is_exported, node::is_exported());
        if is_exported {
            owner.forget_groups();
        } else if was_exported {
            jobs::daemon_reload()?; // it blocks the units and protects the mount points again
        } else if let Some(status) = &status {
            owner.poll(status);
            bus.set(owner.properties().map(|it| (String::new(), it)));
        } else if node::config().is_none() {
            break;
        } else if let Err(failure) = owner.poll_as_witness() {
            say_error!("hotspare: {failure}");
        }
        std::thread::sleep(INTERVAL);
    }
    Ok(Exit::Done)
}

/// Returns whether NixOS is activating a generation. Jobs of ours could cancel its own, which would fail the switch.
fn is_switching() -> bool {
    files::list("/proc").any(|process| {
        let command = files::read_or_empty(process.join("cmdline"));
        let mut words = command.split('\0').take(2);
        words.any(|word| word.ends_with("/bin/switch-to-configuration"))
    })
}
