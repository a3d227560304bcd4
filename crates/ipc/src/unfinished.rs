//! The notes that commands leave on a node until they have finished. Status shows them.

use hotspare_os::paths::STATE;
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files};
use std::path::PathBuf;

/// A `subject` is the volume or node that a command changes, so the command that reverses it has the same one.
#[must_use]
pub fn path(subject: &str) -> PathBuf {
    format!("{STATE}/{subject}.unfinished").into()
}

/// Returns the durable copy of a group's flag for `volume repair`.
#[must_use]
pub fn repair_path(group: &str) -> PathBuf {
    format!("{STATE}/{group}.repair").into()
}

pub fn subjects() -> impl Iterator<Item = String> {
    stems(".unfinished")
}

fn stems(suffix: &str) -> impl Iterator<Item = String> {
    files::names(STATE).filter_map(move |name| name.strip_suffix(suffix).map(String::from))
}

/// Writes or removes a note.
pub fn store(subject: &str, text: Option<&str>) -> Result {
    atomic_file::store(&path(subject), text, 0o644).writing(path(subject))
}

#[must_use]
pub fn describe_all() -> Vec<String> {
    let repairs = stems(".repair").map(|group| {
        format!("the repair of {group} has not finished; to end it, run `hotspare volume repair --done {group}`")
    });
    subjects()
        .map(|subject| files::read_or_empty(path(&subject)))
        .chain(repairs)
        .collect()
}
