use clap::Parser;
use std::path::PathBuf;

/// Generate systemd units from the cluster configuration
///
/// systemd runs this generator at boot and on daemon-reload. If the configuration is invalid, it uses the last valid one
/// (/etc/hotspare/last-good) and logs the error. A group that is primary on this node keeps its units until
/// hotspare-converge.service applies the change to it.
/// If neither the host name nor the key of this machine matches a configured node, no group's services can start.
#[derive(Debug, Parser)]
#[command(name = "hotspare-generator", version)]
pub struct Args {
    /// Output directory (systemd's "normal" generator directory).
    pub normal: PathBuf,
    /// systemd's "early" generator directory; unused.
    #[arg(hide = true)]
    pub early: Option<PathBuf>,
    /// systemd's "late" generator directory; unused.
    #[arg(hide = true)]
    pub late: Option<PathBuf>,
    /// Configuration file.
    #[arg(long, value_name = "FILE", default_value = hotspare_config::PATH)]
    pub config: PathBuf,
    /// Name of this node in the configuration [default: found by host name or key]
    #[arg(long, value_name = "NAME")]
    pub node: Option<String>,
    /// Directory in which the gates save the configuration of running groups.
    #[arg(long, value_name = "DIR", default_value = "/run/hotspare-gate")]
    pub active: PathBuf,
}
