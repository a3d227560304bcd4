//! Records the first group's protocol steps, which `tests/proof/checker/replay.py` checks against the specification.
//!
//! Each line is a JSON array of the real time, the kind of step and its arguments. Recording does not affect the run.

use crate::cluster::World;
use crate::node::{Node, span};
use hotspare_core::lease::{Lease, LeaseTerm};
use hotspare_core::message::{FenceProof, FromVoter, ToVoter};
use hotspare_core::voter::Register;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use hotspare_core::{Ballot, Epoch, Incarnation, LeaseRecord, NodeId, NodeSet, Timetable};
use hotspare_wire::FrameBody;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};

const GROUP: usize = 0;

/// The recorded steps, and the state that they have already described.
#[derive(Debug, Default)]
pub struct Recorder {
    pub lines: Vec<String>,
    now: u64,
    lists: usize,
    proofs: BTreeSet<FenceProof>,
    nodes: BTreeMap<usize, ObservedNode>,
}

#[derive(Debug, Default)]
struct ObservedNode {
    powered: bool,
    rebooted: bool,
    joining: bool,
    /// The running voter's register and list.
    register: Option<(Register, u64)>,
    page: Option<LeaseTerm>,
    ack_set: Option<NodeSet>,
}

impl World {
    /// Records a message when it is sent, whether or not it arrives.
    pub fn record_message(&mut self, from: usize, to: NodeId, group: usize, body: &FrameBody) {
        if group != GROUP {
            return;
        }
        self.with_recorder(|recorder, world| {
            recorder.observe_page(world, from);
            match *body {
                FrameBody::ToVoter(message) => {
                    recorder.request(
                        &world.nodes[from],
                        world.named_list(from, group, body),
                        message,
                    );
                }
                FrameBody::FromVoter(message) => recorder.reply(world.nodes[from].id, to, message),
                _ => {}
            }
        });
    }

    /// Records the changes that the last event made without sending a message.
    pub fn record_state(&mut self) {
        self.with_recorder(|recorder, world| {
            recorder.observe_lists(world);
            for node in 0..world.nodes.len() {
                recorder.observe_page(world, node);
                recorder.observe_node(world, node);
                recorder.observe_voter(world, node);
            }
            for proof in &world.proofs {
                if recorder.proofs.insert(*proof) {
                    recorder.push(
                        "fenced",
                        format!("{},{}", proof.node.0, incarnation_json(proof.incarnation)),
                    );
                }
            }
        });
    }

    fn with_recorder(&mut self, record: impl FnOnce(&mut Recorder, &World)) {
        let Some(mut recorder) = self.recorder.take() else {
            return;
        };
        recorder.now = self.now;
        record(&mut recorder, self);
        self.recorder = Some(recorder);
    }
}

impl Recorder {
    /// Adds a step. A request to several voters is one step.
    fn push(&mut self, kind: &str, arguments: impl std::fmt::Display) {
        let line = format!("[{},\"{kind}\",{arguments}]", self.now);
        if self.lines.last() != Some(&line) {
            self.lines.push(line);
        }
    }

    fn request(&mut self, node: &Node, list: u64, message: ToVoter) {
        let active = node.believes(GROUP, self.now).is_some() || node.parts[GROUP].gate.is_some();
        match message {
            ToVoter::Read => {}
            ToVoter::Prepare { ballot, .. } => {
                self.push("prepare", format!("{},{list}", ballot_json(ballot)))
            }
            ToVoter::Accept { ballot, value } => {
                let set = if value.copies.generation == 0 {
                    "null".into()
                } else {
                    ids(value.copies.insync.iter())
                };
                let term = term_json(value.holder, value.incarnation, value.epoch);
                self.push(
                    "proposal",
                    format!("{},{term},{set},{active}", ballot_json(ballot)),
                );
            }
            ToVoter::Renew {
                epoch,
                incarnation,
                round,
            } => {
                self.push(
                    "renewal",
                    format!("{},{round},{list}", term_json(node.id, incarnation, epoch)),
                );
            }
            ToVoter::Release { epoch, incarnation } => {
                self.push(
                    "release",
                    format!("{},{active}", term_json(node.id, incarnation, epoch)),
                );
            }
        }
    }

