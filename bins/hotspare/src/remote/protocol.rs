//! The requests that `hotspare node` accepts, and its replies.

use super::facts::Facts;
use super::volume::VolumeAction;
use serde::{Deserialize, Serialize};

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
    /// Enables and starts hotspare.target.
    Start,
    Status,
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
    },
    /// Returns the output of `hotspare-database inspect` for this unit. Read-only.
    Database {
        unit: String,
    },
    /// Removes the node from its cluster. The services of the groups in `keep` continue as ordinary services, and all
    /// others are disabled.
    Leave {
        keep: Vec<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum NodeReply {
    Facts(Box<Facts>),
    Text {
        text: String,
    },
    Moves {
        moves: Vec<hotspare_local::moves::FailoverRecord>,
    },
    #[serde(rename = "wrong")]
    Problems {
        lines: Vec<String>,
    },
    Refused {
        reason: String,
    },
    Done,
}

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
