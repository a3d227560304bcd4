//! The requests that `hotspare node` accepts, and its replies.

use super::facts::Facts;
use super::ports::Probe;
use super::recipient::Recipient;
use super::revisions::ConfigState;
use super::session::{HostAction, SessionAction};
use super::volume::{DiskIdentity, VolumeAction};
use hotspare_ipc::health::Finding;
use hotspare_os::prelude::*;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A request as it is sent.
#[derive(Serialize, Deserialize)]
pub struct Envelope {
    #[serde(flatten)]
    pub request: NodeRequest,
    pub recipient: Option<Recipient>,
}

/// An operation that a cluster-wide command runs on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub enum NodeRequest {
    /// Gathers facts about the host. Read-only.
    #[serde(rename = "look")]
    Facts {
        units: Vec<String>,
        addresses: Vec<String>,
        port: u16,
    },
    /// Lists the problems that this configuration would have on the node. Read-only.
    Check {
        text: String,
    },
    /// Fails if applying this configuration would disrupt a group. Read-only.
    #[serde(rename = "foresee")]
    Predict {
        text: String,
    },
    /// Returns the public key, after generating a key pair if there is none.
    Key,
    /// Returns a [`super::adoption::Predecessor`]. Read-only.
    Predecessor,
    /// Returns a map from the kernel names of disks to names that persist across reboots. Read-only.
    DiskNames,
    /// Returns the [`super::footprint::Application`] with these units, whose files may be copied. Read-only.
    Application {
        units: Vec<String>,
        copies: bool,
    },
    /// Returns the active configuration, or an empty string.
    Read,
    /// Lists the groups for which the node is primary, one per line.
    #[serde(rename = "leads")]
    PrimaryGroups,
    /// Writes the configuration file and, with `open`, opens its ports in the firewall.
    Install {
        text: String,
        open: bool,
    },
    Apply,
    /// Returns how far the configuration with these settings has come, or null. Read-only.
    Progress {
        settings: u64,
    },
    /// Excludes other configuration changes until standard input is closed or its keepalives end.
    Lock,
    /// Returns the active configuration and the list of revisions.
    ConfigState,
    /// Returns the text of a revision. Read-only.
    Revision {
        number: u64,
    },
    /// Records that `text` has been applied as this revision.
    Record {
        number: u64,
        text: String,
    },
    /// Generates a spare key pair and returns its public key. It becomes active with a configuration that names it.
    SpareKey,
    /// Collects the port probes marked with `token` until standard input is closed.
    Listen {
        token: u64,
        tcp_ports: Vec<u16>,
    },
    /// Sends port probes to other nodes, and returns the TCP probes that connected.
    SendProbes {
        token: u64,
        probes: Vec<Probe>,
    },
    /// Opens the ports of this configuration in the firewall.
    OpenPorts {
        text: String,
    },
    /// Runs `hotspare switchover`.
    Switchover {
        group: String,
        to: Option<String>,
    },
    /// Runs `hotspare` with the arguments of a command for daily operation, and returns its [`CommandOutput`].
    Operate {
        arguments: Vec<String>,
    },
    /// Enables and starts hotspare.target.
    Start,
    Status,
    /// Returns the arbiter's status for this cluster as JSON, or null. Only releases that can change voters know it.
    VoterStatus,
    /// Returns the journal records of hotspare and of these units. Read-only.
    Journal {
        units: Vec<String>,
    },
    /// Returns the times at which the node became primary for this group. Read-only.
    Moves {
        group: String,
    },
    Drill {
        act: DrillAction,
    },
    /// Runs one step of a volume command for the volume `name` of the configuration `text`.
    Volume {
        text: String,
        name: String,
        action: VolumeAction,
        /// The disk that the plan found at the backing's path. Steps refuse to write to any other.
        disk: Option<DiskIdentity>,
    },
    Footprint {
        group: String,
        act: super::footprint::FootprintAction,
        /// A planned configuration, to use instead of the installed one.
        draft: Option<String>,
    },
    /// Returns how often systemd has restarted these units. Read-only.
    Restarts {
        units: Vec<String>,
    },
    Host {
        act: HostAction,
    },
    Session {
        id: u64,
        act: SessionAction,
    },
    /// Returns the output of `hotspare-database inspect` for this unit. Read-only.
    Database {
        unit: String,
    },
    /// Returns the output of `hotspare-fence status` for the node `name` of the configuration `text`. Read-only.
    FenceStatus {
        text: String,
        name: String,
    },
    /// Inspects, formats or tests `device` as a quorum disk for the configuration `text`.
    QuorumDisk {
        text: String,
        device: String,
        act: super::quorum_disk::DiskAction,
    },
    /// Removes the node from its cluster. The services of the groups in `keep` continue as ordinary services, and all
    /// others are disabled.
    Leave {
        keep: Vec<String>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keeps_addresses: bool,
    },
}

