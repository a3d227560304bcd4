//! The requests with which a command runs its steps on a node, and what the node does if the command disappears.

use crate::NodeRequest;
use crate::adoption::{AdoptedAddress, KeepalivedUnit};
use hotspare_ipc::data_change::STANDBY_DELAY;
use hotspare_os::prelude::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// A request within the session of one command on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "act", rename_all = "kebab-case")]
pub enum SessionAction {
    /// Opens the session and excludes others. It ends when standard input is closed or its keepalives stop.
    Hold,
    /// Stores `recovery`, and then runs `request`.
    Step {
        request: Box<NodeRequest>,
        recovery: Box<Recovery>,
    },
    /// Runs the stored recovery now. Without `force`, one that has to wait for a primary is left to the watcher.
    Resume { force: bool },
    /// Runs the stored recovery when the session has ended. The node starts this itself, in a transient unit.
    Watch,
}

/// A step that does not concern a particular volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "act", rename_all = "kebab-case")]
pub enum HostAction {
    /// Stops the group and waits for it. The node does not become primary again before `StartGroup`.
    StopGroup { group: String },
    /// With `promote`, waits until the group has a lease holder, and ends a backoff for that.
    StartGroup { group: String, promote: bool },
    /// Replaces the configuration `before` with `text` on this node, or leaves it unchanged.
    Configure { before: String, text: String },
    /// Stores or removes the note of an unfinished command.
    Note {
        subject: String,
        text: Option<String>,
    },
    /// Disables keepalived, and ends it without letting it remove its addresses.
    RetireKeepalived {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unit: Option<KeepalivedUnit>,
    },
    /// Installs the units that run keepalived's notify scripts, by name.
    InstallScripts {
        units: BTreeMap<String, String>,
        /// The groups whose addresses this node has.
        held: Vec<String>,
    },
    /// Fails if another machine answers for an adopted address after this many seconds.
    CheckAddresses {
        addresses: Vec<AdoptedAddress>,
        seconds: u64,
    },
    /// Undoes an adoption: adds the addresses, each on its interface, or starts keepalived.
    Reinstate {
        keepalived: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        unit: Option<KeepalivedUnit>,
        addresses: Vec<(String, String)>,
    },
    /// Enables hotspare.target without starting it.
    Enable,
    /// Fails unless these units keep running. Read-only.
    CheckUnits { units: Vec<String> },
    /// Undoes `setup`: leaves the cluster, makes `database` standalone, starts `units`, and restores the file `text`.
    Withdraw {
        database: Option<String>,
        units: Vec<String>,
        text: Option<String>,
    },
}

impl From<HostAction> for NodeRequest {
    fn from(act: HostAction) -> NodeRequest {
        NodeRequest::Host { act }
    }
}

/// What returns a node to service. Every request in it must be safe to repeat, and to run if its step never began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Run in reverse order, unless the change has been committed.
    pub undo: Vec<NodeRequest>,
    pub commit: Option<Commit>,
    pub standby: Option<StandbyWait>,
}

/// A change is committed once the node's configuration file contains `text`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    pub text: String,
    /// Writes and applies `text`.
    pub request: NodeRequest,
    /// Run after the commit, in place of the undo list.
    pub finish: Vec<NodeRequest>,
}

/// Delays a standby's recovery until `group` has a primary again, so that it does not take over in mid-change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyWait {
    pub group: String,
    /// The standby has all data, and stops waiting if no primary appears.
    pub has_data: bool,
}

impl StandbyWait {
    /// `is_new_term` is `None` without a lease holder. The holder of the old term may be about to stop.
    pub fn must_wait(&self, is_new_term: Option<bool>, waited: Duration) -> bool {
        match is_new_term {
            Some(true) => false,
            None if !self.has_data => true,
            _ => waited < STANDBY_DELAY,
        }
    }
}

impl Recovery {
    pub fn is_empty(&self) -> bool {
        self.undo.is_empty()
            && self
                .commit
                .as_ref()
                .is_none_or(|commit| commit.finish.is_empty())
    }

    /// Finishes a committed change, and undoes any other. `is_installed` compares a text with the configuration file.
    /// A failed request does not skip the later ones, because the last of them starts the service.
    pub fn run(
        &self,
        is_installed: impl Fn(&str) -> bool,
        execute: impl Fn(&NodeRequest) -> Result,
    ) -> Result {
        let mut result = Ok(());
        if let Some(commit) = self
            .commit
            .as_ref()
            .filter(|commit| is_installed(&commit.text))
        {
            // The request may have been interrupted after it wrote the file. If it fails, it restores the old one.
            result = execute(&commit.request);
            if is_installed(&commit.text) {
                result?;
                return commit.finish.iter().map(execute).fold(Ok(()), Result::and);
            }
        }
        self.undo
            .iter()
            .rev()
            .map(execute)
            .fold(result, Result::and)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_without_the_data_never_starts_before_a_primary() {
        for (has_data, is_new_term, waits) in [
            (false, None, [true, true]),
            (true, None, [true, false]),
            (false, Some(false), [true, false]),
            (false, Some(true), [false, false]),
        ] {
            let wait = StandbyWait {
                group: "default".into(),
                has_data,
            };
            assert_eq!(
                [Duration::ZERO, STANDBY_DELAY].map(|waited| wait.must_wait(is_new_term, waited)),
                waits
            );
        }
    }
}
