//! The status of hotspare-leased.

use crate::{reachability, replica};
use hotspare_core::eligibility::Reason;
use hotspare_core::takeover::Evidence;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The lease client's status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub cluster: String,
    pub node: String,
    pub config: String,
    pub paused: bool,
    pub groups: Vec<GroupStatus>,
    /// The nodes that this node can fence.
    #[serde(default)]
    pub fences: Vec<FenceStatus>,
    /// The version of this node and of each node that it hears from.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub versions: BTreeMap<String, String>,
    /// The problems of the voters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub voter_problems: BTreeMap<String, Vec<Reason>>,
    /// What the voters announce about the last change of the voters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub voter_changes: BTreeMap<String, super::voter_changes::ChangeReport>,
}

/// The state of a node's fence devices. During an upgrade, the lease client can still use the keys of 0.7.0.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FenceStatus {
    pub node: String,
    /// A fence action is requested or in progress.
    #[serde(alias = "shooting")]
    pub in_progress: bool,
    /// Seconds since the last test; `None` if there was none since boot.
    #[serde(rename = "tested_seconds_ago", alias = "tried_s")]
    pub tried_s: Option<u64>,
    /// The errors found by that test.
    #[serde(rename = "errors", alias = "wrong")]
    pub wrong: Vec<String>,
}

/// The result of testing a node's fence devices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceTest {
    /// The time of the test, in seconds since boot.
    pub at_s: u64,
    pub wrong: Vec<String>,
}

/// A group as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GroupStatus {
    pub name: String,
    pub role: Role,
    /// The same as `summary`.
    pub state: String,
    /// What the node is doing and what is wrong, for people.
    #[serde(default)]
    pub summary: String,
    /// Set during a handover: the units that the primary is waiting for, if known.
    #[serde(default)]
    pub stopping: Option<String>,
    pub holder: Option<String>,
    pub epoch: u64,
    pub lease_ms: u64,
    /// The remaining time of the holder's lease.
    pub left_ms: Option<u64>,
    pub quorum: bool,
    pub voters: Vec<VoterSummary>,
    pub candidates: Vec<CandidateSummary>,
    pub addresses: Vec<String>,
    pub units: Vec<String>,
    /// Units that are not running although this node is primary.
    #[serde(default)]
    pub stopped: Vec<String>,
    /// The nodes with in-sync replicas; empty if unknown or if the group has no volumes.
    #[serde(default)]
    pub copies: Vec<String>,
    /// The other nodes' `replica` units, as the adapter on this node sees them. Empty on a standby.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<replica::PeerProgress>,
    /// What would happen if this node died now.
    pub if_this_node_died: String,
    /// The least time that remained before this node would have been stopped as primary, over the last 24 hours.
    pub lease_margin_ms: Option<u64>,
    /// The last decision made on this node.
    pub why: String,
    /// What the other nodes observe of the addresses; `None` without a running primary.
    #[serde(default)]
    pub reachability: Option<reachability::Reachability>,
    /// Automatic failover of this group is paused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// An operator has stopped the group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopped: bool,
    /// Present while the pause asks for a pin, or this node has a promise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin: Option<PinSummary>,
    /// The node without whose vote this standby cannot take over: its peer in a manual pair, or a pinned primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depends_on: Option<String>,
}

/// A group's pin, as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PinSummary {
    /// The node whose vote this node has promised to include.
    pub node: Option<String>,
    /// That node keeps running without quorum.
    pub effective: bool,
    /// The candidates whose promise this node has not seen.
    pub waiting_for: Vec<String>,
}

/// A voter, as shown in the lease client's status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VoterSummary {
    pub name: String,
    pub answering: bool,
    pub silent_ms: Option<u64>,
    /// The voter rejects this node because their voter lists differ.
    #[serde(default)]
    pub refuses: bool,
}

/// A candidate, as shown in the lease client's status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CandidateSummary {
    pub name: String,
    pub ready: bool,
    pub holder: bool,
    /// The node's problems; `None` if it is unreachable.
    #[serde(default)]
    pub reasons: Option<Vec<Reason>>,
    pub silent_ms: Option<u64>,
    /// `None` if the node is unreachable.
    pub evidence: Option<Evidence<String>>,
    /// Whether the primary role is up on another node; `None` without its report.
    pub serving: Option<bool>,
    /// The node runs no `hotspare notify`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_notifier: bool,
}

/// This node's role in a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Primary,
    Standby,
    Starting,
    Stopping,
    /// The group is a lock that this node holds.
    Holder,
    /// The group is a lock that this node does not hold.
    Lock,
    #[default]
    #[serde(other)]
    Off,
}

impl Role {
    /// Returns the name used in JSON and on D-Bus.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Primary => "primary",
            Role::Standby => "standby",
            Role::Starting => "starting",
            Role::Stopping => "stopping",
            Role::Holder => "holder",
            Role::Lock => "lock",
            Role::Off => "off",
        }
    }
}
