//! Forwards the single-node `hotspare volume` commands to the programs that implement them.

use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;

/// Runs `hotspare help volume COMMAND` as `hotspare volume COMMAND --help`, because clap knows no forwarded command.
pub fn forward_help() {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    if let [program, help, volume, command] = arguments.as_slice()
        && help == "help"
        && volume == "volume"
    {
        let error = cmd!(program, volume, command, "--help").exec();
        say_error!("hotspare: cannot run {}: {error}", program.display());
    }
}

/// Executes the program that implements a single-node volume command. Returns only if that fails.
pub fn forward(arguments: &[OsString]) -> Failure {
    let (program, first, rest): (_, &[&str], _) = match arguments.split_first() {
        Some((command, rest)) if command == "replace-peer" => ("hotspare", &["replace-peer"], rest),
        _ => ("hotspare-replicate", &[], arguments),
    };
    std::process::Command::new(program)
        .args(first)
        .args(rest)
        .replace_process()
        .help("On Debian and Ubuntu, volumes need the package hotspare-volumes.")
}
