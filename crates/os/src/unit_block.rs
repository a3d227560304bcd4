//! The persistent drop-in that keeps a unit from starting without its gate. It needs no hotspare program.

use crate::prelude::*;
use crate::{atomic_file, files};
use std::io::ErrorKind;
use std::path::PathBuf;

/// A unit directory that neither packages nor NixOS manage.
pub const DIRECTORY: &str = "/etc/systemd/system.control";
pub const NAME: &str = "50-hotspare-removed.conf";

pub fn path(directory: &str, unit: &str) -> PathBuf {
    format!("{directory}/{unit}.d/{NAME}").into()
}

/// Returns the drop-in with which the generator of every release gates `unit`.
pub fn gate(unit: &str) -> String {
    format!("/run/systemd/generator/{unit}.d/50-hotspare.conf")
}

pub fn text(unit: &str) -> String {
    format!(
        "# This unit may be running on another node. Delete this file to let it start without a hotspare group.\n\
         [Unit]\nConditionPathExists={}\n",
        gate(unit)
    )
}

pub fn read(unit: &str) -> String {
    files::read_or_empty(path(DIRECTORY, unit))
}

/// Lists the units that have the drop-in in `directory`.
pub fn units(directory: &str) -> Vec<String> {
    files::names(directory)
        .filter_map(|name| name.strip_suffix(".d").map(str::to_owned))
        .filter(|unit| path(directory, unit).exists())
        .collect()
}

/// Writes the drop-in with a trailing `note`, unless `/etc` is read-only. Returns whether it has changed.
pub fn write(unit: &str, note: &str) -> Result<bool> {
    let path = path(DIRECTORY, unit);
    let text = text(unit) + note;
    if files::read_or_empty(&path) == text {
        return Ok(false);
    }

    let written = atomic_file::create_directory(&path.with_file_name(""))
        .and_then(|()| atomic_file::write(&path, text.as_bytes(), 0o644));
    match written {
        Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem => Ok(false),
        written => written.map(|()| true).writing(&path),
    }
}

/// Lets `unit` start without a gate after the next daemon-reload. Returns whether it had the drop-in.
pub fn release(unit: &str) -> Result<bool> {
    let path = path(DIRECTORY, unit);
    let removed = files::if_exists(std::fs::remove_file(&path)).writing(&path)?;
    Ok(removed.is_some())
}
