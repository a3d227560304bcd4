use clap::Parser;
use hotspare_config::parse_interval;
use std::time::Duration;

/// Monitor the health of this node.
///
/// Checks file systems, disks, memory, interfaces and the clock, and runs the programs in /etc/hotspare/health.d.
/// hotspare-health.service runs it, and `hotspare health` shows the findings.
#[derive(Debug, Parser)]
#[command(name = "hotspare-health", version)]
pub struct Args {
    /// Time between two rounds of checks.
    #[arg(long, value_name = "SPAN", value_parser = parse_interval)]
    pub every: Duration,
}
