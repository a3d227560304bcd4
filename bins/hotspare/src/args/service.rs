//! The arguments of the commands that concern a group's services.

use clap::Subcommand;
use std::ffi::OsString;

#[derive(Debug, Subcommand)]
pub enum HostnameCommand {
    /// Set the host name for the group's processes that ask for it.
    Serve { group: String, name: String },
    /// Take the group's host name and run a command.
    Exec {
        /// The second word of the command is its process name.
        #[arg(long)]
        argv0: bool,
        /// Do not ignore SIGPIPE.
        #[arg(long)]
        sigpipe: bool,
        group: String,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
}
