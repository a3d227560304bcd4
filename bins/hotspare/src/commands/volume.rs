//! `hotspare volume`: manage replicated volumes.

mod add;
mod grow;
mod remove;
mod replace_disk;
mod restore;

use crate::args::VolumeCommand;
use crate::change::volume::ClusterVolume;
use hotspare_config::PATH;
use hotspare_daemon::{Exit, Failure};
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;

pub fn run(command: VolumeCommand) -> Result<Exit, Failure> {
    let text = hotspare_config::read_as_standard_kdl(Path::new(PATH))?;
    let find = |name: &str| ClusterVolume::new(text.clone(), name);
    match command {
        VolumeCommand::Add { volume, group, data, confirmation } => {
            add::run(&text, &group, &volume, &data, confirmation)
        }
        VolumeCommand::Grow { volume, size, confirmation } => grow::run(&find(&volume)?, size, confirmation),
        VolumeCommand::Restore { volume, from, confirmation } => restore::run(&find(&volume)?, &from, confirmation),
        VolumeCommand::Remove { volume, discard, confirmation } => remove::run(&find(&volume)?, discard, confirmation),
        VolumeCommand::Repair { .. } => unreachable!("main runs it on this node alone"),
        VolumeCommand::ReplaceDisk { volume, node, disk, overwrite, confirmation } => {
            replace_disk::run(&find(&volume)?, &node, disk.as_deref(), overwrite, confirmation)
        }
    }?;
    Ok(Exit::Done)
}

/// Executes the program that implements a single-node volume command. Returns only if that fails.
pub fn forward(arguments: &[OsString]) -> Failure {
    let (program, first, rest): (_, &[&str], _) = match arguments.split_first() {
        Some((command, rest)) if command == "force" => ("hotspare", &["force", "--volume"], rest),
        Some((command, rest)) if command == "replace-peer" => ("hotspare", &["replace-peer"], rest),
        _ => ("hotspare-replicate", &[], arguments),
    };
    let error = std::process::Command::new(program).args(first).args(rest).exec();
    Failure::new(Exit::Unavailable, format!("cannot run {program}: {error}"))
}
