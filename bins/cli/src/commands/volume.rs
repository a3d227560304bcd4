//! Forwards the single-node `hotspare volume` commands to hotspare-replicate.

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

/// Executes a single-node volume command. Returns only if that fails.
pub fn forward(arguments: &[OsString]) -> Failure {
    std::process::Command::new("hotspare-replicate")
        .args(arguments)
        .replace_process()
        .help("On Debian and Ubuntu, volumes need the package hotspare-volumes.")
}
