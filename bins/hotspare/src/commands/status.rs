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
    // Scripts have read JSON on a machine that only votes since the first release, with and without --json.
    // One that votes in other clusters alone has no file of its own.
    let ours = node::config().is_some();
    if ours && !json && !verbose && (std::io::stdout().is_terminal() || !node::is_witness()) {
        return snapshot::show();
    }
    let shown = show_details(json, verbose)?;
    // Whoever asks for JSON judges by that.
    Ok(if ours && verbose && !json { snapshot::exit(snapshot::look()?.0) } else { shown })
}

/// What an arbiter says, with what `hotspare status` says to people.
fn with_answers(said: String) -> String {
    let (Ok(mut clusters), Some(config)) = (serde_json::from_str::<serde_json::Value>(&said), node::config()) else {
        return said;
    };
    for cluster in clusters.as_array_mut().into_iter().flatten().filter(|cluster| cluster["cluster"] == config.cluster)
    {
        let (answers, notes) = snapshot::told();
        cluster["answers"] = answers.into();
        cluster["notes"] = notes.into();
    }
    format!("{clusters}\n")
}

/// A machine that only votes has no lease client; its arbiter says what it knows.
fn show_votes(json: bool, verbose: bool) -> Result<Exit, Failure> {
    let said = arbiter_status()?;
    let terminal = std::io::stdout().is_terminal();
    print(if !json && (verbose || terminal) { witness::render(&said, terminal) } else { with_answers(said) });
    Ok(Exit::Done)
}

/// The keys of the first release come first, in their order: scripts may look for them with grep.
#[derive(serde::Serialize)]
struct Told<'a> {
    #[serde(flatten)]
    status: &'a NodeStatus,
    answers: Vec<serde_json::Value>,
    notes: Vec<String>,
}

fn show_details(json: bool, verbose: bool) -> Result<Exit, Failure> {
    // Whoever may not look is told so when he asks.
    let votes = Path::new(hotspare_local::ARBITER).try_exists().unwrap_or(true);
    if !Path::new(hotspare_local::LEASED).exists() && (votes || node::is_witness()) {
        let shown = show_votes(json, verbose)?;
        return node::missing_leased_message().map_or(Ok(shown), |why| Err(Failure::new(Exit::Unavailable, why)));
    }
    let asked = call(&ControlRequest::Status);
    // A lease client that died leaves its socket; the arbiter knows all that `hotspare status` tells people then.
    if json && asked.as_ref().is_err_and(|failure| failure.exit == Exit::Unavailable) {
        let _ = show_votes(json, verbose);
    }
    let status = match asked? {
        ControlReply::Status(status) => status,
        other => return Err(Failure::new(Exit::Protocol, format!("unexpected answer {other:?}"))),
    };
    if json {
        let (answers, notes) = snapshot::told();
        let told = Told { status: &status, answers, notes };
        print(format!("{}\n", serde_json::to_string_pretty(&told).map_err(Exit::Software.why("cannot encode"))?));
    } else {
        let dogs = Watchdog::all(Path::new(watchdog::FOLDER));
        print(verbose::render(
            &status,
            &active::pending(&status),
            &snapshot::waits(&status),
            &dogs,
            std::io::stdout().is_terminal(),
        ));
    }
    Ok(Exit::Done)
}
