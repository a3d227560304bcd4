//! What voters announce about the last change of the voters. No vote depends on it.

use hotspare_config::VoterLines;
use hotspare_core::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The cluster's record of a change of the voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRecord {
    pub lines: VoterLines,
    /// The nodes that join or leave, which a file may not declare.
    pub nodes: Vec<Member>,
    /// The device of each quorum disk.
    pub disks: BTreeMap<String, String>,
    /// The mode that a pair keeps until it has its third voter.
    pub failover: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    pub key: String,
    pub links: Vec<String>,
    pub ssh: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeReport {
    pub record: ChangeRecord,
    /// The voter has finished the record's stage.
    pub is_ready: bool,
}

impl ChangeReport {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::json!(self).to_string().into_bytes()
    }
}

/// The latest report of each voter.
#[derive(Default)]
pub struct ChangeReports(BTreeMap<NodeId, (Timestamp, Vec<u8>)>);

impl ChangeReports {
    pub fn record(&mut self, voter: NodeId, now: Timestamp, report: Vec<u8>) {
        self.0.insert(voter, (now, report));
    }

    /// Returns the recent reports by the voter's name.
    pub fn current<'a>(
        &self,
        now: Timestamp,
        name: impl Fn(NodeId) -> &'a str,
    ) -> BTreeMap<String, ChangeReport> {
        let decode = |(voter, (at, bytes)): (&NodeId, &(Timestamp, Vec<u8>))| {
            let report = serde_json::from_slice(bytes).ok()?;
            (now.longest_since(*at) < super::voter_problems::LIFETIME)
                .then(|| (name(*voter).to_owned(), report))
        };
        self.0.iter().filter_map(decode).collect()
    }
}
