use clap::Parser;
use hotspare_config::parse_interval;
use hotspare_prober::check::Kind;
use std::time::Duration;

/// Run a periodic health check.
///
/// Signals readiness (sd_notify) after --rise consecutive successes, then exits with status 1 after --fall consecutive
/// failures. For a `probe` in the configuration it runs on the primary, and its exit can cause a failover. For an `uplink`
/// it runs on every candidate and reports the result to hotspare-leased.
#[derive(Debug, Parser)]
#[command(name = "hotspare-probe", version)]
pub struct Args {
    /// Time between the starts of two checks.
    #[arg(long, value_name = "SPAN", default_value = "2s", value_parser = parse_interval)]
    pub interval: Duration,
    /// Time after which a check counts as failed.
    #[arg(long, value_name = "SPAN", default_value = "1s", value_parser = parse_interval)]
    pub timeout: Duration,
    /// Consecutive successes required to become healthy.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rise: u32,
    /// Consecutive failures required to become unhealthy.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub fall: u32,
    /// Group that the check belongs to.
    #[arg(long, value_name = "GROUP", default_value = "default")]
    pub group: String,
    /// Run as an uplink check: report the result to hotspare-leased instead of exiting on failure.
    #[arg(long, conflicts_with = "once")]
    pub uplink: bool,
    /// Run as the group's Nth `check` and report the results to hotspare-leased.
    #[arg(long, value_name = "N", conflicts_with_all = ["once", "uplink"])]
    pub check: Option<usize>,
    /// Check once, and exit with status 0 on success or 1 on failure.
    #[arg(long)]
    pub once: bool,
    #[command(subcommand)]
    pub kind: Kind,
}
