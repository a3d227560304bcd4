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
        /// Exit with status 69 instead of 0 if a switchover or a signal stops COMMAND.
        #[arg(long, requires = "command")]
        strict: bool,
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
    /// Show or record the in-sync set of a group that has a `replica` unit.
    ///
    /// Without NODE, print the holder, epoch, stamp and in-sync set as shell variables. With NODE, record these nodes as
    /// the in-sync set, which only the primary can do. Exit status 0 means that the set is recorded and that no other
    /// proposal is open. After any other status, writes must keep waiting for both the old and the new set.
    InSync {
        group: String,
        /// The nodes that have every acknowledged write, including this one.
        #[arg(value_name = "NODE", requires = "epoch")]
        nodes: Vec<String>,
        /// The epoch in which the caller became primary.
        #[arg(long, value_name = "NUMBER", requires = "nodes")]
        epoch: Option<u64>,
        /// A counter that all these nodes have stored with their data. It never decreases.
        #[arg(long, value_name = "NUMBER", requires = "nodes")]
        stamp: Option<u64>,
        /// Give up after this many seconds.
        #[arg(long, short, value_name = "SECONDS", default_value_t = 10)]
        timeout: u64,
        /// Print JSON.
        #[arg(long, conflicts_with = "nodes")]
        json: bool,
    },
    /// Show the holder and epoch of GROUP; exit with status 0 if this node holds it, otherwise 1.
    Show {
        group: String,
        #[arg(long)]
        json: bool,
    },
}
