//! An in-memory cluster in virtual time, for unit tests. Messages arrive instantly unless a node is partitioned, and
//! gates act without delay.

use crate::NodeId;
use crate::lease::{
    Command, Event, GateOutcome, Input, Lease, LeaseConfig, PhaseName, RequestOutcome, Status,
};
use crate::message::FromVoter;
use crate::time::Timestamp;
use crate::voter::{Voter, VoterCommand};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The initial time in milliseconds, aligned with all periodic timers.
pub const START: u64 = 1200;

#[must_use]
pub fn at(ms: u64) -> Timestamp {
    Timestamp::default().plus(Duration::from_millis(ms))
}

/// Lease clients and voters that run in memory on a simulated clock.
pub struct VirtualCluster {
    pub now: Timestamp,
    pub leases: BTreeMap<NodeId, Lease>,
    pub voters: BTreeMap<NodeId, Voter>,
    /// Nodes that are partitioned from all others.
    pub partitioned: BTreeSet<NodeId>,
    /// Drop all messages between candidates.
    pub drop_peer_messages: bool,
    /// Drop all `Accepted` replies.
    pub accepted_is_lost: bool,
    /// Whether a partitioned node still reaches its own voter.
    pub local_votes: bool,
    /// Nodes whose writes of the pin record never complete.
    pub stalled_disks: BTreeSet<NodeId>,
    /// Whether roles start and stop at once, with the proof.
    pub gates: bool,
    /// Logged events, with node and time in milliseconds.
    pub events: Vec<(NodeId, u64, Event)>,
    pub answers: Vec<(NodeId, u64, RequestOutcome)>,
    /// All commands issued.
    pub commands: Vec<(NodeId, u64, Command)>,
    queue: VecDeque<(NodeId, Command)>,
}

impl VirtualCluster {
    /// Creates a cluster whose candidates are not yet standbys.
    #[must_use]
    pub fn with_voters(
        voters: BTreeMap<NodeId, Voter>,
        configs: Vec<LeaseConfig>,
    ) -> VirtualCluster {
        let now = at(START);
        let leases = configs.into_iter().map(|config| {
            (
                config.me,
                Lease::new(config.clone(), now, config.me.0, config.me.0),
            )
        });
        VirtualCluster {
            now,
            leases: leases.collect(),
            voters,
            partitioned: BTreeSet::new(),
            drop_peer_messages: false,
            accepted_is_lost: false,
            local_votes: false,
            stalled_disks: BTreeSet::new(),
            gates: true,
            events: Vec::new(),
            answers: Vec::new(),
            commands: Vec::new(),
            queue: VecDeque::new(),
        }
    }

    /// Milliseconds since the start.
    pub fn ms(&self) -> u64 {
        self.now.boot / 1_000_000 - START
    }

    pub fn input(&mut self, node: NodeId, input: Input) {
        let lease = self.leases.get_mut(&node).expect("is up");
        let commands = lease.handle(self.now, input);
        assert!(
            lease.wake_at() > self.now.boot,
            "a timer that is due at once fires for ever"
        );
        self.queue
            .extend(commands.into_iter().map(|command| (node, command)));
        while let Some((from, command)) = self.queue.pop_front() {
            self.carry_out(from, command);
        }
    }

    fn feed(&mut self, node: NodeId, input: Input) {
        let Some(lease) = self
            .leases
            .get_mut(&node)
            .filter(|_| !self.partitioned.contains(&node))
        else {
            return;
        };
        let commands = lease.handle(self.now, input);
        self.queue
            .extend(commands.into_iter().map(|command| (node, command)));
    }

