use clap::Parser;
use std::path::PathBuf;

/// Vote on leases in one or more hotspare clusters
///
/// The arbiter stores one small register per group on disk. It needs no privileges, D-Bus or other daemon. Every voter
/// runs one. A witness that runs only the arbiter gives two nodes a safe quorum.
#[derive(Debug, Parser)]
#[command(name = "hotspare-arbiter", version)]
pub struct Args {
    /// Configuration file; repeat to vote in several clusters
    #[arg(long, value_name = "FILE", default_value = "/etc/hotspare/cluster.kdl")]
    pub config: Vec<PathBuf>,
    /// Also vote in the cluster of each *.kdl file in this directory
    #[arg(long, value_name = "DIR", default_value = "/etc/hotspare/clusters.d")]
    pub config_dir: PathBuf,
    /// Name of this node in the configuration [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Directory for the registers [default: $STATE_DIRECTORY]
    #[arg(long, value_name = "DIR")]
    pub state: Option<PathBuf>,
    /// Check the configuration, key and registers, then exit
    #[arg(long)]
    pub check: bool,
}
