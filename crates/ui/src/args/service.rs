//! The arguments of the commands that concern a group's services.

use super::{Confirmation, parse_interval};
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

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
    /// Fail over if this check of the service fails: a URL, ADDRESS:PORT, or a command with an absolute path. Repeatable.
    ///
    /// The settings interval, timeout, rise, fall and user can follow, as in '127.0.0.1:53 interval=1s fall=5'.
    #[arg(long, value_name = "CHECK")]
    pub probe: Vec<String>,
    /// Prefer nodes on which this check of the network passes: an address to ping, or a check as for --probe. Repeatable.
    #[arg(long, value_name = "CHECK")]
    pub uplink: Vec<String>,
    /// Prefer nodes on which this unit runs, or on which a check as for --probe passes. Repeatable.
    #[arg(long, value_name = "UNIT|CHECK")]
    pub check: Vec<String>,
    /// Switch back to the preferred node when it has recovered.
    #[arg(long)]
    pub failback: bool,
}

#[derive(Debug, Default, Args)]
pub struct PairOptions {
    /// With two nodes: format this empty shared SCSI disk and use it as the third voter.
    #[arg(long, value_name = "DEVICE", conflicts_with_all = ["manual_failover", "witness", "by_hand"])]
    pub quorum_disk: Option<String>,
    /// With two nodes: use no third voter, and take over from a failed primary only by a command.
    #[arg(long, conflicts_with = "witness")]
    pub manual_failover: bool,
    /// With two nodes and only addresses: fail over without a third voter. If the network splits, each half can have
    /// the addresses.
    #[arg(long, conflicts_with_all = ["witness", "manual_failover", "quorum_disk"])]
    pub address_failover: bool,
    /// Let such a pair have units too. If the network splits, they can run on both nodes.
    #[arg(long, requires = "address_failover")]
    pub allow_split: bool,
}

#[derive(Debug, Default, Args)]
pub struct Drift {
    /// Only these files and directories. Differences in their content are shown.
    #[arg(value_name = "PATH")]
    pub paths: Vec<PathBuf>,
    /// Only this group [default: all].
    #[arg(long)]
    pub group: Option<String>,
    /// Make the files on the other candidates match those of NODE, and keep backups.
    #[arg(long, value_name = "NODE")]
    pub copy_from: Option<String>,
    /// With --copy-from, also add `sync-path` lines for each PATH and for the service's new files.
    #[arg(long, requires = "copy_from")]
    pub follow: bool,
    /// Accept the differences until a file changes again. Unreplicated data is accepted only if PATH names it.
    #[arg(long, conflicts_with = "copy_from")]
    pub accept: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
    /// Compare the files at this interval and publish the results (hotspare-footprint.service).
    #[arg(long, hide = true, value_parser = parse_interval)]
    pub every: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct GroupCommand {
    #[arg(default_value = "default")]
    pub group: String,
    #[command(flatten)]
    pub named: GroupOption,
    #[command(flatten)]
    pub confirmation: Confirmation,
}

#[derive(Clone, Debug, Default, Args)]
pub struct GroupOption {
    /// The same as GROUP.
    #[arg(long = "group", value_name = "GROUP", conflicts_with = "group")]
    pub group_option: Option<String>,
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
