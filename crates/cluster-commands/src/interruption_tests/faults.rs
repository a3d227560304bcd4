//! The connection from a command to the modelled hosts, with one fault at a chosen step.

use super::model::{BYSTANDER, NODES, World, backing};
use hotspare_daemon::{Exit, Failure};
use hotspare_remote::{NodeReply, NodeRequest};
use hotspare_remote_protocol::session::{Recovery, SessionAction};
use hotspare_rollout::procedure::Cluster;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The command is killed while the step runs. The other nodes notice before the step has ended.
    Kill,
    /// The connection to this node is cut, before the step or after it.
    Cut(&'static str, bool),
    /// This node loses power, in the middle of the step or after it, and the command ends.
    Reboot(&'static str, bool),
    Fail,
    /// The backing's path leads to another disk during the step.
    SwapDisk,
}

#[derive(Clone, Default)]
pub struct Simulation {
    pub world: RefCell<World>,
    pub fault: Option<(usize, Fault)>,
    pub steps: Cell<usize>,
    /// The subjects that status shows as unfinished.
    pub notes: RefCell<BTreeSet<String>>,
    pub last_note: RefCell<String>,
    disconnected: RefCell<Vec<&'static str>>,
    /// The recovery of each node, and the epoch at which it was stored.
    pending: RefCell<BTreeMap<String, (Recovery, u64)>>,
}

impl Simulation {
    pub fn new() -> Simulation {
        Simulation {
            world: World::new().into(),
            ..Simulation::default()
        }
    }

    /// Ends the command, and lets the nodes recover for this long.
    pub fn end_command(&mut self, waited: Duration) {
        self.disconnected.replace(NODES.into());
        for waited in [Duration::ZERO, Duration::ZERO, waited] {
            self.run_watchers(None, waited);
        }
        self.disconnected.take();
        self.steps.take();
        self.fault = None;
    }

    /// The node starts its group before its recovery runs.
    fn reboot(&self, node: &str) {
        self.disconnected.replace(NODES.into());
        let pending = self.pending.borrow();
        let wait = pending
            .get(node)
            .and_then(|(recovery, _)| recovery.standby.as_ref());
        self.world
            .borrow_mut()
            .reboot(node, wait.is_some_and(|wait| !wait.has_data));
    }

    fn run_watchers(&self, busy: Option<&str>, waited: Duration) {
        for node in self
            .disconnected
            .borrow()
            .iter()
            .filter(|node| Some(**node) != busy)
        {
            self.resume(node, Some(waited)).unwrap();
        }
    }

    fn resume(&self, node: &str, waited: Option<Duration>) -> Result<(), Failure> {
        let Some((recovery, epoch)) = self.pending.borrow().get(node).cloned() else {
            return Ok(());
        };
        let is_new_term = self
            .world
            .borrow()
            .holder
            .as_ref()
            .map(|_| self.world.borrow().epoch > epoch);
        if recovery
            .standby
            .as_ref()
            .zip(waited)
            .is_some_and(|(wait, waited)| wait.must_wait(is_new_term, waited))
        {
            return Ok(());
        }
        self.pending.borrow_mut().remove(node);
        let is_installed = |text: &str| self.world.borrow().hosts[node].config.active == text;
        recovery.run(is_installed, |request| self.execute(node, request, None))
    }

    fn execute(
        &self,
        node: &str,
        request: &NodeRequest,
        fault: Option<Fault>,
    ) -> Result<(), Failure> {
        let mut world = self.world.borrow_mut();
        let swap = |world: &mut World| {
            if let (NodeRequest::Volume { text, .. }, Some(Fault::SwapDisk)) = (request, fault) {
                let disks = &mut world.host(node).disks;
                let own = disks.insert(backing(text, node).unwrap(), disks[BYSTANDER].clone());
                disks.insert(BYSTANDER.into(), own.unwrap());
            }
        };
        swap(&mut world);
        let result = world.handle(node, request, fault == Some(Fault::Fail));
        swap(&mut world);
        world.tick();
        result.map(drop)
    }
}

impl Cluster for Simulation {
    fn call(&self, node: &str, request: &NodeRequest) -> Result<NodeReply, Failure> {
        self.open(node)?;
        self.world.borrow_mut().handle(node, request, false)
    }

    fn open(&self, node: &str) -> Result<(), Failure> {
        if self.disconnected.borrow().contains(&node) {
            Err(Failure::new(Exit::Unavailable, "cut"))
        } else {
            Ok(())
        }
    }

    fn send(&self, node: &str, action: SessionAction) -> Result<(), Failure> {
        let step = self.steps.replace(self.steps.get() + 1);
        let fault = self
            .fault
            .filter(|(at, _)| *at == step)
            .map(|(_, fault)| fault);
        self.open(node)?;
        match fault {
            Some(Fault::Kill) => self.disconnected.borrow_mut().extend(NODES),
            Some(Fault::Cut(victim, _)) => self.disconnected.borrow_mut().push(victim),
            _ => {}
        }
        self.run_watchers(Some(node), Duration::ZERO);
        let (rebooted, fault) = match fault {
            Some(Fault::Reboot(victim, after)) => (
                Some(victim),
                (victim == node && !after).then_some(Fault::Fail),
            ),
            _ => (None, fault),
        };
        let result = match action {
            _ if matches!(fault, Some(Fault::Cut(victim, false)) if victim == node) => Ok(()),
            SessionAction::Step { request, recovery } => {
                if !recovery.is_empty() {
                    self.pending
                        .borrow_mut()
                        .insert(node.into(), (*recovery, self.world.borrow().epoch));
                }
                self.execute(node, &request, fault)
            }
            SessionAction::Resume { force } if fault != Some(Fault::Fail) => {
                self.resume(node, (!force).then_some(Duration::ZERO))
            }
            _ => Err(Failure::new(Exit::No, "injected")),
        };
        if let Some(victim) = rebooted {
            self.reboot(victim);
        }
        self.run_watchers(None, Duration::ZERO);
        self.open(node).and(result)
    }

    fn note(&self, subject: &str, text: Option<&str>) {
        if NODES.iter().any(|node| self.open(node).is_ok()) {
            let mut notes = self.notes.borrow_mut();
            notes.remove(subject);
            self.last_note.replace(text.unwrap_or_default().into());
            notes.extend(text.map(|_| subject.to_owned()));
        }
    }

    fn close(&self) {}

    fn open_ports(&self, _: &str) -> Result<(), Failure> {
        Ok(())
    }

    fn preview(&self, _: &str) -> Result<(), Failure> {
        Ok(())
    }

    fn distribute(&self, _: &str, text: &str) -> Result<(), Failure> {
        let request = Box::new(NodeRequest::Install {
            text: text.into(),
            open: false,
        });
        let step = SessionAction::Step {
            request,
            recovery: Box::default(),
        };
        NODES
            .iter()
            .try_for_each(|node| self.send(node, step.clone()))
    }

    fn now(&self) -> Duration {
        Duration::from_secs(10 * self.world.borrow().ticks)
    }

    fn sleep(&self) {
        self.world.borrow_mut().tick();
    }
}