impl NodeRequest {
    /// Checks whether the node prints lines while it works, up to [`super::volume::PROGRESS_END`].
    pub fn reports_progress(&self) -> bool {
        use SessionAction::{Resume, Step};
        matches!(
            self,
            Self::Volume { .. }
                | Self::Session {
                    act: Step { .. } | Resume { .. },
                    ..
                }
        )
    }

    /// Returns how long the caller waits for a node that is alive. Holding a request open is not waiting.
    pub fn timeout(&self) -> Duration {
        match self {
            // These copy or flush data, or wait for services.
            Self::Volume { .. }
            | Self::Switchover { .. }
            | Self::Operate { .. }
            | Self::Drill { .. }
            | Self::Leave { .. } => Duration::MAX,
            Self::Session {
                act: SessionAction::Step { request, .. },
                ..
            } => request.timeout(),
            Self::Host { .. } | Self::Session { .. } => Duration::MAX,
            Self::Lock
            | Self::Read
            | Self::Progress { .. }
            | Self::ConfigState
            | Self::Status
            | Self::VoterStatus => Duration::from_secs(60),
            _ => Duration::from_secs(600),
        }
    }
}

/// The variable that tells a command that it runs for another node.
pub const RELAYED: &str = "HOTSPARE_RELAYED";

#[derive(Serialize, Deserialize)]
pub struct CommandOutput {
    pub status: i32,
    pub stdout: String,
    pub stderr: String,
}

/// The result of a [`NodeRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum NodeReply {
    Facts(Box<Facts>),
    Text {
        text: String,
    },
    Moves {
        moves: Vec<hotspare_ipc::moves::FailoverRecord>,
    },
    #[serde(rename = "wrong")]
    Problems {
        /// The texts of the findings. During a rolling upgrade, a node may read or send only these.
        lines: Vec<String>,
        #[serde(default)]
        findings: Vec<Finding>,
    },
    ConfigState(ConfigState),
    /// The ids of the port probes that arrived, and the node's firewall.
    Probes {
        arrived: Vec<u32>,
        firewall: Option<String>,
    },
    Refused {
        reason: String,
    },
    Done,
}

impl NodeReply {
    pub fn problems(findings: Vec<Finding>) -> NodeReply {
        let lines = findings.iter().map(|it| it.text.clone()).collect();
        NodeReply::Problems { lines, findings }
    }

    /// Builds a text reply that contains `value` as JSON.
    pub fn json(value: &impl Serialize) -> Self {
        serde_json::to_string(value)
            .expect("serialization cannot fail")
            .into()
    }
}

impl From<String> for NodeReply {
    fn from(text: String) -> Self {
        Self::Text { text }
    }
}

impl From<Failure> for NodeReply {
    fn from(failure: Failure) -> Self {
        Self::Refused {
            reason: failure.into(),
        }
    }
}

/// One step of a drill on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "act", rename_all = "kebab-case")]
pub enum DrillAction {
    /// Gathers the facts about the primary that a drill needs. Read-only.
    #[serde(rename = "look")]
    Inspect { group: String },
    /// Checks once that the service is reachable from the node.
    #[serde(rename = "try")]
    Probe { client: String },
    /// Prints "asks", then polls the service until standard input is closed.
    Sample { client: String },
    /// Runs `hotspare switchover`.
    #[serde(rename = "move")]
    Switchover { group: String },
    /// Resets the machine.
    Power,
    /// Blocks all traffic on the cluster's links for this long.
    Link { seconds: u64 },
    /// Kills hotspare-leased.
    Daemon,
    /// Stalls the disks of the group's volumes for this long.
    Disk { group: String, seconds: u64 },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_a_recipient_is_refused() {
        let recipient =
            |text| Recipient::require(serde_json::from_str::<Envelope>(text).unwrap().recipient);
        assert!(recipient(r#"{"op":"apply","recipient":{}}"#).is_ok());
        let refusal = recipient(r#"{"op":"apply"}"#).unwrap_err().to_string();
        assert!(refusal.contains("runs a release before"), "{refusal}");
    }
}
