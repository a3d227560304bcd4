use clap::Parser;
use std::path::PathBuf;

/// Vote on leases in one or more hotspare clusters
///
/// The arbiter stores one small register per group on disk. It needs no privileges, D-Bus or other daemon. Every voter
/// runs one. A witness that runs only the arbiter gives two nodes a safe quorum.
#[derive(Debug, Default, Parser)]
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
    #[arg(long, group = "mode")]
    pub check: bool,
    /// Test and format an empty SCSI disk as a quorum disk, and print its line for the configuration
    #[arg(long, value_name = "DEVICE", group = "mode", requires = "cluster")]
    pub format_disk: Option<PathBuf>,
    /// Name of the cluster that will use the formatted disk
    #[arg(long, value_name = "NAME", requires = "format_disk")]
    pub cluster: Option<String>,
    /// Test a formatted quorum disk, and print its line for the configuration
    #[arg(long, value_name = "DEVICE", group = "mode")]
    pub test_disk: Option<PathBuf>,
    /// Run the voter of this quorum disk instead of the node's own
    #[arg(long, value_name = "NAME", group = "mode")]
    pub quorum_disk: Option<String>,
    /// During a shutdown, wait until no primary needs the running arbiter
    #[arg(long, group = "mode", hide = true)]
    pub await_dismissal: bool,
    /// Without systemd, any SIGTERM may mean a shutdown.
    #[arg(skip)]
    pub is_standalone: bool,
}
