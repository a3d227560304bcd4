//! What `setup --adopt` finds on a node, and the steps with which it replaces keepalived or DRBD.

use serde::{Deserialize, Serialize};

/// The cluster software that a node has before hotspare.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Predecessor {
    /// The configuration of a keepalived that runs or starts at boot, with the files that it includes.
    pub keepalived: Option<String>,
    /// The cluster managers that run or start at boot.
    pub managers: Vec<String>,
    /// The DRBD resources that are up.
    pub resources: Vec<DrbdResource>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrbdResource {
    pub name: String,
    pub device: String,
    pub disk: String,
    pub disk_bytes: u64,
    /// A replica's metadata fits behind the data.
    pub has_room: bool,
    pub is_primary: bool,
    /// Why it cannot be adopted.
    pub obstacle: Option<String>,
    pub mount: Option<DrbdMount>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrbdMount {
    pub target: String,
    pub fstype: String,
    pub options: String,
}

/// Every step is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrbdStep {
    /// Fails if the conversion would be refused, and changes nothing.
    Check(DrbdResource),
    /// Unmounts the primary and takes it down, provided that the peer has all data.
    Release(DrbdResource),
    /// Replaces DRBD's metadata with that of a replica, and keeps the data.
    Convert { first: bool },
    /// Replaces all metadata with DRBD's. A full resync follows.
    Recreate(DrbdResource),
    /// Brings the resource up as it was found.
    Resume(DrbdResource),
}
