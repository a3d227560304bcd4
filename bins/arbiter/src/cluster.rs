//! The voter of one cluster: routes messages between the encrypted sessions and the voters of its groups.

mod announce;
mod departure;
mod frames;
mod probation;
mod relay;
mod removed;

use crate::digests::ConfigDifferences;
use crate::disk_test::DiskTest;
use crate::effects::Effect;
use crate::group::{GroupVoter, voting_state};
use crate::resources::ResourceGuard;
use hotspare_config::{Config, Node};
use hotspare_core::joining::{JoinCommand, JoinStage, QUERY_INTERVAL};
use hotspare_core::membership::MembershipCommand;
use hotspare_core::startup::VoterState;
use hotspare_core::voter::VoterCommand;
use hotspare_core::{GroupId, LeaseRecord, NodeId, Timestamp};
use hotspare_daemon::datagrams::Port;
use hotspare_daemon::disk_socket::DiskDatagram;
use hotspare_daemon::machine::MachineCheck;
use hotspare_daemon::routes::Routes;
use hotspare_daemon::{Priority, clock, identity, message_id, record};
use hotspare_ipc::status::voter::{ClusterStatus, DuplicateNode, VoterGroup, VotingState};
use hotspare_ipc::status::voter_changes::ChangeReports;
use hotspare_ipc::status::voter_problems::VoterProblems;
use hotspare_os::prelude::*;
use hotspare_reachability::{HostNetwork, Monitor};
use hotspare_wire::{Batch, Endpoint, Frame, FrameBody, Service, decode};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// One cluster that this process votes in.
pub struct ClusterVoter {
    pub config: Config,
    pub disk_test: DiskTest,
    me: Node,
    /// A possible copy only announces itself and queries its peers (M4, M5).
    pub machine: MachineCheck,
    next_query: u64,
    /// The directories of the registers and of the volatile state.
    pub directories: [PathBuf; 2],
    /// Sessions with lease clients. Peer voters use the same node keys, but a separate endpoint.
    clients: Endpoint,
    peers: Endpoint,
    to_clients: Routes,
    to_peers: Routes,
    groups: BTreeMap<GroupId, GroupVoter>,
    /// Those that have left the configuration, but may still run.
    removed: BTreeSet<GroupId>,
    resources: ResourceGuard,
    /// Nodes whose mismatching voter list has already been logged.
    mismatched: BTreeSet<NodeId>,
    /// Reachability monitors of the groups that this node is not a candidate of.
    monitors: BTreeMap<GroupId, Monitor>,
    differences: ConfigDifferences,
    problems: VoterProblems,
    changes: ChangeReports,
    /// When the configuration's digest is next announced, on the boot clock.
    next_announcement: u64,
    /// The last announcement was made before this voter had joined.
    was_joining: bool,
    /// Datagrams for the voters of quorum disks, each with its socket.
    to_disks: Vec<(PathBuf, DiskDatagram)>,
    departure: Option<departure::Departure>,
}

/// A datagram and all addresses of its recipient.
pub type Outgoing = (Vec<u8>, Vec<SocketAddr>);

