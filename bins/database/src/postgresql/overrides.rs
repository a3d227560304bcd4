//! The settings that apply only to this running server, and must not be part of its backups.
//!
//! postgresql.auto.conf includes them from a directory whose name makes backup programs skip it. `ALTER SYSTEM` replaces
//! the include line with the values, which changes nothing until [`tidy`] restores the line.

use super::conf;
use super::instance::{AUTO_CONF, Instance, PRIVATE};
use super::limits::LIMITS;
use hotspare_os::prelude::*;
use std::time::Duration;

pub const NAMES: &str = "synchronous_standby_names";
/// Since PostgreSQL 17, this keeps logical subscribers from getting ahead of the standbys.
pub const SLOTS: &str = "synchronized_standby_slots";
/// A restore leaves these behind, and a plain primary ignores them. Here, every start is a recovery, which would follow
/// the timeline of a test restore, wait for the archive, or delete from it.
pub const RECOVERY_COMMANDS: [&str; 3] = [
    "restore_command",
    "archive_cleanup_command",
    "recovery_end_command",
];
pub const RECOVERY_SIGNAL: &str = "recovery.signal";
const FILE: &str = "hotspare.conf";
/// `ALTER SYSTEM` commands come in bursts, and one that runs during an edit would be lost.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

fn include_line() -> String {
    format!("include_if_exists = '{PRIVATE}/{FILE}'\n")
}

fn without_overrides(text: &str) -> String {
    let text =
        conf::with_settings(text, &[(NAMES, None), (SLOTS, None)]).replace(&include_line(), "");
    RECOVERY_COMMANDS.iter().fold(text, |text, name| {
        text.replace(&format!("\n{name} = ''\n"), "\n")
    })
}

fn include(instance: &Instance) -> Result {
    instance
        .edit(&instance.data.join(AUTO_CONF), |text| {
            without_overrides(text) + &include_line()
        })
        .map(drop)
}

/// Replaces all overrides. The server does not reload them.
pub fn store(instance: &Instance, settings: &[(&str, Option<&str>)]) -> Result {
    let _lock = instance.lock()?;
    // A restore that the operator has requested needs the archive.
    let kept = instance.has(RECOVERY_SIGNAL).then_some("restore_command");
    let commands = conf::with_settings(
        "",
        &RECOVERY_COMMANDS.map(|name| (name, (kept != Some(name)).then_some(""))),
    );
    instance.write_private(FILE, &conf::with_settings(&commands, settings))?;
    include(instance)
}

/// Returns the value that the next reload gives to `synchronous_standby_names`.
pub fn stored_names(instance: &Instance) -> Result<Option<String>> {
    stored(instance, NAMES)
}

/// Returns the value that the next reload gives to one of the overrides.
pub fn stored(instance: &Instance, name: &str) -> Result<Option<String>> {
    let text = instance.read(AUTO_CONF)?;
    Ok(conf::settings(&text.replace(&include_line(), &instance.read_private(FILE)?)).remove(name))
}

/// Removes the limits that only the start needed, and restores the include line.
pub fn tidy(instance: &Instance) -> Result {
    let _lock = instance.lock()?;
    let text = conf::with_settings(
        &instance.read_private(FILE)?,
        &LIMITS.map(|(name, _)| (name, None)),
    );
    let Some(names) = conf::settings(&text).remove(NAMES) else {
        return Ok(());
    };
    instance.write_private(FILE, &text)?;
    let modified = instance
        .owner
        .access(&instance.data.join(AUTO_CONF), |file| {
            file.metadata()?.modified()
        })?;
    if !modified.elapsed().is_ok_and(|age| age < QUIET_PERIOD)
        && stored_names(instance)? == Some(names)
    {
        include(instance)?;
    }
    Ok(())
}

pub fn remove(instance: &Instance) -> Result {
    instance.edit(&instance.data.join(AUTO_CONF), without_overrides)?;
    instance.remove(PRIVATE)
}
