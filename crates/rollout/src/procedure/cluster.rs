//! How a plan reaches the nodes. Tests replace ssh with a simulated cluster.

use crate::distribute::{Rollout, RolloutOptions, newest};
use crate::network::PortTest;
use hotspare_daemon::clock;
use hotspare_daemon::{say, say_error};
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_remote::{Node, NodeReply, NodeRequest, PendingCall, Ssh};
use hotspare_remote_protocol::session::{HostAction, SessionAction};
use hotspare_remote_protocol::volume::{CopyPass, PROGRESS, PROGRESS_END, VolumeAction};
use hotspare_ui::progress::ProgressBar;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::mpsc::Sender;
use std::time::Duration;

pub trait Cluster {
    /// Runs a request that needs no recovery.
    fn call(&self, node: &str, request: &NodeRequest) -> Result<NodeReply>;
    /// Opens the session on a node, which first recovers from any earlier command.
    fn open(&self, node: &str) -> Result;
    fn send(&self, node: &str, action: SessionAction) -> Result;
    /// Stores or removes the note of an unfinished command on all nodes with a session.
    fn note(&self, subject: &str, text: Option<&str>);
    /// Ends all sessions.
    fn close(&self);
    /// Checks `text` on all nodes and shows the changes.
    fn preview(&self, text: &str) -> Result;
    /// Opens the host firewalls for `text`, and fails if a port stays blocked.
    fn open_ports(&self, text: &str) -> Result;
    /// Applies `text` on all reachable nodes, unless another change has followed `base`.
    fn distribute(&self, base: &str, text: &str) -> Result;
    fn now(&self) -> Duration;
    /// Pauses between two polls.
    fn sleep(&self);

    /// Returns a typed client for requests that need no recovery.
    fn node<'a>(&'a self, name: &'a str) -> Node<'a, Failure> {
        Node::via(name, move |request| self.call(name, request))
    }
}

pub struct SshCluster {
    id: u64,
    /// `None` for a shared or standalone witness, which has no sessions.
    sessions: RefCell<BTreeMap<String, Option<Sender<()>>>>,
}

impl Default for SshCluster {
    fn default() -> Self {
        SshCluster {
            id: clock::seed(),
            sessions: RefCell::default(),
        }
    }
}

/// Runs a request, and passes on the lines that it prints while it runs.
fn exchange(node: &str, request: &NodeRequest, on_line: impl FnMut(String)) -> Result<NodeReply> {
    let mut call = hotspare_remote::spawn(node, request)?;
    if request.reports_progress() {
        let lines = std::iter::repeat_with(|| call.line());
        lines
            .take_while(|line| !line.is_empty() && line != PROGRESS_END)
            .for_each(on_line);
    }
    Ok(call.finish()?)
}

/// Announces a step, and returns a progress bar if it copies data.
fn announce(node: &str, request: &NodeRequest) -> Option<ProgressBar> {
    let (label, copies) = match request {
        NodeRequest::Volume { action, .. } => match action {
            VolumeAction::Import(pass) | VolumeAction::Export(pass) => match pass {
                CopyPass { last: true, .. } => ("last pass, service stopped", true),
                CopyPass { since: None, .. } => ("copying the data", true),
                _ => ("copying recent changes", hotspare_ui::detail::is_shown()),
            },
            VolumeAction::Reclaim => ("copying the data back", true),
            VolumeAction::SaveImage { .. } => ("saving the current data", true),
            VolumeAction::WriteImage { .. } => ("writing the image", true),
            VolumeAction::Create { .. } => ("preparing the replica", false),
            _ => return None,
        },
        NodeRequest::Install { .. }
        | NodeRequest::Host {
            act: HostAction::Configure { .. },
        } => ("writing the configuration", false),
        NodeRequest::Start => ("starting", false),
        _ => return None,
    };

    if !copies && hotspare_ui::detail::is_shown() {
        say_error!("hotspare: {node}: {label}");
    }
    copies.then(|| ProgressBar::new(label))
}

impl Cluster for SshCluster {
    fn call(&self, node: &str, request: &NodeRequest) -> Result<NodeReply> {
        exchange(node, request, drop)
    }

    fn open(&self, node: &str) -> Result {
        if !self.sessions.borrow().contains_key(node) {
            let held = hotspare_remote::hold(
                node,
                &NodeRequest::Session {
                    id: self.id,
                    act: SessionAction::Hold,
                },
            )?;
            self.sessions
                .borrow_mut()
                .insert(node.into(), held.map(PendingCall::keep_alive));
        }
        Ok(())
    }

    fn send(&self, node: &str, act: SessionAction) -> Result {
        self.open(node)?;
        let mut bar = if let SessionAction::Step { request, .. } = &act {
            announce(node, request)
        } else {
            None
        };
        let request = match act {
            _ if self.sessions.borrow()[node].is_some() => {
                NodeRequest::Session { id: self.id, act }
            }
            // A witness without sessions can run the steps that need no recovery.
            SessionAction::Step { request, recovery } if recovery.is_empty() => *request,
            SessionAction::Resume { .. } => return Ok(()),
            _ => fail!(
                No,
                "{node}: it is a shared or standalone witness, which only votes"
            ),
        };

        bar.iter_mut().for_each(|bar| bar.set(0));
        exchange(node, &request, |line| {
            match line.strip_prefix(PROGRESS).map(str::parse::<u64>) {
                Some(Ok(percent)) => bar.iter_mut().for_each(|bar| bar.set(percent.min(99))),
                _ => say!("{node}: {line}"),
            }
        })?;
        bar.iter_mut().for_each(|bar| bar.set(100));
        Ok(())
    }

    fn note(&self, subject: &str, text: Option<&str>) {
        crate::unfinished::note(&Ssh, self.sessions.borrow().keys(), subject, text);
    }

    fn close(&self) {
        self.sessions.borrow_mut().clear();
    }

    fn preview(&self, text: &str) -> Result {
        Rollout::begin(&Ssh, &parse(text)?)?
            .apply(
                text,
                RolloutOptions {
                    dry_run: true,
                    ..Default::default()
                },
            )
            .map(drop)
    }

    fn distribute(&self, base: &str, text: &str) -> Result {
        let rollout = Rollout::begin(&Ssh, &parse(text)?)?;
        let newest = newest(&rollout.nodes)?;
        if !newest.runs(base) && !newest.runs(text) {
            fail!(
                No,
                "another command has changed the configuration meanwhile"
            );
        }

        if rollout.nodes.iter().all(|(_, state)| state.active == text) {
            return Ok(());
        }
        let existing = newest.number().filter(|_| newest.active == text);
        rollout
            .apply(
                text,
                RolloutOptions {
                    dry_run: false,
                    yes: true,
                    force: true,
                    existing,
                    is_step: true,
                },
            )
            .map(drop)
    }

    fn open_ports(&self, text: &str) -> Result {
        let config = parse(text)?;
        let nodes: Vec<String> = self.sessions.borrow().keys().cloned().collect();
        PortTest::run(&Ssh, &config, &nodes).open(&Ssh, &config, text)
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(clock::now().boot)
    }

    fn sleep(&self) {
        std::thread::sleep(Duration::from_millis(500));
    }
}
