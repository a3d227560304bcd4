//! `hotspare status`: show the state of the cluster.

mod check;
mod verbose;
mod watch;
mod witness;

pub use check::check;
pub use watch::watch;

use crate::local::active;
use crate::local::control::{arbiter_status, call};
use crate::local::node;
use crate::state::snapshot;
use hotspare_daemon::watchdog::{self, Watchdog};
use hotspare_daemon::{Exit, Failure, print};
use hotspare_local::{ControlReply, ControlRequest, NodeStatus};
use std::io::IsTerminal;
use std::path::Path;

pub fn show_status(json: bool, verbose: bool) -> Result<Exit, Failure> {
    // On a witness, piped output has been JSON since the first release, even without --json.
    // A machine that votes only in other clusters has no configuration of its own.
    let ours = node::config().is_some();
    if ours && !json && !verbose && (std::io::stdout().is_terminal() || !node::is_witness()) {
        return snapshot::show();
    }
    let shown = show_details(json, verbose)?;
    // With --json, the grade is in the output and not in the exit status.
    Ok(if ours && verbose && !json { snapshot::exit(snapshot::render_status()?.0) } else { shown })
}

/// Adds the assessments and notes to the arbiter's JSON status.
fn with_assessments(output: String) -> String {
    let (Ok(mut clusters), Some(config)) = (serde_json::from_str::<serde_json::Value>(&output), node::config()) else {
        return output;
    };
    for cluster in clusters.as_array_mut().into_iter().flatten().filter(|cluster| cluster["cluster"] == config.cluster)
    {
        let (answers, notes) = snapshot::assessments_json();
        cluster["answers"] = answers.into();
        cluster["notes"] = notes.into();
    }
    format!("{clusters}\n")
}

/// Shows the arbiter's status, for a node without a lease client.
fn show_arbiter_status(json: bool, verbose: bool) -> Result<Exit, Failure> {
    let output = format!("{}\n", serde_json::json!(arbiter_status()?));
    let terminal = std::io::stdout().is_terminal();
    print(if !json && (verbose || terminal) { witness::render(&output, terminal) } else { with_assessments(output) });
    Ok(Exit::Done)
}

/// The output of `--json`. The keys of the first release keep their order, because scripts may grep for them.
#[derive(serde::Serialize)]
struct StatusJson<'a> {
    #[serde(flatten)]
    status: &'a NodeStatus,
    answers: Vec<serde_json::Value>,
    notes: Vec<String>,
}

fn show_details(json: bool, verbose: bool) -> Result<Exit, Failure> {
    // A permission error is reported by the request itself.
    let votes = Path::new(hotspare_local::ARBITER).try_exists().unwrap_or(true);
    if !Path::new(hotspare_local::LEASED).exists() && (votes || node::is_witness()) {
        let shown = show_arbiter_status(json, verbose)?;
        return node::missing_leased_message().map_or(Ok(shown), |why| Err(Failure::new(Exit::Unavailable, why)));
    }
    let asked = call(&ControlRequest::Status);
    // A crashed lease client leaves its socket behind. The arbiter can still provide the assessments.
    if json && asked.as_ref().is_err_and(|failure| failure.exit == Exit::Unavailable) {
        let _ = show_arbiter_status(json, verbose);
    }
    let status = match asked? {
        ControlReply::Status(status) => status,
        other => return Err(Failure::new(Exit::Protocol, format!("unexpected reply {other:?}"))),
    };
    if json {
        let (answers, notes) = snapshot::assessments_json();
        let document = StatusJson { status: &status, answers, notes };
        print(format!(
            "{}\n",
            serde_json::to_string_pretty(&document).map_err(Exit::Software.context("cannot encode JSON"))?
        ));
    } else {
        let watchdogs = Watchdog::all(Path::new(watchdog::SYSFS_DIRECTORY));
        print(verbose::render(
            &status,
            &active::pending(&status, active::voter_status().as_ref()),
            &snapshot::blocked_writes(&status),
            &watchdogs,
            std::io::stdout().is_terminal(),
        ));
    }
    Ok(Exit::Done)
}