impl ClusterVoter {
    /// Opens all registers of `config`.
    pub fn open(
        mut config: Config,
        node: Option<&str>,
        state: &Path,
        run: &Path,
    ) -> Result<ClusterVoter> {
        let me = identity::this_node(&config, node)?.clone();
        if !config.runs_voter(&me.name) {
            fail!(
                Config,
                "node \"{}\" is not a voter of cluster \"{}\"",
                me.name,
                config.cluster
            );
        }

        let key = identity::load_key(&config, &me)?;
        let endpoint = |service| identity::endpoint(&config, &key, service, config.shortest_step());
        let clients = endpoint(Service::Vote);
        let peers = endpoint(Service::PeerVoter);

        let boot = clock::boot_digest().context(Exit::OsErr, "cannot read the boot id")?;
        let directory = state.join(&config.cluster);
        let memory = run.join(&config.cluster);
        for directory in [&directory, &memory] {
            std::fs::create_dir_all(directory).cannot(Exit::CantCreate, "create", directory)?;
        }
        let configured = config.groups.len();
        config
            .groups
            .extend(removed::still_running(&config, &me, &directory, &memory));
        let removed = config.groups[configured..].iter().map(|it| it.id).collect();
        let groups = GroupVoter::open_all(&config, &me, &directory, &memory, boot)?;
        let to_clients = Routes::new(&config, &me, Port::Lease);
        let to_peers = Routes::new(&config, &me, Port::Arbiter);

        let observed = config
            .groups
            .iter()
            .filter(|group| !group.is_lock() && !group.candidates.contains(&me.name));
        let monitors = observed
            .map(|group| {
                (
                    group.id,
                    Monitor::new(&config, group, me.id, HostNetwork::default()),
                )
            })
            .collect();

        Ok(ClusterVoter {
            machine: MachineCheck::open(&directory, &me),
            resources: ResourceGuard::open(&config, &directory, clock::now())?,
            config,
            disk_test: DiskTest::new(&directory),
            me,
            clients,
            peers,
            to_clients,
            to_peers,
            groups,
            removed,
            mismatched: BTreeSet::new(),
            monitors,
            differences: ConfigDifferences::default(),
            problems: VoterProblems::default(),
            changes: ChangeReports::default(),
            next_announcement: 0,
            was_joining: false,
            to_disks: Vec::new(),
            departure: None,
            next_query: 0,
            directories: [directory, memory],
        })
    }

    /// Whether `datagram` is meant for this cluster.
    #[must_use]
    pub fn owns(&self, datagram: &[u8]) -> bool {
        self.clients.owns(datagram) || self.peers.owns(datagram)
    }

    /// Handles a datagram and returns the replies.
    ///
    /// Fails if a register cannot be written. The voter must then exit without replying.
    pub fn receive(
        &mut self,
        now: Timestamp,
        datagram: &[u8],
        source: SocketAddr,
    ) -> Result<Vec<Outgoing>> {
        let since = Duration::from_nanos(now.boot);
        let from_client = self.clients.owns(datagram);
        let (endpoint, routes) = if from_client {
            (&mut self.clients, &mut self.to_clients)
        } else {
            (&mut self.peers, &mut self.to_peers)
        };
        let received =
            endpoint.receive_from(since, datagram, &|node| routes.classify(node, source));
        let route = |node| routes.for_reply(node, source);
        let mut out: Vec<Outgoing> = received
            .send
            .into_iter()
            .map(|(node, bytes)| (bytes, route(node)))
            .collect();

        let Some((from, bytes)) = received.message else {
            if let Some(node) = received.outdated {
                identity::log_outdated(&self.config, node);
            } else if out.is_empty() && self.peers.is_addressed(datagram) {
                self.note_rejected_handshake(now, source.ip());
            }
            return Ok(out);
        };
        if self.machine.difference().is_some() {
            self.record_answers(from, &decode(&bytes).unwrap_or_default());
            return Ok(out);
        }
        if let Some(boot) = endpoint.boot_of(from) {
            for group_voter in self.groups.values_mut() {
                group_voter.note_sender(&self.config, from, boot);
            }
        }

        let frames = match decode(&bytes) {
            Ok(frames) => frames,
            Err(error) => {
                tracing::warn!(
                    "cannot decode a message from {}: {error}",
                    self.config.node_name(from)
                );
                return Ok(out);
            }
        };
        if frames.is_empty() || frames.iter().any(Frame::uses_cluster_link) {
            routes.learn(since, from, source);
        }
        if !from_client {
            self.relay_replies(from, &frames);
        }
        out.extend(self.handle_frames(now, from, from_client, frames)?);
        Ok(out)
    }