    fn reply(&mut self, NodeId(voter): NodeId, NodeId(to): NodeId, message: FromVoter) {
        match message {
            FromVoter::Promise {
                ballot, accepted, ..
            } => {
                self.push(
                    "promised",
                    format!(
                        "{voter},{},{}",
                        ballot_json(ballot),
                        accepted_json(accepted)
                    ),
                );
            }
            FromVoter::Accepted { ballot, lease, .. } => {
                self.push(
                    "accepted",
                    format!("{voter},{},{}", ballot_json(ballot), span(lease)),
                );
            }
            FromVoter::Renewed {
                round,
                lease,
                granted: true,
                ..
            } => {
                self.push("renewed", format!("{voter},{to},{round},{}", span(lease)));
            }
            _ => {}
        }
    }

    fn observe_lists(&mut self, world: &World) {
        let configs = &world.changes.configs;
        for config in &configs[replace(&mut self.lists, configs.len())..] {
            let high = config.list.change().map_or(0, VoterChange::generation);
            let low = match config.list.change().map(|change| change.stage) {
                Some(ChangeStage::Prepare) => continue, // This is the previous list.
                Some(ChangeStage::Joint) => high - 1,
                Some(ChangeStage::Done) | None => high,
            };
            self.push(
                "list",
                format!(
                    "{},{low},{high},{}",
                    config.list.digest(),
                    ids(config.voters.iter().copied())
                ),
            );
        }
    }

    fn observe_page(&mut self, world: &World, index: usize) {
        let node = &world.nodes[index];
        let page = node.parts[GROUP]
            .page
            .filter(|_| node.believes(GROUP, world.now).is_some());
        if replace(&mut self.nodes.entry(index).or_default().page, page) != page
            && let Some(page) = page
        {
            let term = term_json(node.id, page.value.incarnation, page.value.epoch);
            self.push(
                "published",
                format!("{term},{}", real_deadline(node, &page, world.now)),
            );
        }
    }

    fn observe_node(&mut self, world: &World, index: usize) {
        let node = &world.nodes[index];
        let seen = self.nodes.entry(index).or_default();
        let ack_set = node.parts[GROUP].lease.as_ref().and_then(Lease::ack_set);
        let power_changed = replace(&mut seen.powered, node.powered) != node.powered;
        if replace(&mut seen.ack_set, ack_set) != ack_set {
            let set = ack_set.map_or("null".into(), |set| ids(set.iter()));
            self.push("awaits", format!("{},{set}", node.id.0));
        }
        if power_changed {
            self.push("power", node.id.0);
        }
    }

    fn observe_voter(&mut self, world: &World, index: usize) {
        let node = &world.nodes[index];
        let part = &node.parts[GROUP];
        let seen = self.nodes.entry(index).or_default();
        seen.rebooted |= part.memory.is_none();
        seen.joining |= part.joining.is_some();
        let current = part
            .voter
            .as_ref()
            .map(|voter| (*voter.register(), world.register_list(index, GROUP)));
        if replace(&mut seen.register, current) != current
            && let Some((register, list)) = current
        {
            let kind = match (take(&mut seen.joining), take(&mut seen.rebooted)) {
                (true, _) => "joined",
                (false, true) => "rebooted",
                (false, false) => "register",
            };
            let promised = ballot_json(register.promised);
            self.push(
                kind,
                format!(
                    "{},{promised},{},{list}",
                    node.id.0,
                    accepted_json(register.accepted)
                ),
            );
        }
    }
}

/// Returns the last real time at which the node's clocks show the lease as valid.
fn real_deadline(node: &Node, page: &LeaseTerm, now: u64) -> u64 {
    let end = page.sent.plus(Timetable::new(page.lease).holder_validity());
    let mut valid = now;
    let mut expired = now + 2 * span(page.lease);
    while expired - valid > 1 {
        let middle = valid.midpoint(expired);
        if node.clock.read(middle).any_past(end) {
            expired = middle;
        } else {
            valid = middle;
        }
    }
    valid
}

fn ballot_json(ballot: Ballot) -> String {
    format!("[{},{},{}]", ballot.counter, ballot.node.0, ballot.nonce)
}

fn accepted_json(accepted: Option<(Ballot, LeaseRecord)>) -> String {
    ballot_json(accepted.map_or(Ballot::default(), |(ballot, _)| ballot))
}

fn incarnation_json(incarnation: Incarnation) -> u128 {
    u128::from(incarnation.boot) << 64 | u128::from(incarnation.nonce)
}

fn term_json(holder: NodeId, incarnation: Incarnation, epoch: Epoch) -> String {
    format!(
        "[{},{},{}]",
        holder.0,
        incarnation_json(incarnation),
        epoch.0
    )
}

fn ids(nodes: impl Iterator<Item = NodeId>) -> String {
    format!("{:?}", nodes.map(|node| node.0).collect::<Vec<_>>())
}
