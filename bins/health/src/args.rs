use clap::Parser;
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

fn parse_interval(text: &str) -> Result<Duration, &'static str> {
    hotspare_config::parse_duration(text)
        .filter(|span| !span.is_zero())
        .ok_or("expected a number and a unit, for example 10s")
}
