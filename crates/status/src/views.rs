//! `hotspare status`: show the state of the cluster.

mod brief;
pub(crate) mod check;
pub(crate) mod json;
pub(crate) mod screen;
mod verbose;
mod watch;
mod witness;

pub use check::check;
pub use watch::watch;

use crate::assessment::{assess, missing_lease_client, without_configuration};
use crate::snapshot::{Snapshot, query_lease_client};
use crate::verdict::Protection;
use crate::volumes::{self, VolumeSummary};
use hotspare_daemon::print;
use hotspare_daemon::say;
use hotspare_daemon::watchdog::{self, Watchdog};
use hotspare_ipc::NodeStatus;
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_local_node::control::arbiter_status;
use hotspare_local_node::node;
use hotspare_os::{paths, prelude::*};
use serde_json::{Value, json};
use std::io::IsTerminal;
use std::path::Path;

pub fn show_status(json: bool, verbose: bool) -> Result<Exit> {
    if node::config().is_none() {
        let as_text = !json && (verbose || std::io::stdout().is_terminal());
        return show_without_configuration(json, as_text);
    }
    show(&Snapshot::collect_with_details()?, json, verbose)
}

pub(crate) fn show(snapshot: &Snapshot, json: bool, verbose: bool) -> Result<Exit> {
    let terminal = std::io::stdout().is_terminal();
    let as_text = !json && (verbose || terminal);
    let verdict = assess(snapshot);
    // On a witness, piped output is JSON even without --json.
    if !json && !verbose && (terminal || !node::is_witness()) {
        print(screen::render(snapshot, &verdict, terminal));
        return Ok(verdict.grade().exit());
    }

    let clusters = snapshot.arbiter.as_deref().unwrap_or_default();
    let answers = json::answers(snapshot, &verdict);
    let notes = verdict.notes();
    let grade = verdict.grade();
    let volumes = volumes::summarize(snapshot);
    if as_text {
        print(screen::render_faults(&verdict, terminal));
    }

    match &snapshot.leased {
        Ok(status) if json => print_json(&StatusJson {
            status,
            answers: &answers,
            notes: &notes,
            grade,
            volumes: &volumes,
        })?,
        Ok(status) => print_verbose(
            status,
            &snapshot.details.pending,
            &snapshot.blocked_writes(),
        ),
        Err(_) if as_text => {
            print(witness::render(clusters, terminal));
            for line in &snapshot.details.pending {
                say!("pending: {line}");
            }
        }
        Err(_) => {
            let document = |status: &ClusterStatus| match status.cluster == snapshot.config.cluster
            {
                true => json!(StatusJson {
                    status,
                    answers: &answers,
                    notes: &notes,
                    grade,
                    volumes: &volumes,
                }),
                false => json!(status),
            };
            print(format!(
                "{}\n",
                clusters.iter().map(document).collect::<Value>()
            ));
        }
    }

    if as_text {
        for warning in verdict.warnings() {
            say!("{warning}");
        }
    }
    if let Some(message) = missing_lease_client(snapshot) {
        return Err(Failure::new(Exit::Unavailable, message));
    }
    // With --json, the grade is in the output and not in the exit status.
    Ok(if json { Exit::Done } else { grade.exit() })
}

/// Shows the daemons' replies. The state is unknown, unless this machine votes only in other clusters.
fn show_without_configuration(json: bool, as_text: bool) -> Result<Exit> {
    let terminal = std::io::stdout().is_terminal();
    let error = hotspare_local_node::active::load_file().err();
    let verdict = without_configuration(error.as_deref().unwrap_or("it has just changed"));

    // A permission error is reported by the request itself.
    let votes = Path::new(paths::ARBITER).try_exists().unwrap_or(true);
    if votes && !Path::new(paths::LEASED).exists() {
        let clusters = arbiter_status()?;
        let has_file = Path::new(hotspare_config::PATH)
            .try_exists()
            .unwrap_or(true);
        if as_text && has_file {
            print(screen::render_faults(&verdict, terminal));
        }
        print(match as_text {
            true => witness::render(&clusters, terminal),
            false => format!("{}\n", json!(clusters)),
        });
        if json || !has_file {
            return Ok(Exit::Done);
        }
    } else {
        let status = query_lease_client()?;
        if json {
            print_json(&StatusJson {
                status: &status,
                answers: &[],
                notes: &verdict.notes(),
                grade: verdict.grade(),
                volumes: &[],
            })?;
            return Ok(Exit::Done);
        }
        print(screen::render_faults(&verdict, terminal));
        print_verbose(&status, error.as_slice(), &[]);
    }
    Ok(verdict.grade().exit())
}

/// The output of `--json`. The first keys keep their order, because scripts may grep for them.
#[derive(serde::Serialize)]
struct StatusJson<'a, Reply> {
    #[serde(flatten)]
    status: &'a Reply,
    answers: &'a [Value],
    notes: &'a [String],
    /// The worst grade of all findings.
    grade: Protection,
    volumes: &'a [VolumeSummary<'a>],
}

fn print_json(document: &StatusJson<NodeStatus>) -> Result {
    print(
        serde_json::to_string_pretty(document).context(Exit::Software, "cannot encode JSON")?
            + "\n",
    );
    Ok(())
}

fn print_verbose(status: &NodeStatus, pending: &[String], waits: &[(String, String)]) {
    let watchdogs = Watchdog::all(Path::new(watchdog::SYSFS_DIRECTORY));
    print(verbose::render(
        status,
        pending,
        waits,
        &watchdogs,
        std::io::stdout().is_terminal(),
    ));
}
