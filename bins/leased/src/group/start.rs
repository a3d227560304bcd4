//! Tracks the startup of the primary role on any node, because holding the lease does not mean that the service is up.

use super::GroupDriver;
use crate::control::{Caller, Client};
use hotspare_config::{Config, Node};
use hotspare_core::lease::LeaseTerm;
use hotspare_core::{Epoch, NodeId, Timestamp};
use hotspare_daemon::clock;
use hotspare_ipc::ControlReply;
use hotspare_ipc::gate_files::open_file;
use hotspare_os::paths::SERVED;
use hotspare_wire::{StartProgress, StartState};
use std::path::Path;
use std::time::Duration;

/// Interval between queries to another node.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// A node that does not reply within this time is unreachable.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// A longer start is reported as failed. It is not aborted, because a database may be in recovery.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// A failure this soon after startup counts as a failed start. systemd considers some services started as soon as they
/// fork, and the gate may learn of a failure late.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// A client that waits for a start to finish.
struct StartWaiter {
    client: Client,
    node: NodeId,
    /// Starts in earlier epochs are ignored.
    epoch: Epoch,
    since: Timestamp,
    asked: Option<Timestamp>,
    last_seen: Timestamp,
    last_sent: Option<StartProgress>,
}

/// The last local start and the clients that wait for a start on any node.
#[derive(Default)]
pub struct StartTracker {
    here: Option<StartProgress>,
    /// When the role came up; `None` if that was before this daemon started.
    up: Option<Timestamp>,
    /// When a service was last seen down, whatever systemd reports for the role.
    down_at: Option<Timestamp>,
    waiting: Vec<StartWaiter>,
}

impl StartTracker {
    /// Tracks the lease: a new term begins a start, and a term that ends early fails it.
    pub fn record_term(&mut self, lease_term: &LeaseTerm, now: Timestamp) {
        let epoch = lease_term.value.epoch;
        let begun = self.here.as_ref().is_some_and(|start| start.epoch == epoch);
        if begun && !lease_term.held {
            self.has_failed("", now);
        } else if lease_term.held && !begun {
            self.here = Some(StartProgress {
                epoch,
                state: StartState::Starting,
                units: String::new(),
            });
            self.up = None;
        }
    }

    pub fn is_up(&mut self, now: Timestamp) {
        self.up.get_or_insert(now);
    }

    /// Keeps the start from succeeding while a service is down.
    pub fn set_down(&mut self, is_down: bool, now: Timestamp) {
        self.settle(now);
        self.down_at = is_down.then_some(now).or(self.down_at);
    }

    /// Records that `what` failed permanently.
    pub fn has_failed(&mut self, what: &str, now: Timestamp) {
        self.settle(now);
        if let Some(start) = self
            .here
            .as_mut()
            .filter(|start| start.state == StartState::Starting)
        {
            start.state = StartState::Failed;
            start.units = what.into();
        }
    }

    pub fn hung_up(&mut self, caller: Caller) {
        self.waiting.retain(|waiter| waiter.client.id != caller);
    }

    /// Handles a start report from `node`.
    pub fn on_report(
        &mut self,
        config: &Config,
        node: NodeId,
        start: &StartProgress,
        now: Timestamp,
    ) {
        self.waiting.retain_mut(|waiter| {
            if waiter.node != node {
                return true;
            }
            waiter.last_seen = now;
            start.epoch < waiter.epoch || waiter.forward(config, start)
        });
    }

    fn settle(&mut self, now: Timestamp) {
        let settled = self
            .up
            .is_some_and(|up| now.longest_since(up) >= SETTLE_TIME)
            && self
                .down_at
                .is_none_or(|at| now.longest_since(at) >= SETTLE_TIME * 2);
        if let Some(start) = self
            .here
            .as_mut()
            .filter(|start| settled && start.state == StartState::Starting)
        {
            start.state = StartState::Up;
        }
    }
}

impl GroupDriver {
    /// Returns the last local start, with the units that are still starting.
    pub fn start_here(&mut self, now: Timestamp) -> Option<StartProgress> {
        self.starts.settle(now);
        let mut start = self.starts.here.clone()?;
        if start.state == StartState::Starting {
            let status = self.lease.status();
            let is_up = status.role_up
                && status
                    .lease_term
                    .is_some_and(|value| value.epoch == start.epoch);
            match self.starts.up.is_none() && is_up && self.has_served() || self.config.is_lock() {
                true => start.state = StartState::Up, // started before a daemon restart, or a lock
                false => start.units = self.strays.starting(),
            }
        }
        Some(start)
    }

    /// Returns false while the addresses wait for the services. A resumed term counts as up even during its start.
    fn has_served(&self) -> bool {
        let name = &self.config.name;
        let has_no_address = open_file(name).metadata().is_ok_and(|it| it.len() == 0);
        has_no_address || Path::new(SERVED).join(name).exists()
    }

    /// Returns whether this daemon has restarted during a start that is still in progress.
    pub(super) fn continues_start(&self) -> bool {
        self.starts.up.is_none()
            && hotspare_ipc::gate_files::file(&self.config.name, "starting").exists()
    }

    /// Returns whether the role has been up for `span`, or since before this daemon started.
    pub(super) fn is_up_for(&self, span: Duration) -> bool {
        self.lease.status().role_up
            && self
                .starts
                .up
                .is_none_or(|up| clock::now().longest_since(up) >= span)
    }

