//! Coordinates fence actions. The state machine selects the target, and `hotspare-fence` acts and reports the proof.
//!
//! This daemon is unprivileged, so it creates `/run/hotspare/orders/NODE.fence/given` and a path unit starts
//! `hotspare-fence@NODE.service`. An operator can also run the program directly. `ControlRequest::Fence` fixes the
//! incarnation that the proof will cover and removes the file. `ControlRequest::Fenced` reports the result; a
//! disconnect counts as failure.

use super::{Daemon, Outgoing};
use crate::control::{Caller, Client, invalid};
use crate::time::uptime;
use hotspare_config::{Config, FenceProofKind, Node};
use hotspare_core::lease::{Input, Lease};
use hotspare_core::message::FenceProof;
use hotspare_core::{GroupId, NodeId, Timestamp};
use hotspare_daemon::clock;
use hotspare_ipc::{FenceStatus, Trigger};
use std::collections::BTreeMap;
use std::time::Duration;

/// A requested fence action fails if it has not started within this time.
const START_TIMEOUT: Duration = Duration::from_secs(15);

/// A fence action in progress.
struct FenceAction {
    caller: Caller,
    targets: Vec<(GroupId, FenceProof)>,
}

/// The fence actions that this node has requested or is running.
#[derive(Default)]
pub struct FenceActions {
    /// Start deadlines of requested actions.
    requested: BTreeMap<NodeId, Timestamp>,
    running: Vec<FenceAction>,
}

impl FenceActions {
    /// Clears the requests left by a previous instance of this daemon.
    pub fn new(config: &Config) -> Self {
        for node in &config.nodes {
            Trigger::new(&node.name, "fence").clear();
        }
        Self::default()
    }

    /// Returns the boot-clock time at which the next request times out.
    pub fn deadline(&self) -> u64 {
        self.requested
            .values()
            .map(|until| until.boot)
            .min()
            .unwrap_or(u64::MAX)
    }
}

impl Daemon {
    /// Decides which node of a fence pair may fence first.
    pub(super) fn order_fencing(&mut self) {
        if self.config.fence_votes() {
            let leases = self.groups.values_mut().map(|run| &mut run.lease);
            Lease::order_fencing(&mut Vec::from_iter(leases));
        }
    }

    /// Requests that `node` be fenced.
    pub(super) fn request_fence(&mut self, node: NodeId) {
        if let Err(error) = Trigger::new(self.config.node_name(node), "fence").set() {
            tracing::error!("{error}; the fence action cannot start");
        }
        self.fencing
            .requested
            .insert(node, clock::now().plus(START_TIMEOUT));
    }

    /// Records the start of a fence action against `name`, and replies with the groups it affects.
    pub(super) fn on_fence_started(&mut self, client: &Client, name: &str, out: &mut Outgoing) {
        let caller = client.id;
        let node = NodeId::from_name(name);
        if self.config.node(name).is_none() {
            return client.send(invalid(format!(
                "the active configuration has no node \"{name}\""
            )));
        }
        self.fencing.requested.remove(&node);
        Trigger::new(name, "fence").clear();

        let mut action = FenceAction {
            caller,
            targets: Vec::new(),
        };
        let mut names = Vec::new();
        for group in self.groups.keys().copied().collect::<Vec<_>>() {
            self.input(group, Input::FenceBegins { node }, out);
            let run = &self.groups[&group];
            if let Some(target) = run.fence_target(node) {
                action.targets.push((group, target));
                names.push(run.config.name.clone());
            }
        }

        self.fencing.running.retain(|other| other.caller != caller);
        self.fencing.running.push(action);
        client.done(match names.is_empty() {
            true => format!("no group on this node is waiting for {name} to be fenced"),
            false => format!("fencing applies to {}", names.join(", ")),
        })
    }

    /// Records the result of a fence action. Returns a message for each group that does not accept this kind of proof.
    pub(super) fn on_fence_finished(
        &mut self,
        caller: Caller,
        proof: Option<FenceProofKind>,
        out: &mut Outgoing,
    ) -> Vec<String> {
        let mut refused = Vec::new();
        let place = self
            .fencing
            .running
            .iter()
            .position(|action| action.caller == caller);
        let Some(place) = place else { return refused };

        for (group, target) in self.fencing.running.remove(place).targets {
            let config = &self.groups[&group].config;
            let proven = proof.is_some_and(|proof| config.proofs.contains(&proof));
            if let Some(proof) = proof
                && !proven
            {
                let name = self.config.node_name(target.node);
                let word = proof.as_str();
                refused.push(format!(
                    "{}: fencing {name} by {word} is not accepted by the group's `proof` setting",
                    config.name
                ));
            }
            self.input(group, Input::FenceEnded { target, proven }, out);
        }
        refused
            .iter()
            .for_each(|message| tracing::warn!("{message}"));
        refused
    }

    /// Fails the requests that did not start in time.
    pub(super) fn expire_fence_requests(&mut self, now: Timestamp, out: &mut Outgoing) {
        let late = self
            .fencing
            .requested
            .extract_if(.., |_, until| now.any_past(*until));
        for (node, _) in Vec::from_iter(late) {
            let name = self.config.node_name(node).to_owned();
            Trigger::new(&name, "fence").clear();
            tracing::error!(
                "hotspare-fence@{name}.service did not start within {START_TIMEOUT:?}: is hotspare-fence@{name}.path active?"
            );
            self.update_all(out, |run| {
                Some(Input::FenceEnded {
                    target: run.fence_target(node)?,
                    proven: false,
                })
            });
        }
    }

    /// Returns the state of the fence devices that this node can use.
    pub(super) fn fence_lines(&self) -> Vec<FenceStatus> {
        let now = uptime().as_secs();
        let mine = |node: &&Node| {
            node.id != self.me.id
                && self
                    .groups
                    .values()
                    .any(|run| run.config.candidates.contains(&node.name))
        };
        let line = |node: &Node| {
            let in_progress = self
                .groups
                .values()
                .any(|run| run.fence_target(node.id).is_some());
            let test = crate::evidence::read_fence_test(&node.name);
            let tried_s = test.as_ref().map(|test| now.saturating_sub(test.at_s));
            FenceStatus {
                node: node.name.clone(),
                in_progress,
                tried_s,
                wrong: test.map_or_else(Vec::new, |test| test.wrong),
            }
        };
        self.config.fenceable().filter(mine).map(line).collect()
    }
}
