//! The status of hotspare-arbiter.

use crate::reachability::Reachability;
use crate::{Client, ControlError, ResyncSummary};
use hotspare_core::eligibility::{CandidateCondition, Reason};
use hotspare_core::joining::JoinStage;
use hotspare_core::membership::Phase;
use hotspare_core::takeover::Evidence;
use hotspare_os::paths::ARBITER;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

/// A voter's view of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterStatus {
    pub cluster: String,
    pub node: String,
    pub groups: Vec<VoterGroup>,
    /// The digest of the active configuration.
    pub config: Option<String>,
    /// The nodes that run with another configuration.
    #[serde(default)]
    pub config_differs: Vec<String>,
    /// The nodes whose key a second machine is using.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub duplicates: Vec<DuplicateNode>,
    /// The version of this node and of each node that it hears from.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub versions: BTreeMap<String, String>,
    /// The problems of the voters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub voter_problems: BTreeMap<String, Vec<Reason>>,
    /// What the voters announce about the last change of the voters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub voter_changes: BTreeMap<String, super::voter_changes::ChangeReport>,
    /// The status of each quorum disk's voter that runs on this node, with the disk's name as `node`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quorum_disks: Vec<ClusterStatus>,
    /// The cluster in the header of a quorum disk, if its voter refuses it because that header differs from the
    /// configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_cluster: Option<String>,
    /// During a shutdown, the groups that still need this vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needed_by: Option<Vec<String>>,
}

/// Two machines that run with the key of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DuplicateNode {
    pub node: String,
    pub admitted: IpAddr,
    pub refused: IpAddr,
}

impl std::fmt::Display for DuplicateNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let DuplicateNode {
            node,
            admitted,
            refused,
        } = self;
        write!(
            f,
            "a second machine at {refused} has the key of {node} at {admitted} and is refused; shut it down"
        )
    }
}

impl ClusterStatus {
    /// Returns whether the voter abstains because the configured voters differ from those in a register.
    pub fn has_other_voters(&self) -> bool {
        let refused = VotingState::Refused {
            refused: crate::OTHER_VOTERS.into(),
        };
        self.groups.iter().any(|group| group.state == refused)
    }

    /// Returns the status of this node's voter of the quorum disk `name`, if it is running.
    #[must_use]
    pub fn quorum_disk(&self, name: &str) -> Option<&ClusterStatus> {
        self.quorum_disks.iter().find(|disk| disk.node == name)
    }

    /// Returns why this node cannot use the vote of the quorum disk `name`, as far as that is known.
    #[must_use]
    pub fn quorum_disk_problem(&self, name: &str) -> Option<String> {
        let Some(disk) = self.quorum_disk(name) else {
            return Some(format!(
                "hotspare-quorum-disk@{name}.service is not running or is waiting for the device"
            ));
        };
        disk.groups.iter().find_map(|group| match &group.state {
            VotingState::Refused { refused } => Some(refused.clone()),
            VotingState::Joining { .. } => Some(format!(
                "it is joining {}, which needs both nodes and can take 66 s",
                group.name
            )),
            VotingState::Voting(_) => None,
        })
    }

    #[must_use]
    pub fn group(&self, name: &str) -> Option<&VoterGroup> {
        self.groups.iter().find(|group| group.name == name)
    }
}

/// A voter's view of one group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VoterGroup {
    pub name: String,
    #[serde(flatten)]
    pub state: VotingState,
    #[serde(default)]
    pub reports: Vec<ReportedCandidate>,
    /// The time since a candidate last reported that the group was fully running.
    pub served_ms: Option<u64>,
    /// Known only on a voter that is not a candidate.
    pub reachability: Option<Reachability>,
}

impl VoterGroup {
    /// Returns the voter's record, if it is voting.
    #[must_use]
    pub fn record(&self) -> Option<&VoterRecord> {
        if let VotingState::Voting(record) = &self.state {
            Some(record)
        } else {
            None
        }
    }
}

/// Whether a voter takes part in the votes on a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum VotingState {
    /// The configured voters differ from those in the register.
    Refused {
        refused: String,
    },
    /// The voter is recovering its state from its peers.
    Joining {
        joining: JoinStage,
        waits_for: Vec<String>,
    },
    Voting(VoterRecord),
}

/// What a voter has recorded and granted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterRecord {
    pub epoch: u64,
    /// The holder of that epoch, whose lease may have expired.
    pub recorded: Option<String>,
    /// The nodes whose replicas are in sync.
    #[serde(default)]
    pub copies: Vec<String>,
    /// The generation of the data, in hexadecimal.
    pub generation: Option<String>,
    /// The holder of a live lease.
    pub holder: Option<String>,
    pub left_ms: Option<u64>,
    pub quarantine: bool,
    pub voter_change: Option<Phase>,
}

/// The latest report of a candidate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReportedCandidate {
    pub node: String,
    /// The age of the report.
    pub heard_ms: u64,
    pub condition: CandidateCondition,
    pub paused: bool,
    /// The voters that the candidate reaches.
    pub voters: Vec<String>,
    pub state: String,
    /// `None` until the candidate's full report arrives, like `evidence`.
    pub reasons: Option<Vec<Reason>>,
    pub evidence: Option<Evidence<String>>,
    pub failed: Option<UnitFailure>,
    pub moved: Option<Takeover>,
    pub catching_up: Option<ResyncSummary>,
    /// The node runs no `hotspare notify`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_notifier: bool,
}

/// A service failure `ms` milliseconds ago, after which the node backs off for another `retry_ms`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnitFailure {
    pub what: String,
    pub ms: u64,
    pub retry_ms: u64,
}

/// A takeover `ms` milliseconds ago, with an outage of up to `out_ms`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Takeover {
    pub from: String,
    pub ms: u64,
    pub out_ms: u64,
}

/// Returns the arbiter's status for `cluster`, or `None` if it does not vote in that cluster.
///
/// # Errors
/// Fails if the arbiter does not reply in time, or if the reply is invalid.
pub fn query(cluster: &str, timeout: Duration) -> Result<Option<ClusterStatus>, ControlError> {
    Ok(query_all(timeout)?
        .into_iter()
        .find(|status| status.cluster == cluster))
}

/// Like [`query`], for every cluster.
pub fn query_all(timeout: Duration) -> Result<Vec<ClusterStatus>, ControlError> {
    let mut client = Client::connect(Path::new(ARBITER), "hotspare-arbiter")?;
    client.wait(timeout, || {})?;
    Ok(serde_json::from_str(&client.line()?)?)
}
