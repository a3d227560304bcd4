use clap::{Parser, Subcommand};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Run a periodic health check.
///
/// Signals readiness (sd_notify) after --rise consecutive successes, then exits with status 1 after --fall consecutive
/// failures. For a `probe` in the configuration it runs on the primary, and its exit causes a failover. For an `uplink`
/// it runs on every candidate and reports the result to hotspare-leased.
#[derive(Debug, Parser)]
#[command(name = "hotspare-probe", version)]
pub struct Args {
    /// Time between the starts of two checks.
    #[arg(long, value_name = "SPAN", default_value = "2s", value_parser = parse_duration)]
    pub interval: Duration,
    /// Time after which a check counts as failed.
    #[arg(long, value_name = "SPAN", default_value = "1s", value_parser = parse_duration)]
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

/// The type and target of a check.
#[derive(Clone, Debug, Subcommand)]
pub enum Kind {
    /// Send an ICMP echo request and expect a reply (requires CAP_NET_RAW).
    Ping {
        #[arg(value_name = "ADDRESS")]
        address: std::net::IpAddr,
    },
    /// Send an HTTP or HTTPS GET request and expect a status from 200 to 399.
    ///
    /// Redirects are not followed, and certificates are not verified.
    Http {
        #[arg(value_name = "URL")]
        url: String,
    },
    /// Open a TCP connection.
    Tcp {
        #[arg(value_name = "ADDRESS:PORT", value_parser = parse_socket_address)]
        address: SocketAddr,
    },
    /// Run a program and expect exit status 0. On timeout, it is killed along with its children.
    Exec {
        #[arg(value_name = "PROGRAM")]
        program: PathBuf,
        #[arg(
            value_name = "ARGUMENT",
            trailing_var_arg = true,
            allow_hyphen_values = true
        )]
        arguments: Vec<String>,
    },
}

fn parse_socket_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        "expected an address and a port, for example 127.0.0.1:5432 or [::1]:80".into()
    })
}

fn parse_duration(text: &str) -> Result<Duration, String> {
    let span = hotspare_config::parse_duration(text).filter(|span| !span.is_zero());
    span.ok_or_else(|| "expected a number and a unit, for example 500ms, 2s or 1min".into())
}