    /// Opens a session with the lease client of every candidate.
    ///
    /// A restart invalidates the previous sessions. A lease client would notice that only by a timeout, and lose this
    /// vote for up to two renewals.
    pub fn connect_to_candidates(&mut self, now: Timestamp) -> Vec<Outgoing> {
        let candidates: BTreeSet<&String> = self
            .config
            .groups
            .iter()
            .flat_map(|group| &group.candidates)
            .collect();
        let mut out = Vec::new();
        for node in candidates.into_iter().map(|name| NodeId::from_name(name)) {
            let route = self.to_clients.get(&node).cloned().unwrap_or_default();
            let datagrams = self
                .clients
                .send(Duration::from_nanos(now.boot), node, Vec::new());
            out.extend(datagrams.into_iter().map(|bytes| (bytes, route.clone())));
        }
        out
    }

    /// Replies to parked bids that are now due, and queries peer voters for groups that are still joining.
    pub fn tick(&mut self, now: Timestamp) -> Result<Vec<Outgoing>> {
        self.to_clients.refresh();
        self.to_peers.refresh();
        let mut outbox = Outbox::default();
        self.tick_probation(now)?;
        let may_vote = self.machine.difference().is_none();
        for group_voter in self.groups.values_mut().filter(|_| may_vote) {
            let boot = group_voter.boot();
            match &mut group_voter.state {
                VoterState::Voting(voter) => {
                    let commands = voter.tick(now);
                    let steps = group_voter.membership.tick(now, voter, boot);
                    execute_voter_commands(&self.config, group_voter, now, commands);
                    execute_membership_commands(group_voter, now, steps);
                }
                VoterState::Refused => {}
                VoterState::Joining(joining) => {
                    let group = &group_voter.group;
                    let request = hotspare_ipc::resume_request(&self.config.cluster, &group.name);
                    let commands =
                        if self.config.is_manual_pair() && std::fs::remove_file(request).is_ok() {
                            joining
                                .resume_alone(self.me.id, group.has_data())
                                .into_iter()
                                .collect()
                        } else {
                            joining.tick(now)
                        };
                    execute_join_commands(group_voter, commands);
                }
            }
        }
        for group_voter in self.groups.values_mut() {
            outbox.collect(group_voter)?;
        }

        let mut out = Vec::new();
        let since = Duration::from_nanos(now.boot);
        for (group, monitor) in &mut self.monitors {
            monitor.tick(since);
            let messages = monitor.take_messages().into_iter();
            out.extend(messages.filter_map(|message| {
                let reports = &mut outbox.reports;
                message.dispatch(since, *group, &mut self.clients, &self.to_clients, reports)
            }));
        }

        self.request_dismissal(now, &mut outbox);
        out.extend(self.encrypt(now, outbox));
        if self.is_announcement_due(now) {
            out.extend(self.announce(now));
        }
        Ok(out)
    }

    /// Returns whether some state is not durable yet.
    pub fn is_writing(&self) -> bool {
        self.groups.values().any(|voter| !voter.effects.is_empty())
    }

    /// Returns whether no renewal waits for a write.
    pub fn can_renew(&self) -> bool {
        self.groups.values().all(|voter| voter.effects.can_renew())
    }

    /// Boot-clock time of the next [`ClusterVoter::tick`].
    #[must_use]
    pub fn wake_at(&self, now: Timestamp) -> Option<u64> {
        if self.machine.difference().is_some() {
            return Some(now.plus(QUERY_INTERVAL).boot);
        }
        let checks = self.monitors.values().filter_map(Monitor::wake_at);
        self.groups
            .values()
            .filter_map(|group_voter| group_voter.wake_at(now))
            .chain(checks)
            .chain(self.departure.as_ref().map(|it| it.next_request))
            .min()
    }

