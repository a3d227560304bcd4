//! The requests that `hotspare node` accepts, and its replies.

use super::facts::Facts;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub enum NodeRequest {
    /// Changes nothing.
    #[serde(rename = "look")]
    Facts {
        units: Vec<String>,
        addresses: Vec<String>,
        port: u16,
    },
    /// What would be wrong with this configuration there; changes nothing.
    Check {
        text: String,
    },
    /// Would it move a role there? Changes nothing.
    #[serde(rename = "foresee")]
    Predict {
        text: String,
    },
    /// The public key; the private one is made if there is none.
    Key,
    /// The configuration that is in force there; nothing, if there is none.
    Read,
    /// The groups that the machine leads, one on a line.
    #[serde(rename = "leads")]
    PrimaryGroups,
    /// Puts the configuration in its place, and opens the ports in a firewall that would block them.
    Install {
        text: String,
        open: bool,
    },
    Apply,
    /// Starts what this machine is for.
    Start,
    Status,
    /// What the journal knows of the cluster, and of these units. Changes nothing.
    Journal {
        units: Vec<String>,
    },
    /// When this group came up there. Changes nothing.
    Moves {
        group: String,
    },
    Drill {
        act: DrillAction,
    },
    /// Takes the machine out of its cluster. The services of the groups that it is to `keep` go on there as plain ones; no others start there at boot.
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
        moves: Vec<hotspare_local::moves::Move>,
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
    /// Of the node that leads, what a drill has to know. Changes nothing.
    #[serde(rename = "look")]
    Inspect { group: String },
    /// Does the service answer there?
    #[serde(rename = "try")]
    Probe { client: String },
    /// Says "asks", and goes on asking until nobody listens any more.
    Sample { client: String },
    /// As `hotspare switchover` there.
    #[serde(rename = "move")]
    Switchover { group: String },
    /// The machine is reset.
    Power,
    /// The machine hears and says nothing on the cluster's networks for so long.
    Link { seconds: u64 },
    /// The lease client is killed.
    Daemon,
    /// The disks of the volumes of the group answer nothing for so long.
    Disk { group: String, seconds: u64 },
}
