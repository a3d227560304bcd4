//! The files that say what has become of a configuration on this node.

use hotspare_os::{atomic_file, files, paths, prelude::*};
use serde::{Deserialize, Serialize};
use std::time::SystemTime;

/// The reason for refusing a second command that changes the cluster.
pub const LOCK_IS_BUSY: &str =
    "another command is changing the configuration; try again when it has finished";

/// A configuration that a node cannot run, or that has broken one of its groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rejection {
    /// The digest of its settings.
    pub settings: u64,
    pub node: String,
    pub reason: String,
}

impl Rejection {
    /// Returns the last rejection that has kept a configuration from being active here.
    #[must_use]
    pub fn stored() -> Option<Rejection> {
        files::read_json(paths::REJECTION).ok()
    }

    /// Stores it durably, so that a boot does not try the configuration again.
    pub fn store(&self) -> Result {
        let text = serde_json::json!(self).to_string();
        atomic_file::store(paths::REJECTION.as_ref(), Some(&text), 0o644).writing(paths::REJECTION)
    }
}

impl std::fmt::Display for Rejection {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        write!(f, "it does not work on {}: {}", self.node, self.reason)
    }
}

/// How far a configuration has come on a node. The later variants matter more.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Progress {
    InEffect,
    /// The rest follows an event that this names, such as a switchover.
    Deferred(String),
    /// Another node does not have the configuration yet.
    AwaitsNode(String),
    #[default]
    Applying,
    /// The primary has copied this percentage of the data that it imports.
    Copying(u64),
    Failed(String),
    Undone(Rejection),
}

/// What hotspare-converge.service publishes about the active configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Published {
    /// The value of `last_activation` that it refers to.
    pub activation: Option<SystemTime>,
    pub progress: Progress,
    /// The other candidates that still work on a change.
    pub busy_peers: Vec<String>,
}

impl Published {
    #[must_use]
    pub fn read() -> Option<Published> {
        files::read_json(paths::PROGRESS).ok()
    }

    pub fn write(&self) -> Result {
        files::write_json(paths::PROGRESS, self, 0o644)
    }
}
