//! The state of the lease client. The submodules add its handlers, one kind of input or output each.

mod fencing;
pub mod main_loop;
mod network;
mod placement;
mod quorum_disk;
mod requests;
mod status;
mod sweep;

use crate::group::{self, GroupAction, GroupDriver};
use crate::observers::bus::BusRequest;
use crate::state_files::state_directory;
use crate::{history, round_trips};
use fencing::FenceActions;
use hotspare_config::{Config, Node};
use hotspare_core::lease::Input;
use hotspare_core::{GroupId, NodeId};
use hotspare_daemon::datagrams::Port;
use hotspare_daemon::routes::Routes;
use hotspare_daemon::{clock, identity};
use hotspare_ipc::status::voter_problems::VoterProblems;
use hotspare_os::prelude::*;
use hotspare_os::{files, paths};
use hotspare_wire::{Endpoint, Frame, FrameBody, Key, Service};
use placement::Placement;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// The state of the daemon.
pub struct Daemon {
    config: Config,
    me: Node,
    /// Sessions with the arbiters. `peers` uses the same key for the other lease clients.
    voters: Endpoint,
    peers: Endpoint,
    to_voters: Routes,
    to_peers: Routes,
    groups: BTreeMap<GroupId, GroupDriver>,
    bus: Sender<BusRequest>,
    published: BTreeMap<GroupId, hotspare_bus::lease1::Lease1>,
    fencing: FenceActions,
    placement: Placement,
    history: history::History,
    round_trips: round_trips::RoundTrips,
    recoveries: crate::services::requests::RecoveryRequests,
    voter_problems: VoterProblems,
    sweeps: sweep::Schedule,
    files: crate::directory_watch::DirectoryWatch,
    /// The groups for which this node is a stable primary.
    primary: tokio::sync::watch::Sender<Vec<GroupId>>,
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
    /// Opens every group of this node. The receiver is for the D-Bus task.
    pub fn open(config: Config, me: Node, key: &Key) -> Result<(Self, Receiver<BusRequest>)> {
        let running = group::RunningGroup::find_all(&config);
        let config = group::deployment::as_deployed(config, &running);
        let endpoint = |service| identity::endpoint(&config, key, service, config.shortest_step());
        let voters = endpoint(Service::Vote);
        let peers = endpoint(Service::Lease);

        let boot = clock::boot_digest().context(Exit::OsErr, "cannot read the boot id")?;
        let mut groups = BTreeMap::new();
        for group in config.groups_of(&me.name) {
            groups.insert(
                group.id,
                GroupDriver::open(&config, &me, group, boot, &running)?,
            );
        }

        let machine = hotspare_daemon::machine::MachineCheck::open(&state_directory(), &me);
        groups
            .values_mut()
            .for_each(|run| run.eligibility.set_machine(machine.clone()));
        let voter = std::path::Path::new(paths::ARBITER_STATE).join(&config.cluster);
        machine.start(config.runs_voter(&me.name).then_some(voter))?;

        // The gate reads this to identify the active configuration.
        let digest = format!("{:016x}", config.digest);
        if let Err(failure) = files::write(format!("{}/digest", paths::RUNTIME), digest, 0o644) {
            tracing::warn!("{failure}; units may be older than the configuration");
        }

        let to_voters = Routes::new(&config, &me, Port::Arbiter);
        let to_peers = Routes::new(&config, &me, Port::Lease);
        let (bus, requests) = channel(64 + 4 * config.groups.len()); // every group publishes at startup
        let _ = hotspare_ipc::strays::prepare(); // errors are logged on first use
        let node = Self {
            fencing: FenceActions::new(&config),
            placement: Placement::new(&config, &me.name),
            config,
            me,
            voters,
            peers,
            to_voters,
            to_peers,
            groups,
            bus,
            published: BTreeMap::new(),
            history: history::History::open(),
            round_trips: round_trips::RoundTrips::default(),
            recoveries: Default::default(),
            voter_problems: VoterProblems::default(),
            sweeps: Default::default(),
            files: Default::default(),
            primary: Default::default(),
        };
        Ok((node, requests))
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
                    if self
                        .bus
                        .try_send(BusRequest::CheckFailedUnits(group))
                        .is_err()
                    {
                        tracing::warn!("cannot check for failed services: the D-Bus queue is full");
                    }
                }
            }
        }
    }
}
