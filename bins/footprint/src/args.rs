use clap::Parser;
use hotspare_config::parse_interval;
use std::time::Duration;

/// Monitor configuration drift and unreplicated data.
///
/// Learns which files the services of each group use, compares them between the candidates, and reports to
/// hotspare-leased. hotspare-footprint.service runs it, and `hotspare drift` shows and resolves the findings.
#[derive(Debug, Parser)]
#[command(name = "hotspare-footprint", version)]
pub struct Args {
    /// Time between two comparisons.
    #[arg(long, value_name = "SPAN", value_parser = parse_interval, required_unless_present = "install")]
    pub every: Option<Duration>,
    /// Settle an unfinished change of this group's files (hotspare-files@.service).
    #[arg(long, value_name = "GROUP", conflicts_with = "every")]
    pub install: Option<String>,
    /// Run the installer's job on standard input.
    #[arg(long, hide = true, requires = "install")]
    pub job: bool,
}
