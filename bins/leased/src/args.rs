use clap::Parser;
use std::path::PathBuf;

/// Acquire, renew and hand over the leases of this node.
///
/// The daemon runs unprivileged and can be restarted at any time: it resumes its leases without causing a failover. It
/// starts the primary role only while the lease is held. Stopping services before the lease expires is the job of
/// hotspare-gate. On SIGHUP, it loads the active configuration. It re-executes itself if its program, the nodes, or a
/// group's timing, checks or volumes have changed.
#[derive(Debug, Parser)]
#[command(name = "hotspare-leased", version)]
pub struct Args {
    /// Path of the configuration file.
    #[arg(long, value_name = "FILE", default_value = "/etc/hotspare/cluster.kdl")]
    pub config: PathBuf,
    /// Name of this node in the configuration [default: the host name].
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Validate the configuration and the node key, then exit.
    #[arg(long)]
    pub check: bool,
}
