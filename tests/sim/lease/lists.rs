//! Gives one node a configuration with a different voter list, which its daemons read when they restart (V5).

use crate::cluster::{World, id, index};
use crate::faults::{restart_lease, restart_voter};
use hotspare_core::joining::JoinStage;
use hotspare_core::membership::Membership;
use hotspare_core::message::{FromVoter, Refusal};
use hotspare_core::{Ballot, NodeId, VoterList};
use hotspare_wire::FrameBody;

impl World {
    /// Returns the voter list in the configuration of `node`.
    pub fn list(&self, node: usize) -> VoterList {
        if self.profile.changes {
            return self.changes.of(node).list.clone();
        }
        VoterList::new(&self.nodes[node].voters, &[])
    }

    /// Returns the list that the voter of `node` writes into its register.
    pub fn register_list(&self, node: usize, group: usize) -> u64 {
        self.nodes[node].parts[group]
            .membership
            .as_ref()
            .map_or_else(|| self.list(node).digest(), Membership::digest)
    }

    /// Returns the list that `node` names when it sends `body`.
    pub fn named_list(&self, node: usize, group: usize, body: &FrameBody) -> u64 {
        if matches!(body, FrameBody::PeerVoter(_)) {
            self.register_list(node, group)
        } else {
            self.list(node).digest()
        }
    }

    /// Returns whether `node` accepts the sender's voter list, and notifies the sender if it does not.
    pub fn agrees(
        &mut self,
        node: usize,
        named: Option<u64>,
        (from, group): (NodeId, usize),
        body: &FrameBody,
    ) -> bool {
        let agreed = if self.profile.changes {
            self.admits(node, group, named, body)
        } else {
            self.list(node).is_compatible(named)
        };
        if !agreed && matches!(body, FrameBody::ToVoter(_)) {
            let ballot = Ballot::default();
            let why = Refusal::OtherVoters;
            self.send(
                node,
                from,
                group,
                FrameBody::FromVoter(FromVoter::Refused {
                    ballot,
                    promised: ballot,
                    why,
                    live: None,
                }),
            );
        }
        agreed
    }

    /// Removes voters from the configuration of `node`, or restores them. A new register accepts any list.
    pub fn other_voters(&mut self, node: usize) {
        let founded = |world: &World| {
            world.nodes[node]
                .parts
                .iter()
                .all(|part| part.disk.stage == JoinStage::Joined)
        };
        if !self.nodes[node].powered || self.corrupted.is_some() || !founded(self) {
            return;
        }
        let mut voters: Vec<NodeId> = (0..self.profile.voters).map(id).collect();
        if self.nodes[node].voters == voters {
            let me = id(node);
            voters.retain(|voter| *voter == me || self.rng.one_in(2));
        }
        self.apply_voter_list(node, voters);
    }

    fn apply_voter_list(&mut self, node: usize, voters: Vec<NodeId>) {
        self.log(|| format!("node {node}: its configuration lists the voters {voters:?}"));
        self.nodes[node].voters = voters;
        restart_voter(self, node);
        restart_lease(self, node);
    }

    /// Restores the correct voter list on all nodes.
    pub fn restore_voter_lists(&mut self) {
        let voters: Vec<NodeId> = (0..self.profile.voters).map(id).collect();
        for node in voters.iter().copied().map(index) {
            if self.nodes[node].voters != voters {
                self.apply_voter_list(node, voters.clone());
            }
        }
    }
}