    fn encrypt(&mut self, now: Timestamp, mut outbox: Outbox) -> Vec<Outgoing> {
        self.divert_to_disks(&mut outbox);
        let mut out = Vec::new();
        let mut send = |endpoint: &mut Endpoint, routes: &Routes, to: NodeId, batch: Batch| {
            for datagram in endpoint.send_batch(Duration::from_nanos(now.boot), to, batch) {
                out.push((datagram, routes.get(&to).cloned().unwrap_or_default()));
            }
        };

        for (to, messages) in &outbox.clients {
            let head = &[Frame::disk_test(self.disk_test.evidence())];
            let batch = Batch {
                head,
                messages,
                reports: &[],
            };
            send(&mut self.clients, &self.to_clients, *to, batch);
        }
        for ((to, list), messages) in &outbox.peers {
            let head = &[Frame::voters(*list)];
            let batch = Batch {
                head,
                messages,
                reports: &[],
            };
            send(&mut self.peers, &self.to_peers, *to, batch);
        }
        for (to, frames) in &outbox.reports {
            let batch = Batch {
                reports: &Vec::from_iter(frames),
                ..Batch::default()
            };
            send(&mut self.clients, &self.to_clients, *to, batch);
        }
        out
    }

    /// Returns the groups in which this voter cannot vote yet, with the reason.
    pub fn joining(&self) -> impl Iterator<Item = (&str, &str)> {
        self.groups.values().filter_map(|group_voter| {
            let reason = match &group_voter.state {
                VoterState::Joining(joining) if joining.stage() == JoinStage::Returning => {
                    "this voter's register may be outdated; waiting for the other voters"
                }
                VoterState::Joining(_) => {
                    "this voter has no register; recovering its state from the other voters"
                }
                VoterState::Refused => hotspare_ipc::OTHER_VOTERS,
                VoterState::Voting(_) => return None,
            };
            Some((group_voter.group.name.as_str(), reason))
        })
    }

    /// Returns the voter's status.
    #[must_use]
    pub fn status(&self, now: Timestamp) -> ClusterStatus {
        let configured = self
            .groups
            .values()
            .filter(|it| !self.removed.contains(&it.group.id));
        let groups = configured.map(|group_voter| VoterGroup {
            name: group_voter.group.name.clone(),
            state: self.voting_state(group_voter, now),
            reports: group_voter.reports.status(&self.config, now),
            served_ms: group_voter.reports.served_ms(now),
            reachability: (self.monitors.get(&group_voter.group.id))
                .and_then(|monitor| monitor.summary(&self.config, Duration::from_nanos(now.boot))),
        });
        ClusterStatus {
            cluster: self.config.cluster.clone(),
            node: self.me.name.clone(),
            groups: groups.collect(),
            config: Some(format!("{:016x}", self.config.digest)),
            duplicates: self.duplicates(now),
            recorded_cluster: None,
            needed_by: self.needed_by(now),
            voter_problems: self
                .problems
                .current(now, |node| self.config.node_name(node)),
            voter_changes: self
                .changes
                .current(now, |node| self.config.node_name(node)),
            versions: identity::versions(&self.config, &self.me, [&self.clients, &self.peers]),
            quorum_disks: self
                .config
                .quorum_disks_of(&self.me.name)
                .filter_map(crate::quorum_disk::status)
                .collect(),
            config_differs: self
                .differences
                .nodes(now)
                .map(|node| self.config.node_name(node).into())
                .collect(),
        }
    }

    fn duplicates(&self, now: Timestamp) -> Vec<DuplicateNode> {
        let now = Duration::from_nanos(now.boot);
        let by_node: BTreeMap<_, _> = self
            .peers
            .duplicates(now)
            .chain(self.clients.duplicates(now))
            .collect();
        let name = |node| self.config.node_name(node).to_owned();
        by_node
            .into_iter()
            .map(|(node, it)| DuplicateNode {
                node: name(node),
                admitted: it.admitted,
                refused: it.refused,
            })
            .collect()
    }

