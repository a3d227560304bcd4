//! What `setup --adopt` finds on a node, and the steps with which it replaces keepalived or DRBD.

use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// How the names of the units begin that run keepalived's notify scripts.
pub const SCRIPT_UNITS: &str = "notify-script-";

/// Returns the path of a script that hides the arguments of an adopted command from other users.
#[must_use]
pub fn private_script(name: &str) -> String {
    format!("{}/{name}", hotspare_os::paths::CONFIG_DIR)
}

/// Returns the file that exists while a node is still primary of `group` since the adoption. keepalived has already
/// run its scripts for that role, so they are skipped.
#[must_use]
pub fn adoption_mark(group: &str) -> String {
    format!("/run/{SCRIPT_UNITS}{group}.adopted")
}

/// The cluster software that a node has before hotspare.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Predecessor {
    /// A keepalived that runs VRRP or starts at boot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vrrp: Option<Keepalived>,
    /// The cluster managers that run or start at boot.
    pub managers: Vec<String>,
    /// The DRBD resources that are up.
    pub resources: Vec<DrbdResource>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Keepalived {
    pub unit: KeepalivedUnit,
    pub instances: Vec<Instance>,
    pub has_virtual_servers: bool,
    /// Other users cannot read a part of its configuration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_private: bool,
    /// The settings that are not carried over.
    pub notes: Vec<String>,
    /// Why it cannot be adopted.
    pub obstacles: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepalivedUnit {
    pub name: String,
    /// The name of its nftables tables.
    pub table: String,
    /// The command that runs only its virtual servers, if it has any.
    pub balancer: Vec<String>,
}

impl Default for KeepalivedUnit {
    fn default() -> Self {
        Self {
            name: "keepalived.service".into(),
            table: "keepalived".into(),
            balancer: Vec::new(),
        }
    }
}

/// A VRRP instance, with the scripts and trackers of its sync group. Times are in seconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Instance {
    pub name: String,
    pub sync_group: Option<String>,
    pub priority: i32,
    pub preempts: bool,
    pub preempt_delay: f64,
    pub interval: f64,
    /// Each address follows its interface.
    pub addresses: Vec<(String, String)>,
    pub routes: Vec<VirtualRoute>,
    pub peers: Vec<String>,
    pub trackers: Vec<Tracker>,
    pub on_master: Vec<Vec<String>>,
    pub on_backup: Vec<Vec<String>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct VirtualRoute {
    pub destination: String,
    pub via: Option<String>,
    pub interface: Option<String>,
    pub source: Option<String>,
    pub metric: Option<u32>,
}

/// A tracked script, interface, process or file, as a command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tracker {
    /// Its kind and name, such as `script haproxy`.
    pub name: String,
    pub command: Vec<String>,
    /// The command, with the content of its scripts.
    pub text: String,
    pub weight: i32,
    pub interval: f64,
    pub timeout: f64,
    pub rise: f64,
    pub fall: f64,
    /// keepalived sees it fail now.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_failing: bool,
}

impl Tracker {
    pub fn new(name: &str, command: Vec<String>) -> Tracker {
        Tracker {
            name: name.into(),
            command,
            text: String::new(),
            weight: 0,
            interval: 1.0,
            timeout: 1.0,
            rise: 1.0,
            fall: 1.0,
            is_failing: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptedAddress {
    pub group: String,
    pub ip: IpAddr,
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
