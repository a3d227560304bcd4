//! The files through which the gate reports to the lease client, and their formats.

use hotspare_config::Group;
use hotspare_core::Incarnation;
use hotspare_core::lease::GateOutcome;
use hotspare_ipc::{GateExit, IncarnationJson, StopProof};
use hotspare_os::{files, paths};
use std::path::{Path, PathBuf};

/// Converts an incarnation to its JSON form.
pub fn encode_incarnation(incarnation: Incarnation) -> IncarnationJson {
    IncarnationJson {
        boot: incarnation.boot.to_string(),
        nonce: incarnation.nonce.to_string(),
    }
}

pub fn decode_incarnation(incarnation_id: &IncarnationJson) -> Option<Incarnation> {
    Some(Incarnation {
        boot: incarnation_id.boot.parse().ok()?,
        nonce: incarnation_id.nonce.parse().ok()?,
    })
}

/// Returns whether the gate has marked the group's units as older than the active configuration.
pub fn is_stale(group: &str) -> bool {
    Path::new(paths::STALE).join(group).exists()
}

pub fn ended(how: GateExit) -> GateOutcome {
    match how {
        GateExit::Stopped => GateOutcome::Stopped,
        GateExit::Died => GateOutcome::Died,
        GateExit::Expired => GateOutcome::Expired,
    }
}

pub fn file(group: &str, what: &str) -> PathBuf {
    Path::new(paths::GATES).join(format!("{group}.{what}"))
}

/// The gate writes its own proof. That of a lock is saved by this daemon, beside the lease page.
fn proof_file(group: &Group) -> PathBuf {
    if group.is_lock() {
        hotspare_ipc::page::path(&group.name).with_extension("proof")
    } else {
        file(&group.name, "proof")
    }
}

/// Returns the file that names the term that was last granted to a job and has no stop proof.
fn job_file(group: &Group) -> PathBuf {
    hotspare_ipc::page::path(&group.name).with_extension("job")
}

/// Records that a job holds `term`, which a daemon with another configuration could not tell.
pub fn save_job(group: &Group, term: Incarnation) {
    let path = job_file(group);
    if let Err(error) = std::fs::write(
        &path,
        serde_json::json!(encode_incarnation(term)).to_string(),
    ) {
        tracing::error!(
            "cannot write {}: {error}; do not add units to this lock while it is held",
            path.display()
        );
    }
}

/// Returns the term under which a job may still run.
pub fn read_job(group: &Group) -> Option<Incarnation> {
    decode_incarnation(&files::read_json(job_file(group)).ok()?)
}

/// Records that the job has stopped.
pub fn forget_job(group: &Group) {
    let _ = std::fs::remove_file(job_file(group));
}

/// Saves the stop proof of a lock. Without the file, a restarted daemon waits for the lease to expire.
pub fn save_lock_proof(group: &Group, proof: &StopProof) {
    let _ = std::fs::write(proof_file(group), serde_json::json!(proof).to_string());
}

pub fn read_proof(group: &Group) -> Option<(Incarnation, GateOutcome)> {
    let proof: StopProof = files::read_json(proof_file(group)).ok()?;
    Some((decode_incarnation(&proof.incarnation_id)?, ended(proof.how)))
}

/// The files that every report of a group depends on.
#[derive(Default)]
pub struct Markers {
    pub is_open: bool,
    pub is_suspendable: bool,
    /// The first problem that hotspare-reconcile.service has reported.
    pub ungated: Option<String>,
    /// Such a problem that makes the node ineligible.
    pub escape: Option<String>,
    /// Describes maintenance mode, if the group is in it on this node.
    pub maintenance: Option<String>,
}

impl Markers {
    pub fn read(group: &str) -> Self {
        let ungated = files::read_or_empty(file(group, "ungated"));
        Self {
            is_open: file(group, "open").exists(),
            is_suspendable: hotspare_ipc::gate_files::is_suspendable(group),
            escape: std::fs::read_to_string(file(group, "escapes")).ok(),
            ungated: ungated.lines().next().map(str::to_owned),
            maintenance: file(group, "maintenance").exists().then(|| {
                format!("in storage maintenance mode (hotspare volume repair --done {group})")
            }),
        }
    }
}
