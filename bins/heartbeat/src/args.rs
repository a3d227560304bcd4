use clap::{Parser, Subcommand};
use std::path::PathBuf;

/// Exchange heartbeats with the other nodes over every link.
///
/// Heartbeats are informational: a missed heartbeat never causes a failover. Without a subcommand, run the daemon.
#[derive(Debug, Parser)]
#[command(name = "hotspare-heartbeat", version)]
pub struct Args {
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Path of the configuration file.
    #[arg(long, value_name = "FILE", default_value = hotspare_config::PATH)]
    pub config: PathBuf,
    /// Name of this node in the configuration [default: the host name].
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Validate the configuration and the key, then exit.
    #[arg(long)]
    pub check: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Print the state of every link, then follow changes.
    Listen {
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
        /// Exit after printing the current state.
        #[arg(long)]
        once: bool,
    },
    /// Initialise the heartbeat disk with one slot per node.
    ///
    /// Run this once, as root, on one node. Run it with --again after adding a node.
    Format {
        /// Overwrite the disk even if it contains data.
        #[arg(long)]
        again: bool,
    },
}