    fn voting_state(&self, group_voter: &GroupVoter, now: Timestamp) -> VotingState {
        // `hotspare force` must see that a register is missing.
        let is_fresh = matches!(&group_voter.state, VoterState::Joining(join) if join.stage() == JoinStage::Fresh);
        if let Some(refused) = self.machine.difference().filter(|_| !is_fresh) {
            return VotingState::Refused { refused };
        }

        let phase = group_voter.membership.phase();
        let mut state = voting_state(&self.config, &group_voter.state, phase, now);
        if let VotingState::Voting(record) = &mut state
            && let VoterState::Voting(voter) = &group_voter.state
            && let Some(live) = voter.live(now)
        {
            record.holder = Some(self.config.node_name(live.holder).into());
            record.left_ms = Some(crate::reports::ms(live.left));
        }
        state
    }
}

/// Outgoing frames, grouped by recipient so that they share datagrams.
#[derive(Default)]
struct Outbox {
    clients: BTreeMap<NodeId, Vec<Frame>>,
    /// Frames for clients that expect no reply.
    reports: BTreeMap<NodeId, Vec<Frame>>,
    /// By recipient and voter list, which can differ between groups during a change.
    peers: BTreeMap<(NodeId, u64), Vec<Frame>>,
}

impl Outbox {
    fn client(&mut self, node: NodeId) -> &mut Vec<Frame> {
        self.clients.entry(node).or_default()
    }

    /// Performs the effects of `voter` that do not wait for a write.
    fn collect(&mut self, voter: &mut GroupVoter) -> Result {
        let group = voter.group.id;
        while let Some(effect) = voter.effects.pop()? {
            match effect {
                Effect::Remember(memory) => voter.volatile.save(&memory),
                Effect::ToClient { to, message } => {
                    let body = FrameBody::FromVoter(message);
                    self.client(to).push(Frame { group, body });
                }
                Effect::ToPeer { to, list, message } => {
                    let body = FrameBody::PeerVoter(message);
                    let frames = self.peers.entry((to, list)).or_default();
                    frames.push(Frame { group, body });
                }
            }
        }
        Ok(())
    }
}

fn execute_membership_commands(
    group_voter: &mut GroupVoter,
    now: Timestamp,
    commands: impl IntoIterator<Item = MembershipCommand>,
) {
    for command in commands {
        match command {
            MembershipCommand::Send { to, message } => group_voter.send_to_peer(to, message),
            MembershipCommand::Persist(register) => group_voter.persist_membership(now, register),
        }
    }
}

fn execute_voter_commands(
    config: &Config,
    group_voter: &mut GroupVoter,
    now: Timestamp,
    commands: Vec<VoterCommand>,
) {
    for command in commands {
        match command {
            VoterCommand::Persist(register) => {
                let before = group_voter.store.stored.register.accepted;
                group_voter.persist(now, register);
                // Replica progress is recorded every few seconds and is not worth logging.
                let same = |value: &LeaseRecord| {
                    before.is_some_and(|(_, old)| {
                        old.is_same_term(value) && old.copies.insync == value.copies.insync
                    })
                };
                if let Some((_, value)) = register.accepted.filter(|(_, value)| !same(value)) {
                    log_holder_change(config, &group_voter.group.name, value);
                }
            }
            VoterCommand::Remember(memory) => group_voter.effects.push(Effect::Remember(memory)),
            VoterCommand::Reply { to, message } => {
                group_voter.effects.push(Effect::ToClient { to, message })
            }
        }
    }
}

fn execute_join_commands(
    group_voter: &mut GroupVoter,
    commands: impl IntoIterator<Item = JoinCommand>,
) {
    for command in commands {
        match command {
            JoinCommand::Send { to, message } => group_voter.send_to_peer(to, message),
            JoinCommand::Persist(stage, register) => {
                group_voter.persist_join_progress(stage, register)
            }
        }
    }
}

fn log_holder_change(config: &Config, group: &str, value: LeaseRecord) {
    let holder = config.node_name(value.holder).to_owned();
    let message = format!(
        "{group}: recorded {holder} as lease holder in epoch {}",
        value.epoch
    );
    let fields = [
        ("GROUP", group.to_owned()),
        ("EPOCH", value.epoch.to_string()),
        ("NODE", holder),
    ];
    record(
        message_id::ARBITER_REGISTER,
        Priority::Info,
        message,
        &fields,
    );
}
