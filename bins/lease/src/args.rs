use clap::{Parser, Subcommand};

/// Run commands under a cluster-wide lock, like flock(1) across nodes.
///
/// `hold` exits with the status of COMMAND, with 69 if the lease was lost and COMMAND was killed, or with 75 if the
/// lease was never acquired.
#[derive(Debug, Parser)]
#[command(name = "hotspare-lease", version)]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Acquire the lease of GROUP and run COMMAND while holding it.
    ///
    /// Without COMMAND, hold the lease until stopped. COMMAND receives HOTSPARE_GROUP and HOTSPARE_EPOCH (the fencing
    /// token). It and all its descendants are killed before another node can acquire the lease. GROUP must be a lock: a
    /// group without units or addresses.
    Hold {
        group: String,
        /// Give up after this many seconds [default: wait indefinitely].
        #[arg(long, short, value_name = "SECONDS")]
        timeout: Option<u64>,
        #[arg(last = true, value_name = "COMMAND")]
        command: Vec<String>,
    },
    /// Print a line whenever the holder of GROUP changes.
    Watch {
        group: String,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Hand the lease of GROUP to another eligible node.
    Release { group: String },
    /// Show the holder and epoch of GROUP; exit with status 0 if this node holds it, otherwise 1.
    Show {
        group: String,
        #[arg(long)]
        json: bool,
    },
}