    fn carry_out(&mut self, from: NodeId, command: Command) {
        let ms = self.ms();
        match command.clone() {
            Command::ToVoter { to, message }
                if !self.partitioned.contains(&from) && !self.partitioned.contains(&to) =>
            {
                let commands = self
                    .voters
                    .get_mut(&to)
                    .expect("a voter")
                    .handle(self.now, from, message);
                self.voted(to, commands);
            }
            Command::ToPeer { to, message }
                if !self.partitioned.contains(&from) && !self.drop_peer_messages =>
            {
                self.feed(to, Input::Peer { from, message });
            }
            Command::ToVoter { to, message } if to == from && self.local_votes => {
                for command in self
                    .voters
                    .get_mut(&to)
                    .expect("a voter")
                    .handle(self.now, from, message)
                {
                    if let VoterCommand::Reply {
                        to: client,
                        message,
                    } = command
                        && client == from
                    {
                        self.local_input(from, Input::Voter { from, message });
                    }
                }
            }
            Command::PersistPin(_) if !self.stalled_disks.contains(&from) => {
                self.local_input(from, Input::PinStored(true));
            }
            Command::Journal(event) => self.events.push((from, ms, event)),
            Command::Answer { verdict, .. } => self.answers.push((from, ms, verdict)),
            Command::StartPrimary if self.gates => {
                let incarnation_id = self.status(from).lease_term.expect("held").incarnation;
                for input in [
                    Input::Standby(false),
                    Input::Claimed(incarnation_id),
                    Input::RoleUp(incarnation_id),
                ] {
                    self.local_input(from, input);
                }
            }
            Command::StartStandby if self.gates => self.stop(from, GateOutcome::Stopped),
            _ => {}
        }

        self.commands.push((from, ms, command));
    }

    /// Delivers a local input, even to a partitioned node.
    pub fn local_input(&mut self, node: NodeId, input: Input) {
        let commands = self
            .leases
            .get_mut(&node)
            .expect("is up")
            .handle(self.now, input);
        self.queue
            .extend(commands.into_iter().map(|command| (node, command)));
    }

    /// Stops the role on `node` and delivers the stop proof.
    pub fn stop(&mut self, node: NodeId, how: GateOutcome) {
        let Some(lease_term) = self.status(node).lease_term else {
            return;
        };
        self.local_input(node, Input::Standby(true));
        self.input(
            node,
            Input::StopProof {
                incarnation: lease_term.incarnation,
                how,
            },
        );
    }

    fn voted(&mut self, voter: NodeId, commands: Vec<VoterCommand>) {
        for command in commands {
            if let VoterCommand::Reply { to, message } = command {
                if self.accepted_is_lost && matches!(message, FromVoter::Accepted { .. }) {
                    continue;
                }
                self.feed(
                    to,
                    Input::Voter {
                        from: voter,
                        message,
                    },
                );
            }
        }
    }

    /// Lets `ms` milliseconds pass; every timer fires when it is due.
    pub fn run(&mut self, ms: u64) {
        let end = self.now.plus(Duration::from_millis(ms));
        let mut timers = 0;
        loop {
            timers += 1;
            assert!(timers < 100 + 2 * ms, "timers that fire without end");
            let leases = self
                .leases
                .iter()
                .map(|(node, lease)| (lease.wake_at(), *node, false));
            let voters = self
                .voters
                .iter()
                .filter_map(|(node, voter)| Some((voter.wake_at(self.now)?, *node, true)));
            let next = leases
                .chain(voters)
                .min()
                .filter(|(due, ..)| *due <= end.boot);
            let Some((due, node, votes)) = next else {
                break;
            };
            let due = due.max(self.now.boot);
            self.now = Timestamp {
                boot: due,
                raw: due,
            };
            if votes {
                let voter = self.voters.get_mut(&node).expect("it has a timer");
                let commands = voter.tick(self.now);
                if commands.is_empty() {
                    self.now = Timestamp {
                        boot: due + 1_000,
                        raw: due + 1_000,
                    };
                }
                self.voted(node, commands);
                while let Some((from, command)) = self.queue.pop_front() {
                    self.carry_out(from, command);
                }
            } else {
                self.input(node, Input::Tick);
            }
        }
        self.now = end;
    }

    pub fn status(&self, node: NodeId) -> Status {
        self.leases[&node].status()
    }

    pub fn phase(&self, node: NodeId) -> PhaseName {
        self.status(node).phase
    }

    /// Returns the lease holder, if any.
    pub fn primary_node(&self) -> Option<NodeId> {
        self.leases
            .keys()
            .copied()
            .find(|node| self.phase(*node) == PhaseName::Held)
    }

    /// Returns when `node` last acquired the lease.
    pub fn acquired(&self, node: NodeId) -> Option<u64> {
        let mut all = self.events.iter().rev();
        all.find(|(who, _, event)| *who == node && matches!(event, Event::Acquired { .. }))
            .map(|(_, ms, _)| *ms)
    }
}
