//! The state of the lease client. The submodules add its handlers, one kind of input or output each.

mod fencing;
mod footprint;
pub mod main_loop;
mod network;
mod observations;
mod placement;
mod quorum_disk;
mod requests;
mod status;
mod sweep;

use crate::bus::BusRequest;
use crate::events::WatchedGroup;
use crate::fence_actions::{FenceActions, pair_units};
use crate::group::{self, GroupAction, GroupDriver};
use crate::placement_state::Placement;
use crate::{history, pause, round_trips};
use hotspare_config::{Config, Node};
use hotspare_core::lease::Input;
use hotspare_core::message::PeerMessage;
use hotspare_core::{GroupId, NodeId};
use hotspare_daemon::datagrams::Port;
use hotspare_daemon::routes::Routes;
use hotspare_daemon::{Exit, Failure, clock, identity};
use hotspare_host::atomic_file;
use hotspare_local::status::voter_problems::VoterProblems;
use hotspare_wire::{Endpoint, Frame, FrameBody, Key, Service};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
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
    /// Earliest time of the next sweep over all groups.
    next_sweep: u64,
    /// Something may have changed since the last sweep.
    sweep_pending: bool,
}

/// The output of one loop iteration, batched so that frames for one node share a datagram.
#[derive(Default)]
struct Outgoing {
    voters: BTreeMap<NodeId, Vec<Frame>>,
    peers: BTreeMap<NodeId, Vec<Frame>>,
    raw: Vec<(Vec<u8>, Vec<SocketAddr>)>,
    /// Frames for peers that need their own datagram, because an older release drops the whole datagram.
    unbatched: Vec<(NodeId, Frame)>,
    /// Frames for every voter, one datagram each.
    reports: Vec<Frame>,
    /// Frames for the group's other candidates, one datagram each.
    candidates: Vec<Frame>,
}

impl Daemon {
    /// Opens every group of this node. The receiver is for the D-Bus task.
    pub fn open(
        config: Config,
        me: Node,
        key: &Key,
    ) -> Result<(Daemon, Receiver<BusRequest>), Failure> {
        let endpoint = |service| identity::endpoint(&config, key, service, config.shortest_step());
        let (voters, peers) = (endpoint(Service::Vote), endpoint(Service::Lease));
        let boot = clock::boot_digest().map_err(Exit::OsErr.context("cannot read the boot id"))?;
        let running = group::RunningGroup::find_all(&config);
        let groups = config.groups_of(&me.name).map(|group| {
            Ok((
                group.id,
                GroupDriver::open(&config, &me, group, boot, &running)?,
            ))
        });
        let mut groups = groups.collect::<Result<BTreeMap<_, _>, Failure>>()?;
        let machine = hotspare_daemon::machine::MachineCheck::open(&pause::state_directory(), &me);
        groups
            .values_mut()
            .for_each(|run| run.eligibility.machine = machine.clone());
        machine.start()?;
        // The gate reads this to identify the active configuration.
        let digest = std::path::Path::new(hotspare_local::page::DIRECTORY).join("digest");
        if let Err(error) =
            atomic_file::write(&digest, format!("{:016x}", config.digest).as_bytes(), 0o644)
        {
            tracing::warn!(
                "cannot write {}: {error}; units may be older than the configuration",
                digest.display()
            );
        }
        let (to_voters, to_peers) = (
            Routes::new(&config, &me, Port::Arbiter),
            Routes::new(&config, &me, Port::Lease),
        );
        let (bus, requests) = channel(64 + 4 * config.groups.len()); // every group publishes at startup
        let _ = hotspare_local::strays::prepare(); // errors are logged on first use
        FenceActions::forget(config.nodes.iter().map(|node| node.name.clone()));
        let (published, fencing) = (BTreeMap::new(), FenceActions::default());
        let placement = Placement::new(&config, &me.name);
        let node = Daemon {
            config,
            me,
            voters,
            peers,
            to_voters,
            to_peers,
            groups,
            bus,
            published,
            fencing,
            placement,
            history: history::History::open(),
            round_trips: round_trips::RoundTrips::default(),
            recoveries: Default::default(),
            voter_problems: VoterProblems::default(),
            next_sweep: 0,
            sweep_pending: false,
        };
        Ok((node, requests))
    }

    fn watched(&self) -> Vec<WatchedGroup> {
        let watched = |(id, run): (&GroupId, &GroupDriver)| {
            let (name, standby) = (run.config.name.clone(), run.units_of_standby());
            WatchedGroup {
                group: *id,
                name,
                target: run.config.unit_name("cluster-primary", "target"),
                followed_target: (run.config.follows.as_ref()).and_then(|name| {
                    Some(
                        self.config
                            .group(name)?
                            .unit_name("cluster-primary", "target"),
                    )
                }),
                standby,
                units: run.units_that_may_fail(),
                replica: run
                    .config
                    .replica
                    .as_ref()
                    .map(|replica| replica.unit.clone()),
                standby_units: run.config.standby_units.clone(),
                fence_units: pair_units(&self.config, &self.me),
                engines: (run.config.volumes.iter())
                    .map(|volume| format!("hotspare-replicate@{}.service", volume.name))
                    .collect(),
                interfaces: run.interfaces(&self.me.name),
            }
        };
        self.groups.iter().map(watched).collect()
    }

    fn input(&mut self, group: GroupId, input: Input, out: &mut Outgoing) {
        let Some(run) = self.groups.get_mut(&group) else {
            return;
        };
        let mut commands = run.handle(&self.config, &self.me, clock::now(), input);
        if let Some(claimed) = run.claimed() {
            commands.extend(run.handle(&self.config, &self.me, clock::now(), claimed));
        }
        for command in commands {
            match command {
                GroupAction::ToVoter { to, message } => {
                    out.voters.entry(to).or_default().push(Frame {
                        group,
                        body: FrameBody::ToVoter(message),
                    });
                }
                GroupAction::ToPeer {
                    to,
                    message: message @ PeerMessage::Pin { .. },
                } => {
                    let mut releases = self.peers.releases(Duration::from_nanos(clock::now().boot));
                    if releases.any(|(node, release)| node == to && release.is_some()) {
                        out.unbatched.push((
                            to,
                            Frame {
                                group,
                                body: FrameBody::Peer(message),
                            },
                        ));
                    }
                }
                GroupAction::ToPeer { to, message } => {
                    out.peers.entry(to).or_default().push(Frame {
                        group,
                        body: FrameBody::Peer(message),
                    });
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
