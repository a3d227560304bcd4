//! Test fixtures: a virtual cluster with a few candidates and three voters.

pub use super::virtual_cluster::{START, VirtualCluster, at};

use crate::lease::{Command, Event, Input, LeaseConfig, LeaseTerm, Request, RequestOutcome};
use crate::message::ToVoter;
use crate::timetable::Timetable;
use crate::voter::{Register, VolatileState, Voter};
use crate::{Epoch, NodeId};
use std::time::Duration;

pub const A: NodeId = NodeId(1);
pub const B: NodeId = NodeId(2);
pub const C: NodeId = NodeId(3);
pub const VOTERS: [NodeId; 3] = [NodeId(11), NodeId(12), NodeId(13)];
/// Its renewal period is 200 ms, and a step is 125 ms.
pub const LEASE: Duration = Duration::from_millis(1200);

pub fn config(me: NodeId, candidates: &[NodeId]) -> LeaseConfig {
    LeaseConfig {
        me,
        candidates: candidates.to_vec(),
        voters: VOTERS.to_vec(),
        timetable: Timetable::new(LEASE),
        boot_grace: Duration::from_secs(5),
        hold_down: Duration::from_secs(3),
        uplink_lag: Duration::from_millis(300),
        failback: false,
        automatic: true,
        prepares: true,
        epoch_floor: Epoch(0),
        data: None,
        abandoned: None,
        fence: None,
        moves_per_hour: 0,
    }
}

impl VirtualCluster {
    /// All of `up` start now and stand by; `candidates` in order of preference.
    pub fn new(
        candidates: &[NodeId],
        up: &[NodeId],
        change: impl Fn(&mut LeaseConfig),
    ) -> VirtualCluster {
        VirtualCluster::set_up(true, candidates, up, change)
    }

    /// Like `new`, but the test acts as the gates.
    pub fn without_gates(candidates: &[NodeId]) -> VirtualCluster {
        VirtualCluster::set_up(false, candidates, candidates, |_| {})
    }

    fn set_up(
        gates: bool,
        candidates: &[NodeId],
        up: &[NodeId],
        change: impl Fn(&mut LeaseConfig),
    ) -> VirtualCluster {
        let table = Timetable::new(LEASE);
        let voter = || {
            Voter::new(
                candidates.to_vec(),
                table,
                Register::default(),
                VolatileState::default(),
                None,
            )
        };
        // A and B as the only two voters, for the tests that want it so (F3): each has seen the other in its first boot.
        let pair = [(A, B), (B, A)]
            .map(|(id, peer_voter)| (id, voter().with_fence_vote(peer_voter, Some(peer_voter.0))));
        let voters = VOTERS
            .map(|id| (id, voter()))
            .into_iter()
            .chain(pair)
            .collect();
        let configs = up.iter().map(|node| {
            let mut config = config(*node, candidates);
            change(&mut config);
            config
        });
        let mut cluster = VirtualCluster::with_voters(voters, configs.collect());
        cluster.gates = gates;
        up.iter()
            .for_each(|node| cluster.input(*node, Input::Standby(true)));
        cluster
    }

    /// Two candidates, of which A is preferred and has been primary for a while.
    pub fn led_by_a() -> VirtualCluster {
        let mut cluster = VirtualCluster::new(&[A, B], &[A, B], |_| {});
        cluster.run(2000);
        assert_eq!(cluster.primary_node(), Some(A));
        cluster
    }

    /// Returns the events of `node` without their times.
    pub fn reported(&self, node: NodeId) -> Vec<Event> {
        self.events
            .iter()
            .filter(|(who, ..)| *who == node)
            .map(|(.., event)| *event)
            .collect()
    }

    /// Returns when `node` first logged a matching event.
    pub fn when(&self, node: NodeId, like: impl Fn(&Event) -> bool) -> Option<u64> {
        self.events
            .iter()
            .find(|(who, _, event)| *who == node && like(event))
            .map(|(_, ms, _)| *ms)
    }

    /// Returns when `node` sent matching messages to the first voter.
    pub fn sent(&self, node: NodeId, like: impl Fn(&ToVoter) -> bool) -> Vec<u64> {
        let sent = self
            .commands
            .iter()
            .filter_map(|(who, ms, command)| match command {
                Command::ToVoter { to, message }
                    if *who == node && *to == VOTERS[0] && like(message) =>
                {
                    Some(*ms)
                }
                _ => None,
            });
        sent.collect()
    }

    pub fn published(&self, node: NodeId) -> Option<LeaseTerm> {
        let mut all = self.commands.iter().rev();
        all.find_map(|(who, _, command)| match command {
            Command::Publish(lease_term) if *who == node => Some(*lease_term),
            _ => None,
        })
    }

    /// Requests a switchover to `to` on `node`, and returns the immediate replies.
    pub fn ask(&mut self, node: NodeId, to: Option<NodeId>) -> Vec<RequestOutcome> {
        let before = self.answers.len();
        self.input(
            node,
            Input::Request(Request {
                id: 7,
                to,
                ask: true,
            }),
        );
        self.answers[before..]
            .iter()
            .map(|(.., verdict)| *verdict)
            .collect()
    }

    pub fn last_answer(&self) -> Option<(NodeId, u64, RequestOutcome)> {
        self.answers.last().copied()
    }
}