    /// Subscribes a client to the start on `node`, by default the current holder.
    pub fn follow_start(
        &mut self,
        client: &Client,
        node: Option<NodeId>,
        me: &Node,
        now: Timestamp,
    ) {
        let status = self.lease.status();
        let holder = status
            .lease_term
            .map(|value| (me.id, value.epoch))
            .or(status.live.map(|live| (live.holder, live.epoch)));
        let node = node.or(holder.map(|(node, _)| node)).unwrap_or(me.id);
        let epoch = holder
            .filter(|(holder, _)| *holder == node)
            .map_or(status.epoch, |(_, epoch)| epoch);
        self.starts.waiting.push(StartWaiter {
            client: client.clone(),
            node,
            epoch,
            since: now,
            asked: None,
            last_seen: now,
            last_sent: None,
        });
    }

    /// Updates waiting clients and returns the nodes to query.
    pub fn poll_starts(&mut self, config: &Config, me: &Node, now: Timestamp) -> Vec<NodeId> {
        if self.starts.waiting.is_empty() {
            return Vec::new();
        }
        if let Some(start) = self.start_here(now) {
            self.starts.on_report(config, me.id, &start, now);
        }

        let mut ask = Vec::new();
        self.starts
            .waiting
            .retain_mut(|waiter| waiter.poll(config, me, now, &mut ask));
        ask
    }
}

impl StartWaiter {
    /// Adds the node to `ask` if a query is due. Returns whether the client still waits.
    fn poll(&mut self, config: &Config, me: &Node, now: Timestamp, ask: &mut Vec<NodeId>) -> bool {
        if now.longest_since(self.since) > START_TIMEOUT {
            let units = self
                .last_sent
                .as_ref()
                .map(|start| start.units.as_str())
                .filter(|units| !units.is_empty());
            let late = format!(
                "{}: not finished after {} s",
                units.unwrap_or("the start"),
                START_TIMEOUT.as_secs()
            );
            self.reply(config, self.epoch, "failed", &late);
            return false;
        }

        if self.node != me.id && now.longest_since(self.last_seen) > REPLY_TIMEOUT {
            self.reply(config, self.epoch, "unknown", "");
            return false;
        }
        if self.node != me.id
            && self
                .asked
                .is_none_or(|at| now.longest_since(at) >= QUERY_INTERVAL)
        {
            self.asked = Some(now);
            ask.push(self.node);
        }
        true
    }

    /// Forwards `start` if it changed, and returns whether it is still in progress.
    fn forward(&mut self, config: &Config, start: &StartProgress) -> bool {
        if self.last_sent.as_ref() != Some(start) {
            let state = match start.state {
                StartState::Up => "up",
                StartState::Failed => "failed",
                StartState::Starting => "starting",
            };
            self.reply(config, start.epoch, state, &start.units);
            self.last_sent = Some(start.clone());
        }
        start.state == StartState::Starting
    }

    fn reply(&self, config: &Config, epoch: Epoch, state: &str, units: &str) {
        let node = config.node_name(self.node).to_owned();
        self.client.send(ControlReply::Start {
            node,
            epoch: epoch.0,
            state: state.into(),
            units: units.into(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::{Incarnation, LeaseRecord};

    fn lease_term(epoch: u64, held: bool) -> LeaseTerm {
        let value = LeaseRecord::lease_term(
            Epoch(epoch),
            NodeId(1),
            Incarnation {
                boot: 1,
                nonce: epoch,
            },
        );
        LeaseTerm {
            value,
            sent: Timestamp::default(),
            lease: Duration::from_secs(2),
            held,
            may_suspend: false,
        }
    }

    fn state(starts: &StartTracker) -> Option<(u64, StartState, &str)> {
        starts
            .here
            .as_ref()
            .map(|start| (start.epoch.0, start.state, start.units.as_str()))
    }

    fn at(ms: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_millis(ms))
    }

    #[test]
    fn start_has_exactly_one_outcome() {
        let mut starts = StartTracker::default();
        starts.record_term(&lease_term(1, false), at(0));
        assert_eq!(state(&starts), None, "nothing was held");
        starts.record_term(&lease_term(2, true), at(1));
        starts.record_term(&lease_term(2, true), at(2));
        assert_eq!(state(&starts), Some((2, StartState::Starting, "")));
        starts.is_up(at(100));
        starts.has_failed("web.service (exit-code)", at(150));
        starts.settle(at(9000));
        starts.record_term(&lease_term(2, false), at(9000));
        assert_eq!(
            state(&starts),
            Some((2, StartState::Failed, "web.service (exit-code)")),
            "what is up so briefly is not"
        );
        starts.record_term(&lease_term(4, true), at(10_000));
        starts.settle(at(19_000));
        assert_eq!(
            state(&starts),
            Some((4, StartState::Starting, "")),
            "that of epoch 2 was up"
        );
        starts.is_up(at(20_000));
        starts.is_up(at(20_900));
        starts.has_failed("later", at(21_001));
        starts.record_term(&lease_term(4, false), at(22_000));
        assert_eq!(
            state(&starts),
            Some((4, StartState::Up, "")),
            "what ends later did start"
        );
        starts.record_term(&lease_term(5, true), at(30_000));
        starts.record_term(&lease_term(5, false), at(30_001));
        assert_eq!(
            state(&starts),
            Some((5, StartState::Failed, "")),
            "it was lost on the way"
        );
    }
}
