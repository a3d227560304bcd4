//! Collects the evidence that this node could take over a group (`hotspare_core::takeover`).

use hotspare_config::{Config, Node};
use hotspare_core::NodeId;
use hotspare_core::lease::Status;
use hotspare_core::takeover::{Evidence, FenceEvidence, VoteEvidence};
use hotspare_local::{FENCE_TESTS, FenceTest};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

const FENCE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The latest disk test of each voter, and the latest fence test.
#[derive(Default)]
pub struct EvidenceCollector {
    disks: BTreeMap<NodeId, VoteEvidence>,
    fence: Option<FenceEvidence>,
    next_fence_poll: u64,
}

impl EvidenceCollector {
    /// Records the disk test that came with a voter's reply.
    pub fn record_reply(&mut self, voter: NodeId, disk: Option<VoteEvidence>) {
        // The previous result applies until a restarted arbiter has finished its first test or reports a stall.
        if disk != Some(VoteEvidence::Untested) {
            self.disks.insert(voter, disk.unwrap_or(VoteEvidence::OlderRelease));
        }
    }

    /// Returns the evidence for a report to other nodes, in which the fence test may be a second old.
    pub fn poll(&mut self, config: &Config, me: &Node, status: &Status) -> Evidence {
        if status.at.boot >= self.next_fence_poll {
            self.next_fence_poll = status.at.plus(FENCE_POLL_INTERVAL).boot;
            self.fence = fence_evidence(config, me);
        }
        Evidence { votes: self.votes(status), fence: self.fence }
    }

    pub fn current(&self, config: &Config, me: &Node, status: &Status) -> Evidence {
        Evidence { votes: self.votes(status), fence: fence_evidence(config, me) }
    }

    fn votes(&self, status: &Status) -> BTreeMap<NodeId, VoteEvidence> {
        let voters = status.voters.iter();
        voters.map(|voter| (voter.node, VoteEvidence::of(voter, self.disks.get(&voter.node).copied()))).collect()
    }
}

/// Reads the result of the last test of the fence devices of `node`.
pub fn read_fence_test(node: &str) -> Option<FenceTest> {
    serde_json::from_slice(&std::fs::read(Path::new(FENCE_TESTS).join(node)).ok()?).ok()
}

fn fence_evidence(config: &Config, me: &Node) -> Option<FenceEvidence> {
    let result = |voter: &String| match read_fence_test(voter) {
        Some(test) if test.wrong.is_empty() => FenceEvidence::Passed,
        Some(_) => FenceEvidence::Failed,
        None => FenceEvidence::Untested,
    };
    let mut results = config.voters.iter().filter(|voter| **voter != me.name).map(result);
    config
        .fence_votes()
        .then(|| results.find(|result| *result != FenceEvidence::Passed).unwrap_or(FenceEvidence::Passed))
}
