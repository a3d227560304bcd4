//! `hotspare volume`: manage replicated volumes.

use hotspare_daemon::{Exit, Failure};
use std::os::unix::process::CommandExt;

/// One door for an operator; only returns if it is locked.
pub fn volume(words: &[std::ffi::OsString]) -> Failure {
    let (program, first, rest): (_, &[&str], _) = match words.split_first() {
        Some((word, rest)) if word == "force" => ("hotspare", &["force", "--volume"], rest),
        Some((word, rest)) if word == "replace-peer" => ("hotspare", &["replace-peer"], rest),
        _ => ("hotspare-replicate", &[], words),
    };
    let error = std::process::Command::new(program).args(first).args(rest).exec();
    Failure::new(Exit::Unavailable, format!("cannot run {program}: {error}"))
}
