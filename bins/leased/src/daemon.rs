//! The state of the lease client. The submodules add its handlers, one kind of input or output each.

mod fencing;
pub mod main_loop;
mod network;
mod placement;
mod quorum_disk;
pub mod reconfigure;
mod requests;
mod status;
mod sweep;

use crate::control::Client;
use crate::group::{GroupAction, GroupDriver};
use crate::state_files::state_directory;
use crate::{history, round_trips};
use fencing::FenceActions;
use hotspare_config::{Config, Node};
use hotspare_core::lease::Input;
use hotspare_core::{GroupId, NodeId};
use hotspare_daemon::datagrams::Port;
use hotspare_daemon::machine::MachineCheck;
use hotspare_daemon::routes::Routes;
use hotspare_daemon::{clock, identity};
use hotspare_ipc::status::voter_changes::ChangeReports;
use hotspare_ipc::status::voter_problems::VoterProblems;
use hotspare_os::paths;
use hotspare_os::prelude::*;
use hotspare_wire::{Endpoint, Frame, FrameBody, HandshakeParameters, Key, Service};
use placement::Placement;
use reconfigure::Loaded;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use tokio::sync::mpsc::{Sender, channel};

/// The state of the daemon.
pub struct Daemon {
    config: Config,
    me: Node,
    machine: MachineCheck,
    handshake: HandshakeParameters,
    /// Sessions with the arbiters. `peers` uses the same key for the other lease clients.
    voters: Endpoint,
    peers: Endpoint,
    to_voters: Routes,
    to_peers: Routes,
    groups: BTreeMap<GroupId, GroupDriver>,
    /// Asks an observer whether a unit of a group's primary role has failed.
    failure_checks: Sender<GroupId>,
    bus: hotspare_bus::Publisher<hotspare_bus::lease1::Lease1>,
    fencing: FenceActions,
    placement: Placement,
    history: history::History,
    round_trips: round_trips::RoundTrips,
    recoveries: crate::services::requests::RecoveryRequests,
    voter_problems: VoterProblems,
    voter_changes: ChangeReports,
    sweeps: sweep::Schedule,
    files: crate::directory_watch::DirectoryWatch,
    /// The groups for which this node is a stable primary.
    primary: tokio::sync::watch::Sender<Vec<GroupId>>,
    /// The caller that has just asked for the active configuration to be loaded.
    reload_request: Option<Client>,
}

/// The output of one loop iteration, batched so that frames for one node share a datagram.
#[derive(Default)]
struct Outgoing {
    voters: BTreeMap<NodeId, Vec<Frame>>,
    peers: BTreeMap<NodeId, Vec<Frame>>,
    raw: Vec<(Vec<u8>, Vec<SocketAddr>)>,
    /// Frames that expect no reply, for one lease client or arbiter.
    peer_reports: BTreeMap<NodeId, Vec<Frame>>,
    voter_reports: BTreeMap<NodeId, Vec<Frame>>,
    /// Frames for every voter.
    reports: Vec<Frame>,
    /// Frames for the group's other candidates.
    candidates: Vec<Frame>,
}

impl Daemon {
    /// Opens every group of this node.
    pub fn open(loaded: Loaded, key: &Key) -> Result<Self> {
        let Loaded { config, me, .. } = &loaded;
        let endpoint = |service| identity::endpoint(config, key, service, config.shortest_step());
        let voter = std::path::Path::new(paths::ARBITER_STATE).join(&config.cluster);
        let voter = config.runs_voter(&me.name).then_some(voter);
        let _ = hotspare_ipc::strays::prepare(); // errors are logged on first use

        let mut node = Self {
            config: config.clone(),
            me: me.clone(),
            machine: MachineCheck::open(&state_directory(), me),
            handshake: loaded.handshake.clone(),
            voters: endpoint(Service::Vote),
            peers: endpoint(Service::Lease),
            to_voters: Routes::new(config, me, Port::Arbiter),
            to_peers: Routes::new(config, me, Port::Lease),
            groups: BTreeMap::new(),
            failure_checks: channel(1).0,
            bus: Default::default(),
            fencing: FenceActions::new(config),
            placement: Placement::default(),
            history: history::History::open(),
            round_trips: round_trips::RoundTrips::default(),
            recoveries: Default::default(),
            voter_problems: VoterProblems::default(),
            voter_changes: ChangeReports::default(),
            sweeps: Default::default(),
            files: Default::default(),
            primary: Default::default(),
            reload_request: None,
        };
        node.adopt(loaded)?;
        node.machine.clone().start(voter)?;
        Ok(node)
    }

    /// Visits the groups in turn, and passes each the inputs that `update` returns for it.
    fn update_all<I: IntoIterator<Item = Input>>(
        &mut self,
        out: &mut Outgoing,
        update: impl Fn(&mut GroupDriver) -> I,
    ) {
        for group in Vec::from_iter(self.groups.keys().copied()) {
            let inputs = update(self.groups.get_mut(&group).expect("its own key"));
            self.inputs(group, inputs, out);
        }
    }

    fn inputs(
        &mut self,
        group: GroupId,
        inputs: impl IntoIterator<Item = Input>,
        out: &mut Outgoing,
    ) {
        for input in inputs {
            self.input(group, input, out);
        }
    }

    fn input(&mut self, group: GroupId, input: Input, out: &mut Outgoing) {
        let Some(run) = self.groups.get_mut(&group) else {
            return;
        };
        let mut actions = run.handle(&self.config, &self.me, clock::now(), input);
        if let Some(claimed) = run.claimed() {
            actions.extend(run.handle(&self.config, &self.me, clock::now(), claimed));
        }
        while let Some((voter, leave)) = run.lease.next_dismissal() {
            let body = FrameBody::Leave(leave);
            out.voter_reports
                .entry(voter)
                .or_default()
                .push(Frame { group, body });
        }
        if run.has_changed() {
            self.sweeps.note_change(clock::now());
        }

        for action in actions {
            match action {
                GroupAction::ToVoter { to, message } => {
                    let body = FrameBody::ToVoter(message);
                    out.voters
                        .entry(to)
                        .or_default()
                        .push(Frame { group, body });
                }
                GroupAction::ToPeer { to, message } => {
                    let body = FrameBody::Peer(message);
                    out.peers.entry(to).or_default().push(Frame { group, body });
                }
                GroupAction::Fence(target) => self.request_fence(target.node),
                GroupAction::CheckFailedUnits => {
                    if self.failure_checks.try_send(group).is_err() {
                        tracing::warn!("cannot check for failed services: the D-Bus queue is full");
                    }
                }
            }
        }
    }
}
