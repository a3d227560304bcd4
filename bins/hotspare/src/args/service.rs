//! The arguments of the commands that concern a group's services.

use clap::{Args, Subcommand};
use std::ffi::OsString;

#[derive(Debug, Args)]
pub struct GroupOptions {
    /// Name of the service's group [default: default]. A new name adds the service to an existing cluster.
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    /// Host name that the units see on every node, for a service that ties its data to that name.
    #[arg(long, value_name = "NAME", requires = "unit")]
    pub hostname: Option<String>,
    /// Add the addresses before the units start, for a service that looks for them only once.
    #[arg(long, requires = "address")]
    pub addresses_first: bool,
}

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
