//! `hotspare health`: print the findings of the health monitor, or run the monitor.

use hotspare_checks::components::exec_monitor;
use hotspare_checks::health::{read_findings, render};
use hotspare_daemon::{Exit, Failure, print};
use hotspare_ipc::health::Grade;
use std::io::IsTerminal;
use std::time::Duration;

/// Prints the current findings or, with `every`, runs the monitor at that interval.
pub fn health(json: bool, every: Option<Duration>) -> Result<Exit, Failure> {
    if let Some(every) = every {
        return Err(exec_monitor("hotspare-health", every));
    }
    let found = read_findings()?;
    if json {
        print(format!(
            "{}\n",
            serde_json::to_string(&found).map_err(Exit::Software.context("cannot encode"))?
        ));
    } else {
        print(render(&found, std::io::stdout().is_terminal()));
    }
    Ok(
        match found
            .iter()
            .map(|finding| finding.grade)
            .max()
            .unwrap_or_default()
        {
            Grade::Good => Exit::Done,
            Grade::Warn => Exit::No,
            Grade::Bad => Exit::Down,
        },
    )
}
