//! Collects the evidence that this node could take over a group (`hotspare_core::takeover`).

use hotspare_config::{Config, Group, Node};
use hotspare_core::lease::VoterStatus;
use hotspare_core::takeover::{DISK_TEST_INTERVAL, FenceEvidence, VoteEvidence};
use hotspare_core::{NodeId, Timestamp};
use hotspare_ipc::FenceTest;
use hotspare_os::{files, paths};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

const FENCE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The latest disk test of each voter, and the latest fence test.
#[derive(Default)]
pub struct EvidenceCollector {
    /// Each result with the boot-clock time at which it was last received.
    disks: BTreeMap<NodeId, (Duration, VoteEvidence)>,
    fence: Option<FenceEvidence>,
    next_fence_poll: u64,
}

impl EvidenceCollector {
    /// Records the disk test that came with a voter's reply.
    pub fn record_reply(&mut self, now: Duration, voter: NodeId, disk: VoteEvidence) {
        // A recent result applies while a restarted arbiter runs its first test.
        let is_recent = |(at, _): &(Duration, VoteEvidence)| now < *at + DISK_TEST_INTERVAL;
        if disk != VoteEvidence::Untested || !self.disks.get(&voter).is_some_and(is_recent) {
            self.disks.insert(voter, (now, disk));
        }
    }

    pub fn vote(&self, voter: &VoterStatus) -> VoteEvidence {
        VoteEvidence::of(voter, self.disks.get(&voter.node).map(|(_, disk)| *disk))
    }

    /// Like [`fence_evidence`], but the result may be a second old.
    pub fn poll_fence(
        &mut self,
        config: &Config,
        group: &Group,
        me: &Node,
        now: Timestamp,
    ) -> Option<FenceEvidence> {
        if now.boot >= self.next_fence_poll {
            self.next_fence_poll = now.plus(FENCE_POLL_INTERVAL).boot;
            self.fence = fence_evidence(config, group, me, now);
        }
        self.fence
    }
}

/// Reads the result of the last test of the fence devices of `node`.
pub fn read_fence_test(node: &str) -> Option<FenceTest> {
    files::read_json(Path::new(paths::FENCE_TESTS).join(node)).ok()
}

/// Returns the other voter if this is a fence pair.
pub fn fence_peer<'a>(config: &'a Config, me: &Node) -> Option<&'a Node> {
    if !config.fence_votes() {
        return None;
    }
    config.node(config.voters.iter().find(|voter| **voter != me.name)?)
}

/// Returns whether the fence devices would get this node its peer's vote, if this is a fence pair.
pub fn fence_evidence(
    config: &Config,
    group: &Group,
    me: &Node,
    now: Timestamp,
) -> Option<FenceEvidence> {
    let peer = fence_peer(config, me)?;
    Some(assess_fence(
        config,
        group,
        peer,
        read_fence_test(&peer.name),
        Duration::from_nanos(now.boot),
    ))
}

fn assess_fence(
    config: &Config,
    group: &Group,
    peer: &Node,
    test: Option<FenceTest>,
    now: Duration,
) -> FenceEvidence {
    match test {
        _ if !group.can_fence_without_power(peer) => FenceEvidence::NoProof,
        Some(test) if !test.wrong.is_empty() => FenceEvidence::Failed,
        Some(test)
            if now.saturating_sub(Duration::from_secs(test.at_s))
                <= config.fence_test_lifetime() =>
        {
            FenceEvidence::Passed
        }
        _ => FenceEvidence::Untested,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passed_fence_test_counts_only_while_it_is_recent_and_can_give_a_proof() {
        let pair = include_str!("../../../kdl-examples/two-nodes.kdl");
        let pill = |level: &str| {
            let text = pair.replace(
                "link \"192.0.2.1\"",
                &format!("link \"192.0.2.1\"; fence \"pill\" {level}"),
            );
            text + "heartbeat { disk \"/dev/sdx\"; }\n"
        };
        let proof =
            |kinds: &str| pair.replace("outage-budget", &format!("proof {kinds}; outage-budget"));
        for (text, age, expected) in [
            (pair.to_owned(), 1280, FenceEvidence::Passed),
            (pair.to_owned(), 1281, FenceEvidence::Untested),
            (pill(""), 0, FenceEvidence::NoProof),
            (pill("level=2"), 0, FenceEvidence::Passed),
            (proof("\"human\" \"reset\""), 0, FenceEvidence::NoProof),
            (proof("\"power-off\""), 0, FenceEvidence::Passed),
        ] {
            let config = Config::parse("cluster.kdl", &text).unwrap();
            let peer = fence_peer(&config, config.node("beta").unwrap()).unwrap();
            let test = Some(FenceTest {
                at_s: 5,
                wrong: Vec::new(),
            });
            let evidence = assess_fence(
                &config,
                &config.groups[0],
                peer,
                test,
                Duration::from_secs(5 + age),
            );
            assert_eq!(evidence, expected, "after {age} s:\n{text}");
        }
    }

    #[test]
    fn a_disk_test_does_not_outlive_a_restarted_arbiter_for_long() {
        let voter = VoterStatus {
            node: NodeId(1),
            silent_for: None,
            answering: true,
            refuses: false,
            refuses_bids: false,
            withholds_lease: false,
        };
        let (written, untested) = (VoteEvidence::Written { ms: 1 }, VoteEvidence::Untested);
        let mut collector = EvidenceCollector::default();
        for (second, reply, expected) in [
            (0, written, written),
            (9, untested, written),
            (10, untested, untested),
        ] {
            collector.record_reply(Duration::from_secs(second), voter.node, reply);
            assert_eq!(collector.vote(&voter), expected, "at {second} s");
        }
    }
}
